import APIClient
import Base
import IngressRecords

/// `nomad ingress failover`: runs the hook while the leader has chosen this host (docs/internals/failover.md).
package struct FailoverTask {
  /// All that a run of the hook depends on.
  private struct Inputs: Equatable {
    var goal: String
    var settings: IngressSettings
    var credentials: [String: String]
  }

  private let client: IngressClient
  private let call: any IngressCall
  private let directory: String
  private let start: FailoverHook.Program
  private var index: UInt64 = 0
  /// The last run, and when to repeat it, in Unix seconds.
  private var last: (inputs: Inputs, failures: Int, repeatAt: Int64)?

  /// A hook that works is repeated too, so that an expired token is found before a failover needs it.
  private static let repeatSeconds: Int64 = 600

  /// `directory` takes files with secrets, and `start` runs a program.
  package init(
    _ client: IngressClient, directory: String, _ call: any IngressCall, start: @escaping FailoverHook.Program
  ) {
    self.client = client
    self.call = call
    self.directory = directory
    self.start = start
  }

  package mutating func run() -> Never {
    var log = FailureLog(call: call)
    while true {
      log.attempt("The hook waits for the servers") { try step() }
      if log.last != nil || index == 0 { call.pause(milliseconds: 500) }
    }
  }

  private mutating func step() throws {
    // A read that was sent to a server which has just died must not delay the failover for long.
    let (record, latest) = try client.impatient.siteAddress(after: index, seconds: 1)
    index = latest
    guard record.isHeld, record.holder == call.environment("NODE_ID") else {
      last = nil
      return
    }
    let inputs = Inputs(
      goal: record.goal, settings: try client.settings(),
      credentials: try client.read(IngressClient.Path.failover).items)
    let earlier = last?.inputs == inputs ? last : nil
    guard call.unixSeconds >= earlier?.repeatAt ?? 0, !inputs.settings.hook.isEmpty else { return }
    var outcome = [FailoverOutcome.goalItem: record.goal, "hook": inputs.settings.hook]
    var failures = 0
    do {
      try FailoverHook(record, inputs.settings, inputs.credentials, directory: directory, call, start: start).run()
      call.printResult("The hook has run for \(record.healthy.joined(separator: ", ")).")
    } catch {
      failures = (earlier?.failures ?? 0) + 1
      outcome[FailoverOutcome.errorItem] = FailureLog.text(of: error).clipped(to: 400)
      call.printError("The hook has failed: \(FailureLog.text(of: error))")
    }
    try client.update(FailoverOutcome.path, to: outcome)
    last = (inputs, failures, call.unixSeconds + (failures == 0 ? Self.repeatSeconds : 1 << min(failures - 1, 6)))
  }
}
