import Base

/// Settings that override or extend the fingerprint of a client's host.
public struct NodeSettings: Hashable, Sendable {
  /// A `host_volume` block.
  public struct Volume: Hashable, Sendable {
    /// The name that a job's `volume` block gives as its `source`.
    public var name: String
    /// The directory on the host.
    public var path: String
    /// Whether the volume is read-only, whatever the job requests.
    public var isReadOnly: Bool
  }

  /// A `host_network` block.
  public struct Network: Hashable, Sendable {
    /// The name that a job's port gives as its `host_network`.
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
  /// `memory_total_mb`; nil uses the detected value.
  public var memoryMB: Int64?
  /// `disk_total_mb`; nil uses the detected value.
  public var diskMB: Int64?
  /// `disk_free_mb`, which takes precedence over `diskMB`.
  public var freeDiskMB: Int64?
  /// `network_speed`, in megabits per second; nil uses the detected value.
  public var megabits: Int64?
  /// `reservable_cores`: the numbers of the cores that tasks may reserve; nil: all.
  public var reservableCores: [UInt16]?
  /// `reserved.cores`: the numbers of the cores that are withheld from the scheduler. They replace `reserved.cpu`.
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

  /// Reads the labelled blocks `host_volume` and `host_network`.
  mutating func readLabelled(_ settings: inout Settings) throws(ConfigurationError) {
    for name in settings.labels["client.host_volume", default: []].sorted() {
      let block = "client.host_volume.\(name)"
      if let path = settings.text(block + ".path"), !path.hasPrefix("/"), let place = settings.place(block + ".path") {
        settings.warnAboutRelativePath(path, of: "host_volume \(name.quoted)", at: place)
        continue
      }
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
