import Base

/// What the operator says about a client's machine, in place of what the agent finds out or in addition to it.
public struct NodeSettings: Hashable, Sendable {
  /// A `host_volume` block.
  public struct Volume: Hashable, Sendable {
    /// What the `source` of a job's `volume` block asks for.
    public var name: String
    /// The directory on the host.
    public var path: String
    /// Whether tasks may only read it, whatever their job asks.
    public var isReadOnly: Bool
  }

  /// A `host_network` block.
  public struct Network: Hashable, Sendable {
    /// What the `host_network` of a job's port asks for.
    public var name: String
    /// Nil if the block has no `cidr`.
    public var range: IPNetwork?
    /// A name or an address template.
    public var interface: String?
    /// Ports and ranges, such as `22,8500-8600`; empty for none.
    public var reservedPorts: String
  }

  /// MHz of all cores.
  public var cpu: Int64?
  /// `memory_total_mb`; nil: as found.
  public var memoryMB: Int64?
  /// `disk_total_mb`; nil: as found.
  public var diskMB: Int64?
  /// Replaces `diskMB`.
  public var freeDiskMB: Int64?
  /// `network_speed`, in megabits per second; nil: as found.
  public var megabits: Int64?
  /// `reservable_cores`: the numbers of the cores that tasks may reserve; nil: all.
  public var reservableCores: [UInt16]?
  /// `reserved.cores`: the numbers of the cores that are kept back. They replace `reserved.cpu`.
  public var reservedCores: [UInt16] = []
  /// `min_dynamic_port`: the lowest port that is chosen for tasks.
  public var dynamicPortMin = 20000
  /// `max_dynamic_port`: the highest port that is chosen for tasks.
  public var dynamicPortMax = 32000
  /// A name or an address template; `nil` uses the interface of the default route.
  public var interface: String?
  /// `ipv4` or `ipv6`.
  public var addressFamily = "ipv4"
  /// The directories of the host that jobs may mount.
  public var volumes: [Volume] = []
  /// The networks that ports can ask for by name.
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
