import Base
import Raft
import Wire

/// Explains why there is no leader, or reports health if there is one. Needs no quorum.
public struct QuorumReport: Hashable, Sendable {
  /// One server's line in the report.
  public struct Server: Hashable, Sendable {
    /// The server's name as shown to operators.
    public var name: String
    /// The server's ID in Raft's configuration.
    public var id: String
    /// The server's Raft address, as `ip:port`.
    public var address: String
    /// Gossip status, or `unknown` for a Raft peer that gossip does not show.
    public var status: String
    /// Whether the server counts in elections and for commits.
    public var isVoter: Bool
    /// The server's `bootstrap_expect`.
    public var expect: Int
    /// Remarks on the server, such as its problems; empty if there are none.
    public var note: String
    /// Whether the server is reachable according to Raft, or else according to gossip.
    public var isReachable = false
    /// The server answers, but stores nothing: its disk hangs, or the leader's entries do not reach it.
    public var isStalled = false
  }

  /// Raft address, empty when none is known.
  public var leader: String
  /// Our current Raft term.
  public var term: UInt64
  /// Our own `bootstrap_expect`, or less after the region was made smaller.
  public var expected: Int
  /// Alive servers of the region, this one included.
  public var present: Int
  /// Number of voters in the Raft configuration.
  public var voters: Int
  /// Number of voters that make a quorum; 0 while there is no configuration.
  public var needed: Int
  /// One line for each server that the report covers.
  public var servers: [Server]
  /// The state of the quorum, in one sentence.
  var situation: String
  /// Further sentences on problems, each after a space.
  public var remarks = ""
  /// Why there is no cluster yet, as a clause; empty once there is a configuration.
  public var obstacle = ""
  /// Whether `obstacle` says only that too few servers are present.
  public var lacksOnlyServers = false
  /// What the operator can do; empty when nothing is needed.
  public var remedy: String

  /// The state of the quorum in words.
  public var summary: String { situation + remarks }

  /// Says so if the servers that are missing may be here under another `region`: they are listed, or wait as well.
  fileprivate mutating func addOtherRegions(in directory: ServerDirectory, listed: [SocketAddress]) {
    let strangers = directory.all.filter { server in
      server.status == .alive && server.region != directory.ownRegion
        && (server.cluster.isEmpty || listed.contains(server.gossipAddress))
    }
    guard !strangers.isEmpty else { return }
    let names = strangers.prefix(8).map { "\($0.gossipAddress.host) in region \($0.region.quoted)" }
    remarks +=
      " Servers of other regions answer, and do not count for \(directory.ownRegion.quoted): "
      + names.joined(separator: ", ") + "."
    remedy = "If they are meant to be one cluster, give all the same region and restart them. " + remedy
  }
}

extension RegionMachine {
  static let staleSoleVoterSummary =
    "This server's data is from a time when it was alone, and its cluster has grown since."
  static let staleSoleVoterRemedy =
    "It takes the state of the other servers as soon as they have a leader. If they are too few for that, use "
    + "'nomadd operator raft recover' on one of them, and then 'nomadd join' here."

  /// Built anew on each read, from what this server knows by itself.
  public var quorumReport: QuorumReport {
    let configuration = raft.configuration
    let alive = directory.localAlive
    let reachable = configuration.servers.filter { $0.isVoter && isReachable($0) }
    var report = QuorumReport(
      leader: raft.leader?.address ?? "", term: raft.term.value, expected: reduced(self.configuration.bootstrapExpect),
      present: alive.count, voters: configuration.voterCount, needed: configuration.isEmpty ? 0 : configuration.quorum,
      servers: reportedServers, situation: "", remedy: "")
    let storing = reachable.count - report.servers.count { $0.isVoter && $0.isReachable && $0.isStalled }
    if let leader = raft.leader {
      report.situation = "The leader is \(leader.address)."
      if leaderState?.isFallbackLeader ?? false {
        report.situation = "The leader is \(leader.address), a witness, because no other voter answers."
        report.remedy = "Start another voter."
      }
    } else if raft.isStaleSoleVoter {
      report.situation = Self.staleSoleVoterSummary
      report.remedy = Self.staleSoleVoterRemedy
    } else if configuration.isEmpty {
      let opening = lacksClusterData ? "This server lacks its cluster's data" : "There is no cluster yet"
      report.obstacle = bootstrapText
      report.situation = "\(opening): \(report.obstacle)."
      if case .tooFew = bootstrap.bootstrapStatus { report.lacksOnlyServers = true }
      // For a server that has met nobody, the silent address may be a slip.
      let isAlone = bootstrap.bootstrapStatus == .notJoined || directory.all.count == 1
      if let failure = joins.failure(among: unreachedAddresses, includingUnreachable: isAlone) {
        report.remarks += " Joining fails: \(failure)."
      }
      for note in notesOnStrangers { report.remarks += " " + note }
      report.remedy = bootstrapRemedy
      if let conflict = addressConflict {
        if bootstrap.bootstrapStatus != .ready { report.remarks += " The servers cannot meet: \(conflict)." }
        report.remedy =
          "Give each server an address at which the others reach it, with --advertise or with advertise.serf and "
          + "advertise.rpc, and restart it. A host name there may lead to loopback by /etc/hosts."
      }
      if report.lacksOnlyServers || bootstrap.bootstrapStatus == .waitsForLeader {
        report.addOtherRegions(in: directory, listed: joins.loop.listed)
      }
    } else if reachable.count < configuration.quorum {
      let missing = configuration.servers.filter { !reachable.contains($0) && $0.isVoter }.map(\.address)
      report.situation =
        "There is no quorum: \(reachable.count) of \(configuration.voterCount) voters are reachable, "
        + "\(configuration.quorum) are needed; missing: \(missing.joined(separator: ", "))."
      report.remedy = "Start enough of the missing servers that \(configuration.quorum) voters are reachable."
      if configuration.servers.contains(where: isReplaced) {
        report.remedy +=
          " A server that lost its data cannot vote; if a majority did, use 'nomadd operator raft recover'. Compare "
          + "its -dry-run on all servers first, because a damaged one may have later entries than this one."
      } else {
        report.remedy +=
          " If they have new addresses, give those to 'nomad server join'. If they have a leader without this server, "
          + "as after a 'nomadd rotate-ca', run 'nomadd join' here. If they are gone for good, use "
          + "'nomadd operator raft recover'."
      }
    } else if storing < configuration.quorum {
      report.situation =
        "There is no quorum: \(storing) of \(configuration.voterCount) voters can store writes, "
        + "\(configuration.quorum) are needed."
    } else {
      report.situation =
        "An election is under way (term \(raft.term)); \(reachable.count) of "
        + "\(configuration.voterCount) voters are reachable."
    }
    addProblems(to: &report)
    return report
  }

  /// Whether this server knows that its cluster has formed, although it has no log.
  public var lacksClusterData: Bool { configuration.hasFormed || bootstrap.bootstrapStatus == .metCluster }

  /// Whether a live server with another ID now has this server's address, as after the loss of a data directory.
  private func isReplaced(_ server: RaftServer) -> Bool {
    server.id != server.address
      && directory.localAlive.contains { "\($0.address)" == server.address && $0.raftID != server.id }
  }

  /// How long a Raft reply counts as recent.
  static let recentContactWindow = Interval.seconds(10)

  /// Raft takes precedence over gossip: a refused connection is known at once, and gossip needs up to 45 s to call a
  /// silent server failed.
  func isReachable(_ server: RaftServer) -> Bool {
    if server.id == configuration.raftID { return true }
    if isReplaced(server) || unresponsiveServers.contains(server.id) { return false }
    // A vote waits for the disk, so a server with a hanging disk seems silent in an election.
    if serversWithHangingDisks.contains(server.id) { return true }
    let contact = raft.contacts[server.id] ?? RaftContact()
    let answered = contact.answeredAt ?? .start
    let failed = contact.failedAt ?? .start
    if failed > answered, now.instant - failed < Self.recentContactWindow {
      guard let leader = raft.leader else { return false }
      return leader.address == server.address || SocketAddress(server.address).map(hasReached) == true
    }
    if answered > .start, now.instant - answered < Self.recentContactWindow { return true }
    return directory.localAlive.contains { "\($0.address)" == server.address }
  }

  /// A note for a server that gossip shows alive but Raft cannot reach; empty otherwise.
  func raftNote(_ id: String) -> String {
    if unresponsiveServers.contains(id) { return "does not answer the leader over Raft" }
    guard raft.leader == nil, let contact = raft.contacts[id], let failed = contact.failedAt,
      failed > contact.answeredAt ?? .start, now.instant - failed < Self.recentContactWindow
    else { return "" }
    return "does not answer over Raft (the RPC port of its gossip address, usually 4647)"
  }

  private var bootstrapRemedy: String {
    switch bootstrap.bootstrapStatus {
    case .tooFew: "Start the other servers, and join them to this cluster with retry_join or nomad server join."
    case .conflicting: "Give all servers of the region the same bootstrap_expect and restart those that differ."
    case .tooManyOutside, .notJoined:
      "A host that refuses the connection counts for \(Int(JoinAddresses.refusalGracePeriod.seconds)) seconds, a "
        + "silent one until it answers. Start those servers, or correct retry_join. If you know that no cluster runs "
        + "there, run 'nomad server bootstrap' against this server."
    case .metCluster: Self.metClusterRemedy
    case .joinsCluster(let name):
      "If this lasts, that cluster has no leader. 'nomad operator quorum' on \(name) says how to recover it."
    case .waitsForLeader where configuration.hasFormed:
      "If other servers have a leader, run 'nomadd join' here with a token of theirs. If a majority has lost or "
        + "damaged its data, stop them all, compare 'nomadd operator raft recover -dry-run' on each, damaged or not, "
        + "and recover the one with the highest term and index. "
        + "If no data is left, run 'nomadd rebuild' on an empty host."
    case .waitsForLeader: "Set bootstrap_expect, or join a cluster that has a leader."
    case .ready where !bootstrap.failureReasons.isEmpty:
      "If this lasts, check that the servers reach each other's RPC port at the addresses that 'nomad server members' "
        + "shows. --advertise chooses another."
    case .leftToPeer, .ready, .finished: ""
    }
  }

  private var reportedServers: [QuorumReport.Server] {
    var list = directory.local.map { entry in
      QuorumReport.Server(
        name: entry.gossipName, id: entry.id, address: "\(entry.address)", status: entry.status.rawValue,
        isVoter: raft.configuration.server(id: entry.raftID)?.isVoter ?? false, expect: entry.expect,
        note: bootstrap.failureReasons[entry.raftID] ?? note(about: entry))
    }
    list += directory.inOtherCluster.map { entry in
      QuorumReport.Server(
        name: entry.gossipName, id: entry.id, address: "\(entry.address)", status: entry.status.rawValue,
        isVoter: false, expect: entry.expect, note: "belongs to another cluster")
    }
    for server in raft.configuration.servers where !list.contains(where: { $0.address == server.address }) {
      // A server that has moved is already listed, and only a leader can give Raft the new address.
      if directory.localAlive.contains(where: { $0.raftID == server.id }) { continue }
      list.append(
        QuorumReport.Server(
          name: "(unknown)", id: server.id, address: server.address, status: "unknown", isVoter: server.isVoter,
          expect: 0, note: "a Raft peer that gossip does not show"))
    }
    let stalled = raft.stalledServers(at: now.instant) + serversWithHangingDisks
    for (position, server) in list.enumerated() where server.status != "left" {
      let member = raft.configuration.servers.first { $0.address == server.address }
      if let member, stalled.contains(member.id) {
        list[position].isStalled = true
        list[position].note = (server.note.isEmpty ? "" : server.note + "; ") + "stores no writes"
      }
      list[position].isReachable = member.map(isReachable) ?? directory.localAlive.contains { $0.id == server.id }
    }
    return list
  }

  /// The status line for the service manager: this server's role, or why there is no leader.
  public var statusText: String {
    let alive = directory.localAlive.count
    if raft.role == .leader { return "leader of region \(configuration.name), \(alive) servers alive" }
    if let leader = raft.leader { return "following \(leader.address), \(alive) servers alive" }
    return quorumReport.summary
  }

  /// Emits `.status` if the text has changed. Making the text costs more than serving a heartbeat, so it is made only
  /// when one of its inputs has changed.
  public mutating func reportStatus() {
    let udpChanges = membership.gossip.statistics.udpReachabilityChanges
    guard status.isStale || udpChanges != status.udpReachabilityChanges else { return }
    status.udpReachabilityChanges = udpChanges
    status.isStale = false
    let text = statusText
    guard text != status.text else { return }
    status.text = text
    events.append(.status(text))
  }
}

/// The status that was last reported to the service manager and the log.
struct Status: Sendable {
  var text = ""
  /// Something that the text depends on has changed.
  var isStale = true
  var bootstrap: BootstrapMachine.BootstrapStatus?
  /// The value of `GossipStatistics.udpReachabilityChanges` when the text was made.
  var udpReachabilityChanges: UInt64 = 0
}
