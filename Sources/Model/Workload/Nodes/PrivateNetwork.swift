import Base
import Wire

/// The addresses of a region's private network, of which each node gets one `Subnet`
/// (docs/internals/private-network.md).
public struct PrivateNetwork: Hashable, Sendable, CustomStringConvertible {
  /// A node's /23. The first half is for the node and its bridge groups, and the second for its engine's containers.
  public struct Subnet: Hashable, Comparable, Sendable, CustomStringConvertible {
    fileprivate static let size: UInt32 = 512
    fileprivate let base: UInt32

    /// The node's own address, at which the ports of its tasks answer.
    public var node: IPAddress { .v4(base + 1) }
    /// The first half, in CIDR notation.
    public var groups: String { "\(IPAddress.v4(base))/24" }
    /// The second half, in CIDR notation.
    public var containers: String { "\(container(0))/24" }
    public var description: String { "\(IPAddress.v4(base))/23" }

    /// An address of the second half. Number 1 is the gateway.
    public func container(_ number: UInt8) -> IPAddress { .v4(base + 256 + UInt32(number)) }

    /// Whether the address is in `containers`.
    public func isContainer(_ address: IPAddress) -> Bool {
      if case .v4(let value) = address { value & ~0xFF == base + 256 } else { false }
    }

    /// Whether either half has the address.
    public func contains(_ address: IPAddress) -> Bool {
      if case .v4(let value) = address { value &- base < Self.size } else { false }
    }

    public static func < (first: Self, second: Self) -> Bool { first.base < second.base }
  }

  /// What `nomadd init` chooses. It has room for 480 nodes.
  public static let standardRange = "10.92.0.0/14"
  /// WireGuard's UDP port. It lies among the cluster's other ports, and leaves 51820 to a VPN of the operator.
  public static let tunnelPort: UInt16 = 4647
  /// The `host_network` with which a job asks for a port outside the private network.
  public static let publicHostNetwork = "public"

  private let base: UInt32
  private let prefixLength: Int

  /// Nil unless the text is a private IPv4 network from /12 to /21, without host bits.
  public init?(_ text: String) {
    guard let network = IPNetwork(text), case .v4(let base) = network.base, (12...21).contains(network.prefixLength),
      base << network.prefixLength == 0, network.base.isPrivate,
      IPAddress.v4(base | .max >> network.prefixLength).isPrivate
    else { return nil }
    self.base = base
    prefixLength = network.prefixLength
  }

  public var description: String { "\(IPAddress.v4(base))/\(prefixLength)" }

  /// All subnets, in ascending order.
  public var subnets: [Subnet] {
    (0..<UInt32(1) << (23 - prefixLength)).map { Subnet(base: base + $0 * Subnet.size) }
  }

  /// How many nodes the range has room for.
  public var nodesMax: Int {
    let count = 1 << (23 - prefixLength)
    return count - max(1, count / 16)
  }

  /// The subnets that are leased to nodes, in ascending order.
  public var nodeSubnets: [Subnet] { Array(subnets.prefix(nodesMax)) }

  /// The last sixteenth of the subnets, and at least one, which are kept for the addresses of services.
  public var serviceSubnets: [Subnet] { Array(subnets.dropFirst(nodesMax)) }

  /// Why a further node is refused, and the remedy. It has no capital and no full stop.
  public var refusalWhenFull: String {
    "the private network \(self) is full: it has room for \(nodesMax) hosts. Drain a host and stop its agent, or "
      + "set a wider range with `nomadd init --private-network RANGE` on each server and `nomadd join` on the others"
  }

  /// Reads a subnet's description; nil unless it is one of `subnets`.
  public func subnet(_ text: String?) -> Subnet? {
    guard let network = text.flatMap(IPNetwork.init), case .v4(let first) = network.base, network.prefixLength == 23,
      first % Subnet.size == 0, contains(network.base)
    else { return nil }
    return Subnet(base: first)
  }

  /// Whether any subnet has the address.
  public func contains(_ address: IPAddress) -> Bool {
    if case .v4(let value) = address { (value ^ base) >> (32 - prefixLength) == 0 } else { false }
  }

  /// Whether both have an address in common.
  public func overlaps(_ other: IPNetwork) -> Bool { contains(other.base) || other.contains(.v4(base)) }
}

extension PrivateNetwork {
  /// The node attributes in which a client describes its place in the network. Lists are separated by commas.
  public enum Attribute {
    /// The range, on every node that takes part. Such a node also offers `publicHostNetwork`.
    public static let range = "nomadd.network.range"
    /// The node's subnet. The client sends the one that it has, and the leader has the last word.
    public static let subnet = "unique.nomadd.network.subnet"
    /// WireGuard's public key, in base64.
    public static let key = "unique.nomadd.network.key"
    /// The list of `ip:port` at which the node's tunnel may be reached.
    public static let endpoints = "unique.nomadd.network.endpoints"
    /// The list of `subnet=ip:port` from which the packets of nodes behind NAT arrive here.
    public static let observed = "unique.nomadd.network.observed"
    /// The list of subnets whose nodes do not answer through the tunnel.
    public static let unreachable = "unique.nomadd.network.unreachable"
    /// The list of subnets whose nodes answer small packets, but not full ones.
    public static let dropsFullPackets = "unique.nomadd.network.drops-full-packets"
    /// For people: the node's `NetworkFault`, or why it takes no part. It has no capital and no full stop.
    public static let fault = "unique.nomadd.network.fault"
  }

  /// One node, as the others need it.
  public struct Member: Record, Hashable, Sendable {
    public var nodeID = ""
    public var subnet = ""
    /// Empty if the node has no tunnel.
    public var key = ""
    /// The node's own `ip:port` texts, the best first.
    public var endpoints: [String] = []
    /// Those under which other nodes see it.
    public var observed: [String] = []
    /// The `subnet=ip:port` under which this node sees others. The feed carries these in place of `observed`, so that a
    /// row depends on one node alone.
    public var sightings: [String] = []

    /// The limit on `endpoints`, and on `observed`.
    public static let endpointsMax = 4

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Endpoints", &endpoints)
      field("Key", &key)
      field("NodeID", &nodeID)
      field("Observed", &observed)
      field("Sightings", &sightings, .omitEmpty)
      field("Subnet", &subnet)
    }

    /// The members in the order of their IDs, with their `sightings` turned into each other's `observed`.
    public static func resolvingSightings(_ members: [Member]) -> [Member] {
      var observed: [String: Set<String>] = [:]
      for pair in members.flatMap(\.sightings).map({ $0.split(separator: "=").map(String.init) }) where pair.count == 2
      {
        if let address = SocketAddress(pair[1]) { observed[pair[0], default: []].insert("\(address)") }
      }
      return members.sorted { $0.nodeID < $1.nodeID }.map { member in
        var member = member
        member.sightings = []
        member.observed = Array((observed[member.subnet] ?? []).sorted().prefix(endpointsMax))
        return member
      }
    }
  }
}
