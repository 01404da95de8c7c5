/// A message in the wire format of Protocol Buffers, whose fields are known by number.
public struct Protobuf: Hashable, Sendable {
  public private(set) var bytes: [UInt8] = []

  /// A message with the fields that `fill` adds.
  public init(_ fill: (inout Protobuf) -> Void = { _ in }) { fill(&self) }

  /// Nil unless `bytes` are whole fields.
  public init?(bytes: [UInt8]) {
    self.bytes = bytes
    if values(0) == nil { return nil }
  }

  // MARK: Writing

  /// Adds an integer, a boolean or an enumeration. Zero is the default, and is left out.
  public mutating func add(_ field: UInt64, number: Int64) {
    if number != 0 { bytes += Self.varint(field << 3) + Self.varint(UInt64(bitPattern: number)) }
  }

  /// Adds a string, unless it is empty.
  public mutating func add(_ field: UInt64, _ text: String) {
    if !text.isEmpty { add(field) { $0.bytes = Array(text.utf8) } }
  }

  /// Adds a nested message, even an empty one.
  public mutating func add(_ field: UInt64, _ fill: (inout Protobuf) -> Void) {
    let inner = Protobuf(fill).bytes
    bytes += Self.varint(field << 3 | 2) + Self.varint(UInt64(inner.count)) + inner
  }

  private static func varint(_ number: UInt64) -> [UInt8] {
    number < 0x80 ? [UInt8(number)] : [UInt8(number & 0x7F) | 0x80] + varint(number >> 7)
  }

  // MARK: Reading

  /// An integer, a boolean or an enumeration; 0 if it is absent.
  public func number(_ field: UInt64) -> Int64 { Int64(bitPattern: values(field)?.last?.number ?? 0) }

  /// A string; empty if it is absent.
  public func text(_ field: UInt64) -> String { String(decoding: self[field].bytes, as: UTF8.self) }

  /// A nested message. One that is absent or malformed has no fields.
  public subscript(field: UInt64) -> Protobuf { all(field).last ?? Protobuf() }

  /// The messages of a repeated field.
  public func all(_ field: UInt64) -> [Protobuf] {
    (values(field) ?? []).map { value in Protobuf { $0.bytes = Array(value.content) } }
  }

  /// Nil if the message is malformed.
  private func values(_ field: UInt64) -> [(number: UInt64, content: ArraySlice<UInt8>)]? {
    var rest = bytes[...]
    func varint() -> UInt64? {
      guard let end = rest.prefix(10).firstIndex(where: { $0 < 0x80 }) else { return nil }
      defer { rest = rest[(end + 1)...] }
      return rest[...end].reversed().reduce(0) { $0 << 7 | UInt64($1 & 0x7F) }
    }
    var found: [(number: UInt64, content: ArraySlice<UInt8>)] = []
    while !rest.isEmpty {
      guard let key = varint(), let number = key & 7 == 0 ? varint() : 0 else { return nil }
      let length: UInt64? =
        switch key & 7 {
        case 0: 0
        case 1: 8
        case 2: varint()
        case 5: 4
        default: nil
        }
      guard let length, length <= rest.count else { return nil }
      if key >> 3 == field { found.append((number, rest.prefix(Int(length)))) }
      rest = rest.dropFirst(Int(length))
    }
    return found
  }
}
