/// The merged rules for one kind of named thing.
struct RuleTable<Granted: Capability>: Hashable, Sendable {
  private var exact: [String: CapabilitySet<Granted>] = [:]
  /// Closest first, so that the first match decides.
  private var globs: [Glob] = []

  /// Rules of the same name are united.
  init(_ rules: some Sequence<PolicyRules.Rule<Granted>>) {
    var patterns: [String: CapabilitySet<Granted>] = [:]
    for rule in rules {
      if rule.name.utf8.contains(Glob.star) {
        patterns[rule.name, default: []].formUnion(CapabilitySet(rule.capabilities))
      } else {
        exact[rule.name, default: []].formUnion(CapabilitySet(rule.capabilities))
      }
    }
    globs = patterns.map { Glob(pattern: Array($0.key.utf8), granted: $0.value) }.sorted { $0.isCloser(than: $1) }
  }

  /// What the rule of exactly this name grants.
  func granted(exactly name: String) -> CapabilitySet<Granted>? { exact[name] }

  /// An exact rule decides alone, even if a glob grants more.
  func granted(for name: String) -> CapabilitySet<Granted> {
    if let granted = exact[name] { return granted }
    guard !globs.isEmpty else { return [] }
    let text = Array(name.utf8)
    return globs.first { $0.matches(text) }?.granted ?? []
  }

  /// Whether any rule at all allows one of `wanted`.
  func allowsSomewhere(_ wanted: CapabilitySet<Granted>) -> Bool {
    exact.values.contains { $0.allowAny(of: wanted) } || globs.contains { $0.granted.allowAny(of: wanted) }
  }

  private struct Glob: Hashable, Sendable {
    static var star: UInt8 { UInt8(ascii: "*") }

    var pattern: [UInt8]
    var granted: CapabilitySet<Granted>

    /// The closest pattern leaves the least text to its stars, which does not depend on the name that both match.
    /// Among equals Nomad takes the last in byte order.
    func isCloser(than other: Self) -> Bool {
      let (mine, theirs) = (pattern.count { $0 != Self.star }, other.pattern.count { $0 != Self.star })
      return mine != theirs ? mine > theirs : other.pattern.lexicographicallyPrecedes(pattern)
    }

    /// Only the latest star is ever retried, so this takes at most the product of both lengths.
    func matches(_ text: [UInt8]) -> Bool {
      var (here, there) = (0, 0)
      var retry: (here: Int, there: Int)?
      while there < text.count {
        if here < pattern.count, pattern[here] == Self.star {
          here += 1
          retry = (here, there)
        } else if here < pattern.count, pattern[here] == text[there] {
          here += 1
          there += 1
        } else if let last = retry {
          (here, there) = (last.here, last.there + 1)
          retry = (here, there)
        } else {
          return false
        }
      }
      return pattern[here...].allSatisfy { $0 == Self.star }
    }
  }
}
