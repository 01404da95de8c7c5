/// Everything a machine may cause in one call. The shell owns it, passes it `inout` and drains it after the outermost
/// call.
///
/// Network actions go to `outbox`, log lines to `log`; `random` is the agent's only source of randomness. Effects that
/// only one machine knows (a disk write, an RPC response) are in that machine's own directives.
public struct Effects: Sendable {
  /// What is to be done on the network, in order.
  public var outbox = Outbox()
  /// Collects the lines to log.
  public var log: LogSink
  /// The machines' only source of randomness, so that a simulation can be repeated.
  public var random: RandomSource
  /// Makes an empty spool, without input or output. A shell with a disk sets it.
  public var makeSpool: @Sendable () -> Spool = { Spool() }

  /// Equal seeds give equal random numbers. Lines below `logLevelMin` are not recorded.
  public init(seed: UInt64, logLevelMin: LogLevel = .info) {
    random = RandomSource(seed: seed)
    log = LogSink(minimum: logLevelMin)
  }
}
