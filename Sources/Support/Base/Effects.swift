/// The side effects of a call to a state machine. The I/O layer owns this value, passes it `inout` and drains it after
/// the outermost call.
///
/// Network actions go to `outbox`, log lines to `log`; `random` is the agent's only source of randomness. Effects that
/// only one state machine knows (a disk write, an RPC response) are in that state machine's own directives.
public struct Effects: Sendable {
  /// The pending network actions, in order.
  public var outbox = Outbox()
  public var log: LogSink
  /// The state machines' only source of randomness, so that a simulation can be repeated.
  public var random: RandomSource
  /// Creates an empty spool, and does no I/O. An I/O layer that has a disk replaces the in-memory default.
  public var makeSpool: @Sendable () -> Spool = { Spool() }

  /// Equal seeds give equal random numbers. Lines below `logLevelMin` are not recorded.
  public init(seed: UInt64, logLevelMin: LogLevel = .info) {
    random = RandomSource(seed: seed)
    log = LogSink(minimum: logLevelMin)
  }
}
