/// Where CNI plugins are found, and the bridge that they make for groups.
public struct NetworkSettings: Sendable {
  /// Nomad's default path, then Debian's and Fedora's.
  public var pluginPath = "/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni"
  public var configurationDirectory = "/opt/cni/config"
  public var bridgeName = "nomad"
  public var bridgeSubnet = "172.26.64.0/20"
  public var usesHairpin = false

  public init() {}
}
