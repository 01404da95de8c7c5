import Base

/// Finds the end of a number of values in a growing buffer without examining any byte twice.
///
/// A stream carries no message lengths, so a receiver must skip over values to find the end of a message. That needs no
/// stack, only the number of values still missing; nesting depth is checked when the message is decoded.
public struct MessagePackScanner: Hashable, Sendable {
  /// Bytes of the buffer already scanned.
  public private(set) var offset = 0
  private var values: Int
  /// The elements, keys and values that the containers so far have announced.
  private var announced = 0
  /// Bytes of the current string still to skip; they may not have arrived yet.
  private var payload = 0

  /// Looks for the end of `values` values that start at offset 0 of the buffer.
  public init(values: Int) { self.values = values }

  /// Scans as far as the bytes allow; `bytes` is the whole buffer from its start. Returns true at the end of the
  /// values, and `offset` is that end. Throws `.malformed` for a byte that starts no value, and `.tooLarge` as soon as
  /// a declared length shows that the message would exceed `limit` bytes, or that its containers hold more than
  /// `valuesMax` values.
  public mutating func advance(over bytes: RawSpan, limit: Int, valuesMax: Int = .max) throws(WireError) -> Bool {
    while true {
      let step = min(payload, bytes.byteCount - offset)
      offset += step
      payload -= step
      // Every missing value takes at least one byte.
      guard payload <= limit, offset + payload <= limit, values <= limit - offset - payload else { throw .tooLarge }
      guard announced <= valuesMax else { throw .tooLarge }
      if payload > 0 { return false }
      if values == 0 { return true }
      guard try stepOverHeader(bytes) else { return false }
    }
  }

  private mutating func stepOverHeader(_ bytes: RawSpan) throws(WireError) -> Bool {
    let available = bytes.byteCount - offset
    guard available > 0 else { return false }
    let shape = try MessagePackShape(lead: bytes.byte(at: offset))
    guard available > shape.lengthBytes else { return false }
    let declared: Int
    switch shape.lengthBytes {
    case 1: declared = Int(bytes.byte(at: offset + 1))
    case 2: declared = Int(bytes.uint16(at: offset + 1))
    case 4: declared = Int(bytes.uint32(at: offset + 1))
    default: declared = 0
    }
    offset += 1 + shape.lengthBytes
    payload = shape.payload + (shape.holdsBytes ? declared : 0)
    let children = shape.values + (shape.holdsBytes ? 0 : declared * shape.valuesPerUnit)
    announced += children
    values += children - 1
    return true
  }
}
