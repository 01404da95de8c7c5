import Base
import MessagePack

extension String: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) { self = try reader.readString() }
  public func pack(into out: inout [UInt8]) { out.pack(self) }
  @inlinable public var isEmptyValue: Bool { isEmpty }
  public static var shape: Shape { .string }
}

extension Bool: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) { self = try reader.readBool() }
  public func pack(into out: inout [UInt8]) { out.pack(self) }
  @inlinable public var isEmptyValue: Bool { !self }
  public static var shape: Shape { .bool }
}

extension Double: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) { self = try reader.readDouble() }
  public func pack(into out: inout [UInt8]) { out.pack(self) }
  @inlinable public var isEmptyValue: Bool { self == 0 }
  public static var shape: Shape { .float }
}

/// A number that does not fit is out of range.
extension WireValue where Self: FixedWidthInteger {
  /// Reads an integer of any width. Throws `.outOfRange` if it does not fit.
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) {
    let value = Self.isSigned ? Self(exactly: try reader.readInt64()) : Self(exactly: try reader.readUInt64())
    guard let value else { throw .outOfRange }
    self = value
  }

  @inlinable public func pack(into out: inout [UInt8]) {
    if Self.isSigned { out.pack(signed: Int64(self)) } else { out.pack(unsigned: UInt64(self)) }
  }

  @inlinable public var isEmptyValue: Bool { self == 0 }
  public static var shape: Shape { isSigned ? .integer : .unsigned }
}

extension Int64: WireValue {}
extension Int32: WireValue {}
extension UInt64: WireValue {}
extension UInt32: WireValue {}
extension UInt16: WireValue {}

/// A count. It is clamped to 32 bits when it is read, so that sums cannot overflow; `Int64` is not.
extension Int: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    self = Int(Int32(clamping: try reader.readInt64()))
  }
}

/// `[UInt8]` is Go's `[]byte`: a string in MessagePack, base64 in JSON.
extension UInt8: WireValue {
  /// Reads a string or binary value instead of an array.
  public static func readList(_ reader: inout MessagePackReader) throws(WireError) -> [UInt8] {
    try reader.readByteArray()
  }

  /// Appends one raw string instead of an array.
  public static func pack(list: [UInt8], into out: inout [UInt8]) { out.pack(raw: list) }
  public static var listShape: Shape { .base64 }
}

/// Nanoseconds, also in JSON unless the field says `.duration`.
extension Interval: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) { self.init(nanoseconds: try reader.readInt64()) }
  public func pack(into out: inout [UInt8]) { out.pack(self) }
  @inlinable public var isEmptyValue: Bool { nanoseconds == 0 }
  public static var shape: Shape { .integer }
}

/// Nanoseconds since 1970, also in JSON.
extension WallTime: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    self.init(unixNanoseconds: try reader.readInt64())
  }

  public func pack(into out: inout [UInt8]) { out.pack(signed: unixNanoseconds) }
  @inlinable public var isEmptyValue: Bool { unixNanoseconds == 0 }
  public static var shape: Shape { .integer }
}

/// RFC 3339 in JSON, where the zero time is null unless the field says `.time`.
extension GoTime: WireValue {
  public init(_ reader: inout MessagePackReader) throws(WireError) { self = try reader.readGoTime() }
  public func pack(into out: inout [UInt8]) { out.pack(self) }
  public var isEmptyValue: Bool { isZero }
  public static var shape: Shape { .timeOrNull }
}
