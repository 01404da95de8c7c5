import Base
import MessagePack

/// One entry of the replicated log.
public struct LogEntry: Hashable, Sendable {
  /// Type of an entry. Unknown types are stored and replicated unchanged, but never interpreted.
  public struct Kind: Hashable, Sendable {
    /// The type number on the wire.
    public let value: UInt8
    public init(_ value: UInt8) { self.value = value }

    /// A change to the replicated state.
    public static let command = Kind(0)
    /// The first entry of every leader.
    public static let noop = Kind(1)
    /// Deprecated: the complete set of peers, as addresses.
    public static let addPeer = Kind(2)
    /// Deprecated, but still written when bootstrapping with protocol 2: the complete new set of peers, as addresses.
    public static let removePeer = Kind(3)
    /// An entry without effect, whose commit shows that everything before it is committed.
    public static let barrier = Kind(4)
    /// The entry's data is an encoded `RaftConfiguration`.
    public static let configuration = Kind(5)

    /// Whether the type is one of the constants above. We cannot tell what an unknown type does to the replicated
    /// state.
    public var isKnown: Bool { value <= Self.configuration.value }

    /// True if the entry replaces the configuration.
    public var isConfiguration: Bool { self == .configuration || self == .addPeer || self == .removePeer }
  }

  /// The entry's position in the log, counted from 1.
  public var index: LogIndex
  /// The term of the leader that created the entry.
  public var term: Term
  /// Says how the entry's data is to be read.
  public var kind: Kind
  /// Sent as nil when empty.
  public var data: [UInt8]
  /// Opaque bytes that travel with the entry; usually empty.
  public var extensions: [UInt8]

  public init(index: LogIndex, term: Term, kind: Kind, data: [UInt8] = [], extensions: [UInt8] = []) {
    self.index = index
    self.term = term
    self.kind = kind
    self.data = data
    self.extensions = extensions
  }

  /// Approximate size of the entry in a request; used to limit batches.
  public var wireBytes: Int { data.count + extensions.count + Self.overheadBytes }

  static let overheadBytes = 64
}

extension LogEntry {
  /// Unknown keys are skipped. These include `AppendedAt`, which newer leaders send for information only.
  init(decoding reader: inout MessagePackReader) throws(WireError) {
    self.init(index: 0, term: 0, kind: .command)
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "Index": index = try reader.readIndex()
      case "Term": term = try reader.readTerm()
      case "Type": kind = Kind(try reader.readInteger(as: UInt8.self))
      case "Data": data = try reader.readByteArray()
      case "Extensions": extensions = try reader.readByteArray()
      default: try reader.skip()
      }
    }
    // The first index is 1. This also rejects empty maps, which take one byte on the wire but far more in memory.
    guard index > 0 else { throw .malformed }
  }

  func encode(into out: inout [UInt8]) {
    out.packMapHeader(5)
    out.pack("Data" as StaticString)
    if data.isEmpty { out.packNil() } else { out.pack(raw: data) }
    out.pack("Extensions" as StaticString)
    if extensions.isEmpty { out.packNil() } else { out.pack(raw: extensions) }
    out.pack("Index", index)
    out.pack("Term", term)
    out.pack("Type" as StaticString)
    out.pack(signed: Int64(kind.value))
  }
}
