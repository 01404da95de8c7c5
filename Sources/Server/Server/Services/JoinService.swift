import ACL
import ACLRecords
import Base
import Diagnostics
import Joining
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Serves joining hosts: counts the uses of join tokens, checks key bans, and describes the other servers. Uses and
/// bans are variables, which every release of Nomad since 1.4 replicates.
public enum JoinService {
  /// The end of the error of `Nomadd.UseJoinToken` when other hosts have taken all uses.
  public static let usedUp = RPCErrorCode.joinTokenUsedUp.rawValue

  /// Whether a reply of `Nomadd.UseJoinToken` says that the use is recorded. If not, another host was faster, and the
  /// call can be retried.
  public static func isRecorded(_ reply: [UInt8]) -> Bool { reply.bytes.text(at: "Result") == "ok" }

  /// The variable of the default namespace that revokes the group's token with this `Terms.name`.
  public static func revocationPath(ofToken name: String) -> String {
    OwnTables.joinTokenUses.key("\(name)/revoked").name
  }

  /// Handles `Nomadd.UseJoinToken`. A token with N uses has N numbered variable paths. A host claims a free one by
  /// creating it with check-and-set; a host whose key already has one succeeds again.
  static func record(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let use = try request.decoded(as: UseJoinTokenRequest.self).use
    // The hosts of a group come and go for years, so nothing is stored for them.
    if use.uses == 0, use.role == PeerIdentity.Role.client.rawValue {
      guard core.replica.state.variable(ScopedName(revocationPath(ofToken: use.token), in: "default")) == nil else {
        throw RequestError.refused(usedUp)
      }
      return core.respond(request.caller, &effects) { Fields.write(into: &$0) { $0.derived("Result", "ok") } }
    }
    guard (1...255).contains(use.uses) else { throw RequestError.invalid("a join token has 1 to 255 uses") }
    // A replication token is written before the check-and-set, so no pending use may take the slot that looks free.
    if use.newRegion != nil {
      if core.deferIfWritePending(request, until: [.accessRules, .joinToken(use.token)], &effects) { return }
    }
    // Hosts that join at the same time start their search at different slots, so that they rarely conflict.
    let first = Int(use.key.prefix(4), radix: 16)?.magnitude ?? 0
    var free: ScopedName?
    for offset in 0..<use.uses {
      let id = "\(use.token)/\((Int(first) + offset) % use.uses + 1)"
      let name = OwnTables.joinTokenUses.key(id)
      guard core.replica.state.variable(name) != nil else {
        free = free ?? name
        continue
      }
      // A use that cannot be read counts as another host's.
      guard (try? OwnTables.joinTokenUses.row(id, in: core.replica.state))?["key"] == use.key else { continue }
      if let region = use.newRegion { try makeReplicationToken(for: region, &core, &effects) }
      return core.respond(request.caller, &effects) { Fields.write(into: &$0) { $0.derived("Result", "ok") } }
    }
    guard let free else { throw RequestError.refused(usedUp) }
    if let region = use.newRegion { try makeReplicationToken(for: region, &core, &effects) }
    var body: [UInt8] = []
    Fields.write(into: &body) { field in
      field.derived("Op", VariableOperation.checkedSet.rawValue)
      field.group("Var") { field in
        field.derived("Items", ["address": use.address, "key": use.key, "name": use.name, "role": use.role])
        field.derived("Namespace", free.namespace)
        field.derived("Path", free.name)
      }
    }
    let write = StateQuery(leaderWriteOptions: body, core)
    try VariableService(query: write).apply(for: request.caller, &core, &effects)
    core.recordChange(to: [.joinToken(use.token)])
  }

  /// Proposes a dedicated replication token for a new federated region, so that replacing the initial management token
  /// does not stop replication. The token precedes the join token's use in the log, so it exists when the call returns.
  private static func makeReplicationToken(for region: NewRegion, _ core: inout ServerCore, _ effects: inout Effects)
    throws(RequestError)
  {
    guard ACLAuthority.isLocalRegion(core), RecordID<ACLToken>(region.replicationToken) != nil else {
      throw .invalid("only the authoritative region makes replication tokens, and their secrets are UUIDs")
    }
    guard core.replica.state.access.token(secret: region.replicationToken) == nil else { return }
    var token = ACLToken()
    token.accessorID = effects.random.uuid()
    token.secretID = region.replicationToken
    token.name = replicationTokenPrefix + region.name.prefix(128)
    token.type = ACLToken.management
    token.isGlobal = true
    token.createTime = GoTime(core.now.wall)
    token.hash = token.computedHash
    core.proposeInternal(ACLToken.storage.upsert.entry(ACLUpsert([token])), &effects)
    core.recordChange(to: [.accessRules])
  }

  private static let replicationTokenPrefix = "Replication to region "

  /// The sorted names of the regions that have received a replication token through `init --federate-with`.
  public static func replicatingRegions(in state: borrowing StateStore) -> [String] {
    let tokens = state.access.tokens.filter { $0.name.hasPrefix(replicationTokenPrefix) }
    return Set(tokens.map { String($0.name.dropFirst(replicationTokenPrefix.count)) }).sorted()
  }

  /// The name of the token that `nomadd rotate-ca` makes in place of the one that follows from a secret.
  public static let successorTokenName: String = "Servers' management token"

  /// The management tokens that do not expire, in order of preference for a server's `management.token` file: oldest
  /// first, with that successor before all others and replication tokens last. O(tokens).
  public static func managementTokens(in state: borrowing StateStore) -> [ManagementToken] {
    func rank(_ token: ACLToken) -> (Int, WallTime) {
      (
        token.name == successorTokenName ? 0 : token.name.hasPrefix(replicationTokenPrefix) ? 2 : 1,
        token.createTime.wall
      )
    }
    return state.access.tokens.filter { $0.isManagement && $0.expiry == nil }.sorted { rank($0) < rank($1) }
      .map { ManagementToken(secret: $0.secretID, isGlobal: $0.isGlobal) }
  }

  /// The variable that bans the key with this `PublicKey.name`.
  static func ban(of key: String) -> ScopedName { OwnTables.bans.key(key) }

  /// Refuses a variable that looks like a ban and would ban nothing.
  static func checkBan(_ key: ScopedName) throws(RequestError) {
    let root = ban(of: "")
    guard key.namespace == root.namespace else {
      throw .invalid(
        "a ban takes effect only in the namespace \(root.namespace.quoted); add -namespace \(root.namespace)")
    }
    let name = key.name.utf8.dropFirst(root.name.utf8.count)
    guard name.count == 16, name.allSatisfy("0123456789abcdef".utf8.contains) else {
      throw .invalid("\(key.name.quoted) bans nothing; the name of a key is 16 hexadecimal digits in lower case")
    }
  }
}

extension ServerMachine {
  /// Asks the leader to record the use of a join token. Answered by `.answered`.
  ///
  /// Only servers may call the method, and local calls are those of the HTTP API. So this call always goes over a
  /// connection, even when this server leads.
  public mutating func recordTokenUse(_ id: LocalCallID, _ use: TokenUse, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    guard let leader = core.region.raft.leader.flatMap({ SocketAddress($0.address) }) else {
      return core.events.append(.answered(id, .failure(RPCErrorMessage("the region has no leader"))))
    }
    var request = UseJoinTokenRequest(use: use)
    request.options.region = core.configuration.region.name
    core.call(.nomaddUseJoinToken, to: leader, within: .seconds(7), request.packed, &effects) { server, answer, _ in
      switch answer {
      case .reply(let bytes): server.core.events.append(.answered(id, .success(bytes)))
      case .refused(let text), .none(let text):
        server.core.events.append(.answered(id, .failure(RPCErrorMessage(text))))
      }
    }
    processEvents(&effects)
  }

  /// A valid management token, if this server's state is current and has no token with this secret.
  public func managementToken(replacing secret: String) -> String? {
    guard core.region.isEstablished || core.region.raft.leader != nil && core.region.raft.hasCaughtUp,
      core.replica.state.access.token(secret: secret) == nil
    else { return nil }
    return JoinService.managementTokens(in: core.replica.state).first?.secret
  }

  /// The view of the cluster with which `JoinAcceptor` answers hosts that run `nomadd join`.
  public var clusterForJoiners: JoinAcceptor.Cluster {
    let own = core.configuration.region
    let state = core.replica.state
    let others = core.region.directory.localAlive.filter { $0.id != own.id && !$0.isWitness }
    var cluster = JoinAcceptor.Cluster()
    cluster.serverID = own.id
    cluster.datacenter = own.datacenter
    cluster.bootstrapExpect = core.region.raft.configuration.isEmpty ? own.bootstrapExpect : 0
    cluster.gossipKey = core.region.membership.gossip.cipher?.keys.first ?? []
    cluster.gossipAddresses = [own.gossipAdvertise] + others.map(\.gossipAddress)
    let verified = core.region.serversForClients.compactMap { SocketAddress($0.rpcAdvertiseAddress) }
    cluster.rpcAddresses = [own.rpcAdvertise] + verified.filter { $0 != own.rpcAdvertise }
    let isCurrent = core.region.isEstablished || core.region.raft.leader != nil && core.region.raft.hasCaughtUp
    cluster.details = detailsForJoiners(isCurrent: isCurrent)
    cluster.isPresent = presenceForJoiners(isCurrent: isCurrent)
    cluster.isServerHost = { [directory = core.region.directory, members = core.region.raft.configuration] host in
      directory.hasServer(at: host) || members.servers.contains { SocketAddress($0.address)?.host == host }
    }
    cluster.isBanned = { isCurrent ? state.variable(JoinService.ban(of: $0)) != nil : nil }
    return cluster
  }

  private func detailsForJoiners(isCurrent: Bool) -> () -> RegionDetails? {
    let servers = core.region.raft.configuration.servers
    if servers.isEmpty, core.configuration.region.hasFormed { return { nil } }
    var details = RegionDetails()
    details.hasLeader = isCurrent
    details.stateCluster = core.replica.state.cluster?.clusterID ?? ""
    details.raftCluster = core.region.raft.cluster ?? ""
    details.serverID = core.configuration.region.id
    details.serverName = core.configuration.region.serverName
    details.members = servers.map { AgentIdentity(id: $0.id, address: $0.address) }
    for entry in core.region.directory.localAlive {
      details.addressesByName[Overview.Cluster.name(entry.gossipName, in: entry.region)] = "\(entry.address)"
    }
    details.expectedServers = core.region.expectedServers
    details.privateNetwork = core.configuration.privateNetwork?.description ?? ""
    details.clientsAwaitedUntil = core.configuration.clientsAwaitedUntil?.unixSeconds ?? 0
    if !ACLAuthority.isLocalRegion(core) {
      details.authoritativeRegion = core.configuration.acl.authoritativeRegion
      details.replicationToken = core.configuration.acl.replicationToken
    }
    // The suspension after a restore ends by itself, and the servers that join meanwhile need a token afterwards.
    let isSuspended = core.replicationSuspension.map { $0 != .restored } ?? false
    // Unauthenticated peers can make a server run this function, so the tokens are read lazily, only for an
    // authenticated joiner.
    return { [details, state = core.replica.state, network = core.configuration.privateNetwork] in
      var details = details
      if let network, isCurrent, network.room(in: state) == .full { details.newNodeRefusal = network.refusalWhenFull }
      let valid = JoinService.managementTokens(in: state).filter { !(isSuspended && $0.isGlobal) }
      details.managementTokens = Array(valid.prefix(RegionDetails.tokensMax))
      return details
    }
  }

  /// Returns a function that tells whether an agent has finished joining: a server is in the Raft configuration, or a
  /// client is connected and ready. `isCurrent` says that this server leads or has caught up with the leader.
  private func presenceForJoiners(isCurrent: Bool) -> (AgentIdentity) -> Bool {
    let own = core.configuration.region
    let alive = core.region.directory.all.filter { $0.status == .alive }
    let local = Set(core.region.directory.localAlive.map(\.gossipName))
    let members = core.region.raft.configuration
    let reached = Set(alive.map(\.address).filter(core.region.hasReached))
    return { [state = core.replica.state, clients = core.clients] agent in
      if let entry = alive.first(where: { $0.id == agent.id && "\($0.address)" == agent.address }) {
        if entry.region != own.name { return true }
        guard local.contains(entry.gossipName) else { return false }
        // Without a leader no server can be added to Raft, so it is enough that this server has reached the new one.
        // Gossip does not show that, because it also lists a server that can only dial out.
        return isCurrent ? members.server(id: entry.raftID)?.address == agent.address : reached.contains(entry.address)
      }
      guard agent.address.isEmpty, let id = try? NodeID(agent.id), let node = state.node(id) else { return false }
      let isSameHost =
        (agent.httpAddress.isEmpty || agent.httpAddress == node.httpAddress)
        && (agent.bootID.isEmpty || agent.bootID == node.attribute(NodeIDTaken.bootAttribute) ?? agent.bootID)
      return isSameHost && clients.session(of: id) != nil && node.status == Node.ready
    }
  }
}

struct UseJoinTokenRequest: Record {
  var use = TokenUse()
  var options = QueryOptions()

  mutating func declare(_ field: inout Fields) {
    field("Use", &use)
    field.embed(&options)
  }
}
