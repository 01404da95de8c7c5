/// Comma-separated version constraints: `>= 1.2, < 1.4`.
struct VersionRange {
  private enum Comparison: String, CaseIterable {
    // Longer operators first.
    case notEqual = "!="
    case atLeast = ">="
    case atMost = "<="
    case compatible = "~>"
    case equal = "="
    case greater = ">"
    case less = "<"
  }

  private let parts: [(comparison: Comparison, version: VersionNumber)]
  /// Semver rules: pre-releases are ordered like any other version, and there is no `~>`.
  private let isSemantic: Bool

  /// Nil if any part is invalid.
  init?(_ text: String, isSemantic: Bool) {
    var parts: [(Comparison, VersionNumber)] = []
    for part in text.split(separator: ",", omittingEmptySubsequences: false) {
      let words = part.trimmingSpaces
      let comparison = Comparison.allCases.first { words.hasPrefix($0.rawValue) }
      let number = words.dropFirst(comparison?.rawValue.count ?? 0).trimmingSpaces
      guard let version = VersionNumber(number), !(isSemantic && comparison == .compatible) else { return nil }
      parts.append((comparison ?? .equal, version))
    }
    self.parts = parts
    self.isSemantic = isSemantic
  }

  func contains(_ version: VersionNumber) -> Bool { parts.allSatisfy { holds($0.comparison, version, $0.version) } }

  private func holds(_ comparison: Comparison, _ version: VersionNumber, _ limit: VersionNumber) -> Bool {
    switch comparison {
    case .equal: return version == limit
    case .notEqual: return version != limit
    default: break
    }
    // `>= 1.1` should not match a beta of 1.2.
    if !isSemantic, !version.prerelease.isEmpty {
      guard !limit.prerelease.isEmpty, version.hasSameNumbers(as: limit) else { return false }
    }
    switch comparison {
    case .greater: return version > limit
    case .atLeast: return version >= limit
    case .less: return version < limit
    case .atMost: return version <= limit
    default: return version >= limit && isCompatible(version, limit)
    }
  }

  /// All numbers but the last are equal.
  private func isCompatible(_ version: VersionNumber, _ limit: VersionNumber) -> Bool {
    (0..<max(limit.numbers.count - 1, 1)).allSatisfy { version[$0] == limit[$0] }
  }
}

extension StringProtocol {
  var trimmingSpaces: SubSequence {
    var part = self[...]
    while part.first == " " { part = part.dropFirst() }
    while part.last == " " { part = part.dropLast() }
    return part
  }
}
