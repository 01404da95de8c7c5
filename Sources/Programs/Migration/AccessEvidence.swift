import Base
import Configuration

/// The names and networks by which people seem to reach the cluster, which nomadd must be told about.
struct AccessEvidence {
  private var hosts: [String] = []
  /// Addresses of agents, for want of those of callers.
  private var agentHosts: [String] = []

  private static let name = #"((?:[\w.-]|\{\{[^{}]*\}\}|\$\{[\w.]*\})+)"#
  private static let searches = [
    #"NOMAD_ADDR\W{1,20}https?://"# + name, "https?://" + name + ":4646",
    #"(?m)(?:Host\(.|server_name +|urlprefix-|https?://)(nomad(?:-ui)?\."# + name + ")",
    #"(?m)^\s*(nomad\."# + name + #") +\{"#,
  ].map(TextSearch.init)
  private static let agentAddress: TextSearch =
    #"\b(?:retry_join|servers|bind_addr|rpc|ansible_host)\W{1,20}(\d+\.\d+\.\d+\.\d+)"#

  mutating func read(_ text: String) {
    for search in Self.searches where search.matches(text) { hosts += search.all(in: text).map { $0[1] } }
    if Self.agentAddress.matches(text) { agentHosts += Self.agentAddress.all(in: text).map { $0[1] } }
  }

  mutating func add(host: String) { hosts.append(host) }

  /// Prints `trusted_networks` and `http_api_hosts` for the agents that lack them.
  func advise(_ agents: [CheckedAgent], in report: inout MigrationReport) {
    let names = hosts.filter { IPAddress($0) == nil && $0.contains(".") && $0.first?.isLetter == true }.withoutRepeats
    let networks = (hosts + agentHosts).compactMap { host -> String? in
      guard let address = IPAddress(host), address.isPrivate, !address.isLoopback, case .v4(let bits) = address else {
        return nil
      }
      return "\(IPAddress.v4(bits & ~0xFF))/24"
    }.withoutRepeats
    for agent in agents {
      let api = agent.configuration.agent.api
      let isLocal = agent.configuration.bind.http.allSatisfy { $0.host == .address(.loopback) }
      if !api.hasACLs, api.trustedNetworks.isEmpty, api.operatorToken.isEmpty, !isLocal {
        report.add(
          .needsLine, agent.subject,
          "Without ACLs, only servers and the agent's own host may make changes. If you deploy from elsewhere, "
            + "correct this guess at your networks, and add it at the top level of:",
          lines: [Self.line("trusted_networks", networks.isEmpty ? ["10.0.0.0/24"] : networks)])
      }
      guard api.webUI.isEnabled, api.hosts.isEmpty else { continue }
      if names.isEmpty {
        report.add(
          .differs, agent.subject, "If browsers open the web UI by a DNS name, add that name at the top level of:",
          lines: [Self.line("http_api_hosts", ["nomad.example.com"])])
      } else {
        report.add(
          .needsLine, agent.subject, "For browsers to open the web UI by name, add this at the top level of:",
          lines: [Self.line("http_api_hosts", names)])
      }
    }
  }

  private static func line(_ key: String, _ values: [String]) -> String {
    "\(key) = [\(values.map { "\"\($0)\"" }.joined(separator: ", "))]"
  }
}
