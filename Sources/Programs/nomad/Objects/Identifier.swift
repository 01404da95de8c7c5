import HTTP

/// An argument that is an ID, the beginning of one, or a name.
struct Identifier {
  let text: String

  /// Commands print this many digits of an ID. So many that match an ID are not also looked up as a name.
  private static let shortLength = 8

  init(_ text: String) { self.text = text }

  var mayBeID: Bool { text.count > 1 && text.allSatisfy { $0.isHexDigit || $0 == "-" } }

  /// The filter for the records of this name.
  var nameFilter: Parameter { ("filter", "Name == " + text.filterLiteral) }

  /// Everything that the argument may stand for. A short word such as `db` can be both a name and the beginning of an
  /// ID; both are returned then, so that no command acts on a guess.
  func matches<Match: Identifiable>(
    byPrefix: () throws(ClientError) -> [Match], byName: () throws(ClientError) -> [Match]
  ) throws(ClientError) -> [Match] {
    guard mayBeID else {
      let named = try byName()
      // The servers' refusal of the prefix is the error that Nomad's command prints. What they find is not meant:
      // the prefix that they get for `cedar` is `ceda`.
      if named.isEmpty, text.count > 1 { _ = try byPrefix() }
      return named
    }
    let found = try byPrefix()
    if text.count >= Self.shortLength, !found.isEmpty { return found }
    let named = try byName()
    return found + named.filter { one in !found.contains { $0.id == one.id } }
  }
}

extension String {
  /// This text in the API's filter language, which has no escaped quotes.
  var filterLiteral: String {
    "\"" + replacing("\\", with: "\\x5c").replacing("\"", with: "\\x22").replacing("\n", with: "\\n") + "\""
  }
}
