import Base
import Raft
import Region
import Workload

/// The leader's view of the servers, as far as a reboot depends on it.
struct RebootServers: Sendable {
  struct Server: Sendable {
    /// Without the region.
    var name: String
    var address = ""
    var isVoter = true, isHealthy = true, isLeader = false
    /// See `ServerFeature.reboots`.
    var knowsReboots = true
  }

  var all: [Server]

  var voterCount: Int { all.count(where: \.isVoter) }

  /// A host may also run a server as a second agent, under another name.
  func on(_ node: Node) -> [Server] {
    all.filter { $0.name == node.name || (!$0.address.isEmpty && $0.address == node.address) }
  }

  /// Why the servers cannot do without the node's host now; nil if they can, or if there is only one voter.
  func obstacle(toRebooting node: Node) -> String? {
    if all.count > 1, let reason = Self.sickness(among: all) { return reason }
    let left = voterCount - on(node).count(where: \.isVoter)
    let needed = voterCount / 2 + 1
    guard voterCount > 1, left < needed else { return nil }
    return "rebooting \(node.name) would cost the quorum: \(needed) of \(voterCount) voters must stay up; "
      + "add a server, or reboot it by hand and accept the pause"
  }

  /// The same once the host may have begun to shut down, when only the other servers count.
  func obstacle(toOrdering node: Node) -> String? {
    let own = on(node).map(\.name)
    return Self.sickness(among: all.filter { !own.contains($0.name) })
  }

  private static func sickness(among servers: [Server]) -> String? {
    servers.first { !$0.isHealthy }.map {
      "the server \($0.name) is not healthy; 'nomad operator autopilot health' shows why"
    }
  }
}

extension RebootServers {
  init(_ region: RegionMachine) {
    let suffix = "." + region.configuration.name
    let ignoresHealth = region.configuration.testOverrides.plantedBug == .rebootIgnoresHealth
    all = region.serverHealth.map { one in
      let name = one.entry?.gossipName ?? one.server.address
      return Server(
        name: name.hasSuffix(suffix) ? String(name.dropLast(suffix.count)) : name,
        address: one.entry.map { "\($0.address.host)" } ?? "", isVoter: one.server.isVoter,
        isHealthy: one.isHealthy || ignoresHealth, isLeader: one.isLeader,
        knowsReboots: one.entry?.supports(.reboots) != false)
    }
  }
}
