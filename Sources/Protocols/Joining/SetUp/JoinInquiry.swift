import Base
import Crypto

/// What `JoinInquiry` needs of a real or a simulated host, besides its state and its network.
public protocol JoiningHost {
  var now: WallTime { get }
  func newKey() throws -> PrivateKey
  /// Spends a use of the token on the key that an interrupted run has left, unless that is `refused`, or on a new key.
  func redeem(_ token: JoinToken, through queries: JoinQueries, avoiding refused: PrivateKey?) throws -> ReceivedGrant
  /// Keeps the agent stopped until the command starts it, and reads the server's data.
  mutating func stopServer() throws -> FormerServer
}

/// What the cluster has told a host that runs `nomadd join`.
public struct JoinAnswers: Sendable {
  public var received: ReceivedGrant
  /// Whether the host's own credential was accepted, so that the token was not needed.
  public var isMember = false
  /// Whether its running agent is a working part of the cluster, with current addresses and keys.
  public var isPresent = false
  /// By how many seconds the host's clock is ahead of the granting server's.
  public var clockOffset: Int64 = 0
  /// Where another running server has this server's name.
  var namesake: SocketAddress?
  /// The data of a server that is not present.
  var former: FormerServer?
}

extension JoinAnswers {
  /// The answers to a host that was no member.
  public init(admitted received: ReceivedGrant) { self.init(received: received) }
}

/// The questions of `nomadd join`. Only the cluster knows where its servers are and whether it still needs this host's
/// data, so the command always asks. Nothing that the agent reads is changed here.
public struct JoinInquiry {
  /// How the inquiry has ended, unless it has thrown.
  public enum Outcome {
    case answered(JoinAnswers)
    /// The host has a credential of the cluster, but no server confirms it. The cluster may be waiting for this agent.
    case unconfirmed(JoinFailure)
  }

  /// How long a running client may be unseen before it is restarted. No server sees a client while it changes servers.
  private static let clientReconnectTimeout = Interval.seconds(2)

  private let token: JoinToken
  private let state: HostState
  private let queries: JoinQueries

  /// `queries` go to the servers that the token names.
  public init(token: JoinToken, state: HostState, queries: JoinQueries) {
    self.token = token
    self.state = state
    self.queries = queries
  }

  /// Gets a grant, and finds out what the cluster makes of the host. Throws if the host is refused.
  public func run(on host: inout some JoiningHost) throws -> Outcome {
    let outcome = try admission(host)
    guard case .answered(var answers) = outcome else { return outcome }
    answers.clockOffset = host.now.unixSeconds &- answers.received.grant.issuedAt
    if answers.isMember {
      answers.received = try grantOfPeer(than: answers.received, at: host.now) ?? answers.received
      answers.isPresent = try isPresent(answers.received, at: host.now)
    }
    guard let server = state.server else { return .answered(answers) }
    // A server is not stopped for a refusal that needs no look at its data.
    _ = try JoinPlan.check(state, answers)
    let received = answers.received
    let credential = try received.credential(at: host.now)
    func details(at address: SocketAddress) throws -> RegionDetails? {
      try queries.at([address]).grant(credential, key: received.key)?.details
    }
    if !answers.isPresent {
      var former = try host.stopServer()
      // Gossip cannot tell a copy from a server that has moved, so the original is looked for at its address.
      if let listed = received.grant.details.members.first(where: { $0.id == former.id }),
        listed.address != server.identity?.address, let address = SocketAddress(listed.address),
        let other = try details(at: address), other.serverID == server.identity?.id
      {
        former.isCopy = true
      }
      answers.former = former
    }
    // Gossip still lists servers that have moved or were replaced, and their addresses may have been reused.
    if let address = received.grant.details.addressesByName[state.name].flatMap({ SocketAddress($0) }),
      let holder = try details(at: address), holder.serverName == state.name,
      !answers.isPresent || holder.serverID != server.identity?.id
    {
      answers.namesake = address
    }
    return .answered(answers)
  }

  /// Tries the host's own credential before the token.
  private func admission(_ host: some JoiningHost) throws -> Outcome {
    func redeem(avoiding refused: PrivateKey? = nil) throws -> Outcome {
      .answered(JoinAnswers(received: try host.redeem(token, through: queries, avoiding: refused)))
    }
    guard let own = try ownCredential(host) else { return try redeem() }
    let dialer = try queries.sendRequest(own.credential, key: own.key)
    guard case .failure(let failure) = dialer.outcome else {
      return .answered(JoinAnswers(received: try dialer.admission(for: own.key), isMember: true))
    }
    // A client's key that is refused may be banned.
    if dialer.isRefused, state.server == nil { return try redeem(avoiding: own.key) }
    // If no request could even be sent, a request with the token would fail too.
    guard dialer.hasSentRequest else { return .unconfirmed(failure) }
    guard state.credentials != nil, !state.hasJoiningKey else { return try redeem() }
    // A region without a leader renews no certificate, but its first server may accept the token.
    let second = try queries.sendRequest(.token(token), key: own.key)
    if case .failure = second.outcome, !dialer.isRefused { return .unconfirmed(failure) }
    return .answered(JoinAnswers(received: try second.admission(for: own.key)))
  }

  /// The host's credential for the cluster that the token names; nil if it has no usable one.
  private func ownCredential(_ host: some JoiningHost) throws -> (credential: JoinDialer.Credential, key: PrivateKey)? {
    guard let server = state.server else {
      guard let own = state.credentials, state.client?.mayShareKey != true,
        let root = state.trusted.first(where: { $0.pin == token.pin })
      else { return nil }
      return (.certificate(own.certificate, authority: root), own.key)
    }
    guard let stored = server.authority, stored.pin == token.pin else { return nil }
    let region = state.certifiedRegion ?? server.origin?.region ?? state.region
    let credential = try ClusterAuthority(pem: stored.pem, region: region).ownCredential(at: host.now)
    return (credential, try state.serverKey ?? host.newKey())
  }

  /// If the grant came from this very server, the grant of a peer that has a leader. Comparing a server with itself
  /// would never reveal a problem.
  private func grantOfPeer(than own: ReceivedGrant, at now: WallTime) throws -> ReceivedGrant? {
    let details = own.grant.details
    guard details.serverID == state.server?.identity?.id else { return nil }
    for address in details.members.filter({ $0.id != details.serverID }).compactMap({ SocketAddress($0.address) }) {
      if let grant = try queries.at([address]).grant(own.credential(at: now), key: own.key), grant.details.hasLeader,
        grant.details.raftCluster == details.raftCluster
      {
        return ReceivedGrant(grant: grant, server: address, key: own.key)
      }
    }
    return nil
  }

  private func isPresent(_ received: ReceivedGrant, at now: WallTime) throws -> Bool {
    guard state.isRunning, state.hasCurrentSettings(by: received) else { return false }
    return try queries.absence(of: state, from: received, patience: Self.clientReconnectTimeout, at: now) == nil
  }
}

extension HostState {
  /// Whether the agent would find the cluster after its next start too. A client must not know a server that the
  /// cluster has lost: if that were switched on again, it would stop the client's tasks.
  func hasCurrentSettings(by received: ReceivedGrant) -> Bool {
    guard client?.rejection == nil else { return false }
    guard let server else { return (client?.savedServers ?? []).allSatisfy(received.servers.contains) }
    return (server.storedGossipKey ?? server.configuredGossipKey ?? []) == received.grant.gossipKey
  }
}
