import Base
import Client
import Raft
import Region
import Server
import State
import Wire
import Workload

/// The data directory of one agent. Keeps completed writes; in a crash it loses some or all of the others.
final class VirtualDisk: LogReader {
  private(set) var hardState = HardState()
  private(set) var entries: [LogEntry] = []
  private(set) var snapshot: (metadata: SnapshotMetadata, state: [UInt8])?
  /// Raft directives that the disk has taken and not completed.
  private(set) var raftInFlight: [StorageDirective] = []
  /// Describes an invalid disk request that the machine made.
  private(set) var misuse: String?

  /// Encoded like the real file.
  private var bootstrap: [UInt8]?
  /// Records not written yet, the first of them in progress.
  private(set) var bootstrapInFlight: [[UInt8]] = []

  /// Appended without waiting for the disk: the last ones may be lost in a power cut.
  private var gossipLines: [String] = []
  private var gossipBytes = 0
  private var gossipLinesSafe = 0
  /// As the agent has it.
  static let gossipCompactionBytes = 128 << 10
  static let gossipLinesAtRisk = 4

  var commitMark: CommitMark?
  /// The cluster that the log names, as the server last knew it.
  var raftCluster: String?
  var hasLog: Bool { !entries.isEmpty || snapshot != nil }
  /// An entry whose checksum no longer fits.
  var unreadableEntry: LogIndex?
  var client: ClientPersistedState?
  var allocations: [AllocationID: [UInt8]] = [:]

  /// Swaps in an empty disk; client state is on a separate one.
  func wipe() {
    allocations = [:]
    hardState = HardState()
    entries = []
    snapshot = nil
    commitMark = nil
    unreadableEntry = nil
    raftInFlight = []
    bootstrap = nil
    bootstrapInFlight = []
    gossipLines = []
    gossipBytes = 0
    gossipLinesSafe = 0
    hasSetStoreAside = false
    raftCluster = nil
  }

  /// Gives an empty disk its first snapshot.
  func plant(_ metadata: SnapshotMetadata, state: [UInt8]) { snapshot = (metadata, state) }

  /// The server has given up a damaged store, as its high-water mark would say.
  private(set) var hasSetStoreAside = false

  /// Drops what a server's repair moves away; the members of the gossip pool stay.
  func setStoreAside() {
    hardState = HardState()
    entries = []
    snapshot = nil
    commitMark = nil
    bootstrap = nil
    hasSetStoreAside = true
  }

  /// Takes over what the other disk has completed.
  func copy(_ other: VirtualDisk) {
    hardState = other.hardState
    entries = other.entries
    snapshot = other.snapshot
    commitMark = other.commitMark
    bootstrap = other.bootstrap
    gossipLines = other.gossipLines
    gossipBytes = other.gossipBytes
    gossipLinesSafe = other.gossipLinesSafe
    client = other.client
  }

  // MARK: Raft

  func start(_ directives: [StorageDirective]) {
    precondition(raftInFlight.isEmpty)
    raftInFlight = directives
  }

  /// Makes everything in flight durable and returns it.
  func completeRaft() -> [StorageDirective] {
    let done = raftInFlight
    raftInFlight = []
    for directive in done { carryOut(directive) }
    return done
  }

  private func carryOut(_ directive: StorageDirective) {
    switch directive {
    case .write(_, let change):
      if let state = change.hardState {
        if state.term < hardState.term { misuse = "goes back from term \(hardState.term) to \(state.term)" }
        if state.term == hardState.term, let vote = hardState.vote, state.vote != vote {
          misuse = "retracts its vote for \(vote) in term \(state.term)"
        }
        hardState = state
      }
      if let cut = change.truncateFrom { entries.removeAll { $0.index >= cut } }
      for entry in change.append {
        if let last = entries.last, entry.index != last.index.next {
          misuse = "writes entry \(entry.index) after \(last.index)"
        }
        entries.append(entry)
      }
    case .saveSnapshot(_, let metadata, let state): snapshot = (metadata, state.inMemory)
    case .compact(_, let index): entries.removeAll { $0.index <= index }
    }
  }

  /// What an observer can know of the entry: durable, or in flight.
  func observedEntry(at index: LogIndex) -> LogEntry? {
    for directive in raftInFlight.reversed() {
      guard case .write(_, let change) = directive else { continue }
      if let entry = change.append.last(where: { $0.index == index }) { return entry }
      if let cut = change.truncateFrom, cut <= index { return nil }
    }
    return position(of: index).map { entries[$0] }
  }

  private func position(of index: LogIndex) -> Int? {
    guard let first = entries.first, index >= first.index else { return nil }
    let position = index - first.index
    return position < entries.count ? position : nil
  }

  // MARK: Other files

  func write(_ record: BootstrapRecord) {
    var bytes: [UInt8] = []
    record.pack(into: &bytes)
    bootstrapInFlight.append(bytes)
  }

  func completeBootstrap() {
    guard !bootstrapInFlight.isEmpty else { return }
    bootstrap = bootstrapInFlight.removeFirst()
  }

  /// True when the file has grown enough to be rewritten.
  func appendGossip(_ lines: [String]) -> Bool {
    gossipLinesSafe = max(gossipLinesSafe, gossipLines.count - Self.gossipLinesAtRisk)
    gossipLines += lines
    gossipBytes += lines.reduce(0) { $0 + $1.utf8.count + 1 }
    return gossipBytes > Self.gossipCompactionBytes
  }

  /// Plants a bug: the snapshot keeps only Serf's own lines, which do not remember a member that has failed.
  func forgetFailedMembers() { compactGossip(gossipLines.filter { !$0.hasPrefix("member: ") }) }

  func compactGossip(_ lines: [String]) {
    gossipLines = lines
    gossipLinesSafe = lines.count
    gossipBytes = lines.reduce(0) { $0 + $1.utf8.count + 1 }
  }

  // MARK: Crash and restart

  /// The process dies, and the machine loses power if `power` is set. A write that was in progress may have become
  /// durable without being reported. Returns how many writes were lost.
  func crash(power: Bool, random: inout RandomSource) -> Int {
    let kept = random.below(raftInFlight.count + 1)
    var lost = raftInFlight.count - kept + bootstrapInFlight.count
    for directive in raftInFlight.prefix(kept) { carryOut(directive) }
    raftInFlight = []
    if let first = bootstrapInFlight.first, random.chance(0.5) {
      bootstrap = first
      lost -= 1
    }
    bootstrapInFlight = []
    if power, gossipLinesSafe < gossipLines.count {
      gossipLines.removeLast(random.below(gossipLines.count - gossipLinesSafe + 1))
    }
    return lost
  }

  enum Damage: Error {
    case snapshot(SnapshotError)
    case bootstrap(WireError)
  }

  /// What a server reads at startup.
  func restored() throws(Damage) -> ServerRestoredState {
    var result = ServerRestoredState()
    var bounds: ClosedRange<LogIndex>?
    if let first = entries.first, let last = entries.last { bounds = first.index...last.index }
    result.region.raft = RaftRestoredState(hardState: hardState, bounds: bounds, snapshot: snapshot?.metadata)
    if let snapshot {
      do throws(SnapshotError) {
        result.state = try StateStore(snapshot: snapshot.state.bytes, index: snapshot.metadata.index.value)
      } catch { throw .snapshot(error) }
    }
    if let bootstrap {
      do throws(WireError) {
        var reader = MessagePackReader(bootstrap.bytes)
        result.region.bootstrap = try BootstrapRecord(&reader)
      } catch { throw .bootstrap(error) }
    }
    result.region.gossipSnapshot = gossipLines
    result.region.raft.commitMark = commitMark
    return result
  }

  // MARK: LogReader

  func entries(in range: ClosedRange<LogIndex>, byteCountMax: Int) -> [LogEntry] {
    guard let first = position(of: range.lowerBound) else { return [] }
    var result: [LogEntry] = []
    var bytes = 0
    for entry in entries[first...] {
      if entry.index == unreadableEntry { break }
      guard entry.index <= range.upperBound, result.isEmpty || bytes + entry.wireBytes <= byteCountMax else { break }
      bytes += entry.wireBytes
      result.append(entry)
    }
    return result
  }

  func term(at index: LogIndex) -> Term? { position(of: index).map { entries[$0].term } }
}
