import Base
import MessagePack

/// A value that stays as it was received: one allocation of memory however deep it is, which copies share, and nothing
/// of a newer peer's is lost. Its type is not checked until it is decoded.
public struct Encoded<Value: WireValue>: WireValue, Hashable, Sendable {
  /// Exactly one value, or no bytes for nil.
  public let bytes: [UInt8]

  /// Nil on the wire.
  @inlinable public init() { bytes = [] }

  /// Precondition: `bytes` are exactly one value.
  @inlinable public init(bytes: [UInt8]) { self.bytes = bytes }

  /// `capacity` is a guess at the number of bytes, which saves growing them.
  @inlinable public init(_ value: Value, capacity: Int = 64) {
    var packed: [UInt8] = []
    packed.reserveCapacity(capacity)
    value.pack(into: &packed)
    bytes = packed
  }

  /// Copies the bytes of the next value without decoding them; nil is kept as no bytes.
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) { bytes = try reader.readEncoded() ?? [] }

  /// Nil for nil.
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
