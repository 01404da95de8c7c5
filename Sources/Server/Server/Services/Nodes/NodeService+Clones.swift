import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Registrations waiting for a liveness check of the agent that holds their node ID.
struct CloneChecks: Sendable {
  struct Check: Sendable {
    /// The registration, and those of the same agent that came through other servers meanwhile.
    var waiting: [RequestTable.RetainedRequest]
    var registrant: Registrant
    var previousRegistrant: Registrant
    /// Whether the node was banned when the check began.
    var wasBanned: Bool
  }

  /// Maximum concurrent checks. More are accepted unchecked, since an entire site is probably restarting.
  private static let maximum = 256
  /// The most clones that one process reports in the log and in node events.
  private static let reportedMax = 1024

  var checks: [NodeID: Check] = [:]
  /// Registrations that are proposed and not applied yet.
  var registering: [NodeID: Registrant] = [:]
  /// The secrets with which those registrations replace the stored ones, and the indexes of their log entries.
  var newSecrets: [NodeID: (secret: String, index: UInt64)] = [:]
  private var reported: Set<String> = []
  /// When this server began to lead, and the last index of its log then.
  var takeover = (time: Instant.start, index: UInt64(0))

  /// After an outage of the servers, a client that is alive has connected again within this time.
  static let reconnectionTime = Interval.seconds(25)

  var isFull: Bool { checks.count >= Self.maximum }

  mutating func registered(_ id: NodeID, at index: UInt64) {
    if let pending = newSecrets[id], pending.index <= index { newSecrets[id] = nil }
    if !registering.isEmpty { registering[id] = nil }
  }

  mutating func forgetRegistrations() {
    registering = [:]
    newSecrets = [:]
  }

  /// Whether to report the clone that `text` identifies: true only the first time.
  mutating func report(_ text: String) -> Bool {
    reported.count < Self.reportedMax && reported.insert(text).inserted
  }
}

/// Detects two agents with one node ID, as from a cloned host or a copied data directory. An agent that registers with
/// the ID of another one (different name, HTTP address or boot ID) is accepted if the other is gone, and refused while
/// it is alive.
extension NodeService {
  mutating func checkForClone(
    _ change: PreparedChange, _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let id = change.nodeID, let registrant = change.registrant else { return }
    let caller = request.caller
    if let other = clones.registering[id], other != registrant {
      return refuse(caller, id, other, registrant, connectedFrom: "", &core, &effects)
    }
    guard let previousRegistrant = change.previousRegistrant else {
      return accept(request.received, change, &core, &effects)
    }
    let kept = core.retainRequest(request.received, until: core.now.instant + ServerCore.rpcHoldTimeout)
    if let check = clones.checks[id] {
      guard check.registrant == registrant else {
        return refuse(caller, id, check.registrant, registrant, connectedFrom: "", &core, &effects)
      }
      clones.checks[id]?.waiting.append(kept)
      return
    }
    var ownSession: SessionID?
    if case .remote(_, let session) = caller { ownSession = session }
    let finish: Continuation<ConnectionLookups.Connection?> = { server, connection, effects in
      server.nodes.cloneLookupFinished(id, aliveAt: connection?.peer, &server.core, &effects)
    }
    guard !clones.isFull, core.connectionLookup(id, for: .answering, except: ownSession, &effects, then: finish) else {
      return accept(request.received, change, &core, &effects)
    }
    clones.checks[id] = CloneChecks.Check(
      waiting: [kept], registrant: registrant, previousRegistrant: previousRegistrant,
      wasBanned: core.replica.state.isBanned(id))
  }

  /// Finishes a clone check. `peer` is the address from which the other agent answered a ping; nil if it is gone.
  private mutating func cloneLookupFinished(
    _ id: NodeID, aliveAt peer: String?, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let check = clones.checks.removeValue(forKey: id) else { return }
    if let peer {
      for kept in check.waiting {
        refuse(kept.caller, id, check.previousRegistrant, check.registrant, connectedFrom: peer, &core, &effects)
      }
      return
    }
    // Leadership was lost during the check, so the registrations are routed to the new leader.
    guard core.region.isEstablished else { return core.resume(check.waiting) }
    // A node that was purged or banned during the check counts as new, and may need an introduction now.
    guard core.replica.state.status(ofNode: id) != nil, !core.pending.contains(.nodeRemoval(id)),
      core.replica.state.isBanned(id) == check.wasBanned
    else { return core.resume(check.waiting) }
    if mayBeReconnecting(id, check, core) {
      // The node must not go down meanwhile if this is the same host at a new address.
      let extended = core.now.instant + CloneChecks.reconnectionTime * 2
      if let due = livenessTracker.timers.deadline(of: id), due < extended {
        livenessTracker.timers.arm(id, at: extended)
      }
      let text =
        "node \(id) was at \(check.previousRegistrant.httpAddress), and a new leader waits a moment for it; try again"
      for kept in check.waiting { core.fail(kept.caller, text, &effects) }
      return
    }
    for kept in check.waiting {
      do {
        let body = kept.body
        let request = Request(kept.caller, kept.method, kept.name, body.bytes)
        let change = try prepareRegistration(request, core)
        accept(request, change, &core, &effects)
      } catch {
        core.fail(kept.caller, RequestError(error).text, &effects)
      }
    }
  }

  /// Whether the agent that holds the ID may be alive at its address, but has not reconnected since the leader changed.
  private func mayBeReconnecting(_ id: NodeID, _ check: CloneChecks.Check, _ core: ServerCore) -> Bool {
    guard check.previousRegistrant.httpAddress != check.registrant.httpAddress,
      core.now.instant - clones.takeover.time < CloneChecks.reconnectionTime, let node = core.replica.state.node(id)
    else { return false }
    return node.status == Node.ready && node.modifyIndex <= clones.takeover.index
  }

  private mutating func refuse(
    _ caller: CallerID, _ id: NodeID, _ previousRegistrant: Registrant, _ registrant: Registrant,
    connectedFrom peer: String,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let place = peer.isEmpty ? "" : ", connected from \(peer)"
    let parties =
      "in use by \(previousRegistrant.name) (\(previousRegistrant.httpAddress)\(place)); \(registrant.name) "
      + "(\(registrant.httpAddress)) tried to register with the same ID"
    let text =
      "\(NodeIDTaken.prefix) \(id): \(parties); was a host or a data directory cloned? Stop the clone, "
      + "remove client/client-state from its data directory and start it again"
    core.fail(caller, text, &effects)
    if case .remote(_, let session) = caller { core.clients.setTrust(session, .refused) }
    guard clones.report("\(id) \(previousRegistrant.httpAddress) \(registrant.httpAddress) \(registrant.name)") else {
      return
    }
    effects.log.log(.error, "nomad.client", text)
    core.proposeInternal(
      StateMessage.upsertNodeEvents(
        [id: [NodeEvent("Registration of a clone refused: \(parties)", at: core.now.wall)]],
        write: core.leaderWriteOptions), &effects)
  }
}
