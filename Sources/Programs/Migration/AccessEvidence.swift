import Base
import Configuration

/// The names and networks by which people seem to reach the cluster, which nomadd must be told about.
struct AccessEvidence {
  private var hosts: [String] = []
  /// Addresses of agents, for want of those of callers.
  private var agentHosts: [String] = []

  /// It takes in the tags of templates, so that the part before one is not mistaken for a whole name.
  private static let name = #"((?:\{\{[^{}]*\}\}|\$\{[^{}]*\}|\[\[[^\]]*\]\]|<%[^>]*>|[\w.$%-])+)"#
  private static let wholeName: TextSearch = #"^[a-z][a-z\d-]*(\.[a-z\d-]+)+$"#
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
    let names = hosts.filter(Self.wholeName.matches).withoutRepeats
    let hasUnfilledName = hosts.contains { $0.contains("$") || !MigrationReport.isFilledIn($0) }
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
        let advice =
          networks.isEmpty
          ? "list your networks in trusted_networks" : "correct this guess at your networks, and add it"
        report.add(
          .needsLine, agent.subject,
          "Without ACLs, only servers and the agent's own host may make changes. If you deploy from elsewhere, "
            + "\(advice) at the top level of:", lines: networks.isEmpty ? [] : [Self.line("trusted_networks", networks)]
        )
      }
      guard api.webUI.isEnabled, api.hosts.isEmpty else { continue }
      if !names.isEmpty {
        report.add(
          .needsLine, agent.subject, "For browsers to open the web UI by name, add this at the top level of:",
          lines: [Self.line("http_api_hosts", names)])
      }
      guard names.isEmpty || hasUnfilledName else { continue }
      let hint =
        hasUnfilledName ? "A template fills in a name of the cluster; \(MigrationReport.askForRendered).\n" : ""
      report.add(
        .differs, agent.subject,
        hint + "If browsers open the web UI by a DNS name, list it in http_api_hosts at the top level of:")
    }
  }

  private static func line(_ key: String, _ values: [String]) -> String {
    "\(key) = [\(values.map { "\"\($0)\"" }.joined(separator: ", "))]"
  }
}
