import Foundation
import HTTP
import Testing

@testable import nomad

@Suite struct RecordedCommandTests {
  @Test func `commands print the same output as Nomad's`() throws {
    let files = FileManager.default
    let jobs = Recording.folder.appending(path: "jobs")
    let copies = files.temporaryDirectory.appending(path: "commands-\(UUID())")
    try files.createDirectory(at: copies, withIntermediateDirectories: true)
    defer { try? files.removeItem(at: copies) }
    for name in ["untidy", "web", "syntax", "broken"].map({ $0 + ".nomad.hcl" }) {
      try Data(contentsOf: jobs.appending(path: name)).write(to: copies.appending(path: name))
    }
    var agreeing: [String: Int] = [:]
    var total: [String: Int] = [:]
    var known = Disagreements.byNumber
    for recording in Recording.all {
      total[recording.command, default: 0] += 1
      let player = Player(recording)
      player.run(in: recording.value["state"]?.string == "files" ? copies : jobs)
      let differences = Self.differences(player)
      let isKnown = known.removeValue(forKey: recording.number) != nil
      if differences.isEmpty {
        agreeing[recording.command, default: 0] += 1
        if isKnown { Issue.record("\(recording.line) agrees now: take it out of the list") }
      } else if !isKnown {
        Issue.record("\(recording.line)\n\(differences.joined(separator: "\n"))")
      }
    }
    for number in known.keys.sorted() { Issue.record("there is no recording \(number)") }
    for command in total.keys.sorted() { print("\(command): \(agreeing[command] ?? 0) of \(total[command] ?? 0)") }
    print("conformance: commands: \(agreeing.values.reduce(0, +)) of \(total.values.reduce(0, +)) agree")
    for recording in Recording.all {
      if let reason = Disagreements.byNumber[recording.number] { print("  \(recording.line): \(reason)") }
    }
  }

  static func differences(_ player: Player) -> [String] {
    let recording = player.recording
    var differences = player.strayRequests
    let code = Int32(recording.value["exit"]?.integer ?? 0)
    if player.exitCode != code { differences.append("exit \(player.exitCode) instead of \(code)") }
    let isOrdered = recording.isOrdered
    var output = (real: recording.output.inPlainWords, ours: player.output)
    if recording.hasTerminal {
      let real = Screen(output.real, typed: recording.value["stdin"]?.string ?? "")
      let ours = Screen(output.ours)
      if real.styled != ours.styled { differences.append("styles \(ours.styled) instead of \(real.styled)") }
      output = (real.text, ours.text)
    }
    // Advice that Nomad does not give has lines of its own.
    let errors = player.errors.replacing(/(?m)^Hint: .*\n/, with: "")
    for (name, real, ours) in [
      ("output", output.real, output.ours), ("errors", recording.errors.inPlainWords, errors),
    ] where !Self.agree(real, ours, isOrdered: isOrdered) {
      differences.append("--- \(name), real\n\(real)\n--- ours\n\(ours)\n---")
    }
    return differences
  }

  private static func agree(_ real: String, _ ours: String, isOrdered: Bool) -> Bool {
    if real == ours { return true }
    // Go programs print maps in any order.
    if real.hasPrefix("{") || real.hasPrefix("["), let a = try? JSONValue(parsing: Array(real.utf8)),
      let b = try? JSONValue(parsing: Array(ours.utf8))
    {
      return a.significant == b.significant
    }
    let a = withoutTimes(real)
    let b = withoutTimes(ours)
    guard isOrdered else { return lines(a).sorted() == lines(b).sorted() }
    return a == b || matches(a, b)
  }

  private static func lines(_ text: String) -> [Substring] {
    text.split(separator: "\n", omittingEmptySubsequences: false)
  }

  /// The time of printing is a placeholder in the recordings.
  static func withoutTimes(_ text: String) -> String {
    let pattern = #/(?m)(^|^    |==> |\]     )\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ(?=: |$)/#
    return text.replacing(pattern) { "\($0.output.1)0000-00-00T00:00:00Z" }
  }

  /// `TEXT` stands for any words, `HELP` for help.
  private static func matches(_ real: String, _ ours: String) -> Bool {
    if let help = real.firstRange(of: /HELP\n?$/) {
      let before = String(real[..<help.lowerBound])
      guard let usage = ours.firstRange(of: "Usage: nomad") else { return false }
      return ours.hasPrefix(before) || matches(before, String(ours[..<usage.lowerBound]))
    }
    var rest = ours[...]
    let parts = real.split(separator: "TEXT", omittingEmptySubsequences: false)
    guard parts.count > 1, let first = parts.first, let last = parts.last, rest.hasPrefix(first) else { return false }
    rest = rest.dropFirst(first.count)
    for part in parts.dropFirst().dropLast() {
      guard let range = rest.firstRange(of: part) else { return false }
      rest = rest[range.upperBound...]
    }
    return rest.count > last.count && rest.hasSuffix(last)
  }
}
