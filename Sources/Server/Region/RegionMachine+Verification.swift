import Base
import Raft
import Wire

/// Which program has last answered at a server's RPC address.
public enum ServerProgram: Sendable {
  case nomad, nomadd
}

/// The identity that the server at one RPC address has reported over TLS.
struct ServerProbe: Sendable {
  /// The last answer, which is kept while the server is down.
  private(set) var identity: ServerIdentity?
  /// The last query was answered, by a server that is not leaving.
  private(set) var isAnswering = false
  /// Nil before the first query.
  var askedAt: Instant?
  var isPending = false

  /// The time between queries while gossip and the last answer disagree.
  static let intervalMin = Interval.seconds(1)
  /// The time between queries otherwise. Forged gossip can also hide that a server has changed.
  static let intervalMax = Interval.seconds(30)

  /// `answer` is nil when no server answered.
  mutating func recordReply(_ answer: ServerIdentity?) {
    isPending = false
    // A Nomad server sends no ID. A nomadd server sends its ID, and omits its address only while it is leaving.
    isAnswering = answer.map { $0.id.isEmpty || !$0.address.isEmpty } ?? false
    if isAnswering { identity = answer }
  }

  /// `gossiped` are the live members that gossip shows at this address.
  func isDue(gossiped: [ServerEntry], at now: Instant) -> Bool {
    guard let askedAt else { return true }
    return !isPending && now - askedAt >= (agrees(with: gossiped) ? Self.intervalMax : Self.intervalMin)
  }

  /// Whether a request of Raft's to this address has failed since the last query.
  func predatesFailure(of raft: borrowing RaftNode, at address: SocketAddress) -> Bool {
    let members = raft.configuration
    return raft.contacts.contains { id, contact in
      contact.failedAt ?? .start > askedAt ?? .start && members.server(id: id)?.address == "\(address)"
    }
  }

  private func agrees(with gossiped: [ServerEntry]) -> Bool {
    guard isAnswering, let identity else { return gossiped.isEmpty }
    if let entry = identity.entry { return gossiped == [entry] }
    return gossiped.count == 1 && gossiped.allSatisfy { identity.id == ($0.isNomad ? "" : $0.raftID) }
  }

  /// The server as it describes itself; nil unless it has answered here. A relay passes TLS through, but the server
  /// behind it names its own address. `gossiped` supplies what the answer lacks.
  func entry(of server: RaftServer, gossiped: ServerEntry?) -> ServerEntry? {
    guard let identity else { return nil }
    // A Nomad server reports no identity. Raft checks the sender of its replies instead.
    if identity.id.isEmpty { return gossiped }
    guard identity.address == server.address, identity.id == server.id || server.id == server.address else {
      return nil
    }
    guard var entry = identity.entry else { return gossiped?.isNomad == false ? gossiped : nil }
    if isAnswering { return entry }
    guard let gossiped else { return nil }
    entry.status = gossiped.status
    return entry
  }
}

/// Any holder of the gossip key can announce any member, with any tags and status. So with TLS, gossip only prompts a
/// query to the server, and the server's response determines votes, leadership and the addresses that Raft and clients
/// use.
extension RegionMachine {
  /// Servers of the Raft configuration are always asked. This bounds the queries about other members.
  static let probedNonPeersMax = 16

  /// Without TLS an answer proves no more than gossip does.
  var verifiesServers: Bool { raft.handshake != nil }

  /// The identity that this server reports in its reply to `Status.RaftStats`.
  public var identity: ServerIdentity {
    var identity = ServerIdentity(
      id: configuration.raftID, address: isLeaving ? "" : "\(configuration.raftAddress)", cluster: raft.cluster ?? "",
      configurationIndex: raft.committedConfigurationIndex)
    guard verifiesServers else { return identity }
    identity.gossipName = configuration.gossipName
    identity.gossipAddress = "\(configuration.gossipAdvertise)"
    for (key, value) in ServerEntry.tags(of: configuration, announcement).sorted(by: { $0.key < $1.key }) {
      identity.tags[key] = value
    }
    return identity
  }

  /// The program that has last answered over TLS at this address of the region; nil if none has.
  public func program(at address: SocketAddress) -> ServerProgram? {
    if verifiesServers, address == configuration.raftAddress { return .nomadd }
    return probes[address]?.identity.map { $0.id.isEmpty ? .nomad : .nomadd }
  }

  /// Whether this server has dialed the RPC address and got an answer, since Raft last failed there. Needs TLS.
  public func hasReached(_ address: SocketAddress) -> Bool {
    guard let probe = probes[address] else { return false }
    return probe.isAnswering && !probe.isPending && !probe.predatesFailure(of: raft, at: address)
  }

  /// The entry that a server has confirmed over TLS at its address, or nil if it has not. Without TLS, the entry from
  /// gossip.
  func verifiedEntry(of server: RaftServer) -> ServerEntry? {
    guard verifiesServers else { return gossipedEntry(of: server) }
    if server.id == configuration.raftID { return directory[configuration.gossipName] }
    return SocketAddress(server.address).flatMap { probes[$0]?.entry(of: server, gossiped: gossipedEntry(of: server)) }
  }

  /// Finds the member by its ID, whichever server had its address before.
  func gossipedEntry(of server: RaftServer) -> ServerEntry? {
    let own = directory.local.filter { $0.raftID == server.id }
    return own.first { $0.status == .alive } ?? own.first
      ?? directory.local.first { "\($0.address)" == server.address }
  }

  /// Asks the servers of the Raft configuration, the addresses to which gossip says they have moved, and the members
  /// that it shows as Nomad's, or all members while there is no leader to verify them. Needs no deadline of its own,
  /// because gossip's timers call it often enough.
  mutating func probeServers() {
    probedAt = now.instant
    guard verifiesServers else { return probes.removeAll() }
    let configured = raft.configuration.servers.compactMap { SocketAddress($0.address) }
    let nonPeers = directory.local.filter {
      $0.status != .left && !configured.contains($0.address)
        && ($0.isNomad || raft.leader == nil || raft.configuration.server(id: $0.raftID) != nil)
    }
    let known = Set(configured + nonPeers.map(\.address))
    probes = probes.filter { known.contains($0.key) }
    // Failed members are not asked: a server of another region could claim such an address and pass the TLS check.
    let alive = nonPeers.filter { $0.status == .alive }.prefix(Self.probedNonPeersMax).map(\.address)
    for address in configured + alive where address != configuration.raftAddress {
      var probe = probes[address] ?? ServerProbe()
      // Raft does not try again after an election, so only a query shows that a server which missed it is back.
      if raft.leader != nil, !probe.isPending, probe.predatesFailure(of: raft, at: address) { probe.askedAt = nil }
      guard probe.isDue(gossiped: directory.localAlive.filter { $0.address == address }, at: now.instant) else {
        continue
      }
      probe.askedAt = now.instant
      probe.isPending = true
      probes[address] = probe
      queries.append(
        RegionQuery(
          purpose: .probe(address), method: .statusRaftStats, address: address, timeout: MembershipVerification.timeout,
          body: EncodedFields().packed))
    }
  }

  mutating func handleProbe(_ answer: PeerResponse, at address: SocketAddress, _ effects: inout Effects) {
    guard let before = probes[address] else { return }
    var probe = before
    switch answer {
    case .reply(let bytes): probe.recordReply(try? ServerIdentity(decoding: bytes.bytes))
    case .refused, .none: probe.recordReply(nil)
    }
    probes[address] = probe
    guard probe.identity != before.identity || probe.isAnswering != before.isAnswering else { return }
    checkIdentities(&effects)
    updateLeaderPriority()
  }
}
