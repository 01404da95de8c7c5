import Base
import Lanes

/// Work that is too slow for the event loop. The I/O layer calls `carryOut` on any thread, and hands the outcome to
/// `ServerMachine.finished`.
public struct ServerWork: Sendable {
  /// The completion that must run on the event loop.
  public struct Outcome: Sendable {
    fileprivate let finish: @Sendable (inout ServerMachine, inout Effects) -> Void
  }

  /// What kind of work it is, such as `plan`, so that a test can delay one kind.
  public let name: String
  public let lane: WorkLane
  /// Does the work on the calling thread, from copies of what it needs.
  public let carryOut: @Sendable () -> Outcome
}

extension ServerCore {
  /// Runs `work` on another thread. Anything may have changed when `finish` gets the result, including leadership.
  mutating func offLoop<Result: Sendable>(
    _ name: String, in lane: WorkLane, _ work: @escaping @Sendable () -> Result,
    then finish: @escaping Continuation<Result>
  ) {
    let work = ServerWork(name: name, lane: lane) {
      let result = work()
      return ServerWork.Outcome { server, effects in finish(&server, result, &effects) }
    }
    events.append(.work(work))
  }
}

extension ServerMachine {
  /// Delivers the result of the work that `ServerEvent.work` asked for.
  public mutating func finished(_ outcome: ServerWork.Outcome, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    outcome.finish(&self, &effects)
    processEvents(&effects)
  }
}
