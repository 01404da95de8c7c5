import Base
import Raft
import Server
import State
import Wire

/// Watches all agents from outside for safety violations. It reads what an operator could read: terms, commit
/// indexes, and the logs on the disks.
public struct Checker {
  public private(set) var violations: [String] = []
  private var regions: [String: Region] = [:]
  /// By agent: how far its committed entries were compared.
  private var compared: [Int: LogIndex] = [:]
  /// By agent: the index at which its state is next checked.
  private var examined: [Int: LogIndex] = [:]
  /// Entries between checks of a server's state.
  static let examinationPause = 64
  /// Agents expected to exit with a fatal error.
  public var mayExit: Set<Int> = []

  /// Whether a region may have several clusters. Each is then checked by itself, and a server belongs for good to the
  /// one whose first entry it had first: no server may ever apply an entry of another.
  public var allowsSeveralClusters = false
  /// By server ID.
  private var clusters: [String: String] = [:]

  /// The key in `regions`.
  private func history(of agent: VirtualAgent) -> String {
    agent.plan.region + (clusters[agent.serverID].map { ", cluster \($0)" } ?? "")
  }

  struct Region {
    /// The entries that any server has committed; position 0 is index 1.
    var committed: [LogEntry] = []
    var committedBy: [Int] = []
    var leaders: [Term: Int] = [:]
    /// The sets of servers in configurations at index 1 that any disk holds.
    var firstSets: [[String]] = []
    var clusterID: String?
    var history = StateHistory()
  }

  public init() {}

  /// Nothing counts as a violation: for tests of forbidden setups, such as two clusters of one region.
  public var ignoresViolations = false

  public mutating func violation(_ text: String) {
    if !ignoresViolations { violations.append(text) }
  }

  /// The operator has discarded the log.
  mutating func forgetHistory() { regions = [:] }

  /// Distinct first configurations that were committed or are stored on a disk, by region.
  public func firstSets(ofRegion name: String) -> [[String]] { regions[name]?.firstSets ?? [] }

  /// Agents need not log below this level.
  let logLevel = LogLevel.error
  /// How often each line was logged.
  var lines: [LoggedLine: Int] = [:]

  struct LoggedLine: Hashable {
    var agent: String
    var text: String
  }

  mutating func logged(_ line: LogLine, _ agent: VirtualAgent) {
    guard line.level >= .info else { return }
    lines[LoggedLine(agent: agent.plan.name, text: "\(line.module): \(line.message)"), default: 0] += 1
  }

  mutating func started(_ agent: VirtualAgent) {
    compared[agent.number] = LogIndex.none
    examined[agent.number] = LogIndex.none
  }

  mutating func observe(_ agent: VirtualAgent, _ process: VirtualProcess) {
    if let fatal = agent.fatal, !mayExit.contains(agent.number) {
      violation("\(agent.plan.name) exited unexpectedly: \(fatal)")
    }
    // A copy of the server costs more than most turns, so it is made only when there is something new to check.
    var hasNews = false
    let lacksCluster = allowsSeveralClusters && clusters[agent.serverID] == nil
    var leaderTerm: Term?
    process.machine.changeServer { server, _, _ in
      let raft = server.raftPosition
      if raft.isLeader { leaderTerm = raft.term }
      hasNews =
        lacksCluster || raft.commitIndex > compared[agent.number] ?? .none
        || server.appliedIndex >= examined[agent.number] ?? .none
    }
    if hasNews, let server = process.machine.server {
      if lacksCluster { clusters[agent.serverID] = server.region.raft.cluster }
      let commitIndex = server.raftPosition.commitIndex
      if commitIndex > compared[agent.number] ?? .none { compareLog(agent, server, through: commitIndex) }
      examineState(agent, server)
    }
    if let leaderTerm { observeLeader(agent, leaderTerm) }
  }

  /// Equal logs must produce equal states, whether a server applied all entries or started from a snapshot.
  private mutating func examineState(_ agent: VirtualAgent, _ server: ServerMachine, always: Bool = false) {
    let due = always ? .none : examined[agent.number] ?? .none
    guard server.appliedIndex >= due,
      let expected = regions[history(of: agent)]?.history.state(at: server.appliedIndex)
    else { return }
    examined[agent.number] = LogIndex(server.appliedIndex.value + UInt64(Self.examinationPause))
    guard server.state != expected else { return }
    violation(
      "the state of \(agent.plan.name) at \(server.appliedIndex) does not match the log: it has "
        + "\(server.state.nodeCount) nodes, expected are \(expected.nodeCount)")
  }

  /// Election safety: at most one leader in a term.
  private mutating func observeLeader(_ agent: VirtualAgent, _ term: Term) {
    let name = history(of: agent)
    guard let other = regions[name, default: Region()].leaders.updateValue(agent.number, forKey: term) else { return }
    if other != agent.number { violation("agents \(other) and \(agent.number) both lead term \(term) of \(name)") }
  }

  /// State machine safety: all servers commit the same entry at an index.
  private mutating func compareLog(
    _ agent: VirtualAgent, _ server: ServerMachine, through commit: LogIndex
  ) {
    let name = history(of: agent)
    var index = max(compared[agent.number] ?? .none, server.region.raft.snapshotIndex)
    while index < commit, let entry = server.region.raft.entry(at: index.next) {
      index = index.next
      let position = Int(index.value) - 1
      let known = regions[name]?.committed.count ?? 0
      if position < known {
        guard let other = regions[name]?.committed[position], other != entry else { continue }
        let by = regions[name]?.committedBy[position] ?? -1
        violation(
          "agents \(by) and \(agent.number) of \(name) committed different entries at \(index): "
            + "\(Self.text(other)) and \(Self.text(entry))")
      } else if position == known {
        regions[name, default: Region()].committed.append(entry)
        regions[name]?.committedBy.append(agent.number)
        regions[name]?.history.apply(entry)
        if index == 1 { recordFirst(entry, of: name) }
      }
    }
    compared[agent.number] = index
    if let cluster = server.state.cluster?.clusterID {
      let known = regions[name]?.clusterID
      if known == nil { regions[name]?.clusterID = cluster }
      if let known, known != cluster {
        violation("\(agent.plan.name) belongs to cluster \(cluster), others of \(name) to \(known)")
      }
    }
  }

  private mutating func recordFirst(_ entry: LogEntry, of region: String) {
    let set = Self.servers(of: entry)
    if regions[region]?.firstSets.contains(set) == false { regions[region]?.firstSets.append(set) }
  }

  /// To be called at the end: no disk holds a different first configuration, and equal logs have produced equal states.
  mutating func finish(_ agents: [VirtualAgent]) {
    for agent in agents {
      if let first = agent.disk.observedEntry(at: 1), first.kind.isConfiguration {
        recordFirst(first, of: history(of: agent))
      }
    }
    for (name, region) in regions.sorted(by: { $0.key < $1.key }) where region.firstSets.count > 1 {
      violation("region \(name) has \(region.firstSets.count) first configurations: \(region.firstSets)")
    }
    for agent in agents {
      if let server = agent.process?.machine.server { examineState(agent, server, always: true) }
    }
  }

  private static func text(_ entry: LogEntry) -> String {
    entry.kind.isConfiguration
      ? "configuration \(servers(of: entry)) of term \(entry.term)"
      : "kind \(entry.kind.value) of term \(entry.term) with \(entry.data.count) bytes"
  }

  private static func servers(of entry: LogEntry) -> [String] {
    do throws(WireError) {
      return try RaftConfiguration(decoding: entry.data.bytes).servers.map(\.address).sorted()
    } catch {
      return ["unreadable"]
    }
  }
}
