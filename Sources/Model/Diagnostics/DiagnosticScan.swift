import ACL
import Base
import Wire
import Workload

/// Makes an `Overview` from one pass over a region's records, leaving out what `rights` may not see.
///
/// Calling order: add all nodes and jobs, then deployments, then evaluations, allocations, services and claims,
/// then `finish`. The order matters only among the records of one job and their nodes.
/// Time is linear in the records, and memory in the jobs and nodes.
public struct DiagnosticScan {
  private let rights: Rights
  private let now: WallTime
  private var jobs: [JobKey: JobObservations] = [:]
  private var nodes: [NodeObservations] = []
  private var nodePositions: [RecordID<NodeProfile>: Int] = [:]
  /// The nodes that run nomadd, and so report failing checks. This includes nodes that the caller may not see.
  private var nomaddNodes: Set<RecordID<NodeProfile>> = []
  private var volumeRecords: [String: HostVolume] = [:]
  private var totals = Overview.Totals()
  private var scanCost = 0
  private var expiries: [(machine: String, expiry: Expiry)] = []
  private var ingress: IngressObservations?

  /// `ingress` is nil in a region where `nomad ingress` is not set up. Its findings about a job are shown only with
  /// `read-job` in the job's namespace.
  public init(rights: Rights, ingress: IngressObservations? = nil, at now: WallTime) {
    self.rights = rights
    self.ingress = ingress
    self.now = now
  }

  /// Adds a node. It appears in the result only if the caller has `node:read`.
  public mutating func add(_ node: NodeOutline) {
    guard let id = RecordID<NodeProfile>(node.node.idAsRegistered) else { return }
    // Only nomadd's clients set this attribute.
    if node.node.attribute(NodeAttribute.nomaddMarker.name) != nil { nomaddNodes.insert(id) }
    guard rights.allows(.read, on: .node) else { return }
    scanCost += Self.rowCost
    nodePositions[id] = nodes.count
    nodes.append(NodeObservations(node))
    // A node that is down has a diagnostic of its own, and its last report may be stale.
    guard node.node.status != Node.down, let text = node.node.attribute(Expiry.attribute) else { return }
    add(expiries: text, of: node.node.name)
  }

  /// Adds the expiries that a host has announced, in the text form of `Expiry`. Ignored without `node:read` or
  /// `agent:read`.
  public mutating func add(expiries text: String, of machine: String) {
    guard rights.allows(.read, on: .node) || rights.allows(.read, on: .agent) else { return }
    expiries += Expiry.all(in: text).map { (machine, $0) }
  }

  /// `list-jobs` shows the job's row, and `read-job` also its diagnostics and services.
  public mutating func add(_ job: JobOutline) {
    scanCost += Self.rowCost
    if rights.allows(anyOf: [.listJobs, .readJob], in: job.key.namespace) {
      jobs[job.key] = JobObservations(job, at: now)
    }
  }

  /// What a job or a node adds to `scanCost`, where an allocation adds 1. Their rows are also sorted, sent and
  /// compared.
  private static let rowCost = 10

  /// Adds a deployment, unless its job was left out of the scan.
  public mutating func add(_ deployment: Deployment) {
    scanCost += 1
    jobs[deployment.jobKey]?.add(deployment)
  }

  /// Adds an evaluation, unless its job was left out of the scan.
  public mutating func add(_ evaluation: Evaluation) {
    scanCost += 1
    jobs[evaluation.jobKey]?.add(evaluation)
  }

  /// Adds an allocation, which counts toward its node's usage even if the caller may not see its job.
  public mutating func add(_ allocation: Allocation) {
    scanCost += 1
    let position = allocation.nodeID.flatMap { nodePositions[$0] }
    if let position { nodes[position].add(allocation) }
    guard let observed = jobs[allocation.jobKey] else { return }
    let isReadable = { [rights] in rights.allows(.readJob, in: allocation.jobKey.namespace) }
    if let position, !nodes[position].unhealthyDrivers.isEmpty, !observed.job.isStopped, isReadable() {
      nodes[position].recordDrivers(
        of: allocation, job: observed.job.parentID.isEmpty ? observed.job.key.id : observed.job.parentID)
    }
    // Nomad's clients do not report when an unhealthy allocation becomes healthy again.
    let isHealthUnknown =
      allocation.health?.isHealthy == false && allocation.nodeID.map(nomaddNodes.contains) != true
    observed.add(allocation, isHealthUnknown: isHealthUnknown)
    if let position, nodes[position].row.isUnresponsive, !allocation.isTerminal { observed.isOnUnresponsiveNode = true }
    if let position, nodes[position].hasTroubledPeers, !allocation.isTerminal || allocation.clientStatus == .failed {
      observed.nodesWithTroubledPeers.insert(nodes[position].row.id)
    }
    if !allocation.failingChecks.isEmpty, !allocation.isTerminal, isReadable() {
      observed.addFailingServices(of: allocation)
    }
    if !allocation.isTerminal { totals.allocations += 1 }
  }

  /// Counts the allocation only for its node, in a scan with management rights that leaves out the jobs.
  public mutating func addToNode(_ allocation: Allocation, of job: @autoclosure () -> Job?) {
    guard let id = allocation.nodeID, let position = nodePositions[id] else { return }
    nodes[position].add(allocation)
    guard !nodes[position].unhealthyDrivers.isEmpty, let job = job(), !job.isStopped else { return }
    nodes[position].recordDrivers(of: allocation, job: job.parentID.isEmpty ? job.key.id : job.parentID)
  }

  /// Whether the node has been added, and was not ignored.
  public func hasNode(_ id: RecordID<NodeProfile>) -> Bool { nodePositions[id] != nil }

  /// A job's row counts the instances of its first few services, and names the first addresses.
  public mutating func add(_ registration: ServiceRegistration) {
    scanCost += 1
    let key = JobKey(namespace: registration.key.namespace, id: registration.jobID)
    guard rights.allows(.readJob, in: key.namespace) else { return }
    jobs[key]?.add(registration)
    ingress?.add(registration, of: key)
  }

  /// Adds the record of a dynamic volume, which says on which node it is.
  public mutating func add(_ volume: HostVolume) { volumeRecords[volume.config.id] = volume }

  /// Adds a volume claim, unless its job was left out of the scan.
  public mutating func add(_ claim: VolumeClaim) { jobs[claim.job]?.claims.append(claim) }

  /// Builds the overview, except for `index`, `asOf` and `grants`. Pass
  /// `withNodes: false` if the nodes could not be listed, so that their absence is not reported.
  public func finish(
    _ cluster: Overview.Cluster, withNodes: Bool = true
  ) -> Overview {
    let (all, topLevel) = linkChildren()
    let directory = NodeDirectory(nodes, positions: nodePositions, records: volumeRecords)
    let nodes = nodesByName
    let hosts = proxyHosts
    func isReadable(_ observed: JobObservations) -> Bool { rights.allows(.readJob, in: observed.job.key.namespace) }

    var diagnostics = jobDiagnostics(on: topLevel.filter(isReadable), directory).mergingDuplicates
    // Without a leader no node can join, and an empty state may only be one that has not been read yet.
    if withNodes, rights.allows(.read, on: .node), cluster.state == .ready || !nodes.isEmpty {
      diagnostics = NodeObservations.diagnostics(on: nodes).map(hosts.annotating) + diagnostics
    }
    diagnostics += Expiry.diagnostics(on: expiries, at: now)
    diagnostics += ingress?.diagnostics(for: rights) ?? []
    diagnostics.sort { ($0.severity.rank, $0.subject) < ($1.severity.rank, $1.subject) }

    var overview = Overview()
    overview.now = now.unixMilliseconds
    overview.scanCost = scanCost
    overview.totals = totals
    overview.totals.diagnostics = diagnostics.count
    overview.totals.jobs = topLevel.count
    overview.totals.nodes = nodes.count
    overview.totals.readyNodes = nodes.count { $0.row.status == Node.ready }
    // One place is left for the diagnostic about the servers, which `set(cluster)` inserts.
    overview.diagnostics = Array(diagnostics.prefix(Overview.diagnosticsMax - 1))
    overview.jobs = topLevel.prefix(Overview.rowsMax).map { observed in
      var row = observed.row
      ingress?.complete(&row, isReadable: isReadable(observed))
      return hosts.annotating(row)
    }
    overview.notes = HostFlaw.notes(on: nodes.map(\.node)) + NetworkObservations.notes(on: nodes.map(\.node))
    overview.nodes = nodes.prefix(Overview.rowsMax).map { hosts.annotating($0.row) }
    if max(topLevel.count, nodes.count) > Overview.rowsMax {
      overview.limits = "Only the first \(Overview.rowsMax) jobs and hosts are listed; the diagnostics cover all."
    }
    overview.changedAt = all.map { $0.changedAt.unixMilliseconds }.max() ?? 0
    overview.set(cluster)
    return overview
  }

  /// An alternative to `finish`, for a scan with management rights.
  public func healthReport(_ cluster: Overview.Cluster, backups: [Overview.Backup], volumes: [Diagnostic] = [])
    -> HealthReport
  {
    let topLevel = linkChildren().topLevel
    let directory = NodeDirectory(nodes, positions: nodePositions, records: volumeRecords)
    var diagnostics = cluster.allDiagnostics + [Overview.diagnostic(on: backups)].compactMap { $0 }
    diagnostics += Expiry.diagnostics(on: expiries, at: now)
    diagnostics += NodeObservations.diagnostics(on: nodesByName, merging: false).map(proxyHosts.annotating)
    diagnostics += jobDiagnostics(on: topLevel, directory)
    diagnostics += ingress?.diagnostics ?? []
    return HealthReport((diagnostics + volumes).foldingLostVolumes, jobs: topLevel)
  }

  /// An alternative to `finish` that returns one report per job. A child job's report is empty, because its parent's
  /// covers it. While the state is unchanged, the kinds and severities in a report stay valid for the shortest
  /// `unchangedFor` among the job and its children; nil means for ever.
  ///
  /// Kinds and severities depend on a node only if it has an unhealthy allocation of the job, or the job has a volume.
  /// They never depend on service registrations or volume claims. `HealthCache` relies on that.
  public func healthOfJobs() -> [(job: JobKey, report: HealthReport, unchangedFor: Interval?)] {
    let (all, topLevel) = linkChildren()
    let directory = NodeDirectory(nodes, positions: nodePositions, records: volumeRecords)
    var reports: [JobKey: HealthReport] = [:]
    for observed in topLevel {
      reports[observed.job.key] = HealthReport(jobDiagnostics(on: [observed], directory), jobs: [observed])
    }
    return all.map { ($0.job.key, reports[$0.job.key] ?? HealthReport([], jobs: []), $0.now.unchangedFor) }
  }

  /// The diagnostics of the given jobs, except for finished child jobs whose parent was purged.
  private func jobDiagnostics(on topLevel: [JobObservations], _ directory: NodeDirectory) -> [Diagnostic] {
    topLevel.filter {
      $0.job.parentID.isEmpty || $0.job.isParent || !$0.job.type.runsToCompletion || $0.isLive || $0.awaitsPlacement
    }
    .flatMap { observed in
      JobDiagnostics(observed: observed, nodes: directory).all.map { blamingNetwork($0, of: observed, directory) }
    }
  }

  /// While the job's nodes are cut off from others, its failures say nothing about the job.
  private func blamingNetwork(_ original: Diagnostic, of job: JobObservations, _ directory: NodeDirectory) -> Diagnostic
  {
    let kinds: [Diagnostic.Kind] = [
      .checksFailing, .serviceUnhealthy, .deploymentFailed, .deploymentStuck, .deploymentWaiting,
    ]
    let hasExited = [.crashing, .runsFailed].contains(original.kind) && !original.taskRunKey.isEmpty
    let ids = ([job] + job.children).flatMap(\.nodesWithTroubledPeers)
    guard hasExited || kinds.contains(original.kind), let cause = ids.compactMap({ directory.networkCauses[$0] }).min()
    else { return original }
    var diagnostic = original
    diagnostic.cause = sentences(original.cause, cause)
    diagnostic.remedy = "Repair the network between these hosts first; the job may need no change."
    diagnostic.actions.removeAll { $0.kind == .edit || $0.kind == .revert }
    return diagnostic
  }

  private var proxyHosts: ProxyHosts {
    let isReadable = rights.allows(.readJob, in: IngressObservations.proxyJob.namespace)
    return ProxyHosts(isReadable ? ingress?.proxies ?? [:] : [:], among: nodes)
  }

  private var nodesByName: [NodeObservations] { nodes.sorted { ($0.row.name, $0.row.id) < ($1.row.name, $1.row.id) } }

  /// Links each child job to its parent. Returns all jobs sorted by key, and the top-level jobs among them.
  private func linkChildren() -> (all: [JobObservations], topLevel: [JobObservations]) {
    let all = jobs.values.sorted { $0.job.key < $1.job.key }
    let topLevel = all.filter { observed in
      guard let parent = jobs[JobKey(namespace: observed.job.key.namespace, id: observed.job.parentID)],
        parent.job.isParent || observed.job.scheduledGroup != nil, !observed.job.isParent
      else { return true }
      parent.children.append(observed)
      return false
    }
    return (all, topLevel)
  }
}
