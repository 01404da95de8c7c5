import Base

/// A directory of a node that jobs may mount.
public struct NodeVolume: Hashable, Sendable {
  public var name: String
  public var path: String
  public var isReadOnly: Bool

  public init(name: String, path: String, isReadOnly: Bool) {
    self.name = name
    self.path = path
    self.isReadOnly = isReadOnly
  }

  static func encode(_ volumes: [NodeVolume], into bytes: inout [UInt8]) {
    guard !volumes.isEmpty else { return bytes.packNil() }
    bytes.packMapHeader(volumes.count)
    for volume in volumes {
      bytes.pack(volume.name)
      bytes.packMapHeader(3)
      bytes.pack(fields: ["Name": volume.name, "Path": volume.path])
      bytes.pack("ReadOnly")
      bytes.pack(volume.isReadOnly)
    }
  }
}

/// What a node keeps back from the scheduler.
public struct NodeReservation: Hashable, Sendable {
  public var cpu: Int64 = 0
  public var cores: [UInt16] = []
  public var memoryMB: Int64 = 0
  public var diskMB: Int64 = 0
  /// `22,8500-8600`
  public var ports = ""
}

/// Addresses that a port can ask for by name, with `host_network`.
public struct NamedNetwork: Hashable, Sendable {
  public var name: String
  public var range: String
  public var interface: String
  public var reservedPorts: String
  /// The interfaces that match, each with only the addresses that do.
  public var matches: [NodeNetwork] = []

  public init(name: String, range: String, interface: String, reservedPorts: String) {
    self.name = name
    self.range = range
    self.interface = interface
    self.reservedPorts = reservedPorts
  }

  /// Appends a member of `HostNetworks`.
  func encode(into bytes: inout [UInt8]) {
    bytes.pack(name)
    bytes.packMapHeader(4)
    bytes.pack(fields: ["CIDR": range, "Interface": interface, "Name": name, "ReservedPorts": reservedPorts])
  }
}

extension [UInt8] {
  fileprivate mutating func pack(fields: KeyValuePairs<String, String>) {
    for (name, text) in fields {
      pack(name)
      pack(text)
    }
  }
}
