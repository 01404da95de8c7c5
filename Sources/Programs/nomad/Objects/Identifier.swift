import HTTP

/// An argument that is an ID, an ID prefix or a name.
struct Identifier {
  let text: String

  /// The length of a short ID. A matching prefix of at least this length is not also looked up as a name.
  static let shortLength = 8

  init(_ text: String) { self.text = text }

  var mayBeID: Bool { text.count > 1 && text.allSatisfy { $0.isHexDigit || $0 == "-" } }

  /// Whether this is `id`, or so much of its beginning that it does not match by chance.
  func identifies(_ id: String) -> Bool {
    id == text || (mayBeID && text.count >= Self.shortLength && id.hasPrefix(text))
  }

  /// The filter for the records of this name.
  var nameFilter: Parameter { ("filter", "Name == " + text.filterLiteral) }

  /// Returns all objects that the argument may refer to. A short word such as `db` can be both a name and an ID prefix.
  /// The name wins, because one random ID in 256 begins with any two digits.
  func matches<Match: Identifiable<String>>(
    byPrefix: () throws(ClientError) -> [Match], byName: () throws(ClientError) -> [Match]
  ) throws(ClientError) -> [Match] {
    guard mayBeID else {
      let named = try byName()
      // Query the prefix only to get the error that Nomad's CLI prints (recording 301 in
      // Tests/Programs/Command/Corpus). Matches are discarded: an odd last character is not sent, so `cedar` would
      // match IDs that begin with `ceda`.
      if named.isEmpty, text.count > 1 { _ = try byPrefix() }
      return named
    }
    // An odd last digit is not sent, so the answer for `db1` has all IDs that begin with `db`.
    let found = try byPrefix().filter { $0.id.hasPrefix(text.lowercased()) }
    if text.count >= Self.shortLength, !found.isEmpty { return found }
    let named = try byName()
    return named.isEmpty ? found : named
  }
}

extension String {
  /// This text as a string literal of the API's filter language, which has no escaped quotes.
  var filterLiteral: String {
    "\"" + replacing("\\", with: "\\x5c").replacing("\"", with: "\\x22").replacing("\n", with: "\\n") + "\""
  }
}
