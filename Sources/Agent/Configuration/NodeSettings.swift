import Base

/// Operator overrides for a client's fingerprinted resources.
public struct NodeSettings: Hashable, Sendable {
  public struct Volume: Hashable, Sendable {
    public var name: String
    public var path: String
    public var isReadOnly: Bool
  }

  public struct Network: Hashable, Sendable {
    public var name: String
    public var range: IPNetwork?
    /// A name or an address template.
    public var interface: String?
    public var reservedPorts: String
  }

  public var cpu: Int64?
  public var memoryMB: Int64?
  public var diskMB: Int64?
  public var megabits: Int64?
  public var reservableCores: [UInt16]?
  public var reservedCPU: Int64
  public var reservedCores: [UInt16]
  public var reservedMemoryMB: Int64
  public var reservedDiskMB: Int64
  public var reservedPorts: String
  public var dynamicPorts: ClosedRange<Int>
  public var allocationsMax: Int
  public var prefersIPv6: Bool
  public var volumes: [Volume] = []
  public var networks: [Network] = []

  init(_ settings: Settings) throws(ConfigurationError) {
    let amount = { (key: String) in settings.integer("client." + key).flatMap { $0 > 0 ? Int64(min($0, 1 << 40)) : nil }
    }
    cpu = amount("cpu_total_compute")
    memoryMB = amount("memory_total_mb")
    diskMB = amount("disk_free_mb") ?? amount("disk_total_mb")
    megabits = amount("network_speed")
    reservableCores = try settings.numbers("client.reservable_cores")
    reservedCPU = amount("reserved.cpu") ?? 0
    reservedCores = try settings.numbers("client.reserved.cores") ?? []
    reservedMemoryMB = amount("reserved.memory") ?? 0
    reservedDiskMB = amount("reserved.disk") ?? 0
    reservedPorts = try settings.ports("client.reserved.reserved_ports")
    allocationsMax = settings.integer("client.node_max_allocs") ?? 0
    let family = settings.text("client.preferred_address_family") ?? "ipv4"
    guard ["ipv4", "ipv6"].contains(family) else {
      throw settings.refused("preferred_address_family must be \"ipv4\" or \"ipv6\"", "client.preferred_address_family")
    }
    prefersIPv6 = family == "ipv6"
    let lowest = settings.integer("client.min_dynamic_port") ?? 20000
    let highest = settings.integer("client.max_dynamic_port") ?? 32000
    guard lowest <= highest else {
      throw settings.refused(
        "min_dynamic_port (\(lowest)) is above max_dynamic_port (\(highest)); change one of them",
        "client.min_dynamic_port")
    }
    dynamicPorts = lowest...highest
    for name in settings.labels["client.host_volume", default: []].sorted() {
      let block = "client.host_volume.\(name)"
      guard let path = try settings.directory(block + ".path") else {
        throw ConfigurationError("host_volume \(name.quoted) has no path; add one, such as path = \"/srv/data\"")
      }
      volumes.append(Volume(name: name, path: path, isReadOnly: settings.boolean(block + ".read_only") ?? false))
    }
    for name in settings.labels["client.host_network", default: []].sorted() {
      let block = "client.host_network.\(name)"
      let text = settings.text(block + ".cidr")
      let range = text.flatMap(IPNetwork.init)
      if let text, range == nil {
        throw settings.refused("\(text.quoted) is not a network; write it like \"10.0.0.0/24\"", block + ".cidr")
      }
      networks.append(
        Network(
          name: name, range: range, interface: settings.text(block + ".interface"),
          reservedPorts: try settings.ports(block + ".reserved_ports")))
    }
  }
}

extension Settings {
  /// A list such as `0-2,7`.
  fileprivate func numbers(_ path: String) throws(ConfigurationError) -> [UInt16]? {
    guard let text = text(path) else { return nil }
    var numbers: Set<UInt16> = []
    for part in text.split(separator: ",") {
      let ends = part.split(separator: "-", omittingEmptySubsequences: false).map { UInt16(String($0).trimmed) }
      guard ends.count <= 2, let low = ends[0], let high = ends[ends.count - 1], low <= high else {
        throw refused("\(path) is \(text.quoted); write numbers up to 65535 and ranges, such as \"1,4-7\"", path)
      }
      numbers.formUnion(low...high)
    }
    return numbers.sorted()
  }

  fileprivate func ports(_ path: String) throws(ConfigurationError) -> String {
    _ = try numbers(path)
    return text(path)?.filter { $0 != " " } ?? ""
  }
}

extension BlockSchema {
  static let reserved = BlockSchema(
    ["cpu": .integer, "cores": .text, "memory": .integer, "disk": .integer, "reserved_ports": .text], silent: ["iops"])
  static let hostVolume = BlockSchema(["path": .text, "read_only": .choice])
  static let hostNetwork = BlockSchema(["cidr": .text, "interface": .text, "reserved_ports": .text])
}

extension HostFacts {
  /// Replaces the address templates in a string.
  public func evaluate(_ text: String) throws(ConfigurationError) -> String {
    do throws(EndpointError) { return try AddressTemplate(text).evaluate(interfaces) } catch {
      throw ConfigurationError("\(error)")
    }
  }
}
