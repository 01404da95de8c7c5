import Base
import Client
import Mesh
import Reactor
import Wire
import Workload

/// WireGuard's key pair, in base64.
struct TunnelKey: Record, Hashable, Sendable {
  var secret = ""
  var publicKey = ""
  /// A digest of the node's secret and its host. When either changes, somebody else may have this key.
  var owner = ""

  /// Blocks. Nil without the program `wg`.
  static func generate(for owner: String) -> TunnelKey? {
    let secret = ProgramCall(["wg", "genkey"]).output
    let derived = ProgramCall(["wg", "pubkey"], input: secret)
    let line = { (output: [UInt8]) in String(decoding: output.prefix { $0 != 0x0A }, as: UTF8.self) }
    return derived.isSuccess ? TunnelKey(secret: line(secret), publicKey: line(derived.output), owner: owner) : nil
  }

  mutating func declare(_ field: inout Fields) {
    field("Owner", &owner)
    field("PublicKey", &publicKey)
    field("Secret", &secret)
  }
}

/// What a node needs to bring its private network back without any server.
public struct SavedNetwork: Record, Hashable, Sendable {
  var range = ""
  var key = TunnelKey()
  var members: [PrivateNetwork.Member] = []
  var leases = TaskLeases()
  /// Nil until the node has had the catalog.
  var directory: ServiceDirectory?

  public init() {}

  /// Reads the file among the records of tasks. If it is missing or damaged, the servers and the tasks fill it again.
  public init(records: String) {
    self = FileBytes.readAll(Self.path(in: records)).flatMap { try? Self(decoding: $0.bytes) } ?? Self()
  }

  static func path(in records: String) -> String { records + "/private-network" }

  /// Nil until the servers have given the node a subnet of this network.
  public func subnet(ofNode id: String, in network: PrivateNetwork) -> PrivateNetwork.Subnet? {
    network.subnet(members.first { $0.nodeID == id }?.subnet)
  }

  public mutating func declare(_ field: inout Fields) {
    field("Directory", &directory)
    field("Key", &key)
    field("Leases", &leases)
    field("Members", &members)
    field("Range", &range)
  }
}
