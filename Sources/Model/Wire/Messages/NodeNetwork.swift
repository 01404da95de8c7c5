import Base

/// A network interface of a client, as schedulers and commands see it.
public struct NodeNetwork: Hashable, Sendable {
  public var device: String
  /// Empty if the interface has none.
  public var hardwareAddress = ""
  public var megabits: Int64 = 1000
  public var addresses: [IPAddress] = []
  /// Further networks of the node whose main interface this is.
  public var named: [NamedNetwork] = []
  /// What groups can ask for besides `host`: `bridge`, `cni/NAME`.
  public var groupModes: [String] = []

  public init(device: String) { self.device = device }

  /// Appends `NodeResources.Networks` and `Resources.Networks`, with one entry for each address.
  static func encodeAddresses(of network: NodeNetwork?, into bytes: inout [UInt8]) {
    guard let network, !network.addresses.isEmpty else { return bytes.packNil() }
    bytes.packArrayHeader(network.addresses.count + network.groupModes.count)
    for address in network.addresses {
      bytes.packMapHeader(8)
      bytes.pack("CIDR")
      bytes.pack("\(address)/\(address.networkBytes.count * 8)")
      bytes.packNil("DNS")
      bytes.pack("Device")
      bytes.pack(network.device)
      bytes.packNil("DynamicPorts")
      bytes.pack("IP")
      bytes.pack("\(address)")
      bytes.pack("MBits")
      bytes.pack(signed: network.megabits)
      bytes.pack("Mode")
      bytes.pack("host")
      bytes.packNil("ReservedPorts")
    }
    for mode in network.groupModes {
      bytes.packMapHeader(1)
      bytes.pack("Mode")
      bytes.pack(mode)
    }
  }

  /// Appends `NodeResources.NodeNetworks`.
  static func encode(_ network: NodeNetwork?, into bytes: inout [UInt8]) {
    guard let network, !network.addresses.isEmpty else { return bytes.packNil() }
    bytes.packArrayHeader(1 + network.named.flatMap(\.matches).count)
    encode(network, alias: "default", reservedPorts: "", into: &bytes)
    for named in network.named {
      for match in named.matches { encode(match, alias: named.name, reservedPorts: named.reservedPorts, into: &bytes) }
    }
  }

  private static func encode(_ network: NodeNetwork, alias: String, reservedPorts: String, into bytes: inout [UInt8]) {
    bytes.packMapHeader(5)
    bytes.pack("Addresses")
    bytes.packArrayHeader(network.addresses.count)
    for address in network.addresses {
      bytes.packMapHeader(5)
      bytes.pack("Address")
      bytes.pack("\(address)")
      bytes.pack("Alias")
      bytes.pack(alias)
      bytes.pack("Family")
      bytes.pack(address.networkBytes.count == 4 ? "ipv4" : "ipv6")
      bytes.pack("Gateway")
      bytes.pack("")
      bytes.pack("ReservedPorts")
      bytes.pack(reservedPorts)
    }
    bytes.pack("Device")
    bytes.pack(network.device)
    bytes.pack("MacAddress")
    bytes.pack(network.hardwareAddress)
    bytes.pack("Mode")
    bytes.pack("host")
    bytes.pack("Speed")
    bytes.pack(signed: network.megabits)
  }
}
