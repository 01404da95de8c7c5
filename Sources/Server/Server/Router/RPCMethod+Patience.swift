import Base
import Wire

extension RPCMethod {
  /// How much longer than usual every hop waits for the answer. A client answers a restart when the tasks have exited,
  /// after a `shutdown_delay` of the job's choosing; if its connection is lost, the call fails at once.
  public var extraTime: Interval { self == .clientAllocationsRestart ? .hours(24) : .zero }
}
