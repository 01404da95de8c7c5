import Base

/// A named set or map of the table `inet nomadd`. Its elements can change while the rules stay.
public struct ElementSet: Equatable, Sendable {
  /// One part of a key, or what a key maps to.
  enum Value: Hashable, CustomStringConvertible {
    /// IPv4, as text.
    case address(String)
    case port(UInt16)
    case mark(UInt32)
    /// A chain to go to.
    case chain(String)

    var description: String {
      switch self {
      case .address(let text): text
      case .port(let number): "\(number)"
      // This is how nft lists a mark.
      case .mark(let number): "0x" + String(UInt64(number) | 1 << 32, radix: 16).dropFirst()
      case .chain(let name): "goto \(name)"
      }
    }
  }

  struct Element: Hashable, CustomStringConvertible {
    let key: [Value]
    let value: Value?

    init(_ key: Value..., to value: Value? = nil) {
      self.key = key
      self.value = value
    }

    var description: String { key.map(\.description).joined(separator: " . ") + (value.map { " : \($0)" } ?? "") }
  }

  let name: String
  /// As nft declares it. That of a map has a colon.
  let type: String
  let elements: Set<Element>

  init(_ name: String, _ type: String, _ elements: some Sequence<Element>) {
    self.name = name
    self.type = type
    self.elements = Set(elements)
  }

  var declaration: String {
    let list = elements.map(\.description).sorted().joined(separator: ", ")
    let content = list.isEmpty ? "" : "elements = { \(list) }; "
    return "  \(type.contains(":") ? "map" : "set") \(name) { type \(type); \(content)}\n"
  }
}

/// The netlink messages that turn some sets into others in one transaction.
///
/// The numbers are those of linux/netfilter/nf_tables.h. They are written here, because libnftables would bring its
/// licence into the agent, and ends the process on some errors.
public struct ElementChanges {
  public private(set) var batch: [UInt8] = []

  /// More may not fit the socket's buffer, and are no cheaper than a new table.
  private static let countMax = 1000
  private static let begin: UInt16 = 0x10, end: UInt16 = 0x11, add: UInt16 = 0x0A0C, delete: UInt16 = 0x0A0E

  /// Nil if the sets differ in more than their elements, or in too many.
  init?(from former: [ElementSet], to wanted: [ElementSet]) {
    guard former.elementsEqual(wanted, by: { $0.name == $1.name && $0.type == $1.type }) else { return nil }
    var count = 0
    appendMessage(Self.begin, family: 0, [])
    for (old, new) in zip(former, wanted) where old != new {
      let changes =
        old.elements.subtracting(new.elements).map { (Self.delete, $0) }
        + new.elements.subtracting(old.elements).map { (Self.add, $0) }
      count += changes.count
      guard count <= Self.countMax else { return nil }
      for (type, element) in changes {
        var fields = Self.nested(1, Self.attribute(1, element.key.flatMap { Self.padded(Self.bytes(of: $0)) }))
        if type == Self.add, let value = element.value { fields += Self.nested(2, Self.data(of: value)) }
        let names = Self.attribute(1, Array("nomadd\0".utf8)) + Self.attribute(2, Array("\(new.name)\0".utf8))
        appendMessage(type, family: 1, names + Self.nested(3, Self.nested(1, fields)))
      }
    }
    appendMessage(Self.end, family: 0, [])
  }

  /// A `struct nlmsghdr` with NLM_F_REQUEST, and a `struct nfgenmsg` that names nftables.
  private mutating func appendMessage(_ type: UInt16, family: UInt8, _ body: [UInt8]) {
    batch.append(bigEndian: UInt32(20 + body.count).byteSwapped)
    batch.append(bigEndian: type.byteSwapped)
    batch += [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, family, 0, 0, 10] + body
  }

  private static func data(of value: ElementSet.Value) -> [UInt8] {
    guard case .chain = value else { return attribute(1, bytes(of: value)) }
    // NFT_GOTO is -4.
    return nested(2, attribute(1, [0xFF, 0xFF, 0xFF, 0xFC]) + attribute(2, bytes(of: value)))
  }

  private static func bytes(of value: ElementSet.Value) -> [UInt8] {
    var bytes: [UInt8] = []
    switch value {
    case .address(let text): bytes = IPAddress(text)?.networkBytes ?? []
    case .port(let number): bytes.append(bigEndian: number)
    case .mark(let number): bytes.append(bigEndian: number.byteSwapped)
    case .chain(let name): bytes = Array("\(name)\0".utf8)
    }
    return bytes
  }

  private static func nested(_ type: UInt16, _ value: [UInt8]) -> [UInt8] { attribute(type | 0x8000, value) }

  private static func attribute(_ type: UInt16, _ value: [UInt8]) -> [UInt8] {
    var head: [UInt8] = []
    for number in [UInt16(value.count + 4), type] { head.append(bigEndian: number.byteSwapped) }
    return head + padded(value)
  }

  private static func padded(_ bytes: [UInt8]) -> [UInt8] { bytes + [UInt8](repeating: 0, count: -bytes.count & 3) }
}
