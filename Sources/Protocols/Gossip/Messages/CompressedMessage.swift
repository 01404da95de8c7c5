import Base
import MessagePack

/// The compression envelope.
public struct CompressedMessage: ~Escapable {
  /// 0 means LZW, the only algorithm defined.
  public let algorithm: UInt64
  /// The bytes that are still compressed, borrowed from the input.
  public let buffer: RawSpan

  static let fields: StructFields = ["Algo", "Buf"]

  /// `bytes` starts after the type byte.
  @_lifetime(copy bytes)
  public init(_ bytes: RawSpan) throws(WireError) {
    var reader = MessagePackReader(bytes)
    var algorithm: UInt64 = 0
    var buffer = bytes.extracting(0..<0)
    let header = try reader.readStructHeader()
    for position in 0..<header.count {
      switch try reader.readField(header, position, Self.fields) {
      case 0: algorithm = UInt64(try reader.readInteger(as: UInt8.self))
      case 1: buffer = try reader.readRaw()
      default: try reader.skip()
      }
    }
    self.algorithm = algorithm
    self.buffer = buffer
  }

  /// For streams: the number of bytes the message needs, as far as is known yet, counted from the start of `bytes`
  /// (which begins after the type byte). The message is complete when that many are present. Throws `.truncated` while
  /// not even that is known.
  public static func extent(_ bytes: RawSpan) throws(WireError) -> Int {
    var reader = MessagePackReader(bytes)
    let header = try reader.readStructHeader()
    for position in 0..<header.count {
      switch try reader.readField(header, position, fields) {
      case 1:
        let count = try reader.readRawHeader()
        if count > reader.remaining { return reader.offset + count }
        try reader.skipBytes(count)
      default: try reader.skip()
      }
    }
    return reader.offset
  }

  /// Appends the expanded bytes to `out`. Throws `.malformed` for another algorithm or an impossible code, `.tooLarge`
  /// beyond `limit` bytes, and `.truncated` when the stream has no end code.
  public func expand(into out: inout [UInt8], limit: Int, using decoder: inout LempelZivWelchDecoder) throws(WireError)
  {
    guard algorithm == 0 else { throw .malformed }
    try decoder.expand(buffer, into: &out, limit: limit)
  }

  /// Writes the envelope around `message`, type byte included. Peers accept both compressed and plain messages
  /// everywhere.
  public static func encode(_ message: RawSpan, into out: inout [UInt8], using encoder: inout LempelZivWelchEncoder) {
    var buffer: [UInt8] = []
    encoder.compress(message, into: &buffer)
    out.append(GossipMessageKind.compressed.rawValue)
    out.packMapHeader(2)
    out.pack("Algo" as StaticString)
    out.pack(unsigned: 0)
    out.pack("Buf" as StaticString)
    out.pack(raw: buffer)
  }
}
