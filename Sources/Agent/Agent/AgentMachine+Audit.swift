import API
import Audit
import Base
import Client
import HTTP
import Membership
import Region
import Server

/// The entries of the audit log on their way from a request to the disk.
struct AuditTrail {
  enum Key: Hashable, Sendable {
    case request(HTTPRequestID)
    /// The call of a request whose sender has disconnected.
    case call(LocalCallID)
  }

  /// Requests of the HTTP API that have no outcome yet.
  var requests = PendingAuditEntries<Key>()
  /// Entries that wait for the client to resolve their tokens with a server.
  var awaitingActor: [AuditEntry] = []
  var queue = AuditQueue()

  static let awaitingActorMax = 1024
  /// The limit on concurrent token lookups for unsuccessful requests, so that unauthenticated callers cannot exhaust
  /// the client's lookups.
  static let refusedLookupsMax = 16

  var deadline: Instant? { earliest(requests.deadline, queue.deadline) }
}

/// The audit log: one line for each write and each `exec` that reaches this agent (docs/guide/access.md).
extension AgentMachine {
  /// Begins the entry of a request that is about to be answered, or carried out by `call`. Its answer ends the entry.
  /// Without `looksUpToken`, a client does not ask its servers about the token again.
  mutating func beginAudit(
    _ id: HTTPRequestID, _ request: HTTPRequest, _ sender: Sender, _ call: APICall? = nil, looksUpToken: Bool = true
  ) {
    guard settings.audit.isEnabled, var entry = api.auditEntry(for: request, from: sender, call: call, at: now.wall)
    else { return }
    // Resolve the actor now, because the request may delete its own token.
    resolveActor(of: &entry)
    if isServedByOwnClient(call) {
      entry.removeObjectField("region")
      // The client decides by its own cache, which can hold a token that this agent's server does not accept.
      if entry.actor.kind == .unknown, let actor = client?.actor(presenting: entry.token) { entry.actor = actor }
    }
    if !looksUpToken, !entry.actor.isIdentified { entry.forgetToken() }
    audit.requests.begin(entry, for: .request(id), at: now.instant)
  }

  /// Records a request that the HTTP state machine has refused for the size of its body.
  mutating func auditOversizedRequest(_ id: HTTPRequestID, _ head: HTTPRequest) {
    beginAudit(id, head, sender(of: head))
    audit.requests.end(.request(id)) { entry in entry.setOutcome(status: 413, body: []) }
  }

  /// Handles a sender that has disconnected. If its RPC `call` is still running, the entry waits for that result.
  mutating func abandonAudit(of id: HTTPRequestID, awaiting call: LocalCallID?) {
    // Without a pending RPC no outcome will follow, so the entry is finished as it is.
    guard let call else { return audit.requests.end(.request(id)) { _ in } }
    audit.requests.abandon(.request(id), awaiting: .call(call), at: now.instant)
  }

  /// Finishes an audit entry with the result of its RPC, even if the sender has disconnected.
  mutating func endAudit(of call: LocalCallID, _ result: Result<[UInt8], RPCErrorMessage>) {
    guard !audit.requests.isEmpty else { return }
    audit.requests.end(exchanges.request(awaiting: call).map { .request($0) } ?? .call(call)) { entry in
      switch result {
      case .success(let reply): entry.setOutcome(reply: reply.bytes)
      case .failure(let error): entry.setOutcome(error: error.text)
      }
    }
  }

  /// Queues the entries that have their outcome. False if there were none.
  mutating func drainAudit() -> Bool {
    guard settings.audit.isEnabled else { return false }
    if audit.queue.detectStall(at: now.instant) { reportAuditFailure(hasChanged: true) }
    audit.requests.expire(at: now.instant)
    let finished = audit.requests.takeFinished() + (server?.takeAuditEntries() ?? [])
    for entry in finished { record(entry) }
    return !finished.isEmpty
  }

  /// Fills in who made the request, without asking a server about the token, and queues the entry for the disk.
  mutating func attributeAndEnqueue(_ entry: AuditEntry) {
    var entry = entry
    resolveActor(of: &entry)
    enqueue(entry)
  }

  /// Names the callers of the entries that waited for the lookup of `token`, which has now succeeded or failed.
  mutating func resumeAuditEntries(_ token: String) {
    if !token.isEmpty, let actor = client?.actor(presenting: token) { audit.requests.attribute(token, to: actor) }
    guard !audit.awaitingActor.isEmpty else { return }
    let waitingEntries = audit.awaitingActor.filter { $0.token == token }
    audit.awaitingActor.removeAll { $0.token == token }
    for entry in waitingEntries { attributeAndEnqueue(entry) }
  }

  private mutating func isServedByOwnClient(_ call: APICall?) -> Bool {
    switch call {
    case .ownClient?: true
    case .stream(let stream)?: client?.serves(stream.method, request: stream.request) == true
    default: false
    }
  }

  /// Records a change of the gossip keyring that ends with an error, although some servers may have made it.
  mutating func auditPartialChange(_ result: KeyringResult, of call: LocalCallID) {
    guard result.errors.count < result.members, !result.errors.isEmpty || result.responses < result.members else {
      return
    }
    audit.requests.end(exchanges.request(awaiting: call).map { .request($0) } ?? .call(call)) { entry in
      entry.setOutcome(.unknown, because: "not every server has confirmed the change")
    }
  }

  private mutating func record(_ entry: AuditEntry) {
    var entry = entry
    // Try the token again: a follower may have applied a new token's entry only just before the write.
    if entry.actor.kind == .unknown, !entry.token.isEmpty {
      resolveActor(of: &entry)
      if entry.actor.kind == .unknown, mayLookUpToken(of: entry) {
        audit.awaitingActor.append(entry)
        // This starts the token lookup, whose end calls `resumeAuditEntries`.
        _ = client?.caller(presenting: entry.token, at: now.instant, effects: &effects)
        return
      }
    }
    enqueue(entry)
  }

  private mutating func enqueue(_ entry: AuditEntry) {
    let lostBefore = audit.queue.lostCount
    audit.queue.add(entry, at: now)
    guard audit.queue.lostCount > lostBefore else { return }
    effects.log.logRateLimited(
      .error, "agent", "audit log entries were dropped because the write queue is full",
      ["lost": "\(audit.queue.lostCount)"], at: now.instant)
  }

  private func mayLookUpToken(of entry: AuditEntry) -> Bool {
    guard !hasServer, client != nil, !hasEnded, audit.awaitingActor.count < AuditTrail.awaitingActorMax else {
      return false
    }
    return entry.outcome == .done || audit.awaitingActor.count { $0.outcome != .done } < AuditTrail.refusedLookupsMax
  }

  private mutating func resolveActor(of entry: inout AuditEntry) {
    if hasServer {
      server?.complete(&entry, at: now)
    } else if !settings.api.hasACLs {
      entry.actor = AuditActor(.unchecked)
    } else {
      entry.actor = entry.token.isEmpty ? AuditActor(.anonymous) : client?.actor(presenting: entry.token) ?? entry.actor
    }
  }

  // MARK: For the I/O layer

  /// The lines to write off the loop, after which `auditWritten` must be called; nil if there is nothing to do now.
  public mutating func takeAuditBatch(at now: Moment) -> AuditBatch? { audit.queue.takeBatch(at: now) }

  /// Reports that the batch was written, except for `unwritten`, which is retried. `failure` is the error.
  public mutating func auditWritten(except unwritten: [AuditBatch.Line], failure: String?, at now: Moment) {
    self.now = now
    let hasFailed = audit.queue.failure != nil
    audit.queue.finishWrite(except: unwritten, failure: failure, at: now.instant)
    if failure != nil {
      reportAuditFailure(hasChanged: !hasFailed)
    } else if hasFailed {
      effects.log.log(.info, "agent", "the audit log is written again", ["lost": "\(audit.queue.lostCount)"])
      checkExpiries()
    }
  }

  private mutating func reportAuditFailure(hasChanged: Bool) {
    let failure = audit.queue.failure ?? ""
    effects.log.logRateLimited(.error, "agent", "cannot write the audit log", ["error": failure], at: now.instant)
    // The failure is announced to other agents like an expiring credential, so that `nomad status` shows it.
    if hasChanged { checkExpiries() }
  }

  /// Queues the entries of all requests that are still under way, for an agent that stops.
  public mutating func flushAudit(at now: Moment) {
    self.now = now
    // Nil expires every entry, whatever its deadline.
    audit.requests.expire(at: nil)
    let remaining =
      audit.awaitingActor + audit.requests.takeFinished() + (server?.takeAuditEntries(isStopping: true) ?? [])
    audit.awaitingActor = []
    for entry in remaining { enqueue(entry) }
    audit.queue.flush(at: now)
  }

  /// Whether lines wait for the disk, and whether the last attempt to write them has failed.
  public var auditProgress: (isPending: Bool, hasFailed: Bool) {
    (!audit.queue.isIdle, audit.queue.failure != nil && !audit.queue.isWriting)
  }

  var auditGauges: [(name: String, value: Int)] {
    guard settings.audit.isEnabled else { return [] }
    return [("audit.failing", audit.queue.failure == nil ? 0 : 1), ("audit.lost_lines", audit.queue.lostCount)]
  }
}
