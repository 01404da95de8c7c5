import ACL
import Base
import Crypto
import RPC
import Wire
import Workload

/// A server's request that waits until its token is known.
struct UncheckedRequest: Sendable {
  let id: RequestID
  let method: RPCMethod
  let body: [UInt8]
  let token: String
}

/// With ACLs, a client checks each request itself, whether a server or its own HTTP API brings it. Only it knows how a
/// task is isolated, and it goes on serving its own allocations while the servers are away.
extension ClientMachine {
  /// The holder of `token`. If that is nil, `.identified` follows.
  public mutating func caller(presenting token: String, at now: Instant, effects: inout Effects) -> Caller? {
    core.advance(to: now)
    defer { takeRPCEvents(at: now, effects: &effects) }
    return tokens.caller(token, &core, &effects)
  }

  /// What this node presents to its servers.
  public var ownToken: String { core.token }

  enum Verdict {
    case allowed, refused
    /// `identified` follows.
    case pending
  }

  /// The one check.
  mutating func check(_ method: RPCMethod, _ request: AllocationRequest, _ effects: inout Effects) -> Verdict {
    guard configuration.acl.isEnabled, !isMigration(method, request) else { return .allowed }
    guard let caller = tokens.caller(request.token, &core, &effects) else { return .pending }
    let id = AllocationID(request.allocation)
    let machine = id.flatMap { core.allocations.machines[$0] }
    // Whoever has the capability anywhere may learn that an allocation is not here.
    let target = Caller.Target(namespace: id.flatMap(core.allocations.namespace) ?? "*")
    var needed = [method.permission]
    if method == .allocationsExec, let run = machine?.tasks.first(where: { $0.task.name == request.task }),
      DriverCapabilities(of: run.task.driver).fileSystem == .host
    {
      needed.append(.namespace([.allocNodeExec]))
    }
    return caller.may(.allOf(needed), on: target) ? .allowed : .refused
  }

  /// Whether the client that takes over an allocation asks for its disk, with the token that the servers gave it.
  private func isMigration(_ method: RPCMethod, _ request: AllocationRequest) -> Bool {
    guard method == .fileSystemStream, request.path == diskSnapshotPath,
      let expected = MigrateToken.make(for: request.allocation, nodeSecret: persisted.secretID)
    else { return false }
    return Array(expected.utf8).isEqualInConstantTime(to: Array(request.token.utf8))
  }

  /// Answers a server's request about this node or one of its allocations, now or when its token is known.
  mutating func admit(_ id: RequestID, _ method: RPCMethod, _ body: RawSpan, _ effects: inout Effects) {
    let request: AllocationRequest
    do throws(WireError) { request = try AllocationRequest(decoding: body) } catch {
      return core.rpc.fail(id, error: "msgpack decode error: \(error)", at: core.now, effects: &effects)
    }
    switch check(method, request, &effects) {
    case .pending: unchecked.append(UncheckedRequest(id: id, method: method, body: body.copy(), token: request.token))
    case .refused: core.rpc.fail(id, error: Permission.denied, at: core.now, effects: &effects)
    case .allowed where method == .clientStatsStats: core.emit(.statisticsRequested(id))
    case .allowed where method.isAboutNode: answerNodeRequest(id, method, body, at: core.now, effects: &effects)
    case .allowed: answerAllocationRequest(id, method, request, at: core.now, effects: &effects)
    }
  }

  /// Goes on with all that has waited for a token.
  mutating func identified(_ token: String, error: String?, _ effects: inout Effects) {
    let waiting = unchecked.filter { $0.token == token }
    unchecked.removeAll { $0.token == token }
    for request in waiting {
      guard let error else {
        admit(request.id, request.method, request.body.bytes, &effects)
        continue
      }
      core.rpc.fail(request.id, error: error, at: core.now, effects: &effects)
    }
    for reader in readers.list {
      guard let request = reader.request, request.token == token, !isMigration(reader.method, request) else { continue }
      guard let error else {
        check(reader.id, &effects)
        continue
      }
      end(reader.id, FileFailure(error == Permission.denied ? 403 : 500, error), &effects)
    }
    core.emit(.identified(token: token, error: error))
  }
}
