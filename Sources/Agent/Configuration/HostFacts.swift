import Base

/// The facts about the host that the configuration depends on. The agent detects them; tests supply their own.
public struct HostFacts: Sendable {
  /// Default of `name`.
  public var hostName: String
  /// One entry per address of every interface, in the system's order.
  public var interfaces: [InterfaceAddress]
  /// Default of `data_dir`; `nil` for a user without a home directory.
  public var dataDirectory: String?
  /// The agent's environment variables.
  public var environment: [String: String] = [:]
  /// Finds the network in which an agent with this configuration meets its cluster, in the form of `prefer_network`.
  /// It is asked only if no setting decides the agent's address, and returns nil for the default address.
  public var findJoinNetwork: @Sendable (AgentConfiguration, HostFacts) -> String? = { _, _ in nil }
  /// The answer of `findJoinNetwork`.
  var joinNetwork: String?

  public init(hostName: String, interfaces: [InterfaceAddress], dataDirectory: String? = nil) {
    self.hostName = hostName
    self.interfaces = interfaces
    self.dataDirectory = dataDirectory
  }

  /// The default data directory. `stateHome` is `$XDG_STATE_HOME`; as its specification demands, a path that is not
  /// absolute counts as not set.
  public static func dataDirectory(isRoot: Bool, stateHome: String?, home: String?) -> String? {
    if isRoot { return "/var/lib/nomadd" }
    func join(_ base: String?, _ rest: String) -> String? {
      guard let base, base.hasPrefix("/") else { return nil }
      return base.split(separator: "/").map { "/" + $0 }.joined() + rest
    }
    return join(stateHome, "/nomadd") ?? join(home, "/.local/state/nomadd")
  }
}

/// One address of a network interface.
public struct InterfaceAddress: Hashable, Sendable {
  /// Name of the interface, `eth0`.
  public var name: String
  /// One IPv4 or IPv6 address; an interface with several is listed once for each.
  public var address: IPAddress
  /// The length of the network's prefix, in bits.
  public var prefixLength: Int
  public var isUp: Bool
  /// The interface that the default route leaves through.
  public var hasDefaultRoute: Bool

  public init(
    name: String, address: IPAddress, prefixLength: Int = 24, isUp: Bool = true, hasDefaultRoute: Bool = false
  ) {
    self.name = name
    self.address = address
    self.prefixLength = prefixLength
    self.isUp = isUp
    self.hasDefaultRoute = hasDefaultRoute
  }

  /// True for an address that routers forward: not loopback, link-local, multicast or unspecified.
  var isForwardable: Bool {
    guard !address.isLoopback, !address.isUnspecified else { return false }
    switch address {
    // Excludes 169.254.0.0/16 and 224.0.0.0/4.
    case .v4(let value): return value >> 16 != 0xA9FE && value >> 28 != 0xE
    // Excludes fe80::/10 and ff00::/8.
    case .v6(let high, _, _): return high >> 54 != 0xFE80 >> 6 && high >> 56 != 0xFF
    }
  }

  /// Whether the interface's name suggests a bridge of a container engine or a hypervisor.
  var isLocalBridge: Bool {
    guard !hasDefaultRoute else { return false }
    // Docker names the bridge of a user-defined network `br-` followed by 12 hexadecimal digits.
    return ["docker", "podman", "cni", "nomad", "virbr", "lxcbr", "lxdbr"].contains { name.hasPrefix($0) }
      || name.hasPrefix("br-") && name.count == 15 && name.dropFirst(3).allSatisfy(\.isHexDigit)
  }

  var isIPv4: Bool { if case .v4 = address { true } else { false } }
}
