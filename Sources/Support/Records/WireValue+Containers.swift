import Base
import MessagePack

/// A Go pointer.
extension Optional: WireValue where Wrapped: WireValue {
  /// Nil where the wrapped type reads the value as absent.
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) {
    self = try Wrapped.readIfPresent(&reader)
  }

  /// Here nil is a value, and replaces a default.
  @inlinable public static func readIfPresent(_ reader: inout MessagePackReader) throws(WireError) -> Self? {
    .some(try Wrapped.readIfPresent(&reader))
  }

  @inlinable public func pack(into out: inout [UInt8]) {
    if let self { self.pack(into: &out) } else { Wrapped.packAbsent(into: &out) }
  }

  @inlinable public var isEmptyValue: Bool { self == nil }
  public static var shape: Shape { Wrapped.optionalShape }
}

extension Array: WireValue where Element: WireValue {
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) { self = try Element.readList(&reader) }
  @inlinable public func pack(into out: inout [UInt8]) { Element.pack(list: self, into: &out) }
  @inlinable public var isEmptyValue: Bool { isEmpty }
  @inlinable public static var isNilWhenEmpty: Bool { true }
  public static var shape: Shape { Element.listShape }
}

extension NameMap: WireValue where Value: WireValue {
  /// Reads a map with its names in any order; nil reads as empty.
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) {
    let count = try reader.readMapHeader()
    var pairs: [(name: String, value: Value)] = []
    pairs.reserveCapacity(Swift.min(count, 256))
    var isSorted = true
    for _ in 0..<count {
      let name = try reader.readString()
      if let last = pairs.last?.name, last >= name { isSorted = false }
      pairs.append((name, try Value(&reader)))
    }
    if isSorted { self.init(sorted: pairs) } else { self.init(pairs) }
  }

  @inlinable public func pack(into out: inout [UInt8]) {
    out.packMapHeader(pairs.count)
    for pair in pairs {
      out.pack(pair.name)
      pair.value.pack(into: &out)
    }
  }

  @inlinable public var isEmptyValue: Bool { isEmpty }
  @inlinable public static var isNilWhenEmpty: Bool { true }
  public static var shape: Shape { .map(Value.shape) }
}

/// Written sorted by name, so that the order of a hash table never reaches the wire.
extension Dictionary: WireValue where Key == String, Value: WireValue {
  /// Reads a map; of two equal names, the later one wins.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    self.init()
    for _ in 0..<(try reader.readMapHeader()) {
      let name = try reader.readString()
      updateValue(try Value(&reader), forKey: name)
    }
  }

  public func pack(into out: inout [UInt8]) {
    NameMap(sorted: sorted { $0.key < $1.key }.map { ($0.key, $0.value) }).pack(into: &out)
  }

  public var isEmptyValue: Bool { isEmpty }
  public static var isNilWhenEmpty: Bool { true }
  public static var shape: Shape { .map(Value.shape) }
}

/// A map as the list of its pairs, for keys that are not names and for an order that matters.
public struct Pairs<Key: WireValue, Value: WireValue>: WireValue {
  /// Keys and values in the order of the wire.
  public var list: [(Key, Value)]

  @inlinable public init(_ list: [(Key, Value)] = []) { self.list = list }

  /// Reads a map, keeping the order and any repeated keys.
  @inlinable public init(_ reader: inout MessagePackReader) throws(WireError) {
    list = []
    for _ in 0..<(try reader.readMapHeader()) { list.append((try Key(&reader), try Value(&reader))) }
  }

  @inlinable public func pack(into out: inout [UInt8]) {
    out.packMapHeader(list.count)
    for (key, value) in list {
      key.pack(into: &out)
      value.pack(into: &out)
    }
  }

  @inlinable public var isEmptyValue: Bool { list.isEmpty }
  @inlinable public static var isNilWhenEmpty: Bool { true }
  public static var shape: Shape { .map(Value.shape) }
}

extension Pairs: Sendable where Key: Sendable, Value: Sendable {}
