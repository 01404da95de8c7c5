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
  /// How many variables, services and files a task may read, and all tasks of a job on this node.
  public var queriesPerTaskMax = 256
  public var queriesPerJobMax = 4096
  /// What the templates of one task may read and write, in bytes.
  public var inputBytesMax = 32 << 20
  public var outputBytesMax = 16 << 20

  public init() {}

  /// The sentence for a task that has reached a limit.
  static func exceeded(_ text: String, setting: String) -> String {
    "\(text); raise \(setting) in the client's template block"
  }
}
