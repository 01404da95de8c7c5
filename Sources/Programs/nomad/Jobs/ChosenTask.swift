import Base
import Flags
import HTTP

/// The task that `JOB [SERVICE]` names on a command line.
struct ChosenTask {
  /// Has the job's namespace.
  let client: APIClient
  let job: String
  let group: String
  let task: String

  static let taskOption = Option(.task, .string, "<name>", "Task name. Default: the group's only main task.")

  /// Removes the first of `words` if it names a group or a task. Prints an error and returns nil unless that leaves one
  /// task.
  static func find(_ name: String, taking words: inout ArraySlice<String>, _ call: Invocation) -> ChosenTask? {
    guard let client = call.client(), let match = JobLookup.find(name, client, call) else { return nil }
    do throws(ClientError) {
      let id = try match.latestRun() ?? match.id
      let all = try match.client.get("/v1/job/" + id.percentEncoded(), as: JobView.self).taskGroups
      let word = words.first
      var task = call.flags.string(.task)
      var groups = all.filter { $0.name == word }
      if groups.isEmpty, task.isEmpty, let word {
        groups = all.filter { $0.tasks.contains { $0.name == word } }
        if !groups.isEmpty { task = word }
      }
      if groups.isEmpty { groups = all } else { words.removeFirst() }
      guard groups.count == 1, let group = groups.first else {
        throw ClientError(text: "name one of these services: " + groups.map(\.name).joined(separator: ", "))
      }
      guard group.schedule == nil || group.count != 0 else {
        throw ClientError(text: "\(group.name) runs only on its schedule, or with: nomad restart \(id) \(group.name)")
      }
      guard let found = task.isEmpty ? group.tasks.onlyMain : group.tasks.first(where: { $0.name == task }) else {
        throw ClientError(text: "name one of these with -task: " + group.tasks.map(\.name).joined(separator: ", "))
      }
      return ChosenTask(client: match.client, job: id, group: group.name, task: found.name)
    } catch {
      call.console.error("Error finding the service: \(error.text)")
      return nil
    }
  }

  /// With `mustRun`, an instance that serves now, rather than one that a release still tries out. Otherwise one of the
  /// latest version, in any state. The choice stays the same while the instances do.
  func instance(mustRun: Bool) throws(ClientError) -> AllocationView {
    let path = "/v1/job/\(job.percentEncoded())/allocations"
    let all = try client.list(path, of: AllocationView.self).filter { $0.taskGroup == group }.newestFirst
    func runs(_ one: AllocationView) -> Bool {
      one.clientStatus == "running" && one.taskStates[task]?.state == "running"
    }
    func rank(_ one: AllocationView) -> [Int64] {
      let isWanted = one.desiredStatus == "run" && !["lost", "unknown"].contains(one.clientStatus)
      let merits = [runs(one), !one.deploymentStatus.canary, one.deploymentStatus.healthy == true]
      return [isWanted ? 1 : 0, mustRun ? 0 : one.jobVersion ?? 0] + merits.map { $0 && runs(one) ? 1 : 0 }
    }
    guard let best = all.filter({ !mustRun || runs($0) }).max(by: { rank($0).lexicographicallyPrecedes(rank($1)) })
    else {
      let state = all.isEmpty ? "has no instance" : "is not running"
      let other = all.isEmpty ? "" : ", or start a copy with 'nomad exec -new \(job) \(group) COMMAND'"
      throw ClientError(text: "\(task.quoted) \(state); see 'nomad status \(job)'\(other)")
    }
    return best
  }
}

extension [TaskView] {
  /// The only task, or the only one without a `lifecycle` block.
  var onlyMain: TaskView? {
    let main = count == 1 ? self : filter { $0.lifecycle.hook.isEmpty }
    return main.count == 1 ? main[0] : nil
  }
}
