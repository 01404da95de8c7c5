import Base
import Discovery
import Wire
import Workload

/// Lets clients follow the catalog and the private network's members as agents do, for as long as it exists.
///
/// One client reads the whole catalog, and all go on from its position. A real fleet grows over months, and copies for
/// all of it at once would take far longer than the measurement.
final class FleetCatalog {
  /// Whether the run's instances exceed the room that a namespace has in a client's copy.
  private(set) var isTruncated = false
  private unowned let fleet: SimulatedFleet
  private var progress = CatalogProgress(clients: 0, at: 0)
  /// Of the first copy. A stage replaces instances, but does not add any.
  private var hostCount = 0

  /// A real client takes up to this long to receive and apply a change. Without it, all would ask again in the same
  /// instant, and a server would answer them in one turn.
  private static let lagMax = Interval.milliseconds(20)

  private var loop: BenchLoop { fleet.loop }

  /// Runs the loop until the first copy is there. Precondition: there is a client.
  init(followedBy clients: [FleetClient], of fleet: SimulatedFleet) throws {
    self.fleet = fleet
    let cursor = try readCopy(as: clients[0])
    progress = CatalogProgress(clients: clients.count, at: cursor.index)
    let pause = pause(afterBytes: 0)
    for client in clients {
      loop.after(loop.random.interval(.zero, pause)) { [weak self] in
        self?.follow(cursor, knowing: cursor.index, as: client)
      }
    }
    loop.wait(atMost: pause) { false }
  }

  /// Logs the time from `due` until all clients have the change of that Raft index.
  func timeChange(_ index: UInt64, due: Instant) {
    if let entry = fleet.log?.begin(.spread, due: due) { progress.expect(index, for: entry, at: loop.now) }
  }

  private func readCopy(as client: FleetClient) throws -> CatalogCursor {
    var cursor = CatalogCursor()
    var shards: [Int64: CatalogShard] = [:]
    var isComplete = false
    while !isComplete {
      var reply: [UInt8] = []
      try loop.perform(0..<1, width: 1) { _, done in
        fleet.perform(nil, due: loop.now) { [call = cursor.nextCall] in
          client.send(call, within: BenchLoop.patience, then: $0)
        } then: { result in
          if case .success(let bytes) = result { reply = bytes }
          done(result.mapError { BenchFailure("a client could not read the catalog: \($0)") })
        }
      }
      guard let changes = try cursor.advance(by: reply) else { continue }
      for shard in try changes.shards.compactMap({ try $0.decoded() }) { shards[shard.number] = shard }
      for edit in try changes.edits.compactMap({ try $0.decoded() }) {
        try shards[edit.number, default: CatalogShard()].apply(edit)
      }
      isComplete = !changes.hasMore
    }
    hostCount = shards.values.reduce(0) { $0 + $1.hosts.count }
    isTruncated = shards.values.contains { shard in
      shard.instances.contains { $0.registration.name.isEmpty && $0.registration.key.namespace == fleet.scope.name }
    }
    return cursor
  }

  private func pause(afterBytes count: Int) -> Interval {
    CatalogCursor.pause(hostCount: hostCount, replyBytes: count)
  }

  /// `known` is the index at which the client's copy was last complete.
  private func follow(_ cursor: CatalogCursor, knowing known: UInt64, as client: FleetClient) {
    var cursor: CatalogCursor = cursor
    var known: UInt64 = known
    // Returns the pause before the next query.
    let take: (Result<[UInt8], BenchFailure>) -> Interval? = { [weak self] result in
      guard let self, let (changes, byteCount) = client.decode(result, { (try cursor.advance(by: $0), $0.count) })
      else { return nil }
      guard let changes, !changes.hasMore || !changes.shards.isEmpty else { return .zero }
      let index: UInt64 = changes.hasMore ? known : cursor.index
      progress.moveClient(from: exchange(&known, with: index), to: index, at: loop.now)
      return pause(afterBytes: byteCount) + loop.random.interval(.zero, Self.lagMax)
    }
    client.send(cursor.nextCall, within: nil) { part in
      _ = take(.success(part))
    } then: { [weak self] result in
      guard let wait: Interval = take(result) else {
        cursor.interrupt()
        self?.fleet.repeatQuery { [weak self] in self?.follow(cursor, knowing: known, as: client) }
        return
      }
      self?.loop.after(wait) { [weak self] in self?.follow(cursor, knowing: known, as: client) }
    }
  }
}
