import Base
import Wire

/// A network interface of a client, as schedulers and the CLI see it.
public struct NodeNetwork: Hashable, Sendable {
  /// The name of the interface, such as `eth0`.
  public var device: String
  /// Empty if the interface has none.
  public var hardwareAddress = ""
  /// The link speed, in megabits per second.
  public var megabits: Int64 = 1000
  /// The IP addresses that the interface has.
  public var addresses: [IPAddress] = []
  /// The node's `host_network` blocks. Set only on the node's main interface.
  public var hostNetworks: [NamedNetwork] = []
  /// The network modes that groups can ask for besides `host`: `bridge`, `cni/NAME`.
  public var groupModes: [String] = []

  public init(device: String) { self.device = device }

  /// One network for each address, and one for each of `groupModes`.
  var resources: [NetworkResource] {
    guard !addresses.isEmpty else { return [] }
    let hosts = addresses.map { address in
      var network = NetworkResource()
      network.mode = "host"
      network.device = device
      network.megabits = Int(megabits)
      network.ip = "\(address)"
      network.cidr = "\(address)/\(address.networkBytes.count * 8)"
      return network
    }
    return hosts
      + groupModes.map { mode in
        var network = NetworkResource()
        network.mode = mode
        return network
      }
  }

  /// This interface, and the interfaces of the named host networks.
  var interfaces: [NetworkInterface] {
    guard !addresses.isEmpty else { return [] }
    return [interface(alias: "default", reservedPorts: "")]
      + hostNetworks.flatMap { named in
        named.matches.map { $0.interface(alias: named.name, reservedPorts: named.reservedPorts) }
      }
  }

  private func interface(alias: String, reservedPorts: String) -> NetworkInterface {
    var interface = NetworkInterface()
    interface.mode = "host"
    interface.device = device
    interface.hardwareAddress = hardwareAddress
    interface.megabits = megabits
    interface.addresses = addresses.map {
      NetworkInterface.Address(
        address: "\($0)", alias: alias, family: $0.networkBytes.count == 4 ? "ipv4" : "ipv6",
        reservedPorts: reservedPorts)
    }
    return interface
  }
}

/// An interface as the record of its node has it. Nomad's `NodeNetworkResource`.
public struct NetworkInterface: Record, Hashable, Sendable {
  struct Address: Record, Hashable, Sendable {
    var address = ""
    /// The name of its host network.
    var alias = ""
    var family = ""
    var reservedPorts = ""

    mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("Alias", &alias)
      field("Family", &family)
      field.derived("Gateway", "")
      field("ReservedPorts", &reservedPorts)
    }
  }

  /// Its IP addresses, as the node has spelled them.
  public var addressTexts: [String] { addresses.map(\.address) }

  var addresses: [Address] = []
  var device = ""
  var hardwareAddress = ""
  var mode = ""
  var megabits: Int64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Addresses", &addresses)
    field("Device", &device)
    field("MacAddress", &hardwareAddress)
    field("Mode", &mode)
    field("Speed", &megabits)
  }
}
