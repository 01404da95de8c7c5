extension Allocation {
  /// A problem that a nomadd client reports for an allocation whose tasks are running.
  public enum ReportedProblem: Hashable, Sendable {
    case containerPaused(task: String)
    /// A check that the client runs itself keeps failing.
    case checkFails(detail: String)
    /// The services get no traffic for another reason, such as a failing check in Consul.
    case serviceUnavailable
    /// A template refers to data that is missing or forbidden.
    case templateIncomplete(detail: String)

    /// Whether the problem keeps the allocation from serving.
    public var affectsService: Bool { if case .templateIncomplete = self { false } else { true } }
  }

  /// Classifies `clientDescription`, since Nomad's record has no field for these problems. Nil if there is none.
  public var reportedProblem: ReportedProblem? {
    func rest(after prefix: String) -> String? {
      clientDescription.utf8.starts(with: prefix.utf8) ? String(clientDescription.dropFirst(prefix.count)) : nil
    }
    if let detail = rest(after: Self.templateProblemPrefix) { return .templateIncomplete(detail: detail) }
    guard rest(after: Self.serviceProblemPrefix) != nil else { return nil }
    if let task = rest(after: Self.pausedContainerPrefix) { return .containerPaused(task: task) }
    if let detail = rest(after: Self.checkProblemPrefix) { return .checkFails(detail: detail) }
    return .serviceUnavailable
  }
}

/// What a template lacks. Nomad's servers would drop a field for it, so it travels in `clientDescription`. One table
/// serves for writing and for reading.
public enum TemplateGap: CaseIterable, Sendable {
  case renderingError, deniedVariable, absentVariable, absentItem, serviceWithoutInstance

  private var words: (before: String, after: String) {
    switch self {
    case .renderingError: ("cannot be rendered: ", "")
    case .deniedVariable: ("may not read the variable ", "")
    case .absentVariable: ("reads the variable ", ", which does not exist")
    case .absentItem: ("prints the item ", ", which does not exist")
    case .serviceWithoutInstance: ("lists the service ", ", which has no instance")
    }
  }

  /// The words that continue "a template of task NAME". `subject` is the error, or the name of what is missing.
  public func text(about subject: String) -> String { words.before + subject + words.after }

  /// The subject, if the detail of a `templateIncomplete` ends with a `text` of this kind.
  public func subject(in detail: String) -> String? {
    guard detail.hasSuffix(words.after), let start = detail.firstRange(of: " " + words.before) else { return nil }
    return String(detail[start.upperBound...].dropLast(words.after.count))
  }
}
