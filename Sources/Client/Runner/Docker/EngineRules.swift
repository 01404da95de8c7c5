import Base
import Client
import HTTP
import Mesh

/// The IPv4 firewall rules that connect the containers in an engine's own networks.
struct EngineRules: Sendable {
  /// The programs with which an engine may have written its rules.
  enum Tool: Sendable {
    case iptables, nft
    /// Docker 29 with `"firewall-backend": "nftables"`.
    case dockerTables

    private static let lastSaved = RulesetCache<EngineRules>(), lastRuleset = RulesetCache<EngineRules>()
    private static let lastTables: RulesetCache<EngineRules> = RulesetCache()

    /// Blocks the calling thread.
    func read() throws(TaskFailure) -> EngineRules {
      switch self {
      case .iptables:
        try Self.lastSaved.value(at: .ofIPTables) { () throws(TaskFailure) in
          EngineRules(saved: try HostNetwork.savedFirewall())
        }
      case .nft:
        try Self.lastRuleset.value(at: .current) { () throws(TaskFailure) in
          EngineRules(ruleset: try HostNetwork.inetRuleset())
        }
      case .dockerTables:
        try Self.lastTables.value(at: .current) { () throws(TaskFailure) in
          EngineRules(dockerTables: try HostNetwork.ipRuleset())
        }
      }
    }
  }

  /// What a container needs from the host.
  struct Requirement: Hashable, Sendable {
    /// The container's address in a network of the engine; nil if it has none.
    let address: IPAddress?
    let hasPorts: Bool
    var isDocker = false
    /// The subnet and the gateway of the network in which the container has `address`.
    var subnet: IPNetwork?
    var gateway: IPAddress?
    /// Its published IPv4 ports; nil unless it is in the private network.
    var privatePorts: [SubstituteRules.Mapping]?

    /// Whether `EngineNetworkRepair` replaces its lost rules.
    var isRepaired: Bool { isDocker && privatePorts != nil }
  }

  /// The containers that have port mappings: IDs among other words for iptables, and IP addresses for nft.
  private let portTargets: Set<String>
  /// Podman's subnets that can reach other hosts.
  private let masqueraded: [IPNetwork]
  /// Docker's subnets that can reach other hosts.
  private(set) var dockerSubnets: [IPNetwork] = []
  /// The containers to which Docker translates a port.
  private var dockerTargets: Set<IPAddress> = []

  /// Reads the output of `iptables-save`.
  ///
  /// With the CNI plugins (Podman 4.3.1) and with Netavark (5.8.2), `PREROUTING` jumps to a chain `*-HOSTPORT-DNAT`,
  /// where the comment of each rule has the ID of its container. `POSTROUTING` has a jump for each container or subnet.
  init(saved text: String) {
    let rules = Self.words(of: text) { $0.contains("-HOSTPORT-DNAT") || $0.hasPrefix("-A POSTROUTING -s ") }
    let reached = Set(rules.filter { $0.starts(with: ["-A", "PREROUTING"]) }.compactMap(\.last))
    let mappings = rules.filter { $0.count > 2 && $0[0] == "-A" && reached.contains($0[1]) }
    portTargets = Set(mappings.joined().map { String($0.filter(\.isHexDigit)) })
    let translations = Self.words(of: text) { $0.hasPrefix("-A DOCKER ") }.compactMap(\.last)
    dockerTargets = Set(translations.compactMap { SocketAddress($0)?.host })
    masqueraded = rules.compactMap { rule in
      guard rule.count > 3, rule[1] == "POSTROUTING", let chain = rule.last else { return nil }
      return chain.hasPrefix("CNI-") || chain.hasPrefix("NETAVARK-") ? IPNetwork(String(rule[3])) : nil
    }
    // For each network, Docker 20.10.24 writes `-s SUBNET ! -o BRIDGE -j MASQUERADE` and accepts what comes from that
    // bridge. A plain `iptables -F` removes only the latter, and leaves the policy `DROP`.
    let accepting = Self.words(of: text) { $0.contains("FORWARD -i ") && $0.hasSuffix(" -j ACCEPT") }
    let bridges = Set(accepting.compactMap { $0.dropFirst(3).first })
    dockerSubnets = rules.compactMap { rule in
      rule.count == 9 && rule[8] == "MASQUERADE" && bridges.contains(rule[6]) ? IPNetwork(String(rule[3])) : nil
    }
  }

  /// Reads the output of `nft list ruleset`.
  ///
  /// For Podman 5.8.2, Netavark writes `dnat ip to ADDRESS:PORT` for each port, without the ID of its container, and
  /// `ip saddr SUBNET jump nv_…` for each subnet.
  init(ruleset text: String) {
    let isReached = text.contains("jump NETAVARK-HOSTPORT-DNAT")
    let mappings = Self.words(of: text) { isReached && $0.contains(" dnat ip to ") }
    portTargets = Set(mappings.compactMap(\.last).map { String($0.prefix { $0 != ":" }) })
    masqueraded = Self.words(of: text) { $0.contains(" jump nv_") }.compactMap { rule in
      rule.count > 2 && rule[1] == "saddr" ? IPNetwork(String(rule[2])) : nil
    }
  }

  /// Reads the output of `nft list ruleset ip`.
  ///
  /// Per network, Docker 29.7.2 writes `oifname != BRIDGE ip saddr SUBNET counter masquerade comment "MASQUERADE"`.
  init(dockerTables text: String) {
    portTargets = []
    masqueraded = []
    dockerSubnets = Self.words(of: text) { $0.hasSuffix(#" comment "MASQUERADE""#) }.compactMap { rule in
      rule.drop { $0 != "saddr" }.dropFirst().first.flatMap { IPNetwork(String($0)) }
    }
  }

  /// Whether the container's rules exist: the port mappings for a Podman container with ports, and otherwise the
  /// masquerading of its subnet.
  func satisfy(_ need: Requirement, of container: String) -> Bool {
    if need.hasPorts, portTargets.contains(container) { return true }
    guard let address = need.address else { return false }
    if need.isRepaired, dockerTargets.contains(address) { return true }
    if need.isDocker { return dockerSubnets.contains { $0.contains(address) } }
    return need.hasPorts ? portTargets.contains("\(address)") : masqueraded.contains { $0.contains(address) }
  }

  private static func words(of text: String, inLines isWanted: (Substring) -> Bool) -> [[Substring]] {
    text.split(separator: "\n").filter(isWanted).map { $0.split(whereSeparator: \.isWhitespace) }
  }
}

extension EngineRules.Requirement {
  /// Reads the engine's description of a container. Nil if the container is in no network of the engine, or in another
  /// container's network: the client itself repairs the network of a group.
  init?(_ description: JSONValue) {
    guard description["HostConfig"]?["NetworkMode"]?.string?.contains(":") != true else { return nil }
    let networks = description["NetworkSettings"]?["Networks"]?.object?.sorted.members ?? []
    let first = networks.first { IPAddress($0.value["IPAddress"]?.string ?? "") != nil }?.value
    let host = first?["IPAddress"]?.string ?? ""
    address = IPAddress(host)
    hasPorts = description["HostConfig"]?["PortBindings"]?.object?.members.isEmpty == false
    subnet = first?["IPPrefixLen"]?.integer.flatMap { IPNetwork("\(host)/\($0)") }
    gateway = IPAddress(first?["Gateway"]?.string ?? "")
    if address == nil, !hasPorts { return nil }
    guard let address, networks.map(\.name) == [EngineNetwork.name] else { return }
    privatePorts = (description["HostConfig"]?["PortBindings"]?.object?.sorted.members ?? []).flatMap { port in
      let parts = port.name.fields(separatedBy: "/")
      return (port.value.array ?? []).compactMap { binding -> SubstituteRules.Mapping? in
        guard parts.count == 2, let inside = UInt16(parts[0]), let transport = HostPort.Transport(rawValue: parts[1]),
          let host = IPAddress(binding["HostIp"]?.string ?? ""), case .v4 = host,
          let number = UInt16(binding["HostPort"]?.string ?? "")
        else { return nil }
        return .init(transport, from: SocketAddress(host, port: number), to: SocketAddress(address, port: inside))
      }
    }
  }
}
