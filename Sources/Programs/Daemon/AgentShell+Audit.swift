import Agent
import Audit
import Base
import Reactor

/// Carries the audit log's lines to its thread.
extension AgentShell {
  /// How long an agent that stops waits for its last lines.
  private static let lastAuditLinesWithin = Interval.seconds(5)

  /// Starts the next batch, if the machine has one.
  func startAuditWork() {
    guard let (file, thread) = auditLog, let batch = agent.takeAuditBatch(at: loop.moment) else { return }
    thread.submit {
      var file = file
      let result = file.write(batch)
      return (file: file, count: result.count, failure: result.failure)
    } completion: { [unowned self] result in
      auditLog?.file = result.file
      agent.auditWritten(result.count, failure: result.failure, at: loop.moment)
    }
  }

  /// Writes what is left once the agent has ended, or says that it is lost.
  func closeAuditLog() {
    guard auditLog != nil else { return }
    agent.flushAudit(at: loop.moment)
    startAuditWork()
    let end = Loop.monotonicNow() + Self.lastAuditLinesWithin
    var isSettled: Bool { !agent.auditProgress.isPending || agent.auditProgress.hasFailed }
    // Every turn of an agent that has ended stops the loop.
    while !isSettled, Loop.monotonicNow() < end {
      _ = loop.run(self, within: end - Loop.monotonicNow()) { isSettled }
    }
    if agent.auditProgress.isPending {
      agent.effects.log.log(.error, "agent", "the last lines of the audit log could not be written, and are lost")
    }
  }
}
