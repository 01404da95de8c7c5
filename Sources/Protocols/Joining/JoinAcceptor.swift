import Base
import Crypto
import Records

/// A server's side of joining: admits hosts that hold a token, renews the certificates of clients, and executes the
/// instructions ("orders") of `nomadd rotate-ca`.
///
/// Calling order: `handleAccepted` when a connection that began with byte 0x4A has finished its handshake, then the
/// other `handle...` methods for connections that it `owns`. Afterwards answer each of `takeEvents()`, and call
/// `handleTimeout` at `deadline`.
public struct JoinAcceptor: Sendable {
  /// Work that the server must do for this state machine before a connection gets its response.
  public enum Event: Hashable, Sendable {
    /// Have the leader record this use of a token, then call `handleRecorded`.
    case record(ConnectionID, TokenUse)
    /// Overwrite the file of locally counted token uses with this list, then call `handleRecorded`.
    case store(ConnectionID, [TokenUse])
    /// Store this authority and use it; see `CertificateRenewal.adopt`. Answered by `handleStored`.
    case adopt(ClusterAuthority, keptKeys: Set<[UInt8]>?)
    /// Describe the region, and send `Client.CheckCertificate` to the clients that the query names. Answered by
    /// `handleReport`.
    case report(ConnectionID, ServerReport.Query)
  }

  /// The result of recording a use of a token.
  public enum Outcome: Hashable, Sendable {
    case recorded
    /// Other hosts have taken all uses, or the token is for a group and was revoked.
    case usedUp
    /// The outcome is unknown, for this reason.
    case failed(String)
  }

  /// What a server knows of its region at the moment.
  public struct Cluster {
    /// The ID of the server that admits the host.
    public var serverID = ""
    /// The datacenter of the server that admits the host.
    public var datacenter = ""
    /// The `bootstrap_expect` of the region; 0 once the cluster has formed.
    public var bootstrapExpect = 0
    /// Empty if gossip is not encrypted.
    public var gossipKey: [UInt8] = []
    /// The gossip addresses of the live servers, this server first.
    public var gossipAddresses: [SocketAddress] = []
    /// The RPC addresses of the region's servers, this server first.
    public var rpcAddresses: [SocketAddress] = []
    /// Whether the operator has banned the key with this `PublicKey.name`; nil while this server cannot know.
    public var isBanned: (String) -> Bool? = { _ in false }
    /// What joiners are told about the region. Nil while this server has not received the log of a region that has
    /// formed: it cannot say then which servers belong to it.
    public var details: () -> RegionDetails? = { RegionDetails() }
    /// Whether this server sees the agent as a working part of the cluster.
    public var isPresent: (AgentIdentity) -> Bool = { _ in false }
    /// Whether a server of any region has this address, whether or not that server is up.
    public var isServerHost: (IPAddress) -> Bool = { _ in false }
    /// Whether `details` may name another private network than the region has; see `NetworkInquiry`.
    public var guessesNetwork: Bool = false

    public init() {}

    /// Whether this server knows the region's bans and its private network.
    var admitsClients: Bool { !guessesNetwork && isBanned("") != nil }

    /// The answer about an agent that is not present. Another host may have taken the last subnet since its admission.
    func absence(of agent: AgentIdentity) -> String {
      let refusal = agent.address.isEmpty ? details()?.newNodeRefusal ?? "" : ""
      return JoinAcceptor.agentNotSeen + (refusal.isEmpty ? "" : "; " + refusal)
    }
  }

  struct Connection {
    enum State {
      /// The request is arriving. Next: `awaitingLeader`, `recording` or `awaitingOrder`.
      case reading(JoinFrame)
      /// A client with a secret waits until this server can admit it, or else gets this reply. Next: `recording`.
      case awaitingLeader(JoinRequest, otherwise: JoinReply)
      /// The use of the token is being recorded; the response follows.
      case recording(JoinToken.Terms, PublicKey, TokenUse)
      /// The peer holds the key of the CA with this fingerprint. Next: `adopting` or `reporting`.
      case awaitingOrder(JoinFrame, from: [UInt8])
      /// The agent is storing the changed authority. Next: `reporting`.
      case adopting(RotationOrder)
      /// The server is preparing its report for `nomadd rotate-ca`.
      case reporting
    }

    var state = State.reading(JoinFrame())
    let from: SocketAddress
    let sessionSecret: [UInt8]
    var deadline: Instant
  }

  /// With this many joining connections open, further ones are refused.
  public static let connectionsMax = 1024
  /// The same limit for one address, where an IPv6 /64 counts as one.
  public static let connectionsPerAddressMax = 16
  /// The timeout from the end of the handshake to the end of the request.
  public static let requestTimeout = Interval.seconds(5)
  /// The timeout for recording a token's use. It exceeds the five seconds for which a call waits for a leader.
  static let recordingTimeout = Interval.seconds(8)
  /// How long a client with a secret waits here for a leader. It is short, because another server may have one.
  static let leaderTimeout: Interval = .seconds(1)
  private static let invalidToken =
    "the token is not valid: it was changed, made in another region or for another server, or made before `nomadd "
    + "rotate-ca`; copy it again, or get a new one"
  private static let serversMax = JoinToken.addressesMax
  private static let agentNotSeen = "it does not see this host's agent in the cluster"

  var authority: ClusterAuthority
  var rotation = Rotation()
  /// The hosts that were refused for good, with the reasons. The owner empties this list.
  public var refusals: [(host: IPAddress, reason: String)] = []
  /// Whether this is the cluster's first server, on which `nomadd init` ran.
  private let isFirstServer: Bool
  /// The uses that this server counts by itself: of tokens that are bound to it, and on the first server also of tokens
  /// created before the first quorum.
  private var localUses: [TokenUse]
  var connections: [ConnectionID: Connection] = [:]
  private var connectionsByAddress = PerAddressCounter()
  var events: [Event] = []
  /// The connections that have entered `awaitingLeader`, oldest first.
  private var waiting: [ConnectionID] = []

  /// `founderUses` are the token uses stored by the cluster's first server, and nil on all other servers. `boundUses`
  /// are the uses stored by any other server, of tokens that are bound to it.
  public init(_ authority: ClusterAuthority, founderUses: [TokenUse]?, boundUses: [TokenUse] = []) {
    self.authority = authority
    isFirstServer = founderUses != nil
    localUses = (founderUses ?? []) + boundUses
  }

  /// Whether the events of this connection must be passed to this machine.
  public func owns(_ id: ConnectionID) -> Bool { connections[id] != nil }

  /// Whether `handleChange` must be called when the server's state may have changed.
  public var hasWaitingClients: Bool { !waiting.isEmpty }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant? { connections.isEmpty ? nil : connections.values.map(\.deadline).min() }

  /// Returns the events since the last call, oldest first, and forgets them.
  public mutating func takeEvents() -> [Event] {
    defer { events = [] }
    return events
  }

  // MARK: Inputs

  /// `sessionSecret` is the TLS exporter's value.
  public mutating func handleAccepted(
    _ id: ConnectionID, from: SocketAddress, sessionSecret: [UInt8], at now: Instant, effects: inout Effects
  ) {
    guard connectionsByAddress.total < Self.connectionsMax,
      connectionsByAddress[from.host] < Self.connectionsPerAddressMax
    else {
      effects.log.logRateLimited(.warn, "join", "too many hosts are joining at once", ["from": "\(from)"], at: now)
      return effects.outbox.abort(id)
    }
    connectionsByAddress.add(1, to: from.host)
    connections[id] = Connection(from: from, sessionSecret: sessionSecret, deadline: now + Self.requestTimeout)
  }

  /// Takes a chunk of any size. A complete request is from `nomadd rotate-ca` if it names a CA, a renewal if it carries
  /// a certificate, and otherwise a join.
  public mutating func handleReceived(
    _ id: ConnectionID, _ bytes: RawSpan, in cluster: Cluster, at now: Moment, effects: inout Effects
  ) {
    if case .awaitingOrder = connections[id]?.state { return receiveOrder(id, bytes, at: now, &effects) }
    guard let connection = connections[id], case .reading(var frame) = connection.state else { return }
    do throws(JoinFailure) {
      guard let request = try frame.add(bytes, of: JoinRequest.self) else {
        connections[id]?.state = .reading(frame)
        return
      }
      try request.requireRegion(authority.region)
      if !request.authority.isEmpty {
        authenticate(request, on: id, connection, at: now.instant, &effects)
      } else if request.certificate.isEmpty {
        try admit(request, on: id, connection, in: cluster, at: now, &effects)
      } else {
        try renew(request, on: id, connection, in: cluster, at: now, &effects)
      }
    } catch {
      refuse(id, error.description, at: now.instant, &effects)
    }
  }

  /// Takes the result of a `record` or `store` event, and responds to the joining host.
  public mutating func handleRecorded(
    _ id: ConnectionID, _ outcome: Outcome, in cluster: Cluster, at now: Moment, effects: inout Effects
  ) {
    guard let connection = connections[id], case .recording(let terms, let key, let use) = connection.state else {
      return
    }
    switch outcome {
    case .usedUp: refuse(id, Self.usedUp(terms), at: now.instant, &effects)
    case .failed(let reason):
      var sentence = "the use of the token cannot be recorded: \(reason)"
      if terms.role == .server, cluster.details()?.hasLeader == false {
        sentence += "; a token that `nomadd join-token server` prints now needs no leader"
      }
      refuseTemporarily(id, sentence, in: cluster, &effects)
    case .recorded:
      do throws(CryptoError) {
        let grant = try grant(for: key, as: terms.role, from: connection.from.host, in: cluster, at: now.wall)
        finish(id, JoinReply(grant: grant), &effects)
        effects.log.log(
          .info, "join", "admitted a \(use.role)",
          ["name": use.name, "from": use.address, "key": use.key, "token": use.token])
      } catch {
        refuseTemporarily(id, "cannot sign a certificate: \(error)", in: cluster, &effects)
      }
    }
  }

  /// Goes on with the clients that wait for a leader, if this server can admit them now.
  public mutating func handleChange(in cluster: Cluster, at now: Moment, effects: inout Effects) {
    guard cluster.admitsClients else { return }
    for id in exchange(&waiting, with: []) {
      guard let connection = connections[id], case .awaitingLeader(let request, _) = connection.state else { continue }
      do throws(JoinFailure) { try admit(request, on: id, connection, in: cluster, at: now, &effects) } catch {
        refuse(id, error.description, at: now.instant, &effects)
      }
    }
  }

  /// Forgets the connection; an unknown one is ignored.
  public mutating func handleDisconnected(_ id: ConnectionID) { forget(id) }

  /// Aborts the connections whose deadline has passed.
  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    for id in connections.filter({ $0.value.deadline <= now }).keys.sorted() {
      if case .awaitingLeader(_, let reply) = connections[id]?.state {
        finish(id, reply, &effects)
        continue
      }
      forget(id)
      effects.outbox.abort(id)
    }
  }

  // MARK: Decisions

  private mutating func admit(
    _ request: JoinRequest, on id: ConnectionID, _ connection: Connection, in cluster: Cluster, at now: Moment,
    _ effects: inout Effects
  ) throws(JoinFailure) {
    guard let terms = JoinToken.Terms(bytes: request.terms) else { throw JoinFailure(Self.invalidToken) }
    let challenge = request.challenge(in: connection.sessionSecret)
    let isProved = { [authority] (server: String?) -> Bool in
      let proof = try? code(of: challenge, key: authority.secret(of: terms, boundTo: server))
      return proof?.isEqualInConstantTime(to: request.proof) ?? false
    }
    // A token does not say whether it is bound to one server. That server's ID is part of its secret, so the proof is
    // checked without an ID first, and then with ours.
    let isBound = !isProved(nil)
    guard !isBound || isProved(cluster.serverID) else { throw JoinFailure(Self.invalidToken) }
    guard now.wall.unixSeconds < terms.expiry else {
      throw JoinFailure(
        "the token expired at \(Self.text(Int64(terms.expiry))), and the server's clock says "
          + "\(Self.text(now.wall.unixSeconds)); \(Self.remedy(terms.role))")
    }
    let key: PublicKey
    do throws(CryptoError) { key = try CertificateRequest(der: request.request).publicKey } catch {
      throw JoinFailure("the request for a certificate is not valid: \(error)")
    }
    // Such a client may start with its servers. Waiting here spares it the pause before a retry.
    if terms == .ofClientSecret, !cluster.admitsClients {
      let reply: JoinReply = Self.temporaryRefusal("the server has no leader yet", in: cluster)
      connections[id]?.state = .awaitingLeader(request, otherwise: reply)
      connections[id]?.deadline = now.instant + Self.leaderTimeout
      return waiting.append(id)
    }
    guard cluster.details() != nil else {
      return refuseTemporarily(id, "this server has not received the cluster's state yet", in: cluster, &effects)
    }
    if let agent = request.awaited, !cluster.isPresent(agent) {
      return refuseTemporarily(id, cluster.absence(of: agent), in: cluster, &effects)
    }
    if terms.isUncounted {
      do throws(CryptoError) {
        let grant = try grant(for: key, as: .server, from: connection.from.host, in: cluster, at: now.wall)
        return finish(id, JoinReply(grant: grant), &effects)
      } catch {
        return refuseTemporarily(id, "cannot make a grant: \(error)", in: cluster, &effects)
      }
    }
    // A key may repeat its use of a token, which would renew a banned key's certificate. A server that cannot know the
    // bans still admits hosts, because the quorum may need them.
    if cluster.isBanned(key.name) == true {
      throw JoinFailure(
        "the key \(key.name) is banned; remove the directory of the certificate, and \(Self.remedy(terms.role))")
    }
    var use = TokenUse()
    if terms.role == .server, !terms.isCountedByFounder { use.newRegion = request.newRegion }
    use.token = terms.name
    use.uses = Int(terms.uses)
    use.role = terms.role.rawValue
    use.key = key.name
    use.name = Self.printable(request.name)
    use.address = "\(connection.from.host)"
    if isBound || terms.isCountedByFounder {
      guard isBound || isFirstServer else {
        return refuseTemporarily(
          id,
          "the token is from before the cluster formed, so only the first server can take it; if that one is "
            + "down, \(Self.remedy(terms.role))", in: cluster, &effects)
      }
      let earlier = localUses.filter { $0.token == use.token }
      if !earlier.contains(where: { $0.key == use.key }) {
        guard earlier.count < use.uses else { throw JoinFailure(Self.usedUp(terms)) }
        // The use counts from now on, so that a second host cannot take it while the file is written.
        localUses.append(use)
      }
      events.append(.store(id, localUses))
    } else {
      events.append(.record(id, use))
    }
    connections[id]?.state = .recording(terms, key, use)
    connections[id]?.deadline = now.instant + Self.recordingTimeout
  }

  private mutating func renew(
    _ request: JoinRequest, on id: ConnectionID, _ connection: Connection, in cluster: Cluster, at now: Moment,
    _ effects: inout Effects
  ) throws(JoinFailure) {
    let remedy = "remove the directory of the certificate, and \(Self.remedy(.client))"
    let old: Certificate
    do throws(CryptoError) { old = try Certificate(der: request.certificate) } catch {
      throw JoinFailure("the certificate is not one of this cluster: \(error); \(remedy)")
    }
    guard let issuer = authority.trusted.first(where: old.isSigned) else {
      throw JoinFailure("the certificate is not one of this cluster, or its CA has been replaced; \(remedy)")
    }
    guard old.identity.isNamed(.client, of: authority.region),
      old.publicKey.verifySignature(request.challenge(in: connection.sessionSecret), with: request.proof)
    else { throw JoinFailure("the certificate is not that of this client in this region; \(remedy)") }
    // A certificate issued under a clock that was never set does not show how long its holder was offline, so it is
    // exempt.
    let isLate = now.wall.unixSeconds - old.notAfter > Int64(ClusterAuthority.renewalGracePeriod.seconds)
    guard !isLate || old.notAfter < ClusterAuthority.earliestTime else {
      throw JoinFailure("the certificate expired at \(old.end), more than 90 days ago; \(remedy)")
    }
    guard let isBanned = cluster.isBanned(old.publicKey.name) else {
      return refuseTemporarily(id, "the server has no leader yet", in: cluster, &effects)
    }
    if isBanned { throw JoinFailure("the key \(old.publicKey.name) is banned; \(remedy)") }
    if let agent = request.awaited, !cluster.isPresent(agent) {
      return refuseTemporarily(id, cluster.absence(of: agent), in: cluster, &effects)
    }
    rotation.record(request, of: old, issuer: issuer)
    // An attacker with the former CA's key can forge certificates, so a certificate of that CA alone is not enough for
    // a renewal.
    guard issuer.pin == authority.pin || rotation.approves(old.publicKey, for: authority) else {
      // Only a client that answers `Client.CheckCertificate` lists the CAs that it trusts.
      if !request.trusted.isEmpty {
        // The client keeps its certificate, but must learn of a further CA if the last rotation was abandoned.
        var grant = JoinGrant()
        grant.authority = issuer.der
        grant.certificate = old.der
        grant.trusted = authority.trusted.map(\.der)
        return finish(id, JoinReply(grant: grant), &effects)
      }
      return refuseTemporarily(
        id, "the CA is being replaced, and this client is not on the list of `nomadd rotate-ca`; run that again",
        in: cluster, &effects)
    }
    do throws(CryptoError) {
      var grant = try grant(for: old.publicKey, as: .client, from: connection.from.host, in: cluster, at: now.wall)
      grant.serverKeys = rotation.serverKeys(for: authority)
      finish(id, JoinReply(grant: grant), &effects)
    } catch {
      return refuseTemporarily(id, "cannot sign a certificate: \(error)", in: cluster, &effects)
    }
    effects.log.log(
      .info, "join", "renewed a client's certificate",
      ["name": Self.printable(request.name), "from": "\(connection.from.host)", "key": old.publicKey.name])
  }

  /// Makes the grant for an admitted host. A client's certificate names only the client's role and source address,
  /// never a name that the client has requested. A relay may run on any host, so the source address proves nothing and
  /// is left out if it belongs to a server.
  private func grant(
    for key: PublicKey, as role: PeerIdentity.Role, from host: IPAddress, in cluster: Cluster, at now: WallTime
  ) throws(CryptoError) -> JoinGrant {
    var grant = JoinGrant()
    grant.authority = authority.authority.certificate.der
    grant.region = authority.region
    grant.datacenter = cluster.datacenter
    let servers = role == .server ? cluster.gossipAddresses : cluster.rpcAddresses
    grant.servers = servers.distinct.prefix(Self.serversMax).map(\.description)
    guard let details = cluster.details() else { throw CryptoError("this server lacks the cluster's state") }
    grant.details = role == .server ? details : details.forClients
    grant.issuedAt = now.unixSeconds
    grant.source = "\(host)"
    if role == .server {
      grant.authorityKey = authority.pem
      grant.gossipKey = cluster.gossipKey
      // A server with `bootstrap_expect = 1` would bootstrap a cluster of its own.
      grant.bootstrapExpect = cluster.bootstrapExpect > 1 ? cluster.bootstrapExpect : 0
    } else {
      let addresses = cluster.isServerHost(host) ? [] : [host]
      grant.certificate = try authority.certificate(for: key, as: .client, addresses: addresses, at: now).der
      if authority.isRotating { grant.trusted = authority.trusted.map(\.der) }
    }
    return grant
  }

  // MARK: Answers

  mutating func refuse(_ id: ConnectionID, _ sentence: String, at now: Instant, _ effects: inout Effects) {
    let from = connections[id].map { "\($0.from)" } ?? ""
    effects.log.logRateLimited(.warn, "join", "refused a host", ["from": from, "reason": sentence], at: now)
    if let host = connections[id]?.from.host { refusals.append((host, sentence)) }
    finish(id, JoinReply(refusal: sentence), &effects)
  }

  /// Sends a temporary rejection. Use it only for authenticated peers, because the response lists the other servers.
  private mutating func refuseTemporarily(
    _ id: ConnectionID, _ sentence: String, in cluster: Cluster, _ effects: inout Effects
  ) {
    finish(id, Self.temporaryRefusal(sentence, in: cluster), &effects)
  }

  private static func temporaryRefusal(_ sentence: String, in cluster: Cluster) -> JoinReply {
    // The first address is this server's own.
    let others = cluster.rpcAddresses.dropFirst().prefix(serversMax).map(\.description)
    return JoinReply(refusal: sentence, isTemporary: true, others: others)
  }

  mutating func finish(_ id: ConnectionID, _ reply: some Record, _ effects: inout Effects) {
    effects.outbox.send(id, bytes: JoinFrame.wrapping(reply))
    effects.outbox.close(id)
    forget(id)
  }

  private mutating func forget(_ id: ConnectionID) {
    if let connection = connections.removeValue(forKey: id) { connectionsByAddress.add(-1, to: connection.from.host) }
    waiting.removeAll { $0 == id }
  }

  private static func usedUp(_ terms: JoinToken.Terms) -> String {
    if terms.isForGroup { return "the token was revoked; \(remedy(terms.role))" }
    return "the token has already been used\(terms.uses > 1 ? " \(terms.uses) times" : ""); \(remedy(terms.role))"
  }

  private static func remedy(_ role: PeerIdentity.Role) -> String {
    "get a new token with `nomadd join-token \(role.rawValue)` on a server"
  }

  private static func text(_ seconds: Int64) -> String { CalendarTime(clamping: seconds).text + "Z" }

  /// Truncates text from another host to `limit` characters, and removes control characters.
  static func printable(_ text: String, limit: Int = 128) -> String {
    let plain = text.unicodeScalars.filter { $0.value >= 32 && !(127..<160).contains($0.value) }
    return String(String.UnicodeScalarView(plain.prefix(limit)))
  }
}
