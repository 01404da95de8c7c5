import Base
import Wire

/// A MessagePack map whose values stay encoded, so that unknown fields survive. For small records off the hot path.
/// As in Go, an absent field reads as its zero value; a field of the wrong type is an error.
public struct FieldMap: Hashable, Sendable {
  private var values: [String: [UInt8]] = [:]

  public init() {}

  public init(_ map: RawSpan) throws(WireError) {
    var reader = MessagePackReader(map)
    for _ in 0..<(try reader.readMapHeader()) {
      let name = try reader.readString()
      values[name] = try reader.skip().copy()
    }
  }

  public init(texts: [String: String]) {
    for (name, text) in texts { set(name, text) }
  }

  public var names: [String] { values.keys.sorted() }

  public var encoded: [UInt8] {
    var out: [UInt8] = []
    out.packMapHeader(values.count)
    packFields(into: &out)
    return out
  }

  /// Appends the pairs, ordered by name, without a map header.
  public func packFields(into out: inout [UInt8]) {
    for name in names {
      out.pack(name)
      out.pack(encoded: values[name])
    }
  }

  // MARK: Reading

  /// Whether the field is present and not nil.
  public func has(_ name: String) -> Bool { values[name].map { $0 != [0xC0] } ?? false }

  public func text(_ name: String) throws(WireError) -> String {
    try read(name) { value throws(WireError) in try value.readString() } ?? ""
  }

  public func bytes(_ name: String) throws(WireError) -> [UInt8] {
    try read(name) { value throws(WireError) in try value.readByteArray() } ?? []
  }

  public func unsigned(_ name: String) throws(WireError) -> UInt64 {
    try read(name) { value throws(WireError) in try value.readUInt64() } ?? 0
  }

  public func signed(_ name: String) throws(WireError) -> Int64 {
    try read(name) { value throws(WireError) in try value.readInt64() } ?? 0
  }

  public func flag(_ name: String) throws(WireError) -> Bool {
    try read(name) { value throws(WireError) in try value.readBool() } ?? false
  }

  public func map(_ name: String) throws(WireError) -> FieldMap {
    try read(name) { value throws(WireError) in try FieldMap(try value.skip()) } ?? FieldMap()
  }

  public func texts(_ name: String) throws(WireError) -> [String] {
    try list(name) { value throws(WireError) in try value.readString() }
  }

  public func maps(_ name: String) throws(WireError) -> [FieldMap] {
    try list(name) { value throws(WireError) in try FieldMap(try value.skip()) }
  }

  public func textMap(_ name: String) throws(WireError) -> [String: String] {
    let inner = try map(name)
    var texts: [String: String] = [:]
    for key in inner.names { texts[key] = try inner.text(key) }
    return texts
  }

  private func list<T>(
    _ name: String, _ element: (inout MessagePackReader) throws(WireError) -> T
  ) throws(WireError) -> [T] {
    var list: [T] = []
    try read(name) { value throws(WireError) in
      for _ in 0..<(try value.readArrayHeader()) { list.append(try element(&value)) }
    }
    return list
  }

  private func read<T>(_ name: String, _ body: (inout MessagePackReader) throws(WireError) -> T) throws(WireError) -> T?
  {
    guard has(name), let value = values[name] else { return nil }
    var reader = MessagePackReader(value.bytes)
    return try body(&reader)
  }

  // MARK: Writing

  /// `body` appends exactly one encoded value.
  public mutating func set(_ name: String, with body: (inout [UInt8]) -> Void) {
    var value: [UInt8] = []
    body(&value)
    values[name] = value
  }

  public mutating func set(_ name: String, _ text: String) { set(name) { $0.pack(text) } }
  public mutating func set(_ name: String, flag: Bool) { set(name) { $0.pack(flag) } }
  public mutating func set(_ name: String, texts: [String]?) { set(name) { $0.pack(texts) } }
  public mutating func set(_ name: String, bytes: [UInt8]) { set(name) { $0.pack(raw: bytes) } }
  public mutating func set(_ name: String, unsigned: UInt64) { set(name) { $0.pack(unsigned: unsigned) } }
  public mutating func set(_ name: String, signed: Int64) { set(name) { $0.pack(signed: signed) } }
  public mutating func set(_ name: String, map: FieldMap?) { set(name) { $0.pack(encoded: map?.encoded) } }

  public mutating func set(_ name: String, maps: [FieldMap]?) {
    set(name) { out in
      guard let maps else { return out.packNil() }
      out.packArrayHeader(maps.count)
      for map in maps { out += map.encoded }
    }
  }

  public mutating func remove(_ name: String) { values[name] = nil }

  /// Copies the named fields from another map, if present.
  public mutating func adopt(_ names: String..., from other: FieldMap?) {
    for name in names { values[name] = other?.values[name] ?? values[name] }
  }

  /// Sets the indexes of a record that is written at `index` in place of `old`.
  mutating func stamp(_ index: UInt64, replacing old: FieldMap?) {
    set("CreateIndex", unsigned: index)
    set("ModifyIndex", unsigned: index)
    adopt("CreateIndex", from: old)
  }
}
