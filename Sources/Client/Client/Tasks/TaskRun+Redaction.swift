import Base
import Templates
import Workload

/// Keeps a task's secrets out of reports and logs. A driver's errors quote interpolated values, and a template may
/// build a path from a secret. `addEvent` passes every event through `redactedEvent`.
extension TaskRun {
  /// Bounds the work on the event loop, since a text is searched once for each secret that it may contain.
  private static let comparedBytesMax = 256 * TemplateSecrets.longestBytes
  /// Bounds the outputs that `interpolatedSecrets` parses for each text. A line costs as much as `lineBytes` bytes.
  private static let parsedBytesMax = 512 << 10
  private static let lineBytes = 32
  private static let withheldText = "[redacted, because the task has too many secrets to search this message for them]"

  /// These events quote no values. Redacting part of a well-known sentence would reveal the secret.
  private static let eventsWithFixedText: Set<String> = [
    TaskEventType.received, TaskEventType.started, TaskEventType.killed, TaskEventType.restarting,
    TaskEventType.notRestarting, TaskEventType.reconnected, TaskEventType.leaderTaskDead,
    TaskEventType.mainTasksDead, TaskEventType.siblingTaskFailed, TaskEventType.downloadingArtifacts,
  ]
  /// Programs read these details, which must survive a secret such as `true`.
  private static let detailsWithFixedValues: Set<String> = [
    "fails_task", "oom_killed", "exit_code", "signal", "kill_timeout", "template_need", RestartTurn.Marker.detail,
  ]

  /// The texts of an event without the task's secrets.
  func redactedEvent(_ type: String, _ message: String, _ details: NameMap<String>) -> (String, NameMap<String>) {
    if Self.eventsWithFixedText.contains(type) { return (message, details) }
    let shownMessage = redacted(message)
    var shownDetails = details
    for (name, value) in details where !Self.detailsWithFixedValues.contains(name) {
      shownDetails[name] = value == message ? shownMessage : redacted(value)
    }
    return (shownMessage, shownDetails)
  }

  /// Removes the task's secrets. Call it for text outside events, and before event text is truncated or compared.
  func redacted(_ whole: String) -> String {
    var text = String(decoding: whole.utf8.prefix(TemplateSecrets.longestBytes), as: UTF8.self).withoutJWTs
    guard holdsSecrets, !text.isEmpty else { return text }
    guard templateSecrets.isComplete, !hasOversizedVariables else { return Self.withheldText }
    let runs = Set(alphanumericRuns(in: text.utf8))
    let candidates = (templateSecrets.values + interpolatedSecrets).filter { value in
      value.utf8.count >= TemplateSecrets.shortestBytes
        && alphanumericRuns(in: value.utf8.prefix(String.recognizedPrefixCount)).allSatisfy(runs.contains)
    }
    let words = Set(templateSecrets.stored.flatMap(SecretFragment.all)).filter { word in
      alphanumericRuns(in: word.beginning).allSatisfy(runs.contains)
    }
    guard !candidates.isEmpty || !words.isEmpty else { return text }
    // Text in the job's templates is not secret, even if a secret has the same value, such as a database name.
    let sources = task.templates.lazy.flatMap(\.data.utf8).prefix(TemplateSecrets.longestBytes)
    let templateText = String(decoding: Array(sources), as: UTF8.self)
    // A long fragment costs more, because much of it may be compared at every position.
    let searches = words.reduce(candidates.count) { $0 + 1 + $1.bytes.count / 16 }
    guard searches * (text.utf8.count + templateText.utf8.count) <= Self.comparedBytesMax else {
      return Self.withheldText
    }
    let values = candidates.filter { !templateText.containsBytes(of: $0) }.sorted { $0.utf8.count > $1.utf8.count }
    for value in values where value.utf8.count <= text.utf8.count {
      for form in value.quotedForms { text = text.replacingBytes(of: form, with: "[redacted]") }
    }
    text = values.reduce(text) { $0.redactingPrefixes(of: $1) }
    return SecretFragment.redact(
      words.filter { !templateText.containsBytes(of: String(decoding: $0.bytes, as: UTF8.self)) }, in: text)
  }

  private var hasOversizedVariables: Bool {
    var bytes = 0
    for (position, definition) in TemplateDefinition.all(of: task).enumerated() {
      guard definition.block.setsEnvironment || definition.isPrerequisite, let output = rendered[position] else {
        continue
      }
      let lines = output.utf8.prefix(Self.parsedBytesMax).count { $0 == UInt8(ascii: "\n") }
      bytes += output.utf8.count + Self.lineBytes * lines
      if bytes > Self.parsedBytesMax { return true }
    }
    return false
  }

  /// The values that `${...}` can put into the task's options.
  var interpolatedSecrets: [String] {
    var values: [String] = []
    for (position, definition) in TemplateDefinition.all(of: task).enumerated() {
      guard let output = rendered[position] else { continue }
      values += definition.secrets(in: output).map(\.value)
      // Output that cannot be parsed has failed the task before it could be interpolated.
      values += ((try? TaskTemplate.variables(of: definition, in: output)) ?? []).map(\.value)
      if definition.isPrerequisite, definition.token != nil { values.append(output) }
    }
    return values
  }

  /// Every run of four letters or digits, case-folded. Quoting does not change these runs, so a text that lacks one of
  /// a secret's runs need not be searched for that secret.
  private func alphanumericRuns(in bytes: some Sequence<UInt8>) -> [UInt32] {
    var runs: [UInt32] = []
    var run: UInt32 = 0
    for byte in bytes {
      let lowered = byte | 0x20
      let isLetter = lowered >= UInt8(ascii: "a") && lowered <= UInt8(ascii: "z")
      let isDigit = byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
      // `run` holds the last four characters, one in each byte. Its top byte is nonzero once there are four.
      run = isLetter || isDigit ? run << 8 | UInt32(lowered) : 0
      if run >> 24 != 0 { runs.append(run) }
    }
    return runs
  }
}

extension ClientMachine {
  /// Lines of an allocation's output without the secrets of its tasks, for readers who may not see its logs. None for
  /// an allocation that is not known here, since its secrets are not either.
  public func redacted(_ lines: [String], of allocation: AllocationID) -> [String] {
    core.allocations.machines[allocation].map { lines.map($0.redactedForAllTasks) } ?? []
  }
}

extension String {
  /// An error may be truncated in the middle of a secret, which is then recognized by a prefix of this length.
  fileprivate static let recognizedPrefixCount = 16

  /// The forms in which an error message may contain this secret.
  fileprivate var quotedForms: [String] {
    // A container engine may quote an error that its runtime has quoted already, so the secret may be escaped twice.
    let inGo = String(goQuoted.dropFirst().dropLast())
    let escaped = [inGo.goQuoted, goQuoted, quoted].map { String($0.dropFirst().dropLast()) }
    // Some options are folded to one case. A short value in another case is more likely a word, such as `ERROR`.
    let folded = utf8.count >= 8 ? [lowercased(), uppercased()] : []
    return escaped + [self, percentEncoded(), percentEncoded(isPath: true)] + folded
  }

  fileprivate func redactingPrefixes(of secret: String) -> String {
    let start = secret.prefix(Self.recognizedPrefixCount)
    guard start.count == Self.recognizedPrefixCount, containsBytes(of: String(start)) else { return self }
    var shown = ""
    var rest = self[...]
    while let found = rest.firstRange(of: start)?.lowerBound {
      shown += "\(rest[..<found])[redacted]"
      let common = Array(zip(rest[found...], secret).prefix { $0.0 == $0.1 }).count
      rest = rest[found...].dropFirst(Swift.max(1, common))
    }
    return shown + rest
  }

  /// The text with all JWTs redacted. A workload identity can reach an error message even in a task without templates.
  var withoutJWTs: String {
    // A JWT header begins with `{"` and a letter, which Base64 encodes with this prefix.
    let start = "eyJ"
    guard contains(start) else { return self }
    let words = split { !$0.isASCII || !($0.isLetter || $0.isNumber || "-_.".contains($0)) }
    var shown = ""
    var copied = startIndex
    for word in words {
      guard let found = word.firstRange(of: start)?.lowerBound, word[found...].split(separator: ".").count >= 3
      else { continue }
      shown += "\(self[copied..<found])[redacted]"
      copied = word.endIndex
    }
    return shown + self[copied...]
  }
}
