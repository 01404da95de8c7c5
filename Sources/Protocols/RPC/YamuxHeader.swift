import Base
import MessagePack

/// The 12-byte header of every yamux frame. Only data frames are followed by a payload.
public struct YamuxHeader: Hashable, Sendable {
  /// The frame type; the raw value is the header's second byte.
  public enum Kind: UInt8, Sendable {
    case data, windowUpdate, ping, goAway
  }

  /// The 16 flag bits of a frame: SYN, ACK, FIN and RST in the yamux specification.
  public struct Flags: OptionSet, Hashable, Sendable {
    public let rawValue: UInt16
    @inlinable public init(rawValue: UInt16) { self.rawValue = rawValue }
    /// Opens the stream.
    public static let synchronize = Flags(rawValue: 1)
    /// Accepts the stream, or answers a ping.
    public static let acknowledge = Flags(rawValue: 2)
    /// The sender will write no more.
    public static let finish = Flags(rawValue: 4)
    /// Both directions end at once.
    public static let reset = Flags(rawValue: 8)
  }

  /// The length of a header on the wire.
  public static let byteCount = 12

  /// The frame's type, which gives the length field its meaning.
  public var kind: Kind
  /// The bits that open, acknowledge, close or reset a stream.
  public var flags: Flags
  /// 0 for pings and go-aways.
  public var stream: UInt32
  /// Payload bytes, window increment, opaque ping value or go-away code, depending on `kind`.
  public var length: UInt32

  @inlinable public init(_ kind: Kind, flags: Flags = [], stream: UInt32 = 0, length: UInt32 = 0) {
    self.kind = kind
    self.flags = flags
    self.stream = stream
    self.length = length
  }

  /// Decodes the first 12 bytes. Throws `.truncated`, or `.malformed` for another version or an unknown type. Both are
  /// fatal for the session, because the length can no longer be trusted.
  public init(_ bytes: RawSpan) throws(WireError) {
    guard bytes.byteCount >= Self.byteCount else { throw .truncated }
    guard bytes.byte(at: 0) == 0, let kind = Kind(rawValue: bytes.byte(at: 1)) else { throw .malformed }
    self.init(
      kind, flags: Flags(rawValue: bytes.uint16(at: 2)), stream: bytes.uint32(at: 4), length: bytes.uint32(at: 8))
  }

  /// Appends the 12 bytes, big-endian, beginning with version 0.
  public func encode(into bytes: inout [UInt8]) {
    bytes.append(bigEndian: UInt16(kind.rawValue))
    bytes.append(bigEndian: flags.rawValue)
    bytes.append(bigEndian: stream)
    bytes.append(bigEndian: length)
  }
}
