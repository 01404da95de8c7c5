import Base
import MessagePack

/// A value that is kept in its encoded form. It takes a single shared allocation however deep it is, and preserves the
/// fields of newer peers. Its type is not checked until it is decoded.
public struct Encoded<Value: WireValue>: WireValue, Hashable, Sendable {
  /// Exactly one value, or no bytes for nil.
  public let bytes: [UInt8]

  /// Nil on the wire.
  @inlinable public init() { bytes = [] }

  /// Precondition: `bytes` are exactly one value.
  @inlinable public init(bytes: [UInt8]) { self.bytes = bytes }

  /// Encodes `value`. `capacity` is an estimate of the size in bytes, to avoid reallocation.
  @inlinable public init(_ value: Value, capacity: Int = 64) {
    var packed: [UInt8] = []
    packed.reserveCapacity(capacity)
    value.pack(into: &packed)
    bytes = packed
  }

  /// Copies the bytes of the next value without decoding them; nil is kept as no bytes.
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) { bytes = try reader.readEncoded() ?? [] }

  /// Decodes the value; nil if it was nil on the wire.
  @inlinable public func decoded() throws(WireError) -> Value? {
    bytes.isEmpty ? nil : try Value(decoding: bytes.bytes)
  }

  /// Appends the stored bytes unchanged, or nil if there are none.
  @inlinable public func pack(into out: inout [UInt8]) {
    if bytes.isEmpty { out.packNil() } else { out.append(contentsOf: bytes) }
  }

  @inlinable public var isEmptyValue: Bool { bytes.isEmpty }
  public static var shape: Shape { Value.optionalShape }
}

/// Go's `any`, or a type that we need not know. It holds nothing: declare `Encoded<Untyped>` to keep the value.
public struct Untyped: WireValue, Hashable, Sendable {
  /// Nil on the wire.
  public init() {}
  /// Skips one value of any type.
  public init(_ reader: inout MessagePackReader) throws(WireError) { try reader.skip() }
  /// Always appends nil.
  public func pack(into out: inout [UInt8]) { out.packNil() }
  public var isEmptyValue: Bool { true }
  public static var shape: Shape { .any }
}
