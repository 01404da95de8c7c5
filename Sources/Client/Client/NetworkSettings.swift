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

  public init() {}
}
