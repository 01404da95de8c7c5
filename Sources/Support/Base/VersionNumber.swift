/// A version such as `v1.2.3-beta1+ent`.
public struct VersionNumber: Sendable {
  /// Missing components count as 0.
  private(set) var numbers: [Int64] = []
  /// Parts of the pre-release; empty for a release.
  private(set) var prerelease: [Substring] = []

  /// Nil unless the whole text is a version. The hyphen before a pre-release is optional, as in `1.0beta`, unless
  /// `isSemantic` is set.
  public init?(_ text: some StringProtocol, isSemantic: Bool = false) {
    var rest = Substring(text)
    if rest.first == "v" { rest.removeFirst() }
    if let plus = rest.firstIndex(of: "+") {
      guard Self.identifiers(in: rest[plus...].dropFirst()) != nil else { return nil }
      rest = rest[..<plus]
    }
    let core = rest.prefix { $0 == "." || ("0"..."9").contains($0) }
    for part in core.split(separator: ".", omittingEmptySubsequences: false) {
      guard let number = Int64(part) else { return nil }
      numbers.append(number)
    }
    let suffix = rest[core.endIndex...]
    if suffix.isEmpty { return }
    if suffix.first == "-", let parts = Self.identifiers(in: suffix.dropFirst()) {
      prerelease = parts
    } else if !isSemantic, let parts = Self.identifiers(in: suffix) {
      prerelease = parts
    } else {
      return nil
    }
  }

  /// Splits a pre-release or build metadata at its dots. Nil if a part is empty or has a forbidden character.
  private static func identifiers(in text: Substring) -> [Substring]? {
    guard text.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-~.".contains($0)) }) else { return nil }
    let parts = text.split(separator: ".", omittingEmptySubsequences: false)
    return parts.contains(where: \.isEmpty) ? nil : parts
  }

  subscript(position: Int) -> Int64 { position < numbers.count ? numbers[position] : 0 }

  func hasSameNumbers(as other: VersionNumber) -> Bool {
    (0..<max(numbers.count, other.numbers.count)).allSatisfy { self[$0] == other[$0] }
  }
}

extension VersionNumber: Comparable {
  public static func == (a: VersionNumber, b: VersionNumber) -> Bool { !(a < b) && !(b < a) }

  public static func < (a: VersionNumber, b: VersionNumber) -> Bool {
    for position in 0..<max(a.numbers.count, b.numbers.count) where a[position] != b[position] {
      return a[position] < b[position]
    }
    // A release is newer than all of its pre-releases.
    if a.prerelease.isEmpty || b.prerelease.isEmpty { return !a.prerelease.isEmpty && b.prerelease.isEmpty }
    for (first, second) in zip(a.prerelease, b.prerelease) where first != second {
      switch (UInt64(first), UInt64(second)) {
      case (let x?, let y?): return x < y
      case (_?, nil): return true
      case (nil, _?): return false
      case (nil, nil): return first.utf8.lexicographicallyPrecedes(second.utf8)
      }
    }
    return a.prerelease.count < b.prerelease.count
  }
}
