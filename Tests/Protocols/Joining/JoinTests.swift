import Base
import Crypto
import Testing

@testable import Joining

private let start = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1_800_000_000_000_000_000))

private func later(_ time: Interval) -> Moment {
  Moment(instant: .start + time, wall: WallTime(unixNanoseconds: start.wall.unixNanoseconds + time.nanoseconds))
}

extension Effects {
  /// The bytes that were sent since the last call.
  fileprivate mutating func takeSent() -> [UInt8] {
    defer { outbox.removeAll() }
    var sent: [UInt8] = []
    for case .send(_, let range) in outbox.directives { sent += outbox.arena[range] }
    return sent
  }

  fileprivate var dialed: ConnectionID? {
    outbox.directives.lazy.compactMap { if case .connect(let id, _, _) = $0 { id } else { nil } }.last
  }
}

/// One server, and the shell between it and joiners.
private struct Bench {
  static let address = SocketAddress("10.0.0.1:4647")!
  static let joiner = SocketAddress("10.0.0.9:50000")!

  let authority: ClusterAuthority
  var acceptor: JoinAcceptor
  var cluster = JoinAcceptor.Cluster()
  var effects = Effects(seed: 1)
  var now = start
  var stored: [TokenUse] = []
  var leaderSays = JoinAcceptor.Outcome.recorded

  init(_ authority: ClusterAuthority? = nil, founderUses: [TokenUse]? = [], boundUses: [TokenUse] = []) throws {
    self.authority = try authority ?? .create(region: "global", at: start.wall)
    acceptor = JoinAcceptor(self.authority, founderUses: founderUses, boundUses: boundUses)
    cluster.serverID = "one"
    cluster.rpcAddresses = [Self.address, SocketAddress("10.0.0.2:4647")!]
    cluster.gossipKey = Array(repeating: 7, count: 32)
  }

  func token(_ role: PeerIdentity.Role, uses: UInt8 = 1, beforeQuorum: Bool = true) throws -> JoinToken {
    try authority.token(
      for: role, uses: uses, until: later(.hours(1)).wall, beforeQuorum: beforeQuorum, addresses: ["10.0.0.1"])
  }

  /// What the server answers to these bytes in a session with this secret.
  mutating func answer(to bytes: [UInt8], session: UInt8 = 1) -> [UInt8] {
    let id = effects.outbox.makeConnectionID()
    acceptor.handleAccepted(id, from: Self.joiner, sessionSecret: [session], at: now.instant, effects: &effects)
    for byte in bytes { acceptor.handleReceived(id, [byte].bytes, in: cluster, at: now, effects: &effects) }
    for event in acceptor.takeEvents() {
      if case .store(_, let uses) = event { stored = uses }
      let outcome = if case .record = event { leaderSays } else { JoinAcceptor.Outcome.recorded }
      acceptor.handleRecorded(id, outcome, in: cluster, at: now, effects: &effects)
    }
    return effects.takeSent()
  }

  /// One exchange. The two ends are in different sessions if somebody sits between them.
  mutating func ask(
    _ credential: JoinDialer.Credential, key: PrivateKey? = nil, isRelayed: Bool = false,
    for purpose: JoinDialer.Purpose = .admission,
    tampering: (inout [UInt8]) -> Void = { _ in }
  ) throws -> JoinDialer {
    var own = Effects(seed: 2)
    var dialer = JoinDialer(
      with: credential, key: try key ?? .generate(), name: "n", region: nil, servers: [Self.address], for: purpose,
      at: now.instant, effects: &own)
    let id = try #require(own.dialed)
    var peer = TLSPeer(identity: PeerIdentity(.server, of: "global"), sessionSecret: [1])
    peer.authorityFingerprint = authority.pin
    dialer.handleSecured(id, peer, at: now.instant, effects: &own)
    var reply = answer(to: own.takeSent(), session: isRelayed ? 2 : 1)
    tampering(&reply)
    dialer.handleReceived(id, reply.bytes, at: now.instant, effects: &own)
    return dialer
  }
}

extension JoinDialer {
  fileprivate var grant: JoinGrant? { try? outcome?.get() }
  fileprivate var refusal: String { if case .failure(let failure) = outcome { failure.description } else { "" } }
}

@Suite struct JoinTokenTests {
  @Test func `a token is read as it was written`() throws {
    let token = try Bench().token(.client)
    #expect(try JoinToken(token.text) == token)
    #expect(token.text.hasPrefix("nj1.c.") && token.text.count == 6 + 82 + 9)
    #expect(!"\(token)".contains(token.text.dropFirst(6).prefix(10)))
  }

  @Test func `an entry of retry_join at the end keeps its spaces, commas and at signs`() throws {
    var token = try Bench().token(.client)
    for addresses in [["exec=/bin/ssh a@b list"], ["a", "b:1", "provider=hcloud label_selector=a=b,c"]] {
      token.addresses = addresses
      #expect(try JoinToken(" " + token.text.prefix(30) + "\n" + token.text.dropFirst(30) + "\n") == token)
    }
  }

  /// Each character in turn is changed. Either the form is refused, or the pin is another, or the server refuses.
  @Test func `no changed token admits anybody`() throws {
    var bench = try Bench()
    let token = try bench.token(.client)
    let text = Array(token.text)
    for position in 0..<88 {
      var changed = text
      changed[position] = position == 4 ? "s" : text[position] == "B" ? "C" : "B"
      guard let other = try? JoinToken(String(changed)), other.pin == token.pin else { continue }
      #expect(try bench.ask(.token(other)).refusal.contains("not valid"), "\(position)")
    }
    #expect(bench.stored.isEmpty)
  }
}

@Suite struct SecretExchangeTests {
  private let secret = ClusterSecret.server(Array(0..<32))

  private func bench() throws -> Bench { try Bench(secret.authority(region: "global", at: start.wall)) }

  @Test func `a client with a secret waits until the server knows the bans and the private network`() throws {
    var bench = try bench()
    bench.cluster.isBanned = { _ in nil }
    bench.cluster.guessesNetwork = true
    #expect(try bench.ask(.token(secret.clientToken(at: start.wall))).outcome == nil)
    bench.cluster.isBanned = { _ in false }
    bench.acceptor.handleChange(in: bench.cluster, at: start, effects: &bench.effects)
    #expect(bench.acceptor.takeEvents().isEmpty && bench.acceptor.hasWaitingClients)
    bench.cluster.guessesNetwork = false
    bench.acceptor.handleChange(in: bench.cluster, at: start, effects: &bench.effects)
    #expect(bench.acceptor.takeEvents().count == 1 && !bench.acceptor.hasWaitingClients)
  }

  @Test func `a client that has waited in vain is sent to the other servers`() throws {
    var bench = try bench()
    bench.cluster.isBanned = { _ in nil }
    _ = try bench.ask(.token(secret.clientToken(at: start.wall)))
    bench.acceptor.handleTimeout(at: start.instant + JoinAcceptor.leaderTimeout, effects: &bench.effects)
    var frame = JoinFrame()
    let sent = bench.effects.takeSent()
    let reply = try frame.add(sent.bytes, of: JoinReply.self)
    #expect(reply?.isTemporary == true && reply?.others == ["10.0.0.2:4647"] && !bench.acceptor.hasWaitingClients)
  }

  /// Each case is whether the client has the secret, whether its key is banned, and whether it gets a certificate.
  @Test(arguments: [(true, false, true), (true, true, false), (false, false, false)])
  func `a client that was off for four months enrols again with its secret`(has: Bool, isBanned: Bool, gets: Bool)
    throws
  {
    var bench = try bench()
    let key = try PrivateKey.generate()
    let old = try bench.authority.certificate(for: key.publicKey, as: .client, addresses: [], at: start.wall)
    bench.now = later(.hours(24 * 120))
    bench.cluster.isBanned = { isBanned && $0 == key.publicKey.name }
    let signer = CertificateRenewal.Signer.servers(bench.authority.trusted, name: "n", region: "global")
    var renewal = CertificateRenewal(old, key: key, signedBy: signer, at: bench.now.instant)
    if has { renewal.secretToken = try secret.clientToken(at: bench.now.wall) }
    var own = Effects(seed: 2)
    renewal.handleTimeout(servers: [Bench.address], at: bench.now, effects: &own)
    let (id, now) = (try #require(own.dialed), bench.now)
    var peer = TLSPeer(identity: PeerIdentity(.server, of: "global"), sessionSecret: [1])
    peer.authorityFingerprint = bench.authority.pin
    renewal.drive(at: now, &own) { $0.handleSecured(id, peer, at: now.instant, effects: &$1) }
    let reply = bench.answer(to: own.takeSent())
    renewal.drive(at: now, &own) { $0.handleReceived(id, reply.bytes, at: now.instant, effects: &$1) }
    #expect(renewal.takeUpdate()?.certificate.publicKey == (gets ? key.publicKey : nil))
  }
}

@Suite struct JoinExchangeTests {
  @Test func `a join token for a client gives a certificate for its role and address, and no secret`() throws {
    var bench = try Bench()
    let grant = try #require(try bench.ask(.token(bench.token(.client))).grant)
    let certificate = try Certificate(der: grant.certificate)
    #expect(certificate.dnsNames == ["client.global.nomad", "localhost"])
    #expect(certificate.addresses.contains(Bench.joiner.host) && certificate.isRenewable)
    #expect(grant.authorityKey.isEmpty && grant.gossipKey.isEmpty)
  }

  @Test func `a server of the former CA cannot choose the connections that outlast a rotation`() throws {
    var former = try Bench()
    var next = try Bench()
    let key = try PrivateKey.generate()
    let certificate = try next.authority.certificate(for: key.publicKey, as: .client, addresses: [], at: start.wall)
    let both = former.authority.trusted + next.authority.trusted
    let credential = JoinDialer.Credential.prompted(certificate, trusting: both, failure: "")
    let granted = try next.ask(credential, key: key).grant
    var copy = try #require(granted)
    copy.serverKeys = [[1]]
    let forged = JoinFrame.wrapping(JoinReply(grant: copy))
    let dialer = try former.ask(credential, key: key, tampering: { reply in reply = forged })
    #expect(dialer.refusal.contains("it drops the CA"))
  }

  @Test func `a joining host takes no CA that a rotation would keep`() throws {
    let foreign = try CertificateAuthority.create(from: start.wall, for: .hours(1)).certificate
    for role in [PeerIdentity.Role.client, .server] {
      var bench = try Bench()
      let key = try PrivateKey.generate()
      let credential = JoinDialer.Credential.token(try bench.token(role))
      let granted = try bench.ask(credential, key: key).grant
      var copy = try #require(granted)
      if role == .server { copy.authorityKey += foreign.pem } else { copy.trusted = [copy.authority, foreign.der] }
      let forged = JoinFrame.wrapping(JoinReply(grant: copy))
      let dialer = try bench.ask(credential, key: key, tampering: { reply in reply = forged })
      #expect(dialer.refusal.contains("not a cluster's"))
    }
  }

  @Test func `a banned key cannot repeat its use of a token`() throws {
    var bench = try Bench()
    let key = try PrivateKey.generate()
    let token = try bench.token(.client)
    bench.cluster.isBanned = { _ in nil }
    #expect(try bench.ask(.token(token), key: key).grant != nil)
    bench.cluster.isBanned = { $0 == key.publicKey.name }
    #expect(try bench.ask(.token(token), key: key).refusal.contains("is banned"))
  }

  @Test func `a client that comes from a server's address gets no certificate for that address`() throws {
    var bench = try Bench()
    bench.cluster.isServerHost = { $0 == Bench.joiner.host }
    let grant = try #require(try bench.ask(.token(bench.token(.client))).grant)
    #expect(try !Certificate(der: grant.certificate).addresses.contains(Bench.joiner.host))
  }

  @Test func `a join token for a server gives the keys, and never an order to found a cluster`() throws {
    var bench = try Bench()
    bench.cluster.bootstrapExpect = 1
    let grant = try #require(try bench.ask(.token(bench.token(.server))).grant)
    #expect(grant.authorityKey == bench.authority.pem && grant.gossipKey == bench.cluster.gossipKey)
    #expect(grant.bootstrapExpect == 0)
  }

  @Test func `only a server is told the region's tokens and members`() throws {
    var bench = try Bench()
    var details = RegionDetails()
    details.stateCluster = "cluster"
    details.replicationToken = "secret"
    details.managementTokens = [ManagementToken(secret: "secret", isGlobal: true)]
    bench.cluster.details = { details }
    #expect(try bench.ask(.token(bench.token(.server))).grant?.details == details)
    let forClient = try #require(try bench.ask(.token(bench.token(.client))).grant)
    #expect(forClient.details.stateCluster == "cluster" && forClient.packed.firstRange(of: "secret".utf8) == nil)
  }

  @Test func `a server without the log admits nobody, and spends no use`() throws {
    var bench = try Bench()
    bench.cluster.details = { nil }
    #expect(try bench.ask(.token(bench.token(.server))).outcome == nil)
    #expect(bench.stored.isEmpty)
  }

  @Test func `a server's own token needs no leader, and confirms only an agent that is there`() throws {
    var bench = try Bench()
    bench.leaderSays = .failed("No cluster leader")
    bench.cluster.isPresent = { $0.id == "here" }
    let own = JoinDialer.Credential.token(try bench.token(.server, uses: 0, beforeQuorum: false))
    #expect(try bench.ask(own, for: .confirmation(of: AgentIdentity(id: "here"))).grant != nil)
    #expect(try bench.ask(own, for: .confirmation(of: AgentIdentity(id: "away"))).grant == nil)
    #expect(try bench.ask(.token(bench.token(.client, uses: 0))).isRefused)
  }

  @Test func `a plain request has no field that older servers would leave out of the proof`() {
    let packed = JoinRequest(name: "n").packed
    #expect(packed.firstRange(of: "Awaited".utf8) == nil && packed.firstRange(of: "NewRegion".utf8) == nil)
  }

  @Test func `uses are counted across a restart, and a lost answer costs none`() throws {
    var bench = try Bench()
    let (token, key) = (try bench.token(.server, uses: 2), try PrivateKey.generate())
    #expect(try bench.ask(.token(token), key: key).grant != nil)
    #expect(try bench.ask(.token(token), key: key).grant != nil)
    bench = try Bench(bench.authority, founderUses: bench.stored)
    #expect(try bench.ask(.token(token)).grant != nil)
    #expect(try bench.ask(.token(token)).refusal.contains("already been used 2 times"))
  }

  @Test func `only the first server takes a token from before the quorum`() throws {
    var bench = try Bench(founderUses: nil)
    let dialer = try bench.ask(.token(bench.token(.client)))
    #expect(dialer.outcome == nil && dialer.server == bench.cluster.rpcAddresses[1])
  }

  @Test func `a token that is bound to a server is counted there without a leader, and refused elsewhere`() throws {
    var bench = try Bench(founderUses: nil)
    bench.leaderSays = .failed("the region has no leader")
    let token = try bench.authority.token(
      for: .server, uses: 1, until: later(.hours(1)).wall, beforeQuorum: false, addresses: ["10.0.0.1"], boundTo: "one")
    #expect(try bench.ask(.token(token)).grant != nil)
    bench = try Bench(bench.authority, founderUses: nil, boundUses: bench.stored)
    #expect(try bench.ask(.token(token)).refusal.contains("already been used"))
    var other = try Bench(bench.authority)
    other.cluster.serverID = "two"
    #expect(try other.ask(.token(token)).refusal.contains("not valid"))
  }

  @Test func `the leader decides about every later token, also on the first server`() throws {
    var bench = try Bench()
    let token = try bench.token(.client, beforeQuorum: false)
    #expect(try bench.ask(.token(token)).grant != nil)
    bench.leaderSays = .usedUp
    #expect(try bench.ask(.token(token)).refusal.contains("already been used"))
    bench.leaderSays = .failed("No cluster leader")
    #expect(try bench.ask(.token(token)).outcome == nil)
    #expect(bench.stored.isEmpty)
  }

  @Test func `an expired token is refused with both times`() throws {
    var bench = try Bench()
    bench.now = later(.hours(1))
    #expect(try bench.ask(.token(bench.token(.client))).refusal.contains("expired at 2027-01-15T09:00:00Z"))
  }

  @Test func `a token of another region is refused`() throws {
    let first = try Bench()
    var other = try Bench(ClusterAuthority(first.authority.authority, region: "west"))
    #expect(try other.ask(.token(first.token(.client))).refusal.contains("not valid"))
  }

  @Test func `a proof that is passed on by a thief of a server's key is worthless`() throws {
    var bench = try Bench()
    #expect(try bench.ask(.token(bench.token(.server)), isRelayed: true).refusal.contains("not valid"))
    #expect(bench.stored.isEmpty)
  }

  @Test func `a grant of another CA is not taken`() throws {
    var (bench, other) = (try Bench(), try Bench())
    let foreign = try #require(try other.ask(.token(other.token(.server))).grant)
    let dialer = try bench.ask(.token(bench.token(.server))) { $0 = JoinFrame.wrapping(JoinReply(grant: foreign)) }
    #expect(dialer.refusal.contains("another CA"))
  }

  @Test func `nothing is sent to a peer that is no server, and the secret to nobody`() throws {
    let token = try Bench().token(.client)
    for role in [PeerIdentity.Role.client, .server] {
      var effects = Effects(seed: 0)
      var dialer = JoinDialer(
        with: .token(token), key: try .generate(), name: "n", region: nil, servers: [Bench.address], at: .start,
        effects: &effects)
      let id = try #require(effects.dialed)
      #expect(effects.takeSent().isEmpty)
      dialer.handleSecured(id, TLSPeer(identity: PeerIdentity(role, of: "global")), at: .start, effects: &effects)
      let sent = effects.takeSent()
      #expect(sent.isEmpty == (role == .client) && !sent.contains(token.secret))
    }
  }

  @Test func `a joiner that reaches nobody gives up`() throws {
    var effects = Effects(seed: 0)
    var dialer = JoinDialer(
      with: .token(try Bench().token(.client)), key: try .generate(), name: "n", region: nil, servers: [Bench.address],
      at: .start, effects: &effects)
    var now = Instant.start
    while let deadline = dialer.deadline, now < .start + .minutes(1) {
      now = deadline
      dialer.handleTimeout(at: now, effects: &effects)
    }
    #expect(dialer.refusal.hasPrefix("10.0.0.1:4647: it does not answer") && now < .start + .seconds(20))
  }

  @Test func `strangers are bounded in size, time and number`() throws {
    var bench = try Bench()
    #expect(!bench.answer(to: [0, 0, 0x20, 0]).isEmpty)
    var random = RandomSource(seed: 3)
    for _ in 0..<200 {
      #expect(
        !bench.answer(to: [0, 0, 0, 24] + (0..<24).map { _ in UInt8.random(in: 0...255, using: &random) }).isEmpty)
    }
    let ids = (0...JoinAcceptor.connectionsPerAddressMax).map { _ in bench.effects.outbox.makeConnectionID() }
    for id in ids {
      bench.acceptor.handleAccepted(id, from: Bench.joiner, sessionSecret: [], at: .start, effects: &bench.effects)
    }
    #expect(ids.count(where: bench.acceptor.owns) == JoinAcceptor.connectionsPerAddressMax)
    #expect(bench.acceptor.deadline == .start + JoinAcceptor.requestTimeout)
    bench.acceptor.handleTimeout(at: .start + JoinAcceptor.requestTimeout, effects: &bench.effects)
    #expect(bench.acceptor.deadline == nil && bench.stored.isEmpty)
  }
}

@Suite struct RenewalTests {
  private func issued(by bench: Bench, as role: PeerIdentity.Role = .client, to key: PrivateKey) throws
    -> JoinDialer.Credential
  {
    .certificate(
      try bench.authority.certificate(for: key.publicKey, as: role, addresses: [], at: start.wall),
      authority: bench.authority.authority.certificate)
  }

  @Test(arguments: [(8, true), (30, true), (104, true), (105, false)])
  func `a certificate is renewed until 90 days after its end`(day: Int, isRenewed: Bool) throws {
    var bench = try Bench()
    let key = try PrivateKey.generate()
    bench.now = later(.hours(24) * day)
    let dialer = try bench.ask(issued(by: bench, to: key), key: key)
    #expect((dialer.grant != nil) == isRenewed, "\(dialer.refusal)")
    if let grant = dialer.grant { #expect(try !Certificate(der: grant.certificate).isDue(at: bench.now.wall)) }
  }

  @Test func `renewal needs the key, the CA, the role and no ban`() throws {
    var bench = try Bench()
    let key = try PrivateKey.generate()
    #expect(try bench.ask(issued(by: bench, to: key)).refusal.contains("not that of this client"))
    #expect(try bench.ask(issued(by: bench, to: key), key: key, isRelayed: true).refusal.contains("not that of"))
    #expect(try bench.ask(issued(by: bench, as: .cli, to: key), key: key).refusal.contains("not that of"))
    #expect(try bench.ask(issued(by: Bench(), to: key), key: key).refusal.contains("not one of this cluster"))
    bench.cluster.isBanned = { $0 == key.publicKey.name }
    #expect(try bench.ask(issued(by: bench, to: key), key: key).refusal.contains("is banned"))
  }

  @Test func `a server signs itself anew at half of the life, and again if that cannot be stored`() throws {
    let (authority, key) = (try Bench().authority, try PrivateKey.generate())
    let old = try authority.certificate(for: key.publicKey, as: .server, addresses: [], at: start.wall)
    var renewal = CertificateRenewal(old, key: key, signedBy: .own(authority, hosts: [], addresses: []), at: .start)
    var effects = Effects(seed: 0)
    func look(after time: Interval) -> CertificateUpdate? {
      renewal.handleTimeout(servers: [], at: later(time), effects: &effects)
      return renewal.takeUpdate()
    }
    #expect(look(after: .hours(6 * 24)) == nil)
    let week = Interval.hours(7 * 24)
    let first = try #require(look(after: week))
    renewal.handleStored(first, failure: "read-only", at: .start + week, effects: &effects)
    let second = try #require(look(after: week + CertificateRenewal.retryMin))
    renewal.handleStored(second, failure: nil, at: .start + week, effects: &effects)
    #expect(look(after: week + .hours(1)) == nil && second.certificate.publicKey == key.publicKey)
  }

  @Test(arguments: [Int64(-400), 400])
  func `a certificate from a wrong clock is replaced as soon as the clock is seen to be set`(days: Int64) throws {
    let authority = try Bench().authority
    let key = try PrivateKey.generate()
    let wrong = Moment(instant: .start, wall: later(.hours(500 * 24)).wall)
    let old = try authority.certificate(for: key.publicKey, as: .server, addresses: [], at: wrong.wall)
    var renewal = CertificateRenewal(old, key: key, signedBy: .own(authority, hosts: [], addresses: []), at: .start)
    var effects = Effects(seed: 0)
    renewal.handleTimeout(servers: [], at: wrong, effects: &effects)
    #expect(renewal.takeUpdate() == nil)
    let right = Moment(instant: .start + .seconds(1), wall: later(.hours((500 + days) * 24)).wall)
    renewal.handleTimeout(servers: [], at: right, effects: &effects)
    #expect(renewal.takeUpdate()?.certificate.isCurrent(at: right.wall) == true)
  }
}
