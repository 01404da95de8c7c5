import Base

/// The operator's settings for templates: `client { template {} }`.
public struct TemplateRules: Hashable, Sendable {
  /// False lets `file` and `source` read any file of the host.
  public var isSandboxed = true
  /// A name may end in `*`.
  public var deniedFunctions: [String] = []
  /// For templates without a `wait` block.
  public var waitMin = Interval.seconds(5)
  public var waitMax = Interval.minutes(4)
  /// No `wait` block of a job goes beyond these.
  public var boundMin = Interval.zero
  public var boundMax = Interval.hours(365 * 24)
  /// How long a server may hold a query.
  public var queryWait = Interval.minutes(1)
  /// How often a failed query is repeated before the task fails; nil: for ever.
  public var attempts: Int?
  public var backoffMin = Interval.milliseconds(250)
  public var backoffMax = Interval.seconds(15)

  public init() {}
}
