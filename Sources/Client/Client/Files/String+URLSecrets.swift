extension String {
  /// The source of an artifact for an event or a log: without its user and password, and without the values of its
  /// query, which may be keys or signatures.
  var withoutURLSecrets: String {
    var address = String(prefix { $0 != "?" })
    let query = dropFirst(address.count + 1)
    if let scheme = address.firstRange(of: "://") {
      let rest = address[scheme.upperBound...]
      let authority = rest.prefix { $0 != "/" }
      // A password with a slash that is not escaped makes the user and its first part look like a host and a port.
      let port = authority.split(separator: "]").last?.drop { $0 != ":" }.dropFirst() ?? ""
      let isCutShort = !authority.contains("@") && !authority.hasSuffix("]") && !port.allSatisfy(\.isNumber)
      if let end = (isCutShort ? rest : authority).lastIndex(of: "@") {
        address.replaceSubrange(scheme.upperBound..<end, with: "REDACTED")
      }
    }
    guard !query.isEmpty else { return address }
    let pairs = query.split(separator: "&").map { pair -> String in
      let name = pair.prefix { $0 != "=" }
      // A checksum can be given as a URL of its own.
      if Self.plainOptions.contains(name), !pair.contains("/") { return String(pair) }
      return name == pair ? "REDACTED" : name + "=REDACTED"
    }
    return address + "?" + pairs.joined(separator: "&")
  }

  /// The same for each URL in the message of a tool.
  var withoutSecretsOfURLs: String {
    fields(separatedBy: " ").map { $0.contains("://") ? $0.withoutURLSecrets : $0 }.joined(separator: " ")
  }

  private static let plainOptions: Set<Substring> = ["archive", "checksum", "depth", "filename", "ref"]
}
