import Base
import Membership
import Raft
import Wire

/// Identity checks. A server is identified by its ID whatever its address, and a cluster by its ID whatever its
/// members.
extension RegionMachine {
  /// The most identity conflicts that are logged in the life of a process.
  static let identityConflictsMax = 64

  /// The build that this server announces: see `ServerDirectory.build`.
  public var build: String { announcement.build }

  /// ID of the cluster that this server belongs to, once there is one. Raft's cluster ID outlasts the restore of
  /// another cluster's backup; clusters that Nomad bootstrapped only have the ID in their state.
  public var cluster: String? { (mixesClusters ? nil : raft.cluster) ?? replicatedSettings.cluster }

  /// A bug that only tests inject: cluster IDs are not compared.
  var mixesClusters: Bool { configuration.testOverrides.plantedBug == .clustersMix }

  /// Updates this server's gossip tags if the `Announcement` has changed.
  mutating func announce(_ effects: inout Effects) {
    let build = configuration.testOverrides.isNomad ? self.build : directory.build(atLeast: configuration.build)
    let wanted = Announcement(
      cluster: cluster ?? announcement.cluster, build: build,
      isFounder: announcement.isFounder || configuration.isFounder(of: raft.configuration), expiries: expiries,
      replicationProblem: replicationProblem, metCluster: raft.isPristine ? bootstrap.metCluster : "",
      areClientsSilent: leaderState?.areClientsSilent ?? false)
    guard wanted != announcement else { return }
    if build != self.build {
      effects.log.log(.info, "nomad", "announcing the build of the region's Nomad servers", ["build": build])
    }
    announcement = wanted
    do throws(TagError) {
      try membership.setTags(ServerEntry.tags(of: configuration, wanted), at: now.instant, effects: &effects)
    } catch {
      effects.log.log(.warn, "nomad", "cannot update this server's gossip tags", ["reason": "\(error)"])
    }
  }

  /// Tells the other servers which credentials of this server are about to expire, as `ServerEntry.expiries`. Gossip
  /// carries the list, so that it is known without a leader too.
  public mutating func announce(expiries: String, effects: inout Effects) {
    self.expiries = expiries
    announce(&effects)
  }

  /// Tells the other servers whether this leader misses most of its clients, so that each can say so in its status.
  public mutating func announce(areClientsSilent: Bool, effects: inout Effects) {
    leaderState?.areClientsSilent = areClientsSilent
    announce(&effects)
  }

  /// Whether the leader has announced that most clients have fallen silent together.
  public var areClientsSilent: Bool {
    directory.localAlive.contains { $0.areClientsSilent && "\($0.address)" == raft.leader?.address }
  }

  /// Recomputes which servers belong to this cluster and their addresses, and updates Raft and the clients' server
  /// list.
  mutating func checkIdentities(_ effects: inout Effects) {
    queryNomadVoters()
    directory.exclude(Set(directory.all.filter(isOfAnotherCluster).map(\.gossipName)))
    directory.reserve(raft.configuration.servers.compactMap { SocketAddress($0.address) })
    probeServers()
    let alive = directory.localAlive
    raft.stateCluster = replicatedSettings.cluster
    raft.movedServers = movedServers(alive)
    raft.members = Set(alive.filter(acceptsRaftFrom).map(\.address))
    listServersForClients()
    announce(&effects)
    pruneFormerNames(&effects)
    warnAboutDuplicateIDs(alive, &effects)
    warnAboutClusters(&effects)
  }

  // MARK: Clusters

  private func raftServer(_ entry: ServerEntry) -> RaftServer? {
    raft.configuration.server(id: entry.raftID) ?? raft.configuration.server(id: "\(entry.address)")
  }

  private func isOfAnotherCluster(_ entry: ServerEntry) -> Bool {
    // A voter has our log, whatever its tag says: after a restore, servers adopt the backup's ID one after the other.
    guard !mixesClusters, entry.region == configuration.name, entry.raftID != configuration.raftID,
      raftServer(entry)?.isVoter != true
    else { return false }
    if let cluster, !entry.cluster.isEmpty { return entry.cluster != cluster }
    // A Nomad server is in another cluster if it shares no voter with us. That can be judged only once this server is
    // in its own Raft configuration; before that, it is still replaying outdated ones.
    guard let voters = nomadVoters[entry.id]?.addresses, !voters.isEmpty,
      raft.configuration.server(id: configuration.raftID) != nil
    else { return false }
    return !voters.contains { raft.configuration.server(address: $0) != nil }
  }

  /// Whether Raft accepts requests from this server, which may not be in any Raft configuration yet.
  private func acceptsRaftFrom(_ entry: ServerEntry) -> Bool {
    if mixesClusters || cluster == nil || raftServer(entry) != nil { return true }
    return entry.isNomad ? !hasPendingVoterQuery(entry) : !entry.cluster.isEmpty
  }

  /// The servers to advertise to clients. Only Raft peers qualify: any other server cannot serve clients, and would
  /// stop their tasks if it belonged to another cluster. Witnesses are left out, unless there are only witnesses.
  private var entriesForClients: [ServerEntry] {
    let members =
      verifiesServers && !raft.configuration.isEmpty
      ? raft.configuration.servers.compactMap(entryForClients).sorted { $0.gossipName < $1.gossipName }
      : directory.localAlive.filter { mixesClusters || raft.configuration.isEmpty || raftServer($0) != nil }
    let full = members.filter { !$0.isWitness }
    return full.isEmpty ? members : full
  }

  /// A voter that has not confirmed its identity over TLS is listed as gossip shows it. An unconfirmed non-voter is
  /// left out, because forged gossip is enough to add one.
  private func entryForClients(_ server: RaftServer) -> ServerEntry? {
    let current = RaftServer(id: server.id, address: raft.movedServers[server.id] ?? server.address)
    guard let entry = verifiedEntry(of: current) ?? (server.isVoter ? gossipedEntry(of: server) : nil) else {
      return nil
    }
    return entry.status == .alive && raftServer(entry) != nil ? entry : nil
  }

  private mutating func listServersForClients() {
    var seen: Set<SocketAddress> = []
    let list = entriesForClients.filter { seen.insert($0.clientAddress).inserted }
      .map { ServerInfo(rpcAdvertiseAddress: "\($0.clientAddress)", datacenter: $0.datacenter) }
    guard list != serversForClients else { return }
    serversForClients = list
    events.append(.serversChanged)
  }

  /// On a leader, the addresses of `serversForClients` whose servers are not known to store its log.
  public func serversNotFollowing(at now: Instant) -> [SocketAddress] {
    let silent = raft.unresponsiveServers(at: now)
    let following = raft.peers(at: now).filter { $0.matchIndex > 0 && !silent.contains($0.id) }.map(\.id)
    return entriesForClients.filter { entry in
      entry.raftID != configuration.raftID && !following.contains { $0 == raftServer(entry)?.id }
    }
    .map(\.clientAddress)
  }

  private mutating func warnAboutClusters(_ effects: inout Effects) {
    for entry in directory.inOtherCluster where entry.status == .alive {
      warnThrottled(
        "server \(entry.gossipName) (\(entry.address)) belongs to another cluster of region \"\(configuration.name)\" "
          + "and is kept out of this one; both go on unchanged. If it was meant to join, check on it that 'nomad job "
          + "status' lists nothing that you need, and start it with a new data directory and the bootstrap_expect of "
          + "the others", &effects)
    }
    let established = directory.localAlive.filter { !$0.cluster.isEmpty }
    let clusters = Set(established.map(\.cluster)).sorted()
    // A new server that sees several clusters cannot know which one it should join.
    seesMultipleClusters = clusters.count > 1 && raft.isPristine
    guard seesMultipleClusters else { return }
    let names = clusters.map { cluster in
      "\(cluster) (\(established.filter { $0.cluster == cluster }.map(\.gossipName).joined(separator: ", ")))"
    }
    warnThrottled(
      "region \"\(configuration.name)\" has more than one established cluster: \(names.joined(separator: " and ")); "
        + "this server waits until only one is left: name servers of one of them only in retry_join", &effects)
  }

  // MARK: Nomad servers

  /// The voters in a Nomad server's cluster. They are queried over RPC, because no gossip tag of Nomad names the
  /// cluster.
  struct NomadVoters: Sendable {
    /// Nil while the query is pending; empty if the server has no cluster or gave no usable response.
    var addresses: [String]?
  }

  /// `members` without those that the leader must not add yet. A Nomad server takes entries from every leader that adds
  /// it, and a Nomad leader of another cluster adds every server that it sees.
  func withoutDeferred(_ members: [ServerEntry]) -> [ServerEntry] {
    let defersNomad =
      directory.localAlive.contains(where: hasPendingVoterQuery)
      || directory.inOtherCluster.contains { $0.isNomad && $0.status == .alive }
    return defersNomad ? members.filter { !$0.isNomad || raftServer($0) != nil } : members
  }

  private func hasPendingVoterQuery(_ entry: ServerEntry) -> Bool {
    nomadVoters[entry.id].map { $0.addresses == nil } ?? false
  }

  private mutating func queryNomadVoters() {
    guard !raft.isPristine || configuration.bootstrapExpect == 1 else { return }
    let nonPeers = directory.all.filter {
      $0.isNomad && $0.status == .alive && $0.region == configuration.name && $0.raftID != configuration.raftID
        && raftServer($0) == nil
    }
    let ids = Set(nonPeers.map(\.id))
    nomadVoters = nomadVoters.filter { ids.contains($0.key) }
    for entry in nonPeers where nomadVoters[entry.id] == nil {
      // Each answer calls this function again, so the other members get their turn.
      guard nomadVoters.values.count(where: { $0.addresses == nil }) < Self.probedNonPeersMax else { return }
      nomadVoters[entry.id] = NomadVoters()
      queryRaftConfiguration(at: entry.address, .voters(of: entry.id))
    }
  }

  mutating func handleVoters(_ answer: PeerResponse, of id: String, _ effects: inout Effects) {
    guard nomadVoters[id] != nil else { return }
    nomadVoters[id]?.addresses = answer.raftServers?.filter(\.isVoter).map(\.address) ?? []
    directoryChanged(&effects)
  }

  /// Requests a server's Raft configuration. Read the response with `PeerResponse.raftServers`.
  mutating func queryRaftConfiguration(at address: SocketAddress, _ purpose: RegionQuery.Purpose) {
    var body: [UInt8] = []
    QueryOptions(region: configuration.name, allowStale: true).pack(into: &body)
    queries.append(
      RegionQuery(
        purpose: purpose, method: .operatorRaftGetConfiguration, address: address, timeout: .seconds(1), body: body))
  }

  // MARK: Servers

  /// Prunes this server's former gossip names. A host that was renamed would otherwise be listed under its old name for
  /// three days.
  private mutating func pruneFormerNames(_ effects: inout Effects) {
    for entry in directory.local where entry.id == configuration.id && entry.gossipName != configuration.gossipName {
      let isGone =
        entry.status == .alive ? entry.gossipAddress == configuration.gossipAdvertise : entry.status == .failed
      if isGone { _ = membership.forceLeave(entry.gossipName, prune: true, at: now.instant, effects: &effects) }
    }
  }

  private mutating func warnAboutDuplicateIDs(_ alive: [ServerEntry], _ effects: inout Effects) {
    var byID: [String: ServerEntry] = [:]
    for entry in alive where entry.id != "unknown" {
      guard let other = byID.updateValue(entry, forKey: entry.id), other.gossipAddress != entry.gossipAddress else {
        continue
      }
      warnThrottled(
        "two servers have the node ID \(entry.id): \(other.gossipName) (\(other.gossipAddress)) and "
          + "\(entry.gossipName) (\(entry.gossipAddress)). If the host has a new name and address, nothing needs to "
          + "be done. If both are running, a data directory was copied: start the copy, which 'nomad operator raft "
          + "list-peers' does not list, with a new one. Until then neither is changed in Raft", &effects)
    }
  }

  /// Logs each distinct text once, as an error.
  mutating func warnThrottled(_ text: String, _ effects: inout Effects) {
    // Names of other members are part of the text, so the number is limited.
    guard throttledWarnings.identities.count < Self.identityConflictsMax,
      throttledWarnings.identities.insert(text).inserted
    else { return }
    effects.log.log(.error, "nomad", text)
  }

  /// Servers of the configuration that gossip shows alive at another address, except those whose ID two members claim.
  /// Raft sends its requests there, so with TLS the server must have confirmed the address.
  private func movedServers(_ alive: [ServerEntry]) -> [String: String] {
    var moved: [String: String] = [:]
    for server in raft.configuration.servers where server.id != configuration.raftID {
      let claimants = alive.filter { $0.raftID == server.id }
      guard claimants.count == 1, let entry = claimants.first, "\(entry.address)" != server.address else { continue }
      guard !verifiesServers || probes[entry.address]?.isAnswering == true,
        verifiedEntry(of: RaftServer(id: server.id, address: "\(entry.address)")) != nil
      else { continue }
      moved[server.id] = "\(entry.address)"
    }
    return moved
  }
}

extension PeerResponse {
  /// The servers in a reply of `Operator.RaftGetConfiguration`; nil if there is no readable list.
  var raftServers: [RaftServer]? {
    guard case .reply(let bytes) = self, let reply = try? RaftConfigurationReply(decoding: bytes.bytes),
      (1...RaftWire.serversMax).contains(reply.servers.count)
    else { return nil }
    return reply.servers.map {
      RaftServer(id: $0.peer.id, address: $0.peer.address, suffrage: $0.isVoter ? .voter : .nonvoter)
    }
  }
}
