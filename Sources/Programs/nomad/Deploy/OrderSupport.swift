import HTTP
import Workload

/// Keeps a job with ordered groups from servers that would start them all at once, and repeat its steps for ever.
enum OrderSupport {
  /// Throws if the job needs an order, and the agent or its leader runs Nomad. A leader of ours
  /// refuses the job by itself while the region lacks `ServerFeature.orderedGroups`.
  static func require(for job: JobView, _ client: APIClient) throws(ClientError) {
    let keys = [GroupOrder.afterKey, GroupOrder.endsKey, GroupSchedule.key]
    guard let key = keys.first(where: { key in job.taskGroups.contains { $0.json["Meta"]?[key] != nil } }) else {
      return
    }
    // A deployer may not list the servers. Only nomadd knows this call, which does nothing without an image.
    let response = try client.sendUnchecked("PUT", "/v1/images/resolve", body: Array("{}".utf8))
    guard ImageCommands.isUnsupported(response) else { return }
    throw ClientError(text: "the job needs \(key), which Nomad ignores; run nomadd on this agent and all servers")
  }
}
