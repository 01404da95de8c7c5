import Base

/// An entry of a service's `ports` or `expose`.
struct ComposeBinding {
  let entry: ComposeValue
  /// The container's ports; never empty.
  let targets: [Int]
  /// The host's ports; empty for any free one.
  let published: [Int]
  /// The host's address; nil for all.
  let address: String?
  /// Whether the file asks for all addresses in so many words, as with `0.0.0.0`.
  let namesAllAddresses: Bool
  let isUDP: Bool
  /// False for an entry of `expose`.
  let isPublished: Bool

  init(_ entry: ComposeValue, isPublished: Bool) throws {
    self.entry = entry
    self.isPublished = isPublished
    isUDP = (entry["protocol"]?.text ?? entry.text?.cut(at: "/").tail) == "udp"
    var parts = entry.text?.cut(at: "/").head.split(separator: ":", omittingEmptySubsequences: false) ?? []
    targets = try Self.range(parts.popLast().map(String.init) ?? entry["target"]?.text ?? "", entry)
    let outer = parts.popLast().map(String.init) ?? entry["published"]?.text ?? ""
    published = outer.isEmpty || outer == "0" ? [] : try Self.range(outer, entry)
    let given = entry["host_ip"]?.text ?? parts.joined(separator: ":")
    namesAllAddresses = given.isOne(of: "0.0.0.0 :: [::]")
    address = given.isEmpty || namesAllAddresses ? nil : given
  }

  private static func range(_ text: String, _ entry: ComposeValue) throws -> [Int] {
    let (head, tail) = text.cut(at: "-")
    guard let first = UInt16(head), let last = UInt16(tail ?? head), 0 < first, first <= last else {
      throw entry.expected("ports from 1 to 65535, as in 8080:80")
    }
    return Array(Int(first)...Int(last))
  }
}
