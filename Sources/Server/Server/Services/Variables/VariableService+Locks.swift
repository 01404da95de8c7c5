import ACL
import Base
import Crypto
import Metrics
import RPC
import State
import Wire
import Workload

/// Variable locks. The state records the holder; only the leader tracks expiry.
extension VariableService {
  private static let defaultLockTime = Interval.seconds(15)

  /// The lock in a write request, with defaults applied.
  static func lock(_ posted: VariableLock) throws -> VariableLock {
    let lifetime = posted.lifetime == .zero ? defaultLockTime : posted.lifetime
    let delay = posted.delay == .zero ? defaultLockTime : posted.delay
    let given = posted.id
    guard lifetime > .zero, delay > .zero else { throw RequestError.invalid("Lock delay and TTL must be positive") }
    guard lifetime >= .seconds(10), lifetime <= .hours(24) else {
      throw RequestError.invalid(RequestError.list(["TTL must be between 10 seconds and 24 hours"]))
    }
    guard given.utf8.count <= 128 else { throw RequestError.invalid("a lock ID is limited to 128 bytes") }
    guard let id = given.isEmpty ? SecureRandom.uuid() : given else { throw RequestError.noEntropy }
    var lock = posted
    lock.id = id
    lock.lifetime = lifetime
    lock.delay = delay
    return lock
  }

  /// The lock in a release request.
  static func lock(releasing posted: VariableRecord) throws -> VariableLock {
    guard let lock = posted.heldLock else { throw RequestError.invalid("missing lock information") }
    guard posted.items?.isEmpty != false else {
      throw RequestError.invalid("lock release operation doesn't take variable items")
    }
    return lock
  }

  static func entry(
    _ operation: VariableOperation, of variable: VariableRecord, keepingItems: Bool = false,
    _ core: ServerCore
  ) throws(RequestError) -> [UInt8] {
    var message = VariableChange()
    message.operation = operation.rawValue
    message.variable = variable
    message.keepsItems = keepingItems
    // Older servers skip the entry, so the variable would be gone when one of them leads.
    return try core.entry(.variable, message, since: operation == .acquireLock ? "1.7.0" : nil)
  }
}

/// The expiry timers of variable locks, which only the leader keeps.
struct VariableLocks: Service {
  private var timers = DeadlineQueue<ScopedName>()

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished ? timers.next : nil }

  /// `Variables.RenewLock`.
  mutating func renew(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let query = StateQuery(request, core)
    let renewal: LockRenewal = try request.decoded()
    let key = ScopedName(renewal.path, in: query.namespace)
    try query.caller.require(.write, onVariable: key)
    try query.require(.secrets)
    if renewal.lockID.isEmpty { throw RequestError.refused(RequestError.list(["missing lock ID"])) }
    guard let variable = query.state.variable(key) else { throw RequestError.coded(404, "variable doesn't exist") }
    // Without a timer the lock has expired, and its release is pending.
    guard let lock = variable.heldLock, timers[key] != nil else {
      throw RequestError.coded(409, "variable doesn't hold a lock")
    }
    guard renewal.lockID == lock.id else { throw RequestError.coded(409, "attempting to modify locked variable") }
    restart(key, core)
    var reply = EncodedFields(reply: .varMeta, variable.metadata)
    reply.append("Index", variable.indexes.modify)
    core.respond(request.caller, &effects) { reply.pack(into: &$0) }
  }

  /// Restarts a lock's timer with twice the TTL plus the lock delay, so that the holder gives up well before anyone
  /// else can take over.
  mutating func restart(_ key: ScopedName, _ core: ServerCore) {
    guard let lock = core.replica.state.variable(key)?.heldLock else { return timers.remove(key) }
    timers.set(key, at: core.now.instant + min(lock.lifetime + lock.lifetime + lock.delay, .hours(365 * 24)))
  }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    timers = DeadlineQueue()
    for variable in core.replica.state.variables where variable.heldLock != nil { restart(variable.key, core) }
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    while let key = timers.popDue(at: core.now.instant) {
      guard let variable = core.replica.state.variable(key), variable.heldLock != nil else { continue }
      do { core.proposeInternal(try VariableService.entry(.releaseLock, of: variable.metadata, core), &effects) } catch
      {
        effects.log.log(.error, "nomad", "cannot release a lock", ["path": key.name, "error": error.text])
        restart(key, core)
      }
    }
  }

  /// One timer covers both a lock's TTL and the delay after it. O(variables) while any lock is held.
  func report(_ state: StateStore, into metrics: inout Metrics) {
    var delayed = 0
    for variable in timers.isEmpty ? [] : state.variables {
      if let lock = variable.heldLock, let end = timers[variable.key], end - metrics.now <= lock.delay { delayed += 1 }
    }
    metrics.gauge("nomad.variables.locks.ttl_timer.num", timers.count - delayed)
    metrics.gauge("nomad.variables.locks.delay_timer.num", delayed)
  }
}
