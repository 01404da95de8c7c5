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

/// What `nomadd rotate-ca` needs from a server, and what the agent needs to warn of expiring credentials.
extension ServerMachine {
  /// Describes the servers, and the clients that are connected here, and sends `Client.CheckCertificate` to those that
  /// the query names. O(nodes).
  public mutating func reportForRotation(_ query: ServerReport.Query, at now: Moment, effects: inout Effects)
    -> ServerReport
  {
    core.advance(to: now)
    let own = core.configuration.region
    var report = ServerReport()
    report.name = Overview.Cluster.name(own.gossipName, in: own.name)
    report.region = own.name
    report.hasLeader = core.region.isEstablished || core.region.raft.leader != nil && core.region.raft.hasCaughtUp
    report.servers = serversForRotation
    report.servers += forgottenRegions(besides: report.servers)
    if query.wantsNodes {
      let state = core.replica.state
      state.forEachNode { report.nodes.append(ServerReport.Node($0, keyName: state.keyName(ofNode: $0.id))) }
    }
    for (session, node) in core.clients.sessions {
      guard let peer = core.rpc.certificate(of: session) else { continue }
      if query.prompted.contains(peer.keyFingerprint) {
        // The response is not awaited: the client renews its certificate by itself, and `nomadd rotate-ca` polls until
        // it has.
        _ = core.rpc.call(
          .clientCheckCertificate, overSession: session, deadline: now.instant + ServerCore.pushTimeout,
          at: now.instant, effects: &effects
        ) { EncodedFields().pack(into: &$0) }
      }
      guard !query.listed.contains(peer.keyFingerprint) else { continue }
      var row = ServerReport.Session()
      row.node = "\(node)"
      row.name = core.replica.state.node(node)?.name ?? row.node
      row.address = core.rpc.peer(of: session).map { "\($0.host)" } ?? ""
      row.key = peer.keyFingerprint
      row.authority = peer.authorityFingerprint
      row.isServer = peer.identity.region(as: .server) != nil
      // A ban is stored as a variable, named after the first eight bytes of the key's fingerprint.
      row.isBanned = core.replica.state.variable(JoinService.ban(of: row.key.prefix(8).hexadecimal)) != nil
      report.sessions.append(row)
    }
    processEvents(&effects)
    return report
  }

  /// The servers that gossip shows in any region, and the members of Raft that it does not show.
  private var serversForRotation: [ServerReport.Server] {
    let region = core.configuration.region.name
    var members = core.region.raft.configuration.servers
    var rows: [ServerReport.Server] = []
    for entry in core.region.directory.all {
      let position = entry.region == region ? members.firstIndex { $0.id == entry.raftID } : nil
      let member = position.map { members.remove(at: $0) }
      guard member != nil || entry.status != .left else { continue }
      var row = ServerReport.Server()
      row.name = Overview.Cluster.name(entry.gossipName, in: entry.region)
      row.region = entry.region
      row.address = member?.address ?? "\(entry.address)"
      row.isMember = member != nil
      row.isVoter = member?.isVoter ?? false
      row.isAlive = entry.status == .alive
      row.isNomad = entry.isNomad
      rows.append(row)
    }
    for member in members {
      var row = ServerReport.Server()
      row.name = member.address
      row.region = region
      row.address = member.address
      row.isMember = true
      row.isVoter = member.isVoter
      rows.append(row)
    }
    return rows
  }

  /// A row without an address for each federated region that has no server in `known`. Gossip forgets failed servers,
  /// at the latest in a restart, but their region still holds the CA's key.
  private func forgottenRegions(besides known: [ServerReport.Server]) -> [ServerReport.Server] {
    let federated =
      JoinService.replicatingRegions(in: core.replica.state) + [core.configuration.acl.authoritativeRegion]
    let forgotten = Set(federated).subtracting(known.map(\.region) + [core.configuration.region.name])
    return forgotten.filter { $0.isName(allowing: "-_.") }.sorted().map { region in
      var row = ServerReport.Server()
      row.name = region
      row.region = region
      return row
    }
  }

  /// Whether this server replicates the ACLs of another region when it leads.
  public var hasReplicationToken: Bool {
    !core.configuration.acl.replicationToken.isEmpty && !ACLAuthority.isLocalRegion(core)
  }

  /// The server has taken the last step of a CA rotation, and so needs a new backup.
  ///
  /// `secrets` follow from the new CA, and bootstrap the ACLs if a state without them is restored. Those of the former
  /// CA are never accepted again for that, even if the new ones are nil.
  public mutating func authorityReplaced(
    secrets: (management: String?, signIn: String?), at now: Moment, effects: inout Effects
  ) {
    core.advance(to: now)
    core.authenticator.initialSecret = nil
    if core.configuration.initialManagementSecret != nil { acl.rotatedSecrets = secrets }
    backups.authorityReplaced(core)
    processEvents(&effects)
  }

  /// Whether this server leads, and has not been able to copy the authoritative region's ACLs for longer than an
  /// election there takes; or no longer knows which region that is, and so would not copy them if it led.
  public func isReplicationFailing(at now: Instant) -> Bool {
    if ACLService.hasLostAuthoritativeRegion(core) { return true }
    return core.region.isEstablished && acl.replication.stop(core.replica.state.access, at: now) != nil
  }

  /// The creation and expiry times of `acl.replication_token`, read from its replicated copy; nil if the token does not
  /// expire or is unknown.
  public var replicationTokenLife: (start: WallTime, end: WallTime)? {
    guard hasReplicationToken,
      let token = core.replica.state.access.token(secret: core.configuration.acl.replicationToken),
      let end = token.expiry
    else { return nil }
    return (token.createTime.wall, end)
  }
}

extension ServerReport.Node {
  fileprivate init(_ node: Workload.Node, keyName: String?) {
    self.init()
    self.keyName = keyName ?? ""
    id = node.idAsRegistered.lowercased()
    name = node.name
    address = node.address
    isDown = node.status == Workload.Node.down || node.status == Workload.Node.disconnected
    canRotate = node.attribute(CertificateRenewal.attribute) != nil
  }
}
