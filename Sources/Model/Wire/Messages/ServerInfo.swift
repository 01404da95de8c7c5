import Base

/// A server in the list that clients receive. Nomad's `NodeServerInfo`, in a `NodeUpdateResponse`.
public struct ServerInfo: Record, Hashable, Sendable {
  /// `ip:port` that clients can reach, built from the tags `rpc_addr` (or the gossip address without it) and `port`.
  public var rpcAdvertiseAddress = ""
  /// Nomad's `RPCMajorVersion`; our servers announce 1.
  public var rpcMajorVersion: Int32 = 0
  /// Nomad's `RPCMinorVersion`; our servers announce 1.
  public var rpcMinorVersion: Int32 = 0
  public var datacenter = ""

  /// A server that announces RPC version 1.1.
  public init(rpcAdvertiseAddress: String, datacenter: String) {
    self.rpcAdvertiseAddress = rpcAdvertiseAddress
    self.datacenter = datacenter
    rpcMajorVersion = 1
    rpcMinorVersion = 1
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Datacenter", &datacenter)
    field("RPCAdvertiseAddr", &rpcAdvertiseAddress)
    field("RPCMajorVersion", &rpcMajorVersion)
    field("RPCMinorVersion", &rpcMinorVersion)
  }

  /// The address to dial, with port 4647 by default. Nil if it is not an IP address.
  public var socketAddress: SocketAddress? {
    if let address = SocketAddress(rpcAdvertiseAddress) { return address }
    var host = rpcAdvertiseAddress[...]
    if host.first == "[", host.last == "]" { host = host.dropFirst().dropLast() }
    return IPAddress(host).map { SocketAddress($0, port: Self.defaultPort) }
  }

  /// Nomad's RPC port.
  public static let defaultPort: UInt16 = 4647

  /// Maximum length of a server list; a region has a handful.
  public static let listCountMax = 1024

  /// Throws `.tooLarge` above `listCountMax`.
  static func check(_ list: [ServerInfo]) throws(WireError) {
    guard list.count <= listCountMax else { throw .tooLarge }
  }
}
