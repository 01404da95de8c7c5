import Base
import HTTP
import Workload

/// Starts the run of a service with a schedule by hand, and prints its output.
struct ScheduledRun {
  let job: JobView
  let group: String?
  let client: APIClient

  /// Returns 0 only if the run has succeeded, or if it was launched and the command `detaches`.
  func start(_ call: Invocation, detaches: Bool) throws -> Int32 {
    let path: String = "/v1/job/\(job.id.percentEncoded())/periodic/force"
    let reply = try client.json(client.put(path, group.map { [("group", $0)] } ?? [])).as(WriteReplyView.self)
    let id: String = try client.get("/v1/evaluation/" + reply.evalID, as: EvaluationView.self).jobID
    call.console.print("==> Started \(id.withoutControls()). It goes on if this command ends.")
    guard !detaches else { return 0 }
    var output: ReleaseOutput = ReleaseOutput(client, call.console)
    while true {
      let state: ReleaseState = try ReleaseState(of: id, client)
      guard let run: AllocationView = state.allocations.first else {
        guard !state.job.stop else { return call.fail("The run was stopped.") }
        if let cause: String = state.placementFailure(of: state.job.taskGroups.first?.name ?? "") {
          return call.fail("The run waits: \(cause)".withoutControls())
        }
        call.system.pause(100)
        continue
      }
      output.printOutput(of: run)
      if run.clientStatus == "complete", run.desiredStatus == "run" { return 0 }
      guard ["pending", "running"].contains(run.clientStatus) else {
        return call.fail("The run has failed: \(run.complaint ?? "it was interrupted").".withoutControls())
      }
      call.system.pause(200)
    }
  }
}

extension ScheduledRun {
  /// Nil unless the command line names one service with a schedule, and nothing else.
  init?(of subject: Subject, _ call: Invocation) throws {
    let path: String = "/v1/job/" + subject.application.percentEncoded()
    guard subject.words.count == 1, let client: APIClient = call.client(),
      let job: JobView = try client.getIfPresent(path, as: JobView.self), job.scheduledGroups.contains(subject.words[0])
    else { return nil }
    self.init(job: job, group: subject.words[0], client: client)
  }
}

extension JobView {
  /// The names of its groups with a schedule.
  var scheduledGroups: [String] {
    taskGroups.filter { $0.json["Meta"]?[GroupSchedule.key] != nil }.map(\.name)
  }
}
