import Base
import Gossip
import MessagePack

/// Announces that a member joins or leaves (types 1 and 0), ordered by Lamport time.
public struct SerfIntent: ~Escapable {
  /// The member clock at which the intent was made (`LTime`).
  public let lamportTime: UInt64
  /// The name of the member that joins or leaves.
  public let node: RawSpan
  /// Only in leave intents: forget the member completely. Older peers do not send it.
  public let prune: Bool

  static let fields: StructFields = ["LTime", "Node", "Prune"]

  /// `bytes` starts after the type byte.
  @_lifetime(copy bytes)
  public init(_ bytes: RawSpan) throws(WireError) {
    var reader = MessagePackReader(bytes)
    var time: UInt64 = 0
    var node = bytes.extracting(0..<0)
    var prune = false
    let header = try reader.readStructHeader()
    for position in 0..<header.count {
      switch try reader.readField(header, position, Self.fields) {
      case 0: time = try reader.readUInt64()
      case 1: node = try reader.readRaw()
      case 2: prune = try reader.readBool()
      default: try reader.skip()
      }
    }
    self.lamportTime = time
    self.node = node
    self.prune = prune
  }

  /// Appends the type byte and the MessagePack body to `out`.
  public static func encodeJoin(lamportTime: UInt64, node: [UInt8], into out: inout [UInt8]) {
    out.append(SerfMessageKind.join.rawValue)
    out.packMapHeader(2)
    out.pack("LTime" as StaticString)
    out.pack(unsigned: lamportTime)
    out.pack("Node" as StaticString)
    out.pack(raw: node)
  }

  /// Appends the type byte and the MessagePack body to `out`.
  public static func encodeLeave(lamportTime: UInt64, node: [UInt8], prune: Bool, into out: inout [UInt8]) {
    out.append(SerfMessageKind.leave.rawValue)
    out.packMapHeader(3)
    out.pack("LTime" as StaticString)
    out.pack(unsigned: lamportTime)
    out.pack("Node" as StaticString)
    out.pack(raw: node)
    out.pack("Prune" as StaticString)
    out.pack(prune)
  }
}
