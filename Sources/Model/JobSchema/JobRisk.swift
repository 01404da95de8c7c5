import Records

/// What a change to a job endangers. The leader finds these, and clients only show them.
public struct JobRisk: Record, Hashable, Sendable {
  /// What is at stake.
  public enum Code: String, WireEnum, Sendable {
    case secondWriter = "second-writer"
    case namedVolume = "named-volume"
    case sharedName = "shared-name"
    case droppedHost = "dropped-host"
    case droppedVolume = "dropped-volume"
    case olderImage = "older-image"
    case remark
  }

  /// What the servers do about it, for a job that `nomad deploy` has made.
  public enum Severity: String, WireEnum, Sendable {
    /// The change goes on.
    case notice
    /// The change needs consent.
    case loss
    /// The job has to be corrected.
    case refusal
  }

  public var code: Code = .remark
  /// What it is about, such as a host name or a volume. A request consents to a loss by this name.
  public var name: String = ""
  /// One or more clauses, without the last full stop.
  public var text: String = ""

  /// In a request's `Lose`, this consents to every loss.
  public static let everything: String = "*"
  /// In a request's `Lose`, this lets a migration run although its snapshot has failed.
  public static let snapshot: String = "snapshot"

  public init() {}

  public init(_ code: Code, of name: String, _ text: String) {
    self.code = code
    self.name = name
    self.text = text
  }

  /// It follows from the code.
  public var severity: Severity {
    switch code {
    case .secondWriter, .namedVolume, .sharedName: .refusal
    case .droppedHost, .droppedVolume, .olderImage: .loss
    case .remark: .notice
    }
  }

  public mutating func declare(_ field: inout Fields) {
    field("Code", &code)
    field("Name", &name)
    field.derived("Severity", severity)
    field("Text", &text)
  }
}
