import APIClient
import Base
import Workload

/// Explains the connections that fail between the hosts of the ingress: which hosts, which port, and which rule.
struct Reachability {
  var proxies: [ServiceRegistrationView] = []
  /// The `InstanceProbes.items` of each proxy, by its allocation's ID.
  var failures: [String: [String: String]] = [:]
  var privateRange: String?

  /// Returns nil if no proxy has reported that it cannot connect to the instance.
  func problem(with target: NameClaim.Target) -> IngressProblem? {
    guard !failures.isEmpty else { return nil }
    let address = "\(target.address)"
    let cutOff = proxies.filter { failures[$0.allocID]?[address] != nil }.sorted { $0.nodeName < $1.nodeName }
    guard let first = cutOff.first, let reason = failures[first.allocID]?[address] else { return nil }
    let host = proxies.first { $0.nodeID == target.nodeID }?.nodeName ?? "the host \(target.nodeID.prefix(8))"
    let names = cutOff.prefix(3).map(\.nodeName).joined(separator: ", ") + (cutOff.count > 3 ? " and others" : "")
    let subject = cutOff.count == 1 ? "The proxy" : "The proxies"
    let cause = "\(subject) on \(names) cannot reach the instance at \(address) on \(host) (\(reason))."
    let port = target.address.port
    // What fails on the instance's own host too does not lie between the hosts.
    if cutOff.contains(where: { $0.nodeID == target.nodeID }) {
      return IngressProblem(
        cause, remedy: "Check that the application listens on port \(port), and not only on localhost.")
    }
    let ports = (20000...32000).contains(port) ? "20000:32000" : "\(port)"
    let rule =
      "On \(host), allow TCP port \(port) from the other hosts, as with "
      + "'ufw allow proto tcp from \(first.address) to any port \(ports)'."
    return IngressProblem(cause, forOperator: isPrivate(target.address.host) ? Self.tunnelRule(to: host) : rule)
  }

  /// Explains a proxy that the issuer cannot ask.
  func problem(withProxyAt address: String, _ reason: String) -> IngressProblem {
    let host = proxies.first { $0.address == address }?.nodeName ?? address
    let rule =
      IPAddress(address).map(isPrivate) == true
      ? Self.tunnelRule(to: host) : "The hosts must reach each other's HTTPS port."
    return IngressProblem(
      "The proxy on \(host) does not answer (\(reason)).", forOperator: "If this lasts, check the job ingress. " + rule)
  }

  private func isPrivate(_ address: IPAddress) -> Bool {
    privateRange.flatMap { IPNetwork($0) }?.contains(address) == true
  }

  private static func tunnelRule(to host: String) -> String {
    let port = PrivateNetwork.tunnelPort
    return "The private network needs UDP port \(port) between \(host) and the other hosts, as with "
      + "'ufw allow \(port)/udp', also in a provider's firewall."
  }
}

extension ServiceRegistrationView {
  fileprivate var nodeName: String { tag(IngressJob.nodeTag) ?? address }
}
