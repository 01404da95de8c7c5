import ACL
import Base
import RPC
import State
import Wire
import Workload

/// A ban revokes a client's key, and with it everything that the key has obtained: its sessions, the secrets and
/// identities of the nodes that it has registered, and the identities of their tasks (docs/internals/access.md).
extension ServerCore {
  /// The name (a short fingerprint) of the TLS key with which a client has opened this session; nil for other peers,
  /// and without TLS.
  private func keyName(of session: SessionID) -> String? {
    guard rpc.certificateRole(of: session) == .client, let key = rpc.certificate(of: session)?.keyFingerprint,
      !key.isEmpty
    else { return nil }
    return key.prefix(8).hexadecimal
  }

  /// Whether the operator has banned the key of this session's certificate. The session may be older than the ban.
  mutating func isBanned(_ session: SessionID) -> Bool {
    // A key is banned by creating a Nomad variable named after it. `bans` caches that path, whether or not it exists.
    if bans[session] == nil { bans[session] = keyName(of: session).map(JoinService.ban) }
    // This runs for each request. Passing `replica.state.variable` to `flatMap` would copy the whole state store.
    guard let ban = bans[session] else { return false }
    return replica.state.variable(ban) != nil
  }

  /// Whether the connection has stopped being its node's: by a ban, by the end of the secret or identity that it has
  /// shown, or because the node has registered with another key since.
  mutating func isRevoked(_ connection: NodeConnection) -> Bool {
    if isBanned(connection.session) || replica.state.isBanned(connection.node) { return true }
    if authenticatedNode(of: connection.session) != connection.node { return true }
    guard let former = connection.keyName, let present = replica.state.keyName(ofNode: connection.node) else {
      return false
    }
    return present != former && present != keyName(of: connection.session)
  }

  /// Refuses whatever arrives over a session with a banned key.
  mutating func requireUnbanned(_ origin: Origin) throws(RequestError) {
    guard let session = origin.session, isBanned(session) else { return }
    clients.sessionEnded(session)
    throw .bannedKey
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

  /// Returns a `Node.Register` body with the name of the client's TLS key in the node's `Links`, overwriting any value
  /// from the client. This must precede forwarding, since only the first server sees the key. Nil without a client
  /// certificate.
  func registrationWithKey(_ request: borrowing Request) throws -> [UInt8]? {
    guard case .remote(_, let session) = request.caller, let key = keyName(of: session) else { return nil }
    try RequestError.checkSize(request.body.byteCount, of: "the request", limit: Self.unauthenticatedBytesMax)
    return try RegistrationLinks(in: request.body)?.changing(request.body) { $0[StateStore.keyLink] = key }
  }

  /// The body of a registration with the leader's record of the node's former keys; nil if that changes nothing. A key
  /// is remembered while an allocation runs whose identities it could fetch, so that a later ban of the key revokes
  /// those identities.
  func registrationWithFormerKeys(_ request: borrowing Request, _ links: NameMap<String>, of id: NodeID)
    throws(WireError) -> [UInt8]?
  {
    let key = replica.state.keyName(ofNode: id)
    let lastIndex = region.raft.lastLogIndex.value
    var former = replica.state.formerKeys(ofNode: id)
    if !former.isEmpty {
      let running = replica.state.allocations(on: id).filter { !$0.clientStatus.hasEnded }
      let oldest = running.map(\.createIndex).min() ?? .max
      former.removeAll { $0.replacedAt < oldest }
    }
    if let key, key != links[StateStore.keyLink] { former.append((key, lastIndex)) }
    let text = former.isEmpty ? nil : former.map { "\($0.name):\($0.replacedAt)" }.joined(separator: ",")
    let place = try RegistrationLinks(in: request.body)
    if text == links[StateStore.formerKeysLink] { return nil }
    return try place?.changing(request.body) { $0[StateStore.formerKeysLink] = text }
  }
}

/// Where an encoded registration has its node's `Links`.
private struct RegistrationLinks {
  private let node: Range<Int>
  private let given: Range<Int>?

  /// Nil if it has no node. Throws if it repeats the node or its links.
  init?(in body: RawSpan) throws(WireError) {
    guard let node = try Self.range(of: "Node", in: body, at: 0),
      try MessagePackReader(body, at: node.lowerBound).peekKind() != .nil
    else { return nil }
    self.node = node
    given = try Self.range(of: "Links", in: body, at: node.lowerBound)
  }

  /// The same registration with its links changed. They are always re-encoded, because they may repeat a key.
  func changing(_ body: RawSpan, _ change: (inout NameMap<String>) -> Void) throws(WireError) -> [UInt8] {
    var reader = MessagePackReader(body, at: node.lowerBound)
    var links = NameMap<String>()
    if let given { links = try NameMap(decoding: body.extracting(given)) }
    change(&links)
    var changed: [UInt8] = []
    changed.reserveCapacity(body.byteCount + 64)
    changed.append(contentsOf: body.extracting(0..<(given ?? node).lowerBound))
    if given == nil {
      changed.packMapHeader(try reader.readMapHeader() + 1)
      changed.pack("Links")
    }
    links.pack(into: &changed)
    changed.append(contentsOf: body.extracting((given?.upperBound ?? reader.offset)..<body.byteCount))
    return changed
  }

  /// Where the map at `offset` has the value of `key`. A repeated key is malformed, because only one would be changed.
  private static func range(of key: StaticString, in bytes: RawSpan, at offset: Int) throws(WireError) -> Range<Int>? {
    var reader = MessagePackReader(bytes, at: offset)
    var found: Range<Int>?
    for _ in 0..<(try reader.readMapHeader()) {
      let isWanted = try reader.readRaw().equals(key)
      let length = try reader.skip().byteCount
      guard isWanted else { continue }
      guard found == nil else { throw .malformed }
      found = reader.offset - length..<reader.offset
    }
    return found
  }
}

extension RequestError {
  /// Clients recognize their ban by the words before the comma.
  static let bannedKey = RequestError.refused(
    "the key of this client is banned, so join again with a new one: " + Permission.denied)
}

extension Node {
  /// The name of the key that has registered this version of the node's record.
  var keyName: String? { links[StateStore.keyLink] }
}

extension StateStore {
  private static let banPrefix = JoinService.ban(of: "")

  /// The message of the event with which a banned node goes down.
  static let banEvent = "Node key banned"

  /// The paths of the variables that ban keys, in order.
  var bans: [String] { variablePaths(beginningWith: Self.banPrefix, limit: .max) }

  /// A cheap first check: every heartbeat and task request is checked for bans, and most regions have none.
  var hasBans: Bool { !variablePaths(beginningWith: Self.banPrefix, limit: 1).isEmpty }

  /// The entry of a node's `Links` with its former keys, as `NAME:INDEX` with commas between them.
  fileprivate static let formerKeysLink = "nomadd.former_keys"

  /// The keys that have registered the node before its present one, each with the log index up to which it was used.
  fileprivate func formerKeys(ofNode id: NodeID) -> [(name: String, replacedAt: UInt64)] {
    guard let text = link(Self.formerKeysLink, ofNode: id) else { return [] }
    return text.split(separator: ",").compactMap { word in
      let parts = word.split(separator: ":")
      guard parts.count == 2, let index = UInt64(parts[1]) else { return nil }
      return (String(parts[0]), index)
    }
  }

  /// The last log index at which any banned former key of the node was in use; nil if no former key is banned.
  private func lastIndexOfBannedFormerKey(ofNode id: NodeID) -> UInt64? {
    guard hasBans else { return nil }
    return formerKeys(ofNode: id).filter { variable(JoinService.ban(of: $0.name)) != nil }.map(\.replacedAt).max()
  }

  /// The allocations, including terminal ones, that were created before a banned key of the node was replaced.
  func allocationsOfBannedFormerKeys(on id: NodeID) -> [Allocation] {
    guard let last = lastIndexOfBannedFormerKey(ofNode: id) else { return [] }
    return allocations(on: id).filter { $0.createIndex <= last }
  }

  /// Whether an identity of the node was signed for the key that the node has now.
  func hasKey(of claims: IdentityClaims, node id: NodeID) -> Bool {
    if claims.clientKey == keyName(ofNode: id) { return true }
    // Nomad's servers sign neither claim, even for a node whose key is on record.
    return claims.clientKey == nil && claims.nodeCreateIndex == nil && formerKeys(ofNode: id).isEmpty
  }

  /// Whether this node was last registered with a key that is banned, or `signedFor` names such a key.
  func isBanned(_ node: NodeID, signedFor key: String? = nil) -> Bool {
    guard hasBans else { return false }
    for case let name? in [keyName(ofNode: node), key] where variable(JoinService.ban(of: name)) != nil { return true }
    return false
  }

  /// Whether the node is banned and has not been declared down for that yet. A node that was down already needs the
  /// event too, since `isEndedByBan` relies on the event.
  func awaitsBanEvent(_ node: Node) -> Bool {
    guard isBanned(node.id) else { return false }
    // A node can write its own status and events, so those do not prove that the ban was enforced.
    if !allocationsToEnd(onBanned: node.id).isEmpty { return true }
    return node.status != Node.down || (try? node.events.decoded())?.last?.message != Self.banEvent
  }

  /// The live allocations that a ban marks as lost. The scheduler marks those with `stop_on_client_after` itself, and
  /// delays their replacements by that time.
  func allocationsToEnd(onBanned id: NodeID) -> [Allocation] {
    allocations(on: id).filter { allocation in
      guard !allocation.clientStatus.hasEnded else { return false }
      return allocation.job?.type == .sysbatch || allocation.clientStatus == .unknown
        || allocation.group?.disconnect?.stopOnClientAfter == nil
    }
  }

  /// Whether a ban has revoked the allocation's identities: its node is banned, or was while it ran there. This does
  /// not rely on the client status, which a node reports itself.
  func isEndedByBan(_ allocation: Allocation) -> Bool {
    guard let id = allocation.nodeID.map({ NodeID($0) }) else { return false }
    if isBanned(id) { return true }
    if let last = lastIndexOfBannedFormerKey(ofNode: id), allocation.createIndex <= last { return true }
    // The key of a purged node is no longer on record, so it may be a banned one.
    if hasBans, createIndex(ofNode: id) == nil { return true }
    guard hasBans || allocation.desiredStatus != .run, let events = try? node(id)?.events.decoded() else {
      return false
    }
    return events.contains { $0.message == Self.banEvent && $0.createIndex > allocation.createIndex }
  }
}
