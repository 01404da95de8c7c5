/// The rules of one policy for one kind of named thing.
struct RuleTable<Granted: Capability>: Hashable, Sendable {
  private var exact: [String: CapabilitySet<Granted>] = [:]
  /// Closest first, so that the first match decides.
  private var globs: [Glob] = []

  /// Rules of the same name are merged.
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

  /// The capabilities that the rules of exactly this name grant together; nil if there is none.
  static func granted(exactly name: String, by tables: some Sequence<Self>) -> CapabilitySet<Granted>? {
    var united: CapabilitySet<Granted>?
    for table in tables {
      guard var granted = table.exact[name] else { continue }
      granted.formUnion(united ?? [])
      united = granted
    }
    return united
  }

  /// The capabilities that the tables of several policies grant together. An exact rule decides alone, even if a glob
  /// grants more.
  static func granted(for name: String, by tables: some Sequence<Self>) -> CapabilitySet<Granted> {
    if let granted = granted(exactly: name, by: tables) { return granted }
    // Valid names are ASCII. `String` compares by Unicode canonical equivalence, so a non-ASCII name could equal a
    // valid one and yet miss the glob that denies it, which is matched bytewise.
    let text = Array(name.utf8)
    guard text.allSatisfy({ $0 < 0x80 }) else { return [] }
    var closest: Glob?
    for table in tables {
      guard let glob = table.globs.first(where: { $0.matches(text) }) else { continue }
      if closest?.pattern == glob.pattern {
        closest?.granted.formUnion(glob.granted)
      } else if closest?.isCloser(than: glob) != true {
        closest = glob
      }
    }
    return closest?.granted ?? []
  }

  /// Whether the rules of some name together allow one of `wanted`.
  static func allowSomewhere(_ wanted: CapabilitySet<Granted>, by tables: [Self]) -> Bool {
    tables.contains { table in
      table.exact.keys.contains { granted(exactly: $0, by: tables)?.allowAny(of: wanted) == true }
        || table.globs.contains { glob in
          glob.granted.allowAny(of: wanted)
            && !tables.contains { $0.globs.contains { $0.granted.contains(.deny) && $0.pattern == glob.pattern } }
        }
    }
  }

  private struct Glob: Hashable, Sendable {
    static var star: UInt8 { UInt8(ascii: "*") }

    var pattern: [UInt8]
    var granted: CapabilitySet<Granted>

    /// The closest pattern leaves the least text to its stars, which does not depend on the name that both match. Ties
    /// go to the last pattern in byte order, as Nomad 1.11.3 answers (`the closest glob wins` in
    /// Tests/Languages/Policies).
    func isCloser(than other: Self) -> Bool {
      let mine = pattern.count { $0 != Self.star }
      let theirs = other.pattern.count { $0 != Self.star }
      return mine != theirs ? mine > theirs : other.pattern.lexicographicallyPrecedes(pattern)
    }

    /// Only the latest star is ever retried, so this takes at most the product of both lengths.
    func matches(_ text: [UInt8]) -> Bool {
      var patternIndex = 0
      var textIndex = 0
      var retry: (patternIndex: Int, textIndex: Int)?
      while textIndex < text.count {
        if patternIndex < pattern.count, pattern[patternIndex] == Self.star {
          patternIndex += 1
          retry = (patternIndex, textIndex)
        } else if patternIndex < pattern.count, pattern[patternIndex] == text[textIndex] {
          patternIndex += 1
          textIndex += 1
        } else if let last = retry {
          patternIndex = last.patternIndex
          textIndex = last.textIndex + 1
          retry = (patternIndex, textIndex)
        } else {
          return false
        }
      }
      return pattern[patternIndex...].allSatisfy { $0 == Self.star }
    }
  }
}
