import Agent
import Base
import Crypto
import Joining

/// The shell's part in a cluster that `nomadd init` has made: it loads and stores certificates, and judges handshakes
/// by them, each end with its own clock.
extension Simulation {
  /// Reads the files as a start does. A server first signs itself a certificate if it needs one.
  func loadMembership(of agent: VirtualAgent, _ credentials: VirtualCredentials) throws -> ClusterMembership {
    try credentials.load()
    guard var authority = try credentials.authority() else {
      let signer = CertificateRenewal.Signer.servers(
        credentials.trusted, name: agent.plan.name, region: agent.plan.region)
      return ClusterMembership(
        renewal: CertificateRenewal(credentials.shown, key: credentials.key, signedBy: signer, at: now))
    }
    let wall = moment(agent).wall
    let addresses = [agent.plan.host]
    let update = try CertificateUpdate(
      signedBy: authority, stored: authority, key: credentials.key.publicKey, hosts: [], addresses: addresses, at: wall)
    if update.isNeeded(having: credentials.shown, trusting: credentials.trusted, at: wall) {
      for (file, text) in update.files(trusting: credentials.trusted) { credentials.files[file] = text }
      try credentials.load()
      authority = update.authority ?? authority
    }
    let signer = CertificateRenewal.Signer.own(authority, hosts: [], addresses: addresses)
    return ClusterMembership(
      acceptor: JoinAcceptor(authority, founderUses: credentials.founderUses),
      renewal: CertificateRenewal(credentials.shown, key: credentials.key, signedBy: signer, at: now))
  }

  func watchExpiry(_ agent: VirtualAgent, _ credentials: VirtualCredentials) {
    let authority = credentials.trusted.first { $0.subject == credentials.shown.issuer }
    agent.process?.machine.watchExpiry(of: credentials.shown, authority: authority, at: moment(agent))
  }

  /// Writes the files of an update one by one. The agent may be killed after any of them, and then starts again soon.
  func store(_ update: CertificateUpdate, on agent: VirtualAgent) {
    guard let credentials = agent.credentials else { return checker.violation("\(agent.plan.name) has no key") }
    let known = credentials.trusted
    for (file, text) in update.files(trusting: known) {
      credentials.files[file] = text
      guard random.chance(deathsBetweenFiles) else { continue }
      crash(agent)
      return after(random.interval(.zero, .seconds(2))) { [self] in start(agent) }
    }
    do { try credentials.load() } catch { return checker.violation("\(agent.plan.name) has stored nonsense: \(error)") }
    watchExpiry(agent, credentials)
    if let isEnded = update.connectionsToClose(trusting: known) { endStreams(of: agent, whosePeer: isEnded) }
    agent.process?.machine.certificateStored(update, failure: nil, at: moment(agent))
  }

  private func endStreams(of agent: VirtualAgent, whosePeer isRejected: (TLSPeer) -> Bool) {
    for (id, handle) in agent.streams.sorted(by: { $0.key < $1.key }) {
      guard let peer = handle.stream[handle.side].peer, !peer.certificate.isEmpty, isRejected(peer) else { continue }
      release(agent, id, .reset)
      agent.process?.machine.handleDisconnected(id, .local, at: moment(agent))
    }
  }

  /// What the dialer learns of the acceptor, and the acceptor of the dialer.
  func judge(_ dialed: TLSHandshake, from dialer: VirtualAgent, to acceptor: VirtualAgent, with own: VirtualCredentials)
    -> HandshakeOutcome
  {
    if case .dialToJoin(let pins) = dialed {
      let secret = (0..<32).map { _ in UInt8(truncatingIfNeeded: random.next()) }
      let pinned = own.trusted.filter { pins.contains($0.publicKey.fingerprint) }
      let server = own.peer(seenWith: pinned, at: moment(dialer).wall).map { peer in
        var peer = peer
        peer.sessionSecret = secret
        return peer
      }
      return (server, .success(TLSPeer(identity: PeerIdentity(names: []), sessionSecret: secret)))
    }
    guard let theirs = dialer.credentials else { return (.failure(.noCertificate), .failure(.noCertificate)) }
    return (
      own.peer(seenWith: theirs.trusted, at: moment(dialer).wall),
      theirs.peer(seenWith: own.trusted, at: moment(acceptor).wall)
    )
  }
}
