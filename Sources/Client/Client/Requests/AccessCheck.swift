import ACL
import Audit
import Base
import Crypto
import RPC
import Wire
import Workload

/// With ACLs, a client authorizes each request itself, whether it comes from a server or from the local HTTP API. Only
/// the client knows how a task is isolated, and it keeps serving its allocations while the servers are unreachable.
struct AccessCheck: Sendable {
  enum AccessDecision: Equatable {
    case allowed
    case refused(Denial)
    /// The token is being looked up. The result will appear in `tokens.outcomes`.
    case pending
  }

  /// A server's call about this node or one of its allocations.
  struct Call {
    let id: RequestID
    let method: RPCMethod
    let request: AllocationRequest
    let body: [UInt8]
  }

  var tokens = TokenCache()
  /// The calls that are waiting for their token to be resolved.
  private var waiting: [Call] = []

  /// Authorizes a request. Both calls and streams are checked here.
  mutating func check(
    _ method: RPCMethod, _ request: AllocationRequest, _ core: inout ClientCore, _ effects: inout Effects
  ) -> AccessDecision {
    guard core.configuration.acl.isEnabled else { return .allowed }
    // Only the client that takes the allocation over may read its disk, with the migrate token from the servers.
    if request.wantsDisk(method) {
      // The token follows from the node's secret, which a ban ends. No server is asked about it.
      if core.isBanned { return .refused(.unexplained) }
      let expected = MigrateToken.make(for: request.allocation, nodeSecret: core.persisted.secretID)
      return expected.map { Array($0.utf8).isEqualInConstantTime(to: Array(request.token.utf8)) } == true
        ? .allowed : .refused(.unexplained)
    }
    guard let caller = tokens.caller(request.token, &core, &effects) else { return .pending }
    let id = AllocationID(request.allocation)
    let machine = id.flatMap { core.allocations.machines[$0] }
    // A caller with the capability in any namespace may learn that an allocation is not here.
    let target = Caller.Target(namespace: id.flatMap(core.allocations.namespace) ?? "*")
    var needed = [method.permission]
    if method == .allocationsExec, let run = machine?.tasks.first(where: { $0.task.name == request.task }),
      DriverCapabilities(of: run.task.driver).fileSystem == .host
    {
      needed.append(.namespace([.allocNodeExec], of: .allocation))
    }
    guard let lacking = needed.first(where: { !caller.may($0, on: target) }) else { return .allowed }
    return .refused(caller.denial(lacking: lacking))
  }

  /// Whether the call may be served now. If not, it has been rejected, or `release` will return it later.
  mutating func admit(_ call: Call, _ core: inout ClientCore, _ effects: inout Effects) -> Bool {
    let decision = check(call.method, call.request, &core, &effects)
    if decision == .pending { waiting.append(call) }
    if case .refused(let denial) = decision { core.answer(call.id, .error(denial.text), &effects) }
    return decision == .allowed
  }

  /// The calls that have waited for this token.
  mutating func release(_ token: String) -> [Call] {
    defer { waiting.removeAll { $0.request.token == token } }
    return waiting.filter { $0.request.token == token }
  }

  mutating func abandon(_ id: RequestID, _ core: inout ClientCore) {
    waiting.removeAll { $0.id == id }
    core.changeAudits { $0.end(.call(id)) { _ in } }
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    waiting = []
    // Without a time, all pending audit entries are finished.
    core.changeAudits { $0.expire(at: nil) }
    tokens.stop(&core, &effects)
  }
}
