import Workload

/// Where CNI plugins are found, and the bridge that they make for groups.
public struct NetworkSettings: Sendable {
  /// Nomad's default path, then Debian's and Fedora's.
  public var pluginPath = "/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni"
  /// `cni_config_dir`: holds the networks that jobs name as `cni/NAME`.
  public var configurationDirectory = "/opt/cni/config"
  /// `bridge_network_name`: the device of the mode `bridge`.
  public var bridgeName = "nomad"
  /// `bridge_network_subnet`: its addresses, in CIDR notation.
  public var bridgeSubnet = "172.26.64.0/20"
  /// The setting `bridge_network_hairpin_mode`.
  public var usesHairpin = false
  /// The private network, if this client takes part in one.
  public var privateNetwork: PrivateNetwork?
  /// The node's part of it, once the servers have given it one. The bridge then uses that.
  public var privateSubnet: PrivateNetwork.Subnet? {
    didSet { bridgeSubnet = privateSubnet?.groups ?? bridgeSubnet }
  }
  /// The ports at which the agent serves the private network, besides DNS.
  public var agentPorts: [Int] = []

  public init() {}
}
