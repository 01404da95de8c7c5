import Workload

/// What a ufw or firewalld that denies by default has rules for.
///
/// The agent opens no public port there: that would undo a rule by which the operator admits only some sources.
public struct HostFirewall: Sendable {
  private enum Program { case ufw, firewalld }

  private let program: Program
  /// The words of each rule.
  private let rules: [[String]]
  /// Whether some network or interface may reach all ports.
  private let trustsSome: Bool

  /// From the output of `iptables -S ufw-user-input`.
  public init(ufw chain: String) {
    program = .ufw
    rules = Self.rules(in: chain)
    trustsSome = rules.contains { $0.last == "ACCEPT" && Self.portList(of: $0) == nil }
  }

  /// From the output of `iptables-save`; nil unless ufw is on. Its chains stay when it is off, so the policy tells.
  public init?(saved text: String) {
    let lines = text.split(separator: "\n")
    guard [":INPUT DROP ", ":ufw-user-input "].allSatisfy({ start in lines.contains { $0.hasPrefix(start) } })
    else { return nil }
    self.init(ufw: lines.filter { $0.hasPrefix("-A ufw-user-input ") }.joined(separator: "\n"))
  }

  /// From the output of `nft list ruleset inet`; nil unless firewalld runs, and denies by default.
  public init?(firewalld ruleset: String) {
    guard let table = ("\n" + ruleset).split(separator: "\ntable inet ").first(where: { $0.hasPrefix("firewalld ") }),
      table.contains("chain filter_INPUT")
    else { return nil }
    let chains = table.split(separator: "\n\tchain ").filter { !$0.hasPrefix("filter_IN_nomadd") }
    program = .firewalld
    rules = chains.flatMap { Self.rules(in: String($0)) }
    let trusting = rules.filter { $0.last == "filter_IN_trusted" }
    trustsSome = !trusting.isEmpty
    if trusting.contains(where: { $0.count == 2 }) { return nil }
  }

  /// Those of a task's public ports that no rule mentions with any of their protocols. A rule that denies counts too,
  /// because it shows that the operator has decided. An address that is not public may be meant for a trusted network.
  public func overlooked(_ ports: Set<HostPort>, hasPublicAddress: Bool) -> Set<HostPort> {
    guard hasPublicAddress || !trustsSome else { return [] }
    let decided = ports.filter(mentions).map(\.number)
    return ports.filter { !decided.contains($0.number) }
  }

  /// The fault with the command that opens the ports; nil without ports.
  public func advice(toOpen ports: Set<HostPort>) -> NetworkFault? {
    // The overview shortens a long text, which would cut the command.
    let names = ports.map(\.description).sorted().prefix(3)
    guard !names.isEmpty else { return nil }
    let command =
      switch program {
      case .ufw: names.map { "ufw allow \($0)" }.joined(separator: " && ")
      case .firewalld: "firewall-cmd --permanent \(names.map { "--add-port=\($0) " }.joined())&& firewall-cmd --reload"
      }
    return NetworkFault(.publicPortBlocked, names.joined(separator: ", "), command: command)
  }

  private func mentions(_ port: HostPort) -> Bool {
    rules.contains { words in
      guard words.contains(port.transport.rawValue), let list = Self.portList(of: words) else { return false }
      return list.split(separator: ",").contains { range in
        let ends = range.split { $0 == ":" || $0 == "-" }.compactMap { Int($0) }
        return ends.contains { $0 <= port.number } && ends.contains { $0 >= port.number }
      }
    }
  }

  private static func portList(of words: [String]) -> String? {
    words.drop { !["dport", "--dport", "--dports"].contains($0) }.dropFirst().first
  }

  private static func rules(in text: String) -> [[String]] {
    text.split(separator: "\n").map { $0.split(whereSeparator: \.isWhitespace).map(String.init) }
  }
}
