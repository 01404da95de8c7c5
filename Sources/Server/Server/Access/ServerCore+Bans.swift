import ACL
import Base
import RPC
import State
import Wire
import Workload

/// A ban ends a client's key, and with it all that the key has obtained: its sessions, the secrets and identities of
/// the nodes that it has registered, and the identities of their tasks (docs/internals/access.md).
extension ServerCore {
  /// The name of the key with which a client has opened this session; nil for other peers, and without TLS.
  private func keyName(of session: SessionID) -> String? {
    guard rpc.standing(of: session) == .client, let key = rpc.certificate(of: session)?.keyFingerprint, !key.isEmpty
    else { return nil }
    return key.prefix(8).hexadecimal
  }

  /// Whether the operator has banned the key of this session's certificate, which may be open since before the ban.
  mutating func isBanned(_ session: SessionID) -> Bool {
    if bans[session] == nil { bans[session] = keyName(of: session).map(JoinService.ban) }
    return bans[session].flatMap(replica.state.variable) != nil
  }

  /// Refuses whatever arrives over a session with a banned key.
  mutating func requireUnbanned(_ origin: Origin) throws(RequestError) {
    guard let session = origin.session, isBanned(session) else { return }
    clients.sessionEnded(session)
    throw .refused("the key of this client is banned, so join again with a new one: " + Permission.denied)
  }

  /// Closes the connections of banned keys, and with them their blocking queries and streams.
  mutating func endBannedSessions(_ effects: inout Effects) {
    var banned: [(peer: String, session: SessionID)] = []
    for (session, ban) in bans where replica.state.variable(ban) != nil {
      banned.append((rpc.peer(of: session)?.description ?? "", session))
    }
    for (_, session) in banned.sorted(by: { $0.peer < $1.peer }) {
      rpc.endSession(session, at: now.instant, effects: &effects)
    }
  }

  /// The body of a client's registration with the name of its key among the node's links, whatever the client has put
  /// there. Only the first server sees that key. Nil if the request does not come from a client's certificate.
  func registrationWithKey(_ request: borrowing Request) throws(WireError) -> [UInt8]? {
    guard case .remote(_, let session) = request.caller, let key = keyName(of: session) else { return nil }
    let node = try request.decoded(as: NodeRegistration.self).node
    if node.isEmptyValue { return nil }
    let record = node.bytes
    var links = try record.bytes.field("Links", or: NameMap<String>())
    links[StateStore.keyLink] = key
    let linked = try [UInt8].patched(record.bytes) { $0.set("Links") { links.pack(into: &$0) } }
    return try [UInt8].patched(request.body) { $0.set("Node") { $0 += linked } }
  }
}

extension StateStore {
  private static let banPrefix = JoinService.ban(of: "")

  /// The message of the event with which a banned node goes down.
  static let banEvent = "Node key banned"

  /// The paths of the variables that ban keys, in order.
  var bans: [String] { variablePaths(beginningWith: Self.banPrefix, limit: .max) }

  /// Whether this node was last registered with a key that is banned, or `signedFor` names such a key.
  func isBanned(_ node: NodeID, signedFor key: String? = nil) -> Bool {
    // Every heartbeat asks, and most regions have no ban.
    if variablePaths(beginningWith: Self.banPrefix, limit: 1).isEmpty { return false }
    return [keyName(ofNode: node), key].contains { $0.map(JoinService.ban).flatMap(variable) != nil }
  }

  /// Whether the node is banned and has not been declared down for that yet. One that was down already needs the event
  /// too, since `isEndedByBan` goes by it.
  func awaitsBanEvent(_ node: Node) -> Bool {
    guard isBanned(node.id) else { return false }
    return node.status != Node.down || (try? node.events.decoded())?.last?.message != Self.banEvent
  }

  /// Whether the allocation's node is banned, or was while it ran there. A node that comes back with a new key may
  /// still run allocations that were told to stop and never marked as lost. Their identities must not work again.
  func isEndedByBan(_ allocation: Allocation) -> Bool {
    guard let id = allocation.nodeID.map({ NodeID($0) }) else { return false }
    if isBanned(id) { return true }
    guard allocation.desiredStatus != .run, let events = try? node(id)?.events.decoded() else { return false }
    return events.contains { $0.message == Self.banEvent && $0.createIndex > allocation.createIndex }
  }
}
