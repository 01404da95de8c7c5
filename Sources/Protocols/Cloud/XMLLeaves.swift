import Base

/// The texts of an XML document by their paths. It reads what EC2 writes: no comments, CDATA or entities of its own.
struct XMLLeaves {
  private var leaves: [(path: [Substring], text: Substring)] = []
  private(set) var root: Substring = ""

  private static let depthMax = 32

  /// Nil if the elements do not nest, as in a document that was cut off.
  init?(_ document: String) {
    var path: [Substring] = []
    for piece in document.utf8.split(separator: UInt8(ascii: "<")) {
      guard let end = piece.firstIndex(of: UInt8(ascii: ">")), path.count < Self.depthMax else { return nil }
      let tag = Substring(piece[..<end])
      if tag.hasPrefix("/") {
        guard path.popLast() == tag.dropFirst() else { return nil }
      } else if !tag.hasPrefix("?"), !tag.hasSuffix("/") {
        path.append(tag.prefix { !$0.isWhitespace })
        root = path[0]
        leaves.append((path, Substring(piece[end...].dropFirst())))
      }
    }
    guard path.isEmpty else { return nil }
  }

  /// The texts of the elements whose path ends in `suffix`, such as `item/instanceId`.
  subscript(suffix: String) -> [String] {
    let names = suffix.split(separator: "/")
    return leaves.filter { $0.path.suffix(names.count).elementsEqual(names) }
      .compactMap { String($0.text).trimmed().replacing("&amp;", with: "&").unlessEmpty }
  }
}
