import Base
import Region
import State
import Wire

/// A response that is too long to keep in memory. Each chunk is built on a worker thread once the caller has consumed
/// the previous one.
struct StreamSource: Sendable {
  /// Builds the chunk that begins at a position, and returns where the next one begins.
  let piece: @Sendable (_ position: Int) throws -> (bytes: [UInt8], next: Int)
  let end: Int
  var position = 0
}

extension StreamService {
  /// Sends all of `source`, and ends the stream.
  mutating func send(_ source: StreamSource, to id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    tasks[id]?.stage = .sending
    tasks[id]?.source = source
    renew(id, at: core.now.instant)
    pump(id, &core, &effects)
  }

  mutating func produce(_ id: StreamTaskID, _ core: inout ServerCore) {
    guard let source = tasks[id]?.source else { return }
    tasks[id]?.isBusy = true
    core.offLoop("piece", in: .replies) {
      Result { try source.piece(source.position) }
    } then: { server, result, effects in
      server.streams.produced(result, for: id, &server.core, &effects)
    }
  }

  private mutating func produced(
    _ result: Result<(bytes: [UInt8], next: Int), any Error>, for id: StreamTaskID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard tasks[id]?.stage == .sending else { return }
    tasks[id]?.isBusy = false
    switch result {
    case .success(let piece):
      tasks[id]?.toCaller.append(piece.bytes)
      tasks[id]?.source?.position = piece.next
      renew(id, at: core.now.instant)
      if piece.next < tasks[id]?.source?.end ?? 0 { return pump(id, &core, &effects) }
    case .failure(let error):
      // The byte stream has no way to carry an error. The caller notices that it is truncated.
      effects.log.log(.error, "nomad", "failed to send a long answer", ["error": "\(error)"])
    }
    tasks[id]?.source = nil
    lists[id] = nil
    finishStream(id, &core, &effects)
  }
}

/// Chunked lists; see `ChunkedList`.
extension StreamService {
  /// Each streamed list holds the order of its rows, and keeps a version of the state alive. Further lists wait.
  private static let listsMax = 64
  /// The limit for one untrusted address.
  private static let listsPerAddressMax = 16
  /// Each chunk changes threads four times, so smaller ones cost more for each row.
  private static let chunkBytes = 96 << 10

  func canStreamList(from host: IPAddress, _ core: ServerCore) -> Bool {
    guard lists.count < Self.listsMax else { return false }
    if lists.values.count(where: { $0 == host }) < Self.listsPerAddressMax { return true }
    return core.isTrusted(host)
  }

  /// Serves a read that another agent repeats as a stream after `listNeedsStream`. The first request has already done
  /// any blocking, so this one does not block.
  mutating func list(_ stream: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = tasks[stream.id], case .anyReplica(let row) = task.method.row else { return }
    do {
      if !stream.options.allowStale || !stream.asRead({ core.mayAnswerStale(row, $0.received) }) {
        guard isLeaderElseForward(stream, &core, &effects) else { return }
        guard core.isConfirmedLeader(since: nil) else { throw RequestError.refused(core.noLeaderText) }
      }
      guard core.replica.state.unsupportedTables.isDisjoint(with: row.unsupportedTables) else {
        throw RequestError.unsupported
      }
      let reading = try stream.asRead { try row.prepare($0, core) }
      var meta = core.queryMeta
      meta.index = reading.index
      let list = LongList(requester: .stream(stream.id), host: task.host, meta: meta, content: reading.content)
      let isTrusted = core.isTrusted(task.host)
      try core.longLists.append(list, isTrusted: isTrusted)
      tasks[stream.id]?.stage = .working
    } catch {
      failStream(stream.id, RequestError(error), &core, &effects)
    }
  }

  mutating func send(
    _ rows: Rows, _ meta: QueryMeta, to id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    // The stream may have ended meanwhile, for example because its token has expired.
    guard let task = tasks[id], task.stage != .ending else { return }
    lists[id] = task.host
    var head = ChunkedList()
    head.count = Int64(rows.count)
    head.meta = meta
    head.meta.nextToken = rows.next
    tasks[id]?.toCaller.append(StreamChunk(payload: head.packed).packed)
    let source = StreamSource(
      piece: { start in
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Self.chunkBytes + 4096)
        let next = rows.pack(from: start, into: &bytes, until: Self.chunkBytes)
        return (StreamChunk(payload: bytes).packed, next)
      }, end: rows.count)
    send(source, to: id, &core, &effects)
  }
}
