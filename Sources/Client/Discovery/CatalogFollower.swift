import Base
import Wire
import Workload

/// A read that the I/O layer makes with the node's identity.
public struct CatalogCall: Hashable, Sendable {
  public let method: RPCMethod
  let namespace: String
  let fields: EncodedFields
  var index: UInt64 = 0
  var allowsStale = true
  var maxQueryTime = CatalogCall.wait

  /// How long a server may hold the call. A server that has been cut off from its leader is left after this time.
  static let wait = Interval.seconds(20)

  /// The encoded request.
  public func body(region: String, token: String) -> [UInt8] {
    var options = QueryOptions(region: region, allowStale: allowsStale)
    // A node authenticates with its secret until it has a JWT, which is recognized by its dots. With the secret, it may
    // list services only by asking for all namespaces.
    options.namespace = method == .serviceRegistrationList && fields.count > 0 && !token.contains(".") ? "*" : namespace
    options.authToken = token
    options.minQueryIndex = index
    options.maxQueryTime = maxQueryTime
    var bytes: [UInt8] = []
    fields.pack(with: options, into: &bytes)
    return bytes
  }
}

/// Keeps the replica current with a subscription, for as long as somebody reads it. There is one call at a time.
struct CatalogFollower: Sendable {
  private enum State {
    /// Nobody reads the replica. Next: `pausing`.
    case idle
    /// Next: `calling` or `idle`.
    case pausing(until: Instant)
    /// Each part of the reply postpones the timeout. Next: `pausing`.
    case calling(timeout: Instant)
  }

  private var state = State.idle
  private var usedAt = Instant.start
  private var cursor = CatalogCursor()
  /// Whether the replica is following the servers' changes.
  private(set) var isCurrent = false
  /// The scan in progress. A scan is the fallback for Nomad servers, which cannot send the catalog in shards.
  private var scan: CatalogScan?
  /// The namespaces that a scan reads because of the settings, and those that queries have named, oldest first.
  private let configured: [String]
  private var asked: [String] = []
  /// The namespaces that the last scan has read; nil if the replica covers all.
  private var scanned: [String]?
  /// Whether the replica has ever been complete.
  private(set) var hasCatalog = false
  /// Whether the replica has all lists of its shards, which Nomad's servers do not send.
  private(set) var hasAllLists = false
  /// Whether the last call has failed.
  private(set) var isFailing = false

  static let truncationText: StaticString =
    "services are missing because their namespace exceeds its share of the catalog; use fewer instances, tags or meta"
  static let idleTime = Interval.minutes(10)
  private static let callTimeout = Interval.seconds(5)
  private static let askedMax = 64

  init(namespaces: [String]) { configured = Set(namespaces + ["default"]).sorted() }

  var isIdle: Bool { if case .idle = state { true } else { false } }

  var deadline: Instant? {
    switch state {
    case .idle: nil
    case .pausing(let instant), .calling(let instant): instant
    }
  }

  /// Whether the replica has a namespace, however long ago it was read. Nil stands for the configured ones.
  func covers(_ namespace: String?) -> Bool {
    hasCatalog && namespace.flatMap { name in scanned?.contains(name) } ?? true
  }

  /// Whether a query about the namespace should be answered now. That is so if the replica holds the namespace, and
  /// either is current or cannot be refreshed because calls to the servers fail.
  func isReady(for namespace: String?) -> Bool { covers(namespace) && (isCurrent || isFailing) }

  /// The replica was filled from an earlier run of the agent.
  mutating func recordRestore() {
    hasCatalog = true
    cursor.forgetPosition()
    // A server that lags could take back what the last run knew, such as the ban of a node.
    cursor.needsLeader = true
  }

  /// Stops answering from the replica until a server has sent all of it again.
  mutating func expire() {
    self = CatalogFollower(namespaces: configured)
    cursor.forgetPosition()
  }

  /// Notes that the replica is in use, so that it is kept current for another `idleTime`. `namespace` is the one that a
  /// query has named, or nil for the configured namespaces.
  mutating func recordUse(of namespace: String?, at now: Instant) {
    usedAt = now
    if isIdle { state = .pausing(until: now) }
    guard let namespace, namespace != "*", !covers(namespace) || !isCurrent, !(configured + asked).contains(namespace)
    else { return }
    asked = asked.suffix(Self.askedMax - 1) + [namespace]
    if case .calling = state, scanned != nil, scan == nil { state = .pausing(until: now + .milliseconds(100)) }
  }

  /// The call that is due, which replaces any that is under way.
  mutating func nextCall(at now: Instant, effects: inout Effects) -> CatalogCall? {
    if case .calling(let timeout) = state, timeout <= now { fail("no server has responded", at: now, &effects) }
    guard case .pausing(let until) = state, until <= now else { return nil }
    guard now < usedAt + Self.idleTime else {
      state = .idle
      scan = nil
      isCurrent = false
      isFailing = false
      return nil
    }
    var call = cursor.nextCall
    if !isCurrent || !asked.allSatisfy(covers) { call.index = 0 }
    // Nomad 1.11.3 does not always wake this query for a change in another namespace, though its index covers all.
    if let scanned, scanned.count > 1 { call.maxQueryTime = .seconds(1) }
    call = scan?.nextCall ?? call
    state = .calling(timeout: now + Self.callTimeout + (call.index > 0 ? CatalogCall.wait : .zero))
    return call
  }

  mutating func handleReply(
    _ reply: [UInt8], isPart: Bool, _ replica: inout CatalogReplica, at now: Instant, _ effects: inout Effects
  ) {
    guard case .calling = state else { return }
    state = .pausing(until: now)
    do throws(WireError) {
      if scan == nil {
        try handleChanges(reply, &replica, at: now, &effects)
        if isPart, isCurrent { state = .calling(timeout: now + Self.callTimeout + CatalogCall.wait) }
      } else {
        try scan?.handleReply(reply)
        finishScan(&replica, at: now)
      }
    } catch {
      cursor.forgetPosition()
      retry(after: "the reply cannot be decoded: \(error)", at: now, &effects)
    }
  }

  mutating func fail(_ reason: String, at now: Instant, _ effects: inout Effects) {
    if case .calling = state { retry(after: reason, at: now, &effects) }
  }

  private mutating func retry(after reason: String, at now: Instant, _ effects: inout Effects) {
    if !isFailing {
      effects.log.logRateLimited(
        .warn, "discovery", "cannot read the service catalog; answering from the last copy, if there is one",
        ["error": reason], at: now)
    }
    scan = nil
    isCurrent = false
    isFailing = true
    cursor.interrupt()
    state = .pausing(until: now + effects.random.interval(.milliseconds(250), .seconds(1)))
  }

  private mutating func handleChanges(
    _ reply: [UInt8], _ replica: inout CatalogReplica, at now: Instant, _ effects: inout Effects
  ) throws(WireError) {
    let formerIndex = cursor.index
    guard let changes = try cursor.advance(by: reply) else {
      isCurrent = false
      return
    }
    hasAllLists = changes.isSupported && (hasAllLists || !changes.hasMore)
    guard changes.isSupported else {
      let isUnchanged = isCurrent && cursor.index == formerIndex && scanned != nil && asked.allSatisfy(covers)
      if !isUnchanged { scan = CatalogScan(namespaces: configured + asked, startedAt: now) }
      return
    }
    let truncated = replica.truncatedNamespaces
    try replica.apply(changes)
    if replica.truncatedNamespaces != truncated, !replica.truncatedNamespaces.allSatisfy(\.isEmpty) {
      let namespaces = Set(replica.truncatedNamespaces.joined()).sorted().joined(separator: ", ")
      effects.log.logRateLimited(.warn, "discovery", Self.truncationText, ["namespace": namespaces], at: now)
    }
    // Queries wait only for the first copy. Large services that keep changing must not delay those for other names.
    if changes.hasMore, !hasCatalog || scanned != nil || changes.shards.isEmpty { return }
    scanned = nil
    complete(pausing: CatalogCursor.pause(hostCount: replica.hostCount, replyBytes: reply.count), at: now)
  }

  private mutating func finishScan(_ replica: inout CatalogReplica, at now: Instant) {
    guard let finished = scan, finished.nextCall == nil else { return }
    replica.apply(finished.shards)
    cursor.forgetPosition()
    scan = nil
    scanned = finished.namespaces
    complete(pausing: min(max((now - finished.startedAt) * 2, .milliseconds(100)), .seconds(10)), at: now)
  }

  private mutating func complete(pausing pause: Interval, at now: Instant) {
    hasCatalog = true
    isCurrent = true
    isFailing = false
    state = .pausing(until: now + pause)
  }
}
