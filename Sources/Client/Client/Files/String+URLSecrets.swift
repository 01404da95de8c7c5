extension String {
  /// The source of an artifact for an event or a log: without its user and password, and without the values of its
  /// query, which may be keys or signatures.
  var withoutURLSecrets: String {
    let source = withoutUserAndPassword
    let address = String(source.prefix { $0 != "?" })
    let query = source.dropFirst(address.count + 1)
    guard !query.isEmpty else { return address }
    let pairs = query.split(separator: "&").map { pair -> String in
      let name = pair.prefix { $0 != "=" }
      // A checksum can be given as a URL of its own.
      if Self.plainOptions.contains(name), !pair.contains("/") { return String(pair) }
      return name == pair ? "REDACTED" : name + "=REDACTED"
    }
    return address + "?" + pairs.joined(separator: "&")
  }

  private var withoutUserAndPassword: String {
    let scheme = prefix { $0 != "?" && $0 != "@" }.firstRange(of: "://")
    let start = scheme?.upperBound ?? startIndex
    guard let last = lastIndex(of: "@") else { return self }
    let authority = self[start...last].prefix { $0 != "/" && $0 != "?" }
    // A password with a character that is not escaped looks like a port, a path or a query, up to the last `@`.
    if authority.contains(":"), !authority.hasPrefix("[") {
      // After a `?`, the rest may also be the end of a value of the query.
      return "\(self[..<start])REDACTED\(self[start..<last].contains("?") ? "" : self[last...])"
    }
    guard scheme != nil, let end = authority.lastIndex(of: "@") else { return self }
    return "\(self[..<start])REDACTED\(self[end...])"
  }

  /// `withoutURLSecrets` for each URL in the message of a tool.
  var withoutSecretsOfURLs: String {
    fields(separatedBy: " ").map { $0.contains("://") || $0.contains("@") ? $0.withoutURLSecrets : $0 }
      .joined(separator: " ")
  }

  private static let plainOptions: Set<Substring> = ["archive", "checksum", "depth", "filename", "ref"]
}
