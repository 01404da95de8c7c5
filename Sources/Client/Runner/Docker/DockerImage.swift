/// An image name, split as the engine expects.
struct DockerImage: Hashable {
  /// As written in the job, without `https://`.
  var name: String
  /// Includes the registry.
  var repository: String
  /// A tag or a digest.
  var tag: String

  init(_ text: String) {
    name = text.hasPrefix("https://") ? String(text.dropFirst(8)) : text
    var rest = name[...]
    tag = "latest"
    if let at = rest.firstIndex(of: "@") {
      tag = String(rest[rest.index(after: at)...])
      rest = rest[..<at]
    }
    // A colon before a slash belongs to the registry's port.
    let lastPartStart = rest.lastIndex(of: "/").map { rest.index(after: $0) } ?? rest.startIndex
    if let colon = rest[lastPartStart...].firstIndex(of: ":") {
      if !name.contains("@") { tag = String(rest[rest.index(after: colon)...]) }
      rest = rest[..<colon]
    }
    let parts = rest.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    let isNamed = parts.count > 1 && (parts[0].contains { $0 == "." || $0 == ":" } || parts[0] == "localhost")
    repository = isNamed ? String(rest) : parts.count > 1 ? "docker.io/\(rest)" : "docker.io/library/\(rest)"
  }

  /// Names are lower case; only the tag and the registry may contain other characters.
  var isValid: Bool {
    let path = repository.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
    let allowed = Set("abcdefghijklmnopqrstuvwxyz0123456789._-")
    // The name becomes part of request paths.
    guard name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "._-:/@+[]".contains($0)) }),
      !name.contains(".."), hasValidRegistry, hasValidTagAndDigest
    else { return false }
    return !path.isEmpty && path.allSatisfy { !$0.isEmpty && $0.allSatisfy(allowed.contains) }
  }

  /// Whether the registry is a host with an optional port. A name with anything else after the colon is refused.
  private var hasValidRegistry: Bool {
    let registry = repository.prefix { $0 != "/" }
    let afterHost = registry.hasPrefix("[") ? registry.drop { $0 != "]" }.dropFirst() : registry.drop { $0 != ":" }
    return afterHost.isEmpty || (afterHost.first == ":" && UInt16(afterHost.dropFirst()) != nil)
  }

  /// The engine gets the whole name, so the parts after the repository must not hold a path either.
  private var hasValidTagAndDigest: Bool {
    let digest = name.drop { $0 != "@" }
    let lastPart = name.reversed().prefix { $0 != "/" }
    return !digest.contains("/") && !lastPart.contains { $0 == "[" || $0 == "]" }
  }

  var isLatest: Bool { tag == "latest" }
}
