import HTTP
import Workload

/// Keeps a job with ordered groups from servers that would start them all at once, and repeat its steps for ever.
enum OrderSupport {
  /// Throws if the job needs an order, and the agent or its leader runs Nomad or nomadd 0.1.0.
  static func require(for job: JobView, _ client: APIClient) throws(ClientError) {
    let keys = [GroupOrder.afterKey, GroupOrder.endsKey]
    guard let key = keys.first(where: { key in job.taskGroups.contains { $0.json["Meta"]?[key] != nil } }) else {
      return
    }
    // This call came with the order, and needs only the right to submit jobs. Without an image it does nothing.
    let response = try client.sendUnchecked("PUT", "/v1/images/resolve", body: Array("{}".utf8))
    guard ImageCommands.isUnsupported(response) else { return }
    throw ClientError(text: "the job needs \(key), which Nomad and nomadd 0.1.0 ignore; upgrade the agents first")
  }
}
