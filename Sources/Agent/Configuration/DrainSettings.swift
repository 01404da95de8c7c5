import Base

/// The block `drain_on_shutdown`: the client drains its node when a signal makes the agent leave.
public struct DrainSettings: Hashable, Sendable {
  public var deadline: Interval
  public var isForced: Bool
  public var ignoresSystemJobs: Bool

  private static let block = "client.drain_on_shutdown"

  /// Nil without the block.
  init?(_ settings: inout Settings) throws(ConfigurationError) {
    guard let place = settings.blocks[Self.block] else { return nil }
    deadline = settings.duration("\(Self.block).deadline") ?? .hours(1)
    guard deadline > .zero, deadline <= .hours(8760) else {
      throw settings.refused(
        "the deadline of drain_on_shutdown must be above zero and at most a year; force = true stops tasks at once",
        "\(Self.block).deadline")
    }
    isForced = settings.boolean("\(Self.block).force") ?? false
    ignoresSystemJobs = settings.boolean("\(Self.block).ignore_system_jobs") ?? false
    if settings.boolean("leave_on_terminate") != true, settings.boolean("leave_on_interrupt") != true {
      settings.warn("\(place): drain_on_shutdown has no effect without leave_on_terminate or leave_on_interrupt")
    }
  }
}

extension BlockSchema {
  static let drain = BlockSchema(["deadline": .duration, "force": .choice, "ignore_system_jobs": .choice])
}
