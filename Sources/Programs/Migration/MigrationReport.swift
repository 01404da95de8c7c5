import Configuration

/// What the check has found, and how it is printed.
struct MigrationReport {
  /// From harmless to fatal, which is also the order of printing: the worst stays on the screen.
  enum Verdict: String, CaseIterable {
    case works = "Works"
    case differs = "Works differently"
    case unchecked = "Not checked"
    case needsLine = "Needs a line"
    case blocks = "Blocks"
  }

  struct Entry: Hashable {
    var verdict: Verdict
    /// A file, perhaps with a position after a colon, or an object of a running cluster.
    var subject: String
    var reason: String
    /// Configuration that is ready to paste.
    var lines: [String]
  }

  /// The remedy for whatever a template hides.
  static let askForRendered = "check the rendered files, or the running cluster"
  private static let templateTag: TextSearch = #"\{\{|\$\{|\[\[|<%"#

  private var recorded: [Entry] = []
  private var hasSeriousDifference = false

  /// Whether a text can go into a configuration as it is.
  static func isFilledIn(_ text: String) -> Bool { !Placeholders.occur(in: text) && !templateTag.matches(text) }

  /// Lines that could not be pasted are never printed: the subject then counts as not checked.
  mutating func add(_ verdict: Verdict, _ subject: String, _ reason: String, lines: [String] = []) {
    let text = lines.joined(separator: "\n")
    guard lines.isEmpty || Self.isFilledIn(text) && (try? Block(parsing: Array(text.utf8), path: "line")) != nil else {
      return add(.unchecked, subject, "Needs a line whose values are not known; \(Self.askForRendered)")
    }
    recorded.append(Entry(verdict: verdict, subject: subject, reason: reason, lines: lines))
  }

  mutating func add(_ difference: IntendedDifference, _ subject: String) {
    add(.differs, difference.isCommon ? "all such jobs" : subject, difference.text)
    if difference.isSerious { hasSeriousDifference = true }
  }

  /// A file is checked several times if it has branches or serves several agents, and works only if it always does.
  var entries: [Entry] {
    let faulty = recorded.filter { ![.works, .differs].contains($0.verdict) }.map(\.subject)
    return recorded.withoutRepeats.filter { entry in
      entry.verdict != .works || !faulty.contains { $0 == entry.subject || $0.hasPrefix(entry.subject + ":") }
    }
  }

  /// 2 if something blocks, or else 3 if something was not checked, or else 0.
  var exitStatus: Int32 { has(.blocks) ? 2 : has(.unchecked) ? 3 : 0 }

  var text: String {
    let entries = entries
    var output: [String] = []
    var counts: [String] = []
    for verdict in Verdict.allCases {
      let section = entries.filter { $0.verdict == verdict }
      guard !section.isEmpty else { continue }
      counts.append("\(verdict.rawValue): \(Set(section.map(\.subject)).count).")
      output.append("==> \(verdict.rawValue)")
      let groups = Dictionary(grouping: section) { [$0.reason] + $0.lines }
      for key in section.map({ [$0.reason] + $0.lines }).withoutRepeats {
        output += [key[0]] + groups[key, default: []].map { "  - \($0.subject)" } + [""]
        if key.count > 1 { output += key.dropFirst().map { "    \($0)" } + [""] }
      }
    }
    return (output + [counts.joined(separator: " "), conclusion]).joined(separator: "\n")
  }

  private var conclusion: String {
    if has(.blocks) { return "You cannot move everything: change what blocks, or keep it on Nomad." }
    if has(.unchecked) { return "Nothing that was checked blocks the move, but not everything could be checked." }
    let permission = has(.needsLine) ? "You can move after adding the lines above" : "You can move"
    return permission + (hasSeriousDifference ? ", but what works differently can keep some jobs from running." : ".")
  }

  private func has(_ verdict: Verdict) -> Bool { recorded.contains { $0.verdict == verdict } }
}
