import Base
import JSON
import Wire

/// A value that is stored as the items of a variable.
protocol OwnRow: Sendable {
  init(items: PlainItems) throws
  /// The items of this value, together with whatever this version does not understand of the `stored` ones.
  func items(replacing stored: PlainItems) -> PlainItems
}

/// The items of a variable. As a row, they are for people to read and write.
typealias PlainItems = NameMap<String>

extension NameMap: OwnRow where Value == String {
  init(items: PlainItems) { self = items }

  func items(replacing stored: PlainItems) -> PlainItems { reduce(into: stored) { $0[$1.name] = $1.value } }

  /// The form in which a variable's items are encrypted.
  var plaintext: [UInt8] {
    var object = JSONObject()
    for (name, value) in self { object.members.append(.init(name: name, value: .string(value))) }
    return Array(JSONValue.object(object).text().utf8)
  }

  /// Nil if a value is no string.
  init?(plaintext: [UInt8]) throws {
    let members = try JSONValue(parsing: plaintext).object?.members ?? []
    let pairs = members.compactMap { member in member.value.string.map { (name: member.name, value: $0) } }
    guard pairs.count == members.count else { return nil }
    self.init(pairs)
  }
}

/// A record is one item, with its MessagePack in base64.
extension OwnRow where Self: Record {
  private static var item: String { "record" }

  init(items: PlainItems) throws {
    let bytes = try Base64.decode(items[Self.item] ?? "")
    try self.init(decoding: bytes.bytes)
  }

  func items(replacing stored: PlainItems) -> PlainItems {
    var bytes = packed
    if let former = try? Base64.decode(stored[Self.item] ?? ""), let understood = try? Self(decoding: former.bytes) {
      bytes = Packed(bytes: bytes).keepingUnknown(of: Packed(bytes: former), Packed(bytes: understood.packed)).bytes
    }
    var items = stored
    items[Self.item] = Base64.encode(bytes.bytes)
    return items
  }
}

private typealias Packed = Encoded<Untyped>

extension Encoded<Untyped> {
  /// This value with the fields that `stored` has and `understood` lacks, which is `stored` after being decoded and
  /// encoded again. The recursion is as deep as the declared type. An element of a list keeps them while it is
  /// unchanged.
  fileprivate func keepingUnknown(of stored: Packed, _ understood: Packed) -> Packed {
    if stored == understood || isEmptyValue { return self }
    if self == understood { return stored }
    if var fields, let old = stored.fields, let known = understood.fields {
      for (name, value) in old {
        if let seen = known[name] {
          fields[name] = fields[name]?.keepingUnknown(of: value, seen)
        } else if fields[name] == nil {
          fields[name] = value
        }
      }
      return Packed(bytes: fields.packed)
    }
    guard let elements, let old = stored.elements, let known = understood.elements else { return self }
    let originals = Dictionary(zip(known, old)) { first, _ in first }
    return Packed(bytes: elements.map { originals[$0] ?? $0 }.packed)
  }

  private var fields: NameMap<Packed>? { try? Encoded<NameMap<Packed>>(bytes: bytes).decoded() }
  private var elements: [Packed]? { try? Encoded<[Packed]>(bytes: bytes).decoded() }
}
