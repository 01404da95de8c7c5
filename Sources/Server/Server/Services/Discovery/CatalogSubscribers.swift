import ACL
import Base
import RPC
import Raft
import State
import Wire
import Workload

/// Sends the catalog's changes to the clients that have subscribed, as parts of the reply to one query.
///
/// Whatever is unusual ends a subscription with an empty reply. The client then asks again, and the router decides as
/// for any read. So nothing here refuses, forwards or compares checksums.
struct CatalogSubscribers: Service {
  private struct Subscriber {
    let request: RequestID
    let session: SessionID
    let token: String
    /// Those of the last part.
    var position: UInt64
    var index: UInt64
    var sentAt: Instant
    var reviewedAt: Instant
    let endsAt: Instant
  }

  /// A round visits all subscribers. These are those that it has yet to visit, and those that it has visited.
  private var due: [Subscriber] = []
  private var waiting: [Subscriber] = []
  /// A session has one subscription, so the limit on connections is theirs too.
  private var requests: [SessionID: RequestID] = [:]
  private var roundBeganAt: Instant = .start
  private var continuesAt: Instant = .start
  /// The position that all subscribers have; nil if one of them may lack it.
  private var commonPosition: UInt64?

  /// Each costs a system call, and Raft and gossip get a turn in between.
  private static let batchSize: Int = 128
  /// As for other streams, a token that has lost its right is noticed this much later at most.
  private static let reviewInterval: Interval = .seconds(1)
  /// A client leaves a server from which it has not heard for 25 seconds.
  private static let quietTime: Interval = .seconds(10)
  /// It must be below the time for which a client waits for a call's end.
  private static let lifetimeMax: Interval = .minutes(5)

  /// Takes over a query that has been authorised, and returns whether it did.
  mutating func admit(
    _ request: borrowing Request, at position: UInt64?, _ core: inout ServerCore, _ effects: inout Effects
  ) -> Bool {
    // A server that relays a call passes on only one reply.
    guard let position, case .remote(let id, let session) = request.caller, !request.options.forwarded,
      requests[session].map(core.rpc.isWaiting) != true
    else { return false }
    core.rememberClient(request)
    let now: Instant = core.now.instant
    requests[session] = id
    waiting.append(
      Subscriber(
        request: id, session: session, token: request.options.authToken, position: position,
        index: request.options.minQueryIndex, sentAt: now, reviewedAt: now,
        endsAt: now + effects.random.interval(Self.lifetimeMax / 2, Self.lifetimeMax - Self.quietTime * 2)))
    if position != commonPosition { commonPosition = nil }
    return true
  }

  func deadline(_ core: ServerCore) -> Instant? {
    guard due.isEmpty else { return continuesAt }
    guard !waiting.isEmpty else { return nil }
    let isSettled: Bool = commonPosition != nil && commonPosition == core.replica.catalog?.store.position
    return roundBeganAt + (isSettled ? Self.quietTime / 2 : CatalogChanges.spacing(hosts: core.replica.state.nodeCount))
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    if due.isEmpty {
      due = exchange(&waiting, with: []).reversed()
      roundBeganAt = core.now.instant
      commonPosition = core.replica.catalog?.store.position
    }
    var parts: [UInt64: [UInt8]] = [:]
    for _ in 0..<Self.batchSize {
      guard var subscriber: Subscriber = due.popLast() else { break }
      if serve(&subscriber, &parts, &core, &effects) {
        waiting.append(subscriber)
      } else {
        end(subscriber, &core, &effects)
      }
    }
    continuesAt = core.now.instant + .milliseconds(1)
  }

  /// Returns whether the subscription goes on. `parts` has the message for each position that was met.
  private mutating func serve(
    _ subscriber: inout Subscriber, _ parts: inout [UInt64: [UInt8]], _ core: inout ServerCore, _ effects: inout Effects
  ) -> Bool {
    let now: Instant = core.now.instant
    guard now < subscriber.endsAt, core.rpc.isWaiting(subscriber.request),
      let position: UInt64 = core.replica.catalog?.store.position
    else { return false }
    guard subscriber.position != position || now >= subscriber.sentAt + Self.quietTime else { return true }
    if now >= subscriber.reviewedAt + Self.reviewInterval {
      guard isAllowed(subscriber, &core) else { return false }
      subscriber.reviewedAt = now
    }
    guard let part: [UInt8] = parts[subscriber.position] ?? Self.part(since: subscriber.position, core) else {
      return false
    }
    parts[subscriber.position] = part
    // Nothing is queued for a slow client. It keeps its position, until that has left the history.
    guard core.rpc.sendPart(part, to: subscriber.request, effects: &effects) else {
      commonPosition = nil
      return true
    }
    subscriber.position = position
    subscriber.index = core.replica.state.lastIndex
    subscriber.sentAt = now
    return true
  }

  /// A server without a leader would not learn that a right has ended, and its catalog may be outdated.
  private func isAllowed(_ subscriber: Subscriber, _ core: inout ServerCore) -> Bool {
    guard core.route.hasReadyLeader, !core.replica.hasDiverged, !core.replica.state.hasUnsupportedData else {
      return false
    }
    if core.hasPlantedBug(.subscriberUnreviewed) { return true }
    return (try? core.caller(presenting: subscriber.token, from: core.origin(of: subscriber.session)))?.mayReadCatalog
      == true
  }

  private static func part(since position: UInt64, _ core: borrowing ServerCore) -> [UInt8]? {
    guard let edits: [Encoded<CatalogEdit>] = core.replica.catalog?.store.edits(since: position) else { return nil }
    var meta: QueryMeta = core.queryMeta
    meta.index = core.replica.state.lastIndex
    var message: [UInt8] = []
    RPCResponseHeader.encodePart(into: &message)
    CatalogChanges(edits: edits).pack(with: meta, into: &message)
    return message
  }

  private mutating func end(_ subscriber: Subscriber, _ core: inout ServerCore, _ effects: inout Effects) {
    if requests[subscriber.session] == subscriber.request { requests[subscriber.session] = nil }
    var meta: QueryMeta = core.queryMeta
    meta.index = subscriber.index
    core.respond(.remote(subscriber.request, subscriber.session), &effects) {
      CatalogChanges(edits: []).pack(with: meta, into: &$0)
    }
  }
}
