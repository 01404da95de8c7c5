import Base
import Workload

/// The rules in a group's network namespace that do the work of Connect's sidecars.
///
/// An upstream only translates. The packet then leaves from the group's own address, and the node judges it like any
/// other, so naming a service grants nothing.
public struct SidecarRules: Sendable {
  private let job: JobKey
  private let address: String
  private let upstreams: [(service: String, listener: SocketAddress)]
  private let inbound: [UInt16: UInt16]

  /// `job` is the group's `accessKey`. `inbound` leads from ports at its `address` to ports at 127.0.0.1.
  public init(
    of job: JobKey, at address: String, upstreams: [(service: String, listener: SocketAddress)],
    inbound: [UInt16: UInt16]
  ) {
    self.job = job
    self.address = address
    self.upstreams = upstreams
    self.inbound = inbound
  }

  /// The input of `nft -f`. It needs `route_localnet`; the chain `guard` closes what that opens to neighbours.
  /// Only numbers and parsed addresses get into the text.
  public func script(in plan: ServicePlan) -> String {
    var outgoing: [String] = []
    for (service, listener) in upstreams {
      guard case .v4 = listener.host else { continue }
      let targets = destinations(of: service.lowercased(), in: plan)
      for (index, target) in targets.enumerated() {
        let share = index == targets.count - 1 ? "" : "numgen random mod \(targets.count - index) == 0 "
        outgoing.append("ip daddr \(listener.host) tcp dport \(listener.port) \(share)dnat to \(target)")
      }
    }
    // Strangers who come through a published port do not reach a server that listens only on loopback.
    let incoming = inbound.sorted { $0.key < $1.key }.map {
      "ip saddr \(plan.input.network) tcp dport \($0.key) dnat to 127.0.0.1:\($0.value)"
    }
    let closed = ["daddr", "saddr"].map { "iifname != \"lo\" ip \($0) 127.0.0.0/8 drop" }
    let chains: [(String, String, [String])] = [
      ("guard", "filter hook prerouting priority -300", closed),
      ("inbound", "nat hook prerouting priority -100", incoming),
      ("upstreams", "nat hook output priority -100", outgoing),
      ("sources", "nat hook postrouting priority 100", ["oifname != \"lo\" ip saddr 127.0.0.0/8 masquerade"]),
    ]
    let table = "table ip nomadd_connect"
    let body = chains.map { name, type, rules in
      "  chain \(name) {\n\((["type \(type)"] + rules).map { "    \($0)\n" }.joined())  }\n"
    }
    return "\(table) {}\ndelete \(table)\n\(table) {\n\(body.joined())}\n"
  }

  /// The job's own service of that name, or else those of its namespace. Without any, connections are refused.
  ///
  /// A stable address keeps the port. So where instances differ in theirs, or belong to several jobs, they are listed.
  private func destinations(of name: String, in plan: ServicePlan) -> [String] {
    let directory = plan.input.directory
    var services = directory.services.filter { $0.name == name && $0.job.namespace == job.namespace }
    let isOwn =
      directory.jobs.contains { $0.key == job && $0.services.contains { $0.name == name } }
      || services.contains { plan.owner(of: $0) == job }
    if isOwn { services.removeAll { plan.owner(of: $0) != job } }
    var stable: Set<String> = []
    var instances: Set<String> = []
    for service in services {
      guard let route = plan.routes.first(where: { $0.job == service.job && $0.name == name }) else { continue }
      let chosen = service.instances.filter { route.targets.contains($0.address) && (1...65535).contains($0.port) }
      // The last instances of a release drain while others have taken over, possibly at the same address.
      let listed = chosen.filter { !$0.isWithdrawn }
      for instance in listed.isEmpty ? chosen : listed {
        let own = "\(instance.address == address ? "127.0.0.1" : instance.address):\(instance.port)"
        instances.insert(own)
        stable.insert(route.address.map { "\($0):\(instance.port)" } ?? own)
      }
    }
    return (stable.count == 1 ? stable : instances).sorted()
  }
}
