/// A version such as `v1.2.3-beta1+ent`.
struct VersionNumber {
  /// Missing components count as 0.
  private(set) var numbers: [UInt64] = []
  /// Parts of the pre-release; empty for a release.
  private(set) var prerelease: [Substring] = []

  /// Nil unless the string starts with dot-separated numbers.
  init?(_ text: some StringProtocol) {
    var rest = Substring(text)
    if rest.first == "v" { rest.removeFirst() }
    if let plus = rest.firstIndex(of: "+") { rest = rest[..<plus] }
    if let hyphen = rest.firstIndex(of: "-") {
      prerelease = rest[rest.index(after: hyphen)...].split(separator: ".", omittingEmptySubsequences: false)
      rest = rest[..<hyphen]
    }
    for part in rest.split(separator: ".", omittingEmptySubsequences: false) {
      guard part.utf8.allSatisfy({ 48...57 ~= $0 }), let number = UInt64(part) else { return nil }
      numbers.append(number)
    }
  }

  subscript(position: Int) -> UInt64 { position < numbers.count ? numbers[position] : 0 }

  func hasSameNumbers(as other: VersionNumber) -> Bool {
    (0..<max(numbers.count, other.numbers.count)).allSatisfy { self[$0] == other[$0] }
  }
}

extension VersionNumber: Comparable {
  static func == (a: VersionNumber, b: VersionNumber) -> Bool { !(a < b) && !(b < a) }

  static func < (a: VersionNumber, b: VersionNumber) -> Bool {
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
