import Base
import Crypto
import Testing

@testable import Joining

/// Agents as far as certificates are concerned: the product's machines, with files in memory and a network that
/// judges handshakes as TLS does. Agents can crash between any two writes, and connections can break.
final class RotationWorld {
  /// One machine. Its files survive `start`, and nothing else does.
  final class Host {
    let name: String
    let role: PeerIdentity.Role
    var address: SocketAddress
    var region = "global"
    var key: PrivateKey
    var files: [CertificateUpdate.File: String] = [:]
    var isUp = true
    var isReadOnly = false
    var canRotate = true
    /// What the agent has loaded from its files.
    var shown: Certificate
    var trusted: [Certificate] = []
    var acceptor: JoinAcceptor?
    var renewal: CertificateRenewal?
    var effects = Effects(seed: 0)
    /// The rule by which it has last ended connections.
    var ended: ((TLSPeer) -> Bool)?
    /// All bytes that have reached it.
    var received: [UInt8] = []

    init(
      _ name: String, _ role: PeerIdentity.Role, _ address: SocketAddress, of authority: ClusterAuthority, at: WallTime
    )
      throws
    {
      self.name = name
      self.role = role
      self.address = address
      key = try PrivateKey.generate()
      shown = try authority.certificate(for: key.publicKey, as: role, addresses: [], at: at)
      files = [.trusted: authority.authority.certificate.pem, .certificate: shown.pem]
      if role == .server { files[.authority] = authority.pem }
    }

    func authority() throws -> ClusterAuthority {
      try ClusterAuthority(pem: #require(files[.authority]), region: region)
    }
    func knownAuthorities() throws -> [Certificate] { try Certificate.all(inPEM: #require(files[.trusted])) }
    func accepts(_ other: Host) -> Bool { trusted.contains(where: other.shown.isSigned) }
  }

  private struct End: Hashable {
    /// Nil for the command.
    let host: String?
    let id: ConnectionID
  }

  var now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1_800_000_000_000_000_000))
  var random: RandomSource
  /// The chance of a crash after each write, and of a break with each message.
  var faultRate = 0.0
  /// A server that it refuses has no leader. If this is nil, every server has one.
  var leader: Host?
  private(set) var crashes = 0
  let first: ClusterAuthority
  private(set) var hosts: [Host] = []
  private var links: [End: End] = [:]
  private var round: OrderRound?
  private var commandEffects = Effects(seed: 0)

  init(servers: Int, clients: Int, seed: UInt64 = 0) throws {
    random = RandomSource(seed: seed)
    first = try ClusterAuthority.create(region: "global", at: now.wall)
    for number in 1...servers { try add("s\(number)", .server, of: first) }
    for number in 0..<clients { try add("c\(number + 1)", .client, of: first) }
  }

  subscript(name: String) -> Host { hosts.filter { $0.name == name }[0] }

  @discardableResult
  func add(_ name: String, _ role: PeerIdentity.Role, of authority: ClusterAuthority) throws -> Host {
    let address = try #require(SocketAddress("10.0.0.\(hosts.count + 1):4647"))
    let host = try Host(name, role, address, of: authority, at: now.wall)
    host.region = authority.region
    hosts.append(host)
    try start(host)
    return host
  }

  // MARK: Agents

  /// Starts the agent from its files, as the daemon does.
  func start(_ host: Host) throws {
    for end in links.keys.filter({ $0.host == host.name }).sorted(by: { $0.id < $1.id }) { cut(end, toldToo: false) }
    host.isUp = true
    host.effects.outbox.removeAll()
    host.shown = try Certificate(pem: #require(host.files[.certificate]))
    host.trusted = try host.knownAuthorities()
    #expect(host.accepts(host), "\(host.name) does not trust its own certificate")
    var signer = CertificateRenewal.Signer.servers(host.trusted, name: host.name, region: host.region)
    if host.role == .server {
      var authority = try host.authority()
      let update = try CertificateUpdate(
        signedBy: authority, stored: authority, key: host.key.publicKey, hosts: [], addresses: [], at: now.wall)
      if update.isNeeded(having: host.shown, trusting: host.trusted, at: now.wall) {
        for (file, text) in update.files(trusting: host.trusted) { host.files[file] = text }
        host.shown = update.certificate
        host.trusted = try host.knownAuthorities()
        authority = try host.authority()
      }
      host.acceptor = JoinAcceptor(authority, founderUses: nil)
      signer = .own(authority, hosts: [], addresses: [])
    }
    host.renewal = CertificateRenewal(host.shown, key: host.key, signedBy: signer, at: now.instant)
  }

  /// Sets the wall clocks, lets a minute pass, and lets every agent do what is due.
  func setClocks(by change: Interval) throws {
    now = Moment(
      instant: now.instant + CertificateRenewal.retryMax,
      wall: WallTime(unixNanoseconds: now.wall.unixNanoseconds + change.nanoseconds))
    try settle()
  }

  private func store(_ update: CertificateUpdate, on host: Host) throws {
    let known = try host.knownAuthorities()
    let failure = host.isReadOnly ? "read-only file system" : nil
    if failure == nil {
      for (file, text) in update.files(trusting: known) {
        host.files[file] = text
        guard random.chance(faultRate) else { continue }
        crashes += 1
        return try start(host)
      }
      host.shown = update.certificate
      host.trusted = try host.knownAuthorities()
      host.ended = update.connectionsToClose(trusting: known) ?? host.ended
    }
    host.renewal?.handleStored(update, failure: failure, at: now.instant, effects: &host.effects)
    host.acceptor?.handleStored(update, failure: failure, effects: &host.effects)
  }

  /// Every client is connected to every server of its region that it and that accept each other.
  private func report(of server: Host, _ query: ServerReport.Query) -> ServerReport {
    var report = ServerReport()
    report.name = server.name
    report.region = server.region
    report.hasLeader = leader.map { $0.isUp && $0.accepts(server) } ?? true
    for host in hosts where host.role == .server {
      var row = ServerReport.Server()
      row.name = host.name
      row.region = host.region
      row.address = "\(host.address)"
      row.isMember = host.region == server.region
      row.isVoter = row.isMember
      row.isAlive = host.isUp
      report.servers.append(row)
    }
    for host in hosts where host.role == .client && host.region == server.region {
      var node = ServerReport.Node()
      node.id = "node-of-" + host.name
      node.name = host.name
      node.isDown = !host.isUp
      node.canRotate = host.canRotate
      node.keyName = host.key.publicKey.name
      report.nodes.append(node)
      guard host.isUp, server.accepts(host), host.accepts(server) else { continue }
      let peer = Self.peer(host, seenBy: server.trusted)
      if query.prompted.contains(peer.keyFingerprint) {
        host.renewal?.check(with: server.address, at: now, effects: &host.effects)
      }
      guard !query.listed.contains(peer.keyFingerprint) else { continue }
      var session = ServerReport.Session()
      session.node = node.id
      session.name = host.name
      session.key = peer.keyFingerprint
      session.authority = peer.authorityFingerprint
      report.sessions.append(session)
    }
    return report
  }

  /// What a handshake with the host proves to somebody who trusts these CAs.
  static func peer(_ host: Host, seenBy trusted: [Certificate]) -> TLSPeer {
    var peer = TLSPeer(identity: host.shown.identity, certificate: host.shown.der)
    peer.keyFingerprint = host.key.publicKey.fingerprint
    peer.authorityFingerprint = trusted.first(where: host.shown.isSigned)?.pin ?? []
    return peer
  }

  // MARK: The command

  /// Carries out one round of orders, a second after the last.
  func give(_ requests: [OrderRequest]) throws -> [OrderAnswer] {
    now = Moment(instant: now.instant + .seconds(1), wall: now.wall)
    round = OrderRound(requests, startingAt: now.instant)
    round?.handleTimeout(at: now.instant, effects: &commandEffects)
    try settle()
    return try #require(round.take()?.answers)
  }

  func survey(on name: String = "s1", without words: [String] = [], before: [String] = []) throws -> RotationList {
    let own = self[name]
    var survey = RotationPreflight(
      try own.authority(), ownAddress: own.address, ownKey: own.key.publicKey, excluded: words, excludedBefore: before,
      at: now.instant)
    while true {
      let answers = try give(survey.requests)
      if let list = try survey.handle(answers, at: now.instant) { return list }
    }
  }

  func begin(_ plan: RotationPlan, _ list: RotationList, on name: String = "s1") throws -> RotationProgress {
    RotationProgress(
      list, from: try self[name].authority(), to: try plan.successor(), retryTimeout: .minutes(1), at: now.instant)
  }

  /// Runs rounds until the rotation has come to this step; nil is its end.
  func run(_ progress: inout RotationProgress, until step: RotationStep? = nil) throws {
    while progress.step != step {
      let answers = try give(progress.requests)
      try progress.handle(answers, at: now.instant)
    }
  }

  // MARK: The network

  /// Runs timers and events, and delivers, until nothing is left to do.
  func settle() throws {
    var isBusy = true
    while isBusy {
      isBusy = deliver(from: nil)
      for host in hosts where host.isUp {
        let servers = hosts.filter { $0.role == .server && $0.region == host.region }.map(\.address)
        host.renewal?.handleTimeout(servers: servers, at: now, effects: &host.effects)
        for event in host.acceptor?.takeEvents() ?? [] {
          isBusy = true
          switch event {
          case .adopt(let authority, let keys): try host.renewal?.adopt(authority, keptKeys: keys, at: now.wall)
          case .report(let id, let query):
            let found = report(of: host, query)
            host.acceptor?.handleReport(id, found, effects: &host.effects)
          // The leader never answers, so a joiner with a token keeps waiting.
          case .record, .store: break
          }
        }
        if let update = host.renewal?.takeUpdate() {
          isBusy = true
          try store(update, on: host)
        }
        if deliver(from: host) { isBusy = true }
      }
    }
  }

  private func deliver(from host: Host?) -> Bool {
    let directives = host?.effects.outbox.directives ?? commandEffects.outbox.directives
    let arena = host?.effects.outbox.arena ?? commandEffects.outbox.arena
    if let host { host.effects.outbox.removeAll() } else { commandEffects.outbox.removeAll() }
    var target: SocketAddress?
    for directive in directives {
      switch directive {
      case .connect(_, let address, _): target = address
      case .secure(let id, .dialToJoin(let pins), _, _): connect(End(host: host?.name, id: id), to: target, pins: pins)
      case .send(let id, let range): pass(Array(arena[range]), from: End(host: host?.name, id: id))
      case .sendLarge(let id, let bytes): pass(bytes, from: End(host: host?.name, id: id))
      case .close(let id), .abort(let id): cut(End(host: host?.name, id: id), toldToo: false)
      default: Issue.record("unexpected \(directive)")
      }
    }
    return !directives.isEmpty
  }

  private func connect(_ dialer: End, to address: SocketAddress?, pins: [[UInt8]]) {
    guard let server = hosts.first(where: { $0.address == address && $0.isUp }) else { return tell(dialer, .refused) }
    let pinned = server.trusted.filter { pins.contains($0.pin) && $0.isCurrent(at: now.wall) }
    var peer = Self.peer(server, seenBy: pinned)
    guard !peer.authorityFingerprint.isEmpty, server.shown.isCurrent(at: now.wall) else {
      return tell(dialer, .tls(.untrusted("not pinned"), peer: server.address))
    }
    peer.sessionSecret = Array("\(random.next())".utf8)
    let accepted = End(host: server.name, id: server.effects.outbox.makeConnectionID())
    links[dialer] = accepted
    links[accepted] = dialer
    server.acceptor?.handleAccepted(
      accepted.id, from: self[dialer.host ?? "s1"].address, sessionSecret: peer.sessionSecret, at: now.instant,
      effects: &server.effects)
    guard let host = dialer.host.map({ self[$0] }) else {
      round?.handleSecured(dialer.id, peer, effects: &commandEffects)
      return
    }
    host.renewal?.drive(at: now, &host.effects) { $0.handleSecured(dialer.id, peer, at: now.instant, effects: &$1) }
  }

  private func pass(_ bytes: [UInt8], from sender: End) {
    guard let end = links[sender] else { return }
    guard !random.chance(faultRate / 4) else { return cut(sender, toldToo: true) }
    guard let host = end.host.map({ self[$0] }) else {
      round?.handleReceived(end.id, bytes.bytes, effects: &commandEffects)
      return
    }
    host.received += bytes
    host.acceptor?.handleReceived(end.id, bytes.bytes, in: JoinAcceptor.Cluster(), at: now, effects: &host.effects)
    host.renewal?.drive(at: now, &host.effects) {
      $0.handleReceived(end.id, bytes.bytes, at: now.instant, effects: &$1)
    }
  }

  private func cut(_ end: End, toldToo: Bool) {
    guard let other = links.removeValue(forKey: end) else { return }
    links[other] = nil
    tell(other, .reset)
    if toldToo { tell(end, .reset) }
  }

  private func tell(_ end: End, _ reason: StreamEnd) {
    guard let host = end.host.map({ self[$0] }) else {
      round?.handleDisconnected(end.id, reason)
      return
    }
    host.acceptor?.handleDisconnected(end.id)
    host.renewal?.drive(at: now, &host.effects) { $0.handleDisconnected(end.id, reason, at: now.instant, effects: &$1) }
  }
}
