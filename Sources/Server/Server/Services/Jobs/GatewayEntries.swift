import Base
import JSON
import JobRules
import Workload

/// The configuration entries of a job's ingress gateways. Envoy gets its listeners from them, so they are written to
/// Consul before the job is stored.
public struct GatewayEntries: Hashable, Sendable {
  /// Each registration writes its own, since somebody may have changed them in Consul.
  let caller: CallerID
  /// The bodies for Consul's `PUT /v1/config`.
  public let bodies: [JSONValue]

  static func bodies(of job: JobDefinition) -> [JSONValue] {
    job.isStopped ? [] : job.groups.flatMap { $0.services }.compactMap { IngressGateway($0)?.configurationEntry }
  }

  /// The error for an entry that Consul has answered with `status`, which is 0 if it has not answered.
  public static func failure(of body: JSONValue, status: Int, _ text: String) -> String {
    let name = (body["Name"]?.string ?? "").quoted
    return switch status {
    case 0: "the ingress gateway \(name) needs a Consul agent beside each server; check consul.address: \(text)"
    case 403: "Consul denies the ingress gateway \(name); give the servers' consul.token operator:write: \(text)"
    default: "Consul refuses the ingress gateway \(name) with status \(status): \(text)"
    }
  }
}
