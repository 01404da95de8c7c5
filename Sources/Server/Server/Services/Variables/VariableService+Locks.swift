import ACL
import Base
import Crypto
import Metrics
import RPC
import State
import Wire

/// Variable locks. The state records the holder; only the leader tracks expiry.
extension VariableService {
  private static let defaultLockTime = Interval.seconds(15)

  /// The lock in a write request, with defaults applied.
  static func lock(_ posted: FieldMap) throws -> FieldMap {
    func time(_ name: String) throws -> Interval {
      let given = try posted.signed(name)
      return given == 0 ? defaultLockTime : .nanoseconds(given)
    }
    let (lifetime, delay, given) = (try time("TTL"), try time("LockDelay"), try posted.text("ID"))
    guard lifetime > .zero, delay > .zero else { throw RequestError.invalid("Lock delay and TTL must be positive") }
    guard lifetime >= .seconds(10), lifetime <= .hours(24) else {
      throw RequestError.invalid(RequestError.list(["TTL must be between 10 seconds and 24 hours"]))
    }
    guard given.utf8.count <= 128 else { throw RequestError.invalid("a lock ID is limited to 128 bytes") }
    guard let id = given.isEmpty ? SecureRandom.uuid() : given else { throw RequestError.noEntropy }
    var lock = FieldMap(texts: ["ID": id])
    lock.set("TTL", signed: lifetime.nanoseconds)
    lock.set("LockDelay", signed: delay.nanoseconds)
    return lock
  }

  /// The lock in a release request.
  static func lock(releasing posted: FieldMap) throws -> FieldMap {
    let id = try posted.map("Lock").text("ID")
    if id.isEmpty { throw RequestError.invalid("missing lock information") }
    guard try posted.textMap("Items").isEmpty else {
      throw RequestError.invalid("lock release operation doesn't take variable items")
    }
    return FieldMap(texts: ["ID": id])
  }

  static func entry(
    _ operation: VariableOperation, of variable: FieldMap, keepingItems: Bool = false, _ core: borrowing ServerCore
  ) throws(RequestError) -> [UInt8] {
    var message = FieldMap("Var", map: variable)
    message.set("Op", operation.rawValue)
    message.adopt("Namespace", from: variable)
    if keepingItems { message.set("KeepItems", flag: true) }
    // Older servers skip the entry, so the variable would be gone when one of them leads.
    return try core.entry(.variable, message, since: operation == .acquireLock ? "1.7.0" : nil)
  }
}

/// When the locks on variables expire. Only the leader knows.
struct VariableLocks {
  private var timers = DeadlineQueue<ScopedName>()

  var deadline: Instant? { timers.next }

  /// `Variables.RenewLock`.
  mutating func renew(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    func refusal(_ status: Int, _ text: String) -> RequestError { .refused(RPCErrorText.coded(status, text)) }
    let query = try StateQuery(request, core)
    let key = ScopedName(try query.fields.text("Path"), in: query.namespace)
    try query.caller.require(.write, onVariable: key)
    try query.require(.secrets)
    if try query.fields.text("LockID").isEmpty { throw RequestError.refused(RequestError.list(["missing lock ID"])) }
    guard let variable = query.state.variable(key) else { throw refusal(404, "variable doesn't exist") }
    // Without a timer the lock has expired, and its release is pending.
    guard let lock = variable.lock, timers[key] != nil else { throw refusal(409, "variable doesn't hold a lock") }
    guard try query.fields.text("LockID") == lock.id else { throw refusal(409, "attempting to modify locked variable") }
    restart(key, core)
    var reply = FieldMap("VarMeta", map: variable.metadata)
    reply.set("Index", unsigned: try variable.fields.unsigned("ModifyIndex"))
    core.respond(request.caller, &effects) { $0 += reply.encoded }
  }

  /// Twice the TTL, as in Nomad, so that the holder gives up well before anyone else can take over.
  mutating func restart(_ key: ScopedName, _ core: borrowing ServerCore) {
    guard let lock = core.replica.state.variable(key)?.lock else { return timers.remove(key) }
    timers.set(key, at: core.now.instant + min(lock.lifetime + lock.lifetime + lock.delay, .hours(365 * 24)))
  }

  mutating func takeOver(_ core: borrowing ServerCore) {
    timers = DeadlineQueue()
    for variable in core.replica.state.variables where variable.lock != nil { restart(variable.key, core) }
  }

  mutating func expire(_ core: inout ServerCore, _ effects: inout Effects) {
    while let key = timers.popDue(at: core.now.instant) {
      guard let variable = core.replica.state.variable(key), variable.lock != nil else { continue }
      do { core.proposeOwn(try VariableService.entry(.releaseLock, of: variable.metadata, core), &effects) } catch {
        effects.log.log(.error, "nomad", "cannot release a lock", ["path": key.name, "error": error.text])
        restart(key, core)
      }
    }
  }

  /// One timer covers both a lock's TTL and the delay after it. O(variables) while any lock is held.
  func report(_ state: StateStore, into metrics: inout Metrics) {
    var delayed = 0
    for variable in timers.isEmpty ? [] : state.variables {
      if let lock = variable.lock, let end = timers[variable.key], end - metrics.now <= lock.delay { delayed += 1 }
    }
    metrics.gauge("nomad.variables.locks.ttl_timer.num", timers.count - delayed)
    metrics.gauge("nomad.variables.locks.delay_timer.num", delayed)
  }
}
