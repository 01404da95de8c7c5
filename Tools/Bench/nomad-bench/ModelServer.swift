import Base
import Harness
import Raft
import Region
import Server
import State
import Wire
import Workload

/// A server machine that is alone in its cluster, with a disk that completes immediately and a manually advanced clock.
/// Measures how long the turns of an event loop around it would take.
struct ModelServer {
  /// The number of requests that one read of a socket may contain.
  private static let requestsPerTurn = 256

  private(set) var machine: ServerMachine
  private(set) var now = Moment(
    instant: .start + .seconds(1), wall: WallTime(unixNanoseconds: 1_700_000_000_000_000_000))
  private(set) var longestTurn = Interval.zero
  private(set) var turns = 0
  private(set) var failures = 0
  /// States to encode, each with the index of its last entry.
  private var encodings: [ServerWork] = []
  private var effects = Effects(seed: 1, logLevelMin: .error)
  private let disk: ModelDisk

  init(restoring state: ServerRestoredState) throws {
    var region = RegionConfiguration(
      name: "global", serverName: "model", datacenter: "dc1", id: "6e6f6d61-642d-4265-8e63-ffffffffffff",
      build: "1.6.0", gossipAdvertise: SocketAddress(.loopback, port: 4648),
      rpcAdvertise: SocketAddress(.loopback, port: 4647))
    region.bootstrapExpect = 1
    disk = ModelDisk()
    machine = try ServerMachine(
      configuration: ServerConfiguration(region: region), restoring: state, reader: disk, at: now, effects: &effects)
    settle()
  }

  /// The state that another server would find on its disk: a snapshot of everything.
  var restored: ServerRestoredState {
    var restored = ServerRestoredState()
    restored.state = machine.state
    restored.region.raft = RaftRestoredState(
      hardState: HardState(term: machine.region.raft.term),
      snapshot: SnapshotMetadata(
        index: machine.appliedIndex, term: machine.region.raft.term, configuration: machine.region.raft.configuration,
        configurationIndex: machine.region.raft.configurationIndex))
    return restored
  }

  /// The number of nodes that are down.
  var missed: Int {
    var count = 0
    machine.state.forEachNode { if $0.status == Node.down { count += 1 } }
    return count
  }

  /// Lets time pass until the server leads and has applied its log.
  mutating func lead() throws {
    for _ in 0..<1000 where !isReady { wait() }
    if !isReady { throw HarnessError.timedOut("the model server does not lead") }
  }

  private var isReady: Bool {
    machine.region.raft.role == .leader && machine.appliedIndex == machine.region.raft.lastLogIndex
  }

  mutating func pass(_ time: Interval) {
    let wall = WallTime(unixNanoseconds: now.wall.unixNanoseconds + time.nanoseconds)
    now = Moment(instant: now.instant + time, wall: wall)
  }

  /// Takes one turn at the next deadline.
  mutating func wait() {
    if let deadline = machine.deadline, deadline > now.instant { pass(deadline - now.instant) }
    turn { machine, now, effects in machine.handleTimeout(at: now, effects: &effects) }
  }

  /// Makes calls, many per turn; returns the time for all of them.
  mutating func call(_ method: String, _ bodies: [[UInt8]]) -> Interval {
    let start = MonotonicClock.now()
    var next = 0
    while next < bodies.count {
      let end = min(bodies.count, next + Self.requestsPerTurn)
      turn { machine, now, effects in
        for number in next..<end {
          machine.call(LocalCallID(number: UInt64(number)), method, bodies[number], at: now, effects: &effects)
        }
      }
      next = end
      pass(.milliseconds(1))
    }
    return MonotonicClock.now() - start
  }

  mutating func forgetTurns() {
    longestTurn = .zero
    turns = 0
  }

  private mutating func turn(_ body: (inout ServerMachine, Moment, inout Effects) -> Void) {
    let start = MonotonicClock.now()
    body(&machine, now, &effects)
    drain()
    longestTurn = max(longestTurn, MonotonicClock.now() - start)
    turns += 1
    settle()
  }

  private mutating func drain() {
    for event in machine.takeEvents() {
      if case .answered(_, .failure) = event { failures += 1 }
      if case .region(.persistBootstrap) = event {
        machine.withRegion(at: now, effects: &effects) { region, _ in region.bootstrapPersisted() }
      }
      // The shell does this in its thread pool.
      if case .work(let work) = event, work.name == "snapshot" { encodings.append(work) }
    }
    effects.outbox.removeAll()
    effects.log.drain { _ in }
  }

  /// Reports disk operations as completed, in separate turns.
  private mutating func settle() {
    while machine.hasStorage {
      let directives = machine.takeStorage()
      for directive in directives { disk.carryOut(directive) }
      let start = MonotonicClock.now()
      for directive in directives {
        machine.storageCompleted(directive.ticket, .done, at: now, effects: &effects)
      }
      drain()
      longestTurn = max(longestTurn, MonotonicClock.now() - start)
      turns += 1
      finishEncodings()
    }
    drain()
  }

  private mutating func finishEncodings() {
    let waiting = encodings
    encodings.removeAll()
    for work in waiting {
      let outcome = work.carryOut()
      let start = MonotonicClock.now()
      machine.finished(outcome, at: now, effects: &effects)
      drain()
      longestTurn = max(longestTurn, MonotonicClock.now() - start)
      turns += 1
    }
  }
}

/// An in-memory log.
final class ModelDisk: LogReader {
  private var entries: [LogEntry] = []

  func carryOut(_ directive: StorageDirective) {
    switch directive {
    case .write(_, let change):
      if let cut = change.truncateFrom { entries.removeAll { $0.index >= cut } }
      entries += change.append
    case .compact(_, let index): entries.removeAll { $0.index <= index }
    case .saveSnapshot: break
    }
  }

  func entries(in range: ClosedRange<LogIndex>, byteCountMax: Int) -> [LogEntry] {
    guard let first = entries.first?.index, range.lowerBound >= first else { return [] }
    let start = range.lowerBound - first
    let end = min(entries.count, range.upperBound - first + 1)
    return start < end ? Array(entries[start..<end]) : []
  }

  func term(at index: LogIndex) -> Term? {
    guard let first = entries.first?.index, index >= first, index - first < entries.count else { return nil }
    return entries[index - first].term
  }
}
