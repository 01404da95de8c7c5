import Base
import Wire

/// A part of the service catalog, as clients replicate it for DNS, the Consul-compatible API and the private network.
///
/// Rows are spread over the shards by their names. A client follows the `CatalogEdit`s of all shards. One that is new
/// or has fallen behind sends its checksums, and gets the shards that differ.
public struct CatalogShard: Record, Hashable, Sendable {
  /// The fields of a node that service discovery exposes.
  public struct Host: Record, Hashable, Sendable {
    public var id = ""
    public var name = ""
    public var datacenter = ""
    /// The host and the port of the node's HTTP API.
    public var address = ""
    public var port: Int64 = 0
    public var isReachable = true

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("Datacenter", &datacenter)
      field("ID", &id)
      field("Name", &name)
      field("Port", &port)
      field("Reachable", &isReachable)
    }
  }

  /// An instance of a service, with its health and its node.
  public struct Instance: Record, Hashable, Sendable {
    public var registration = ServiceRegistration()
    public var host = Host()
    /// Whether the instance's client reports a failing check.
    public var isFailing = false

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Failing", &isFailing)
      field("Host", &host)
      field("Registration", &registration)
    }
  }

  /// The shard's position, below `count`.
  public var number: Int64 = 0
  /// Zero for an empty shard. Only servers compute checksums.
  public var checksum: UInt64 = 0
  public var instances: [Instance] = []
  public var hosts: [Host] = []
  public var members: [PrivateNetwork.Member] = []
  public var jobs: [JobAccess] = []
  public var allocations: [AllocationAddresses] = []
  /// At most one, in the first shard.
  public var policies: [NetworkPolicy] = []

  /// The number of shards, which is part of the protocol.
  public static let count = 256

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field(List.allocations.field, &allocations, .omitEmpty)
    field("Checksum", &checksum)
    field(List.hosts.field, &hosts)
    field(List.instances.field, &instances)
    field(List.jobs.field, &jobs, .omitEmpty)
    field(List.members.field, &members, .omitEmpty)
    field("Number", &number)
    field(List.policies.field, &policies, .omitEmpty)
  }

  /// The shard of a service or node. DNS ignores case, so names that differ only in case share a shard.
  public static func number(of name: String) -> Int { Int((hash(name.lowercased()) >> 24) % UInt64(count)) }

  /// 64-bit FNV-1a, which is the same in every process.
  public static func hash(_ text: String, seed: UInt64 = 0) -> UInt64 {
    FNV.hash64(text.utf8, from: FNV.basis ^ seed)
  }
}

extension ServiceRegistration {
  /// The limit for a service's name after interpolation. Readers of the catalog put names into URLs.
  public static let nameBytesMax = 255
}

/// The node attributes by which servers know what a client offers to its tasks.
public enum DiscoveryAttribute {
  /// Present if the client is the name server of its tasks.
  public static let taskDNS = "nomadd.task-dns"
  /// The namespaces that the client's Consul-compatible catalog shows, separated by commas.
  public static let consulCatalog = "nomadd.consul-catalog"
  /// Present if that catalog also listens on the node's address.
  public static let catalogOnNodeAddress = "nomadd.catalog-on-node-address"
}
