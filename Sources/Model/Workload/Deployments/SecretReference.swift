/// A `${secret.BLOCK.ITEM}` in a string of a task.
public struct SecretReference: Hashable, Sendable {
  /// The text between the braces.
  public let name: String

  /// The references in `text`, in order. Expressions that use a secret, and the escaped `$${`, are not among them.
  public static func all(in text: String) -> [SecretReference] {
    let parts = text.utf8.split(separator: UInt8(ascii: "$"), omittingEmptySubsequences: false)
    return parts.indices.dropFirst().compactMap { index in
      let part = parts[index]
      guard index == 1 || !parts[index - 1].isEmpty, part.starts(with: "{secret.".utf8),
        let end = part.firstIndex(of: UInt8(ascii: "}"))
      else { return nil }
      let name = String(decoding: part[..<end].dropFirst(), as: UTF8.self)
      return name.allSatisfy { $0.isLetter || $0.isNumber || "._-".contains($0) } ? SecretReference(name: name) : nil
    }
  }

  /// The item's name, if the reference is to the `secret` block with this label.
  public func item(in block: String) -> String? {
    let prefix = "secret.\(block)."
    return name.hasPrefix(prefix) ? String(name.dropFirst(prefix.count)) : nil
  }
}
