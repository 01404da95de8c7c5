import Base

/// What the operator says about a client's machine, in place of what the agent finds out or in addition to it.
public struct NodeSettings: Hashable, Sendable {
  /// A `host_volume` block.
  public struct Volume: Hashable, Sendable {
    public var name: String
    public var path: String
    public var isReadOnly: Bool
  }

  /// A `host_network` block.
  public struct Network: Hashable, Sendable {
    public var name: String
    public var range: IPNetwork?
    /// A name or an address template.
    public var interface: String?
    public var reservedPorts: String
  }

  /// MHz of all cores.
  public var cpu: Int64?
  public var memoryMB: Int64?
  public var diskMB: Int64?
  /// Replaces `diskMB`.
  public var freeDiskMB: Int64?
  public var megabits: Int64?
  public var reservableCores: [UInt16]?
  public var reservedCores: [UInt16] = []
  public var dynamicPortMin = 20000
  public var dynamicPortMax = 32000
  /// A name or an address template; `nil` uses the interface of the default route.
  public var interface: String?
  /// `ipv4` or `ipv6`.
  public var addressFamily = "ipv4"
  public var volumes: [Volume] = []
  public var networks: [Network] = []

  /// Reads the blocks that have names.
  mutating func readLabelled(_ settings: Settings) throws(ConfigurationError) {
    for name in settings.labels["client.host_volume", default: []].sorted() {
      let block = "client.host_volume.\(name)"
      guard let path = try SettingType.directory.value(at: block + ".path", in: settings) else {
        throw ConfigurationError("host_volume \(name.quoted) has no path; add one, such as path = \"/srv/data\"")
      }
      volumes.append(Volume(name: name, path: path, isReadOnly: settings.boolean(block + ".read_only") ?? false))
    }
    for name in settings.labels["client.host_network", default: []].sorted() {
      let block = "client.host_network.\(name)"
      networks.append(
        Network(
          name: name, range: try SettingType.network.value(at: block + ".cidr", in: settings),
          interface: settings.text(block + ".interface"),
          reservedPorts: try SettingType.ports.value(at: block + ".reserved_ports", in: settings) ?? ""))
    }
  }
}

extension HostFacts {
  /// Replaces the address templates in a string.
  public func evaluate(_ text: String) throws(ConfigurationError) -> String {
    do throws(EndpointError) { return try AddressTemplate(text).evaluate(interfaces) } catch {
      throw ConfigurationError("\(error)")
    }
  }
}
