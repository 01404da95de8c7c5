extension String {
  /// The source of an artifact for an event or a log: without its user and password, and without the values of its
  /// query, which may be keys or signatures.
  var withoutURLSecrets: String {
    // A URL that is too long to search cannot be truncated either, since a password is known by the `@` after it.
    guard utf8.count <= TemplateSecrets.longestBytes else { return "REDACTED" }
    // A separator that forms one `Character` with its neighbor would be missed below.
    let hidesSeparator = contains { character in
      character.utf8.count > 1 && character.utf8.contains { ":/@?&=".utf8.contains($0) }
    }
    guard !hidesSeparator else { return "REDACTED" }
    let source = withoutUserAndPassword
    let address = String(source.prefix { $0 != "?" })
    let query = source.dropFirst(address.count + 1)
    guard !query.isEmpty else { return address }
    let pairs = query.split(separator: "&").map { pair -> String in
      let name = pair.prefix { $0 != "=" }
      // A checksum can be given as a URL of its own.
      if Self.nonSecretOptions.contains(name), !pair.contains("/") { return String(pair) }
      return name == pair ? "REDACTED" : name + "=REDACTED"
    }
    return address + "?" + pairs.joined(separator: "&")
  }

  private var withoutUserAndPassword: String {
    let scheme = prefix { $0 != "?" && $0 != "@" }.firstRange(of: "://")
    let start = scheme?.upperBound ?? startIndex
    guard let lastAtSign = lastIndex(of: "@") else { return self }
    let authority = self[start...lastAtSign].prefix { $0 != "/" && $0 != "?" }
    // An unescaped `/` or `?` in a password makes it look like a port with a path or a query. So everything up to the
    // last `@` is redacted.
    if authority.contains(":"), !authority.hasPrefix("[") {
      // If a `?` precedes that `@`, what follows may be part of a secret query value, and is dropped too.
      return "\(self[..<start])REDACTED\(self[start..<lastAtSign].contains("?") ? "" : self[lastAtSign...])"
    }
    guard scheme != nil, let end = authority.lastIndex(of: "@") else { return self }
    return "\(self[..<start])REDACTED\(self[end...])"
  }

  /// `withoutURLSecrets` for each URL in the message of a tool.
  var withoutSecretsOfURLs: String {
    let words = fields(separatedBy: " ").map { word -> String in
      let isURL = word.utf8.firstRange(of: "://".utf8) != nil || word.utf8.contains(UInt8(ascii: "@"))
      return isURL ? word.withoutURLSecrets : word
    }
    return words.joined(separator: " ")
  }

  private static let nonSecretOptions: Set<Substring> = ["archive", "checksum", "depth", "filename", "ref"]
}
