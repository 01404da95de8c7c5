import Wire

/// What is wrong with a node's own part of the private network. It travels in the node's attributes.
public struct NetworkFault: Error, Hashable, Sendable, CustomStringConvertible {
  /// The raw values are stored, so they must not change.
  public enum Code: String, Sendable {
    case noTunnelProgram, noWireGuard, firewalldBlocks, containersCutOff
    /// The subject is the error.
    case hostError, cannotSave, noSubnet, engineRulesLost
    /// The subject is the table's name, and the command opens it.
    case tableBlocks
    /// The subject lists the ports, and the command opens them.
    case publicPortBlocked
  }

  private let code: Code
  private let subject: String
  private let command: String

  private static let prefix = PrivateNetwork.Attribute.fault

  public init(_ code: Code, _ subject: String = "", command: String = "") {
    self.code = code
    self.subject = subject
    self.command = command
  }

  /// Nil unless the node reports a code that this version knows.
  public init?(of node: Node) {
    let part = { (name: String) in node.attribute("\(Self.prefix)-\(name)") ?? "" }
    guard let code = Code(rawValue: part("code")) else { return nil }
    self.init(code, part("subject"), command: part("command"))
  }

  /// `PrivateNetwork.Attribute.fault`, and the parts for `init(of:)`, whose names begin alike.
  public var attributes: [NodeAttribute] {
    [("", description), ("-code", code.rawValue), ("-subject", subject), ("-command", command)]
      .filter { !$0.1.isEmpty }.map { NodeAttribute(Self.prefix + $0.0, $0.1) }
  }

  /// Whether the node may report drivers as unhealthy because of it.
  public var disablesDrivers: Bool { code == .engineRulesLost || code == .hostError }

  /// Two clauses, without capitals and full stops.
  public var wording: (cause: String, remedy: String) {
    switch code {
    case .noTunnelProgram: ("the tunnel needs the program wg", "install wireguard-tools")
    case .noWireGuard: ("the kernel has no WireGuard", "install wireguard-go, and let it open /dev/net/tun")
    case .firewalldBlocks: ("firewalld blocks the private network", "run: firewall-cmd --reload")
    case .containersCutOff:
      (
        "the host reaches the others, but its containers do not, as after an upgrade of Docker",
        "have their network made anew, which restarts them: run 'docker rm -f $(docker ps -qf network=nomadd) && "
          + "docker network rm nomadd' there"
      )
    case .hostError: (subject, "correct that, and the agent tries again")
    case .engineRulesLost:
      ("the firewall has lost Docker's rules, and they cannot be replaced (\(subject))", "restart Docker on that host")
    case .cannotSave: (subject, "make room, or a reboot will need the servers")
    case .noSubnet:
      ("the servers give it no subnet (\(subject))", "compare private_network on all hosts, or purge old hosts")
    case .tableBlocks:
      (
        "the nftables table \"\(subject)\" blocks the private network",
        "add these rules to its file, and run: \(command)"
      )
    case .publicPortBlocked: ("the firewall blocks a job's public port \(subject)", "run '\(command)' there")
    }
  }

  public var description: String { "\(wording.cause); \(wording.remedy)" }
}
