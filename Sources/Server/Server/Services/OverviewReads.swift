import ACL
import Base
import Diagnostics
import JobRules
import Region
import State
import Wire
import Workload

/// Serves the overview: the region's diagnostics, jobs and nodes (docs/internals/page.md).
enum OverviewReads {
  /// `Nomadd.Overview`. It blocks until the next entry of any kind, so its caller also learns at once of a revoked
  /// token. As a stale read it works without a leader, and then says why there is none.
  static func overview(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    let query = StateQuery(request, core)
    let state = query.state
    let lacksState = core.lacksState
    var cluster = core.region.cluster
    for (position, server) in cluster.servers.enumerated() {
      let entry = core.region.directory.local.first { "\($0.address)" == server.address }
      cluster.servers[position].nomaddVersion = entry?.release ?? ""
    }
    if lacksState, cluster.state == .ready { cluster.state = .leaderless }
    let lastContact = core.region.raft.lastContact(at: core.now.instant).flatMap { $0 > .zero ? query.now - $0 : nil }
    let counts = state.workCounts
    let size = state.nodeCount + counts.jobs + counts.evaluations + counts.allocations
    let servers = core.region.directory.local.filter { !$0.expiries.isEmpty && $0.status != .left }
    let backups = core.backupReports.overview(alive: core.region.directory.localAlive, at: core.now)
    // While the cluster forms, the strangers are among its remarks.
    let strangers: [String] = cluster.state == .forming ? [] : core.region.notesOnStrangers.map { "strangers: " + $0 }
    let showsHosts: Bool = query.caller.rights.allows(.read, on: .node)
    let turnedAway: TurnedAwayClients.Report = showsHosts ? core.turnedAwayClients.report(core) : .init()
    // A diagnostic scan decodes parts of many records, so it moves off the event loop at a smaller size than a list
    // does.
    var reading = PreparedRead(lacksState ? nil : .everything, index: max(1, state.lastIndex), isLong: size > 200) {
      [cluster, raftCluster = core.region.raft.cluster] in
      var overview = scan(query, cluster, raftCluster: raftCluster, expiring: servers)
      if lacksState, query.caller.identity != .unchecked { overview.grants.identity = "unknown" }
      if cluster.state != .ready { overview.asOf = lastContact?.unixMilliseconds ?? overview.changedAt }
      overview.add(backups)
      turnedAway.add(to: &overview)
      if showsHosts { overview.notes += strangers }
      return EncodedFields(reply: .overview, overview)
    }
    reading.prefersLeader = !core.replica.hasCaughtUp && !core.region.raft.hasCaughtUp
    return reading
  }

  private static func scan(
    _ query: StateQuery, _ cluster: Overview.Cluster, raftCluster: String?, expiring: [ServerEntry]
  ) -> Overview {
    let state = query.state
    var grants = Overview.Grants(of: query.caller, in: state.namespaces.map(\.name))
    if case .token(let accessor) = query.caller.identity, let token = state.access.tokens[accessor] {
      grants.name = token.name
      grants.expiresAt = token.expirationTime?.wall.unixMilliseconds ?? 0
    }
    let rights = query.caller.rights
    // If the region has allocations that this server cannot read, its own records are incomplete and are not scanned.
    let needsNomadLists = state.unsupportedTables.contains(.allocations)
    let readsJobs = !needsNomadLists && rights.allows(anyOf: [.readJob], in: "*")
    let ingress = readsJobs ? IngressObservations(in: state, at: query.now) : nil
    var scan = DiagnosticScan(rights: rights, ingress: ingress, at: query.now)
    for server in expiring {
      scan.add(expiries: server.expiries, of: Overview.Cluster.name(server.gossipName, in: server.region))
    }
    // Skip the scan for a caller who may see no records.
    if !needsNomadLists, !grants.node.isEmpty || rights.allows(anyOf: [.listJobs, .readJob], in: "*") {
      scan.addRecords(of: state, zones: query.configuration.timeZones, at: query.now, for: rights)
    }
    var overview = scan.finish(grants.showsServers ? cluster : cluster.redacted)
    overview.add(VolumeBackupObservations(in: state, raftCluster: raftCluster, rights: rights, at: query.now))
    overview.add(diagnostics: CSIReads.diagnostics(in: state, rights: rights, at: query.now))
    overview.add(diagnostics: OwnTables.diagnostics(in: state, rights: rights))
    overview.add(diagnostics: RebootService.diagnostics(in: state, rights: rights))
    overview.add(diagnostics: SiteAddressService.diagnostics(in: state, rights: rights))
    if readsJobs { overview.notes += SpreadPlan.notes(in: state, rights: rights) }
    overview.notes += MirrorSet.notes(in: state, voters: cluster.voters, rights: rights)
    // The first leader closes the network, so it only looks open before there is one.
    if query.configuration.privateNetwork != nil, cluster.state != .forming {
      SeparationService.complete(&overview, from: state, rights: rights)
    }
    if ingress != nil {
      // Until the issuer has written a heartbeat that can be read, its report describes nothing.
      let items = (try? state.decrypted(IngressObservations.heartbeatVariable))?.items
      overview.ingressIndex = max(1, items?[IngressObservations.catalogIndexItem].flatMap { UInt64($0) } ?? 0)
    }
    overview.index = state.lastIndex
    overview.grants = grants
    overview.needsNomadLists = needsNomadLists
    return overview
  }
}

extension DiagnosticScan {
  /// The allocations of jobs that are not wanted count only for their nodes.
  mutating func addRecords(
    of state: StateStore, zones: TimeZones, at now: WallTime, for rights: Rights = .management,
    ofJobs isWanted: (Job) -> Bool = { _ in true }
  ) {
    let loadTests = LoadTests(in: state)
    state.forEachNode { node in
      if !loadTests.owns(node) {
        add(NodeOutline(rights.isTenant ? node.shown(toTenantWith: rights, in: state) : node))
      }
    }
    var others: Set<JobKey> = []
    state.forEachJob { job in
      guard isWanted(job), !loadTests.owns(job.key) else { return _ = others.insert(job.key) }
      let source = state.submission(of: job.key, version: job.version)?.source
      add(JobOutline(job, versions: state.versions(of: job.key), source: source, zones: zones, at: now))
    }
    state.forEachDeployment { add($0) }
    state.forEachEvaluation { add($0) }
    state.forEachAllocation { allocation in
      guard others.contains(allocation.jobKey) else { return add(allocation) }
      addToNode(allocation, of: state.job(allocation.jobKey))
    }
    for service in state.services { add(service) }
    for claim in state.volumeClaims { add(claim) }
    for volume in state.hostVolumes { add(volume) }
  }
}

extension IngressObservations {
  /// Nil unless `nomad ingress init` has set up an ingress, and its two jobs have not both been stopped since.
  init?(in state: StateStore, at now: WallTime) {
    func isActive(_ job: JobKey) -> Bool { state.job(job)?.isStopped == false }
    let stored = state.variable(Self.variable)
    guard isActive(Self.proxyJob) || isActive(Self.issuerJob) && stored != nil else { return nil }
    guard stored != nil || state.job(Self.issuerJob) != nil else { return nil }
    // A variable that cannot be decrypted gets the same diagnostic as one that holds no report.
    let items = (try? state.decrypted(Self.variable))?.items
    var allocations: [Allocation] = []
    for job in [Self.proxyJob, Self.issuerJob] { state.forEachAllocation(of: job) { allocations.append($0) } }
    let traffic = state.variable(Self.trafficVariable).map { variable in
      (text: (try? state.decrypted(Self.trafficVariable))?.items?[Self.item] ?? "", writtenAt: variable.modifyTime)
    }
    self.init(
      report: stored.map { (items?[Self.item] ?? "", $0.modifyTime) }, traffic: traffic,
      hasIssuerError: items?[Self.errorItem] != nil, allocations: allocations, isActive: isActive, at: now)
  }
}

extension RegionMachine {
  /// The quorum report, in the terms of an overview.
  public var cluster: Overview.Cluster {
    let report = quorumReport
    var cluster = Overview.Cluster()
    cluster.state = !report.leader.isEmpty ? .ready : report.voters == 0 ? .forming : .leaderless
    cluster.region = configuration.name
    cluster.expected = report.expected
    cluster.voters = report.voters
    cluster.quorumSize = report.needed
    cluster.servers = report.servers.map { known in
      var server = Overview.Cluster.Server()
      server.name = known.status == "unknown" ? known.address : Overview.Cluster.name(known.name, in: cluster.region)
      server.address = known.address
      server.status = known.status
      server.note = known.note
      server.isVoter = known.isVoter
      server.isReachable = known.isReachable
      server.isStalled = known.isStalled
      server.isLeader = known.address == report.leader && known.status != "left"
      return server
    }.sorted { $0.name < $1.name }
    cluster.leader = cluster.servers.first(where: \.isLeader)?.name ?? report.leader
    cluster.present = cluster.servers.count(where: \.isReachable)
    cluster.reachableVoters = cluster.servers.count { $0.isVoter && $0.isReachable }
    cluster.stalledVoters = cluster.servers.count { $0.isVoter && $0.isReachable && $0.isStalled }
    cluster.serversWithDuplicateID = serversWithDuplicateIDs.map { Overview.Cluster.name($0, in: cluster.region) }
    cluster.fullDisks = serversWithFullDisks.map { Overview.Cluster.name($0, in: cluster.region) }
    if directory.localAlive.contains(where: \.sendsAlerts) {
      let lacking = directory.localAlive.filter { $0.lacksAlerts }
      cluster.serversWithoutAlerts = lacking.map { Overview.Cluster.name($0.gossipName, in: configuration.name) }
    }
    cluster.duplicateNames = duplicateNames.map { name, member, claimant in
      "\(Overview.Cluster.name(name, in: cluster.region)) (\(member) and \(claimant))"
    }
    let withFailures = Set(directory.all.filter { $0.status == .failed }.map(\.region))
    cluster.lostRegions = withFailures.subtracting(directory.regions).sorted()
    let nonvoters = raft.configuration.servers.filter { !$0.isVoter }.map(\.address)
    cluster.stuckNonvoters = cluster.servers.filter { server in
      nonvoters.contains(server.address) && server.status == "alive" && (server.isStalled || !server.isReachable)
    }.map(\.name)
    cluster.areClientsSilent = areClientsSilent
    if cluster.state == .forming {
      cluster.hasFormed = lacksClusterData
      cluster.cause = report.lacksOnlyServers && cluster.present < cluster.expected ? "" : report.obstacle
      cluster.remarks = report.remarks
      cluster.remedy = report.remedy
    }
    return cluster
  }
}
