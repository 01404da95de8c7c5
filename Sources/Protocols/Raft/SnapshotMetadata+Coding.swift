import Base
import MessagePack

extension SnapshotMetadata {
  /// Encoding for the snapshot file: a map of our own, so that later versions can add to it. It has exactly
  /// `size` bytes, unless it needs more. Precondition: `size` is below 64 KiB.
  public func encoded(paddedTo size: Int) -> [UInt8] {
    var out: [UInt8] = []
    out.packMapHeader(cluster == nil ? 6 : 7)
    out.pack("Index" as StaticString)
    out.pack(unsigned: index.value)
    out.pack("Term" as StaticString)
    out.pack(unsigned: term.value)
    out.pack("ConfigurationIndex" as StaticString)
    out.pack(unsigned: configurationIndex.value)
    out.pack("Configuration" as StaticString)
    out.pack(raw: configuration.encoded)
    if let cluster {
      out.pack("Cluster" as StaticString)
      out.pack(cluster)
    }
    out.pack("VoteFloor", minLastTermForVote)
    out.pack("Padding" as StaticString)
    // A MessagePack string of 32 bytes or more has a three-byte header.
    out.pack(raw: [UInt8](repeating: 0, count: max(32, size - out.count - 3)))
    return out
  }

  /// Unknown keys are skipped.
  public init(decoding bytes: RawSpan) throws(WireError) {
    self.init(index: 0, term: 0, configuration: RaftConfiguration(), configurationIndex: 0)
    var reader = MessagePackReader(bytes)
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "Index": index = LogIndex(try reader.readUInt64())
      case "Term": term = Term(try reader.readUInt64())
      case "ConfigurationIndex": configurationIndex = LogIndex(try reader.readUInt64())
      case "Configuration": configuration = try RaftConfiguration(decoding: try reader.readRaw())
      case "Cluster": cluster = try reader.readString()
      case "VoteFloor": minLastTermForVote = try reader.readTerm()
      default: try reader.skip()
      }
    }
    guard reader.isAtEnd else { throw .trailingBytes }
  }
}
