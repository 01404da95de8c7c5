import Agent
import Audit
import Base
import Reactor

/// Passes audit log lines to the thread that writes them.
extension AgentShell {
  /// How long a stopping agent waits for its last audit lines to be written.
  private static let auditFlushTimeout = Interval.seconds(5)

  /// Starts writing the next batch, if the state machine has one.
  func startAuditWork() {
    guard let (file, thread) = auditLog, let batch = agent.takeAuditBatch(at: loop.moment) else { return }
    thread.submit {
      var file = file
      let result = file.write(batch)
      return (file: file, unwritten: result.unwritten, failure: result.failure)
    } completion: { [unowned self] result in
      auditLog?.file = result.file
      agent.auditWritten(except: result.unwritten, failure: result.failure, at: loop.moment)
    }
  }

  /// Writes the remaining lines after the agent has stopped, or logs that they are lost.
  func closeAuditLog() {
    guard auditLog != nil else { return }
    agent.flushAudit(at: loop.moment)
    startAuditWork()
    let end = Loop.monotonicNow() + Self.auditFlushTimeout
    var isSettled: Bool { !agent.auditProgress.isPending || agent.auditProgress.hasFailed }
    // Once the agent has stopped, the loop returns after every turn, so it has to be run repeatedly.
    while !isSettled, Loop.monotonicNow() < end {
      _ = loop.run(self, within: end - Loop.monotonicNow()) { isSettled }
    }
    if agent.auditProgress.isPending {
      agent.effects.log.log(.error, "agent", "the last lines of the audit log could not be written, and are lost")
    }
  }
}
