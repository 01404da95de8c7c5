import Base
import MessagePack

/// Limits on the Raft messages we accept.
public enum RaftWire {
  /// First byte of a connection that carries Raft.
  public static let streamByte: UInt8 = 0x02
  /// Entries in one AppendEntries; leaders, both ours and HashiCorp's, send at most 64.
  static let entriesMax = 4096
  /// Largest request object in bytes, including all its entries. Limits how much one connection can make us buffer.
  public static let requestBytesMax = 64 << 20
  /// Largest reply (both objects), in bytes.
  public static let replyBytesMax = 64 << 10
  /// Largest snapshot state accepted from a peer, in bytes.
  public static let snapshotBytesMax = 1 << 40
  /// Servers in one configuration.
  public static let serversMax = 256
  /// The size limit of a server ID or address.
  public static let nameBytesMax = 512
}

/// The fields in every Raft request and response, flattened into its map.
public struct RaftHeader: Hashable, Sendable {
  /// Server ID and Raft address of the sender. Sent only by newer versions of HashiCorp's library.
  public struct Identity: Hashable, Sendable {
    /// The server's ID in Raft's configuration.
    public var id: String
    /// The server's Raft address, as `ip:port`.
    public var address: String

    public init(id: String, address: String) {
      self.id = id
      self.address = address
    }
  }

  /// The version of the Raft protocol that the sender speaks.
  public var protocolVersion: Int64
  /// If `nil`, the keys are omitted on the wire; from a peer, it means an older version of the library.
  public var identity: Identity?
  /// ID of the sender's cluster, under the key `Cluster`. Only nomadd sends it, and other programs ignore it.
  public var cluster: String?

  public init(protocolVersion: Int64, identity: Identity? = nil) {
    self.protocolVersion = protocolVersion
    self.identity = identity
  }
}

/// Collects the header fields while a map is decoded, whatever the order of its keys.
struct RaftHeaderFields {
  private var protocolVersion: Int64 = 0
  private var id = ""
  private var address = ""
  private var cluster: String?

  /// True if the key belonged to the header and its value was consumed.
  @_lifetime(reader: copy reader)
  mutating func decode(_ key: RawSpan, _ reader: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "ProtocolVersion": protocolVersion = try reader.readInt64()
    case "ID": id = try reader.readName()
    case "Addr": address = try reader.readName()
    case "Cluster": cluster = try reader.readName()
    default: return false
    }
    return true
  }

  var header: RaftHeader {
    let known = !id.isEmpty || !address.isEmpty
    var header = RaftHeader(
      protocolVersion: protocolVersion, identity: known ? RaftHeader.Identity(id: id, address: address) : nil)
    header.cluster = cluster
    return header
  }
}

extension MessagePackReader {
  /// A server id or address.
  mutating func readName() throws(WireError) -> String {
    let raw = try readRaw()
    guard raw.byteCount <= RaftWire.nameBytesMax else { throw .tooLarge }
    return raw.text()
  }

  mutating func readIndex() throws(WireError) -> LogIndex { LogIndex(try readUInt64()) }
  mutating func readTerm() throws(WireError) -> Term { Term(try readUInt64()) }
}

extension [UInt8] {
  // Keys of a map are sorted by byte value, as in Go's codec, so `Addr` comes first and `ID` further down.

  mutating func packAddress(_ header: RaftHeader) {
    guard let identity = header.identity else { return }
    pack("Addr" as StaticString)
    pack(identity.address)
  }

  mutating func packID(_ header: RaftHeader) {
    guard let identity = header.identity else { return }
    pack("ID" as StaticString)
    pack(identity.id)
  }

  mutating func packVersion(_ header: RaftHeader) {
    pack("ProtocolVersion" as StaticString)
    pack(signed: header.protocolVersion)
    guard let cluster = header.cluster else { return }
    pack("Cluster" as StaticString)
    pack(cluster)
  }

  mutating func pack(_ key: StaticString, _ index: LogIndex) {
    pack(key)
    pack(unsigned: index.value)
  }

  mutating func pack(_ key: StaticString, _ term: Term) {
    pack(key)
    pack(unsigned: term.value)
  }

  mutating func pack(_ key: StaticString, _ flag: Bool) {
    pack(key)
    pack(flag)
  }
}

extension RaftHeader {
  /// Number of keys the header adds to a map.
  var fieldCount: Int { (identity == nil ? 1 : 3) + (cluster == nil ? 0 : 1) }
}
