import Base
import Client
import Crypto
import Joining
import Raft
import Region
import Server
import Wire

/// The agent's state for joins and certificate renewal in a cluster created by `nomadd init`.
public struct ClusterMembership: Sendable {
  var acceptor: JoinAcceptor?
  var renewal: CertificateRenewal?
  /// On a sole server that has moved to another address: checks whether its old instance still runs.
  var duplicateWatch: DuplicateNodeWatch?
  /// On a server that has guessed the private network: asks the leader for it.
  public var networkInquiry: NetworkInquiry?
  /// Calls that ask the leader to record the use of a token, with the connections that wait for them.
  var pendingTokenUses: [LocalCallID: ConnectionID] = [:]
  var expiries = ExpiryWatch()

  /// `acceptor` is set on a server that holds the CA key, and `renewal` on an agent whose certificate that CA issued.
  /// `original` is set on a cluster's only server after it has moved, to detect whether the old instance still runs.
  public init(acceptor: JoinAcceptor? = nil, renewal: CertificateRenewal? = nil, original: DuplicateNodeWatch? = nil) {
    self.acceptor = acceptor
    self.renewal = renewal
    self.duplicateWatch = original
  }

  var deadline: Instant? {
    earliest(of: [
      acceptor?.deadline, renewal?.deadline, duplicateWatch?.deadline, networkInquiry?.deadline, expiries.nextCheckAt,
    ])
  }

  func owns(_ id: ConnectionID) -> Bool {
    acceptor?.owns(id) == true || renewal?.owns(id) == true || duplicateWatch?.owns(id) == true
      || networkInquiry?.owns(id) == true
  }
}

/// Admits joining hosts, and renews this agent's certificate.
extension AgentMachine {
  /// Completes `.storeTokenUses`. `failure` is the error if the write failed.
  public mutating func tokenUsesStored(for id: ConnectionID, failure: String?, at now: Moment) {
    self.now = now
    finishTokenUse(id, failure.map(JoinAcceptor.Outcome.failed) ?? .recorded)
  }

  /// A valid management token, if this is a server that knows this secret to be none.
  public mutating func managementToken(replacing secret: String) -> String? {
    server?.inPlace { $0.managementToken(replacing: secret) }
  }

  /// Takes the result of comparing the host's secret with its state. A client enrols again with `token` if it must.
  /// `needsRestart` says that the secret has come after the start, and would change this agent's identity.
  public mutating func secretCompared(token: JoinToken?, needsRestart: Bool, at now: Moment) {
    self.now = now
    enrollment.renewal?.secretToken = token
    guard enrollment.expiries.hasUnusedSecret != needsRestart else { return }
    enrollment.expiries.hasUnusedSecret = needsRestart
    checkExpiries()
  }

  /// Completes `.storeCertificate`. `failure` is the error if the certificate could not be stored and loaded.
  public mutating func certificateStored(_ update: CertificateUpdate, failure: String?, at now: Moment) {
    self.now = now
    enrollment.renewal?.handleStored(update, failure: failure, at: now.instant, effects: &effects)
    enrollment.acceptor?.handleStored(update, failure: failure, effects: &effects)
    if failure == nil, update.dropsFormerAuthority { authorityReplaced(by: update.authority) }
    checkExpiries()
  }

  private mutating func authorityReplaced(by authority: ClusterAuthority?) {
    var secrets: (management: String?, signIn: String?) = (nil, nil)
    do { secrets = try (authority?.managementSecret(), authority?.signInSecret()) } catch {
      effects.log.log(.error, "agent", "cannot derive the first management token of the new CA", ["error": "\(error)"])
    }
    server?.authorityReplaced(secrets: secrets, at: now, effects: &effects)
  }

  /// Takes over a connection that `nomadd join` or a certificate renewal has made to the RPC port.
  mutating func acceptJoiner(_ id: ConnectionID, from: SocketAddress, _ peer: TLSPeer) {
    guard enrollment.acceptor != nil else { return effects.outbox.close(id) }
    enrollment.acceptor?.handleAccepted(
      id, from: from, sessionSecret: peer.sessionSecret, at: now.instant, effects: &effects)
  }

  mutating func handleJoinSecured(_ id: ConnectionID, _ peer: TLSPeer) {
    driveDialers { [now] dialer, effects in dialer.handleSecured(id, peer, at: now.instant, effects: &effects) }
  }

  mutating func handleJoinReceived(_ id: ConnectionID, _ bytes: RawSpan) {
    let cluster = cluster
    enrollment.acceptor?.handleReceived(id, bytes, in: cluster, at: now, effects: &effects)
    driveDialers { [now] dialer, effects in dialer.handleReceived(id, bytes, at: now.instant, effects: &effects) }
  }

  mutating func handleJoinDisconnected(_ id: ConnectionID, _ end: StreamEnd) {
    enrollment.acceptor?.handleDisconnected(id)
    driveDialers { [now] dialer, effects in dialer.handleDisconnected(id, end, at: now.instant, effects: &effects) }
  }

  /// Passes a connection event to the state machines that dial. Each ignores connections it does not own.
  private mutating func driveDialers(_ step: (inout JoinDialer, inout Effects) -> Void) {
    enrollment.renewal?.drive(at: now, &effects, step)
    enrollment.duplicateWatch?.drive(at: now, &effects, step)
    enrollment.networkInquiry?.drive(at: now, &effects, step)
  }

  mutating func handleJoinTimeout() {
    enrollment.acceptor?.handleTimeout(at: now.instant, effects: &effects)
    enrollment.renewal?.handleTimeout(servers: client?.status.servers ?? [], at: now, effects: &effects)
    enrollment.networkInquiry?.handleTimeout(at: now, effects: &effects)
    if let acceptor = enrollment.acceptor {
      enrollment.duplicateWatch?.handleTimeout(beside: acceptor, at: now, effects: &effects)
    }
    checkExpiries()
  }

  /// Handles the pending events of certificate renewal and of the join acceptor. Returns false if the acceptor had
  /// none.
  mutating func drainJoining() -> Bool {
    if let update = enrollment.renewal?.takeUpdate() { events.append(.storeCertificate(update)) }
    if enrollment.networkInquiry?.needsLeader == true { askForNetwork() }
    if enrollment.acceptor?.hasWaitingClients == true {
      let cluster = cluster
      enrollment.acceptor?.handleChange(in: cluster, at: now, effects: &effects)
    }
    guard let pendingEvents = enrollment.acceptor?.takeEvents(), !pendingEvents.isEmpty else { return false }
    for event in pendingEvents {
      switch event {
      case .store(let id, let uses): events.append(.storeTokenUses(uses, for: id))
      case .adopt(let authority, let keptKeys):
        do throws(CryptoError) { try enrollment.renewal?.adopt(authority, keptKeys: keptKeys, at: now.wall) } catch {
          enrollment.acceptor?.finishAdopting(failure: "it cannot sign a certificate: \(error)", effects: &effects)
        }
      case .report(let id, let query):
        var report = server?.reportForRotation(query, at: now, effects: &effects) ?? ServerReport()
        report.ownNode = client?.persisted.nodeID ?? ""
        enrollment.acceptor?.handleReport(id, report, effects: &effects)
      case .record(let id, let use):
        let call = makeCallID()
        enrollment.pendingTokenUses[call] = id
        server?.recordTokenUse(call, use, at: now, effects: &effects)
      }
    }
    return true
  }

  private mutating func askForNetwork() {
    guard let raft = server?.inPlace({ (role: $0.region.raft.role, leader: $0.region.raft.leader?.address) }) else {
      return
    }
    if raft.role == .leader {
      enrollment.networkInquiry?.lead()
    } else if let leader = raft.leader.flatMap({ SocketAddress($0) }), let acceptor = enrollment.acceptor {
      enrollment.networkInquiry?.ask(leader, beside: acceptor, at: now, effects: &effects)
    }
  }

  /// The leader's answer about the use of a token.
  mutating func handleTokenUseReply(for id: ConnectionID, _ result: Result<[UInt8], RPCErrorMessage>) {
    switch result {
    case .failure(let error):
      finishTokenUse(id, RPCErrorCode(parsing: error.text) == .joinTokenUsedUp ? .usedUp : .failed(error.text))
    case .success(let reply):
      finishTokenUse(id, JoinService.isRecorded(reply) ? .recorded : .failed("another host used it at the same moment"))
    }
  }

  private mutating func finishTokenUse(_ id: ConnectionID, _ outcome: JoinAcceptor.Outcome) {
    let cluster = cluster
    enrollment.acceptor?.handleRecorded(id, outcome, in: cluster, at: now, effects: &effects)
  }

  private var cluster: JoinAcceptor.Cluster {
    var cluster = server?.clusterForJoiners ?? JoinAcceptor.Cluster()
    cluster.guessesNetwork = enrollment.networkInquiry?.isConfirmed == false
    // The local client can connect before this server's state is up to date, so it counts as present only once it has
    // registered.
    guard let node = client?.persisted.nodeID, let isRegistered = client?.status.isRegistered else { return cluster }
    let address = client?.configuration.node.httpAddress
    cluster.isPresent = { [isPresent = cluster.isPresent] agent in
      agent.address.isEmpty && agent.id == node && agent.httpAddress == address ? isRegistered : isPresent(agent)
    }
    return cluster
  }
}
