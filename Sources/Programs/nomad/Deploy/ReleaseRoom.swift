import HTTP
import Workload

/// Asks the scheduler whether the old and the new instances of a service fit side by side.
enum ReleaseRoom {
  /// A sentence for each service with replicas whose versions will mix, if the release replaces it.
  static func remarks(on plan: DeployPlan, _ client: APIClient) throws -> [String] {
    guard let current = plan.running.current, !current.stop, let object = plan.job.json.object else { return [] }
    let changed = plan.diff.taskGroups.filter { $0.type == "Edited" }.map(\.name)
    var job = JobDefinition(object)
    let groups = job.groups.filter { group in
      group.releaseRules?.switchesOnce == true && group.count > 1
        && current.taskGroups.contains { $0.name == group.name }
        && (changed.contains(group.name) || !plan.unbuilt.isEmpty)
    }
    guard !groups.isEmpty else { return [] }
    // The builds are not known yet, so another change stands for them.
    let names = groups.map { $0.name }
    job.changeEach(\.groups) { if names.contains($0.name) { $0.meta["nomadd_rehearsal"] = "true" } }
    let body: RequestBody<JobRequestField> = [.job: .object(job.tree)]
    let answer = try client.json(client.put(plan.running.path + "/plan", [], body))
    // The servers refuse a release that fits nowhere, and say why.
    guard answer["FailedTGAllocs"]?.object?.members.isEmpty != false else { return [] }
    let updates = answer["Annotations"]?["DesiredTGUpdates"]
    return groups.filter { (1..<$0.count).contains(Int(clamping: updates?[$0.name]?.integer("Canary") ?? 0)) }.map {
      "\($0.name): there is no room for \($0.count) more instances, so they are replaced in turn, and versions will mix"
    }
  }
}
