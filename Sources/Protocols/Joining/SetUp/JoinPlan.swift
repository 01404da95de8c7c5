import Base
import Crypto

/// The decisions of `nomadd join`.
///
/// Addresses, keys and certificates come from the grant. A server's data and a node's identity are kept if the cluster
/// knows them, and are otherwise set aside whole. No step stops a task or touches a volume.
public enum JoinPlan {
  /// The steps that make the host a member. Throws if it must not join.
  public static func steps(_ host: HostState, _ answers: JoinAnswers) throws -> [SetUpStep] {
    let grant = answers.received.grant
    var steps = try check(host, answers) + [.useRegion(grant.region)]
    if !host.hasDatacenter { steps.append(.useDatacenter(grant.datacenter)) }
    steps.append(.usePrivateNetwork(grant.details.privateNetwork))
    guard let server = host.server else { return try steps + clientSteps(host, answers) }
    return try steps + serverSteps(host, server, answers)
  }

  /// Throws if joining would lose what the operator probably wants to keep. Returns the notes on a smaller risk.
  static func check(_ host: HostState, _ answers: JoinAnswers) throws -> [SetUpStep] {
    let grant = answers.received.grant
    let details = grant.details
    let authoritative = details.authoritativeRegion.isEmpty ? grant.region : details.authoritativeRegion
    if let server = host.server, server.hasCommitted, server.authoritativeRegion == authoritative, !host.isRegionGiven,
      let own = host.certifiedRegion, own != grant.region
    {
      throw JoinFailure(
        "this is a server of the region \(own.quoted), and the token is of \(grant.region.quoted). To connect the two "
          + "regions again, give the token to `nomadd init --federate-with` here. To give up this server's state and "
          + "move it, repeat this command with --region \(grant.region.shellQuoted)")
    }
    if let address = answers.namesake {
      throw JoinFailure(
        "the running server at \(address) has the name \(host.name.quoted) too; repeat this command with --name and "
          + "a name of this host's own, or switch that server off if this one is to replace it")
    }

    guard !answers.isPresent, !host.abandonsTasks, let client = host.client, client.hasAllocations,
      !client.cluster.isEmpty, client.cluster != details.stateCluster
    else { return [] }
    // An insecure cluster that is being secured has no CA yet, and its servers report no cluster ID without a leader.
    if host.trusted.isEmpty, details.stateCluster.isEmpty { return [] }
    let root = try Certificate(der: grant.authority)
    guard host.trusted.contains(where: { $0.pin == root.pin }), (host.certifiedRegion ?? grant.region) == grant.region
    else {
      throw JoinFailure(
        "\(client.directory) holds allocations of another cluster than the token's, which would stop their tasks and "
          + "delete their data. If that cluster is being rebuilt, restore its state first. To move this host, save "
          + "what you need and repeat this command with --abandon-tasks; the token stays valid for that")
    }
    let warning =
      "The servers have restarted without this client's cluster state. Restore their snapshot within ten minutes, and "
      + "run no job before that; otherwise the client stops its tasks."
    return details.hasLeader ? [.note(warning)] : []
  }

  private static func clientSteps(_ host: HostState, _ answers: JoinAnswers) throws -> [SetUpStep] {
    let received = answers.received
    let grant = received.grant
    var steps: [SetUpStep] = []
    if !answers.isPresent {
      steps = [.useServers(["\(received.server)"] + grant.servers), .checkSettings]
      steps += nodeSteps(host, answers, servers: received.servers)
    }
    steps.append(
      .installClient(
        key: received.key, certificate: try Certificate(der: grant.certificate),
        issuer: try Certificate(der: grant.authority), trusting: try grant.trustedAuthorities()))
    // A key that was this host's alone may have been started under the node ID that the servers then refused.
    let isOwnKey = host.client?.rejection != nil && host.client?.mayShareKey == false
    return received.key != host.credentials?.key || isOwnKey ? steps + [.releaseKey] : steps
  }

  /// Sets the node aside if it is another host's, and otherwise points it at the cluster.
  private static func nodeSteps(_ host: HostState, _ answers: JoinAnswers, servers: [SocketAddress]) -> [SetUpStep] {
    guard let client = host.client else { return [] }
    if client.rejection == .outdatedSecret { return [.setNodeAside(because: "the servers have a newer secret for it")] }
    if client.rejection == .duplicate || answers.former?.isCopy == true {
      return [.setNodeAside(because: "another host uses its ID")]
    }
    let details = answers.received.grant.details
    // With a new key the node gets a new secret, because a thief of the former key has the former secret too.
    return [
      .redirectClient(
        servers: servers, cluster: details.stateCluster.isEmpty && !host.abandonsTasks ? nil : details.stateCluster,
        raftCluster: details.raftCluster, replacesSecret: host.server == nil && !answers.isMember)
    ]
  }

  private static func serverSteps(_ host: HostState, _ server: HostState.Server, _ answers: JoinAnswers) throws
    -> [SetUpStep]
  {
    let grant = answers.received.grant
    let details = grant.details
    let authority = try answers.received.authority(for: grant.region)
    let secret = try managementSecret(host, grant, authority)
    var steps: [SetUpStep] = [.replicateACLs(from: details.authoritativeRegion, token: details.replicationToken)]
    if !grant.gossipKey.isEmpty, !answers.isPresent || server.configuredGossipKey == nil {
      steps.append(.useGossipKey(grant.gossipKey))
    }
    guard let former = answers.former else {
      return steps + [.installServer(authority, key: answers.received.key, managementSecret: secret)]
    }

    // A grant has a nonzero `bootstrapExpect` only while the cluster has not formed yet.
    var origin = ServerOrigin(hasFormed: grant.bootstrapExpect == 0, region: grant.region)
    origin.clientsAwaitedUntil = details.clientsAwaitedUntil
    steps += server.steps(toFind: grant.servers, &origin)
    // With `bootstrap_expect = 1` the server would announce that it bootstraps a cluster alone.
    let size = max(grant.bootstrapExpect, details.expectedServers)
    steps += [.expectServers(size > 1 ? size : 0), .useServers([]), .checkSettings]
    // A copy's key and node go first: once the data is set aside, a repeated run cannot recognize a copy.
    if former.isCopy { steps.append(.removeKey) }
    steps += nodeSteps(host, answers, servers: [])
    let hasOtherAuthority = server.authority.map { $0.pin != authority.pin } ?? false
    switch former.disposition(in: details, hasOtherAuthority: hasOtherAuthority) {
    case .refuse(let sentence): throw JoinFailure(sentence)
    case .setAside(let reason): steps.append(.setServerAside(because: reason))
    case .keep:
      if server.countsTokenUses, server.authority?.pem != authority.pem { steps.append(.stopCountingTokenUses) }
      if !grant.gossipKey.isEmpty { steps.append(.updateKeyring(grant.gossipKey)) }
    }
    let key = former.isCopy ? nil : answers.received.key
    return steps + [.saveOrigin(origin), .installServer(authority, key: key, managementSecret: secret)]
  }

  /// The host's own management token if it is valid, since the operator may have put it there, else any valid one. If
  /// the cluster has none yet, the token that the first leader will create or replicate.
  private static func managementSecret(_ host: HostState, _ grant: JoinGrant, _ authority: ClusterAuthority) throws
    -> String
  {
    let valid = grant.details.managementTokens.map(\.secret)
    if let first = valid.first { return valid.first { $0 == host.managementSecret } ?? first }
    // The file may hold a replication token that has been replaced since.
    if let own = host.managementSecret, own != host.server?.replicationToken, host.certifiedRegion == grant.region,
      host.trusted.contains(authority.authority.certificate)
    {
      return own
    }
    return grant.details.replicationToken.isEmpty ? try authority.managementSecret() : grant.details.replicationToken
  }
}
