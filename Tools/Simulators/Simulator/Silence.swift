import Base
import Raft
import Server
import Wire

/// An idle cluster must stay quiet: no log entries, configuration changes, repeated log lines or growing tables.
struct Silence {
  static let length = Interval.seconds(60)
  /// Allowed repeats of a line per agent; failed joins to departed members are logged occasionally.
  static let repetitionsMax = 4
  /// Slack for tables that drop stale entries lazily.
  static let growthMax = 70

  private struct ServerBaseline {
    var agent: VirtualAgent
    var lastIndex: LogIndex
    var configurationIndex: LogIndex
    var tables: [(name: String, count: Int)]
  }

  private let baselines: [ServerBaseline]

  init(_ agents: [VirtualAgent]) {
    baselines = agents.compactMap { agent in
      agent.server.map { server in
        ServerBaseline(
          agent: agent, lastIndex: server.region.raft.lastLogIndex,
          configurationIndex: server.region.raft.configurationIndex,
          tables: agent.tableSizes)
      }
    }
  }

  func defect(_ lines: [Checker.LoggedLine: Int]) -> String? {
    for baseline in baselines {
      let name = baseline.agent.plan.name
      guard let server = baseline.agent.server else { return "\(name) has ended" }
      if server.region.raft.configurationIndex != baseline.configurationIndex {
        return "\(name) has a new configuration"
      }
      if server.region.raft.lastLogIndex != baseline.lastIndex {
        return "the log of \(name) grew from \(baseline.lastIndex) to \(server.region.raft.lastLogIndex)"
      }
      for (before, after) in zip(baseline.tables, baseline.agent.tableSizes)
      where after.count > before.count + Self.growthMax {
        return "\(name) had \(before.count) \(before.name), and has \(after.count)"
      }
    }
    for (line, count) in lines.sorted(by: { ($1.value, $0.key.text) < ($0.value, $1.key.text) })
    where count > Self.repetitionsMax {
      return "\(line.agent) says \(count) times: \(line.text)"
    }
    return nil
  }
}

extension Simulation {
  /// Precondition: the cluster is healthy and idle.
  func demandSilence() {
    guard checker.violations.isEmpty else { return }
    let silence = Silence(agents.filter(\.isRunning))
    checker.lines = [:]
    setLogLevel(.info)
    run(until: now + Silence.length)
    if checker.violations.isEmpty, let defect = silence.defect(checker.lines) {
      checker.violation("not quiet: \(defect)")
    }
    setLogLevel(checker.logLevel)
  }

  private func setLogLevel(_ level: LogLevel) {
    guard trace == nil else { return }
    for agent in agents { agent.process?.machine.setLogLevel(level) }
  }
}
