import API
import Base
import Client
import HTTP
import RPC
import Region
import Server
import Wire

/// `/v1/agent/health`.
extension AgentMachine {
  mutating func health(_ query: APIHealthQuery, _ id: HTTPRequestID, _ context: APIContext) {
    var answer = HealthAnswer()
    if query.client {
      if client == nil {
        answer.client = .init(isHealthy: false, message: "client not enabled")
      } else if let refusal = client?.status.refusal, !refusal.isEmpty {
        answer.client = .init(isHealthy: false, message: refusal)
      } else {
        let knowsServers = !(client?.status.servers.isEmpty ?? true)
        answer.client = addingTLSExpiry(
          .init(isHealthy: knowsServers, message: knowsServers ? "ok" : "no known servers"))
      }
    }
    guard query.server else { return respond(id, context, .health(answer)) }
    guard hasServer else {
      answer.server = .init(isHealthy: false, message: "server not enabled")
      return respond(id, context, .health(answer))
    }
    let verdict: HealthAnswer.Check?? = server?.withRegion(at: now, effects: &effects) { region, _ in
      if query.isForAutoscaling, region.isIrreplaceable {
        return .init(isHealthy: true, message: "the cluster has no quorum, and this server holds its data")
      }
      return region.writeStallReason.map { .init(isHealthy: false, message: $0) }
    }
    answer.server = verdict ?? nil
    guard answer.server == nil else { return respond(id, context, .health(answer)) }
    let call = beginPendingCall(id, context, .health(answer))
    var body: [UInt8] = []
    QueryOptions(region: query.region, allowStale: query.allowStale).pack(into: &body)
    start(.statusLeader, body, call)
  }

  /// Adds the server's check, from the reply of `Status.Leader`. That call may have waited for a leader, so the vote is
  /// looked at only now.
  mutating func completing(_ answer: HealthAnswer, with reply: Result<[UInt8], RPCErrorMessage>) -> HealthAnswer {
    let problem: String? =
      switch reply {
      case .failure(let error): error.text
      // The reply is the leader's address. Without a leader it is empty, which takes one byte in MessagePack.
      case .success(let bytes) where bytes.count <= 1: "no leader"
      case .success: server?.awaitsVote == true ? "this server has no vote yet" : nil
      }
    var answer = answer
    answer.server = addingTLSExpiry(.init(isHealthy: problem == nil, message: problem ?? "ok"))
    return answer
  }
}
