import Base
import Diagnostics
import JobRules
import Metrics
import State
import Synchronization
import Wire
import Workload

/// Caches the findings of the last `HealthScan` for each job and node, so that the next one scans only those that a
/// write or the passing of time may have changed. Only kinds and severities are cached, because the text of a
/// diagnostic depends on further records.
struct HealthCache: Sendable {
  /// Carries the cache from one scan to the next, on whichever threads they run.
  final class Shared: Sendable {
    let cache = Mutex(HealthCache())
  }

  struct JobEntry: Sendable {
    let key: JobKey
    let revision: Revision
    /// Nil until the job has been scanned.
    var scannedAt: WallTime?
    /// How long after `scannedAt` the findings hold if nothing is written; nil if time does not affect them.
    var unchangedFor: Interval?
    var parent: JobKey?
    var dependsOnNodes = false
    var problems: [Metrics.Labels] = []
    var failingChecks: [Metrics.Labels] = []
    /// The count of the job's failed runs, and the time of its last successful one.
    var runs: HealthReport.Runs?
    /// The drivers that the job's live and failed allocations may need.
    var drivers: [String] = []

    func isStillValid(at now: WallTime) -> Bool {
      guard let scannedAt, scannedAt <= now else { return false }
      return unchangedFor.map { now - scannedAt < $0 } ?? true
    }
  }

  private struct NodeEntry: Sendable {
    let id: NodeID
    let revision: Revision
    let symptoms: NodeSymptoms
  }

  /// In the order of their keys.
  private(set) var jobs: [JobEntry] = []
  /// In the order of their IDs.
  private var nodes: [NodeEntry] = []

  var hasNodeProblems: Bool { nodes.contains { $0.symptoms.hasProblem } }

  /// Returns how many jobs had to be scanned. O(jobs + nodes + the records of those jobs).
  @discardableResult
  mutating func update(from state: StateStore, zones: TimeZones, at now: WallTime) -> Int {
    let haveNodesChanged = updateNodes(from: state)
    var pending = alignJobs(with: state)
    for job in jobs where !job.isStillValid(at: now) || (haveNodesChanged && job.dependsOnNodes) {
      pending.append(job.key)
    }
    // A parent job's diagnostics depend on its child jobs, and a child's on whether its parent exists.
    var due: Set<JobKey> = []
    while let key = pending.popLast() {
      guard due.insert(key).inserted else { continue }
      if let parent = state.job(key)?.parentKey { pending.append(parent) }
      pending += state.children(of: key).map(\.specification.key)
    }
    let positions = due.compactMap { position(of: $0) }.sorted()
    scan(positions, in: state, zones: zones, at: now)
    return positions.count
  }

  /// Adds the nodes that may have a diagnostic, with their allocations. Of the other nodes, only the expiry dates are
  /// added.
  func addNodes(of state: StateStore, to scan: inout DiagnosticScan) {
    var drivers: Set<String> = []
    for job in jobs { drivers.formUnion(job.drivers) }
    let withProblems = Set(nodes.lazy.filter { $0.symptoms.hasProblem }.map { $0.symptoms.name })
    let peers = Set(nodes.lazy.flatMap { $0.symptoms.troubledPeers })
    for (position, entry) in nodes.enumerated() {
      // The first node is always added, or the scan would report that there are no nodes. Nodes with the name of a
      // problem node are added because a ready node suppresses the diagnostic of a down node with the same name.
      let matters =
        position == 0 || withProblems.contains(entry.symptoms.name) || peers.contains(entry.symptoms.subnet)
        || entry.symptoms.unhealthyDrivers.contains(where: drivers.contains)
      if matters, let node = state.node(entry.id) {
        scan.add(NodeOutline(node))
        for allocation in state.allocations(on: entry.id) {
          scan.addToNode(allocation, of: state.job(allocation.jobKey))
        }
      } else if let expiries = entry.symptoms.expiries {
        scan.add(expiries: expiries, of: entry.symptoms.name)
      }
    }
  }

  /// Returns whether any node is new, changed or gone.
  private mutating func updateNodes(from state: StateStore) -> Bool {
    let old = nodes
    var current: [NodeEntry] = []
    current.reserveCapacity(old.count)
    var next = 0
    var hasChanges = false
    state.forEachNodeRevision { id, revision in
      while next < old.count, old[next].id < id { next += 1 }
      if next < old.count, old[next].revision == revision {
        current.append(old[next])
      } else if let node = state.node(id) {
        current.append(NodeEntry(id: id, revision: revision, symptoms: NodeSymptoms(node)))
        hasChanges = true
      }
    }
    nodes = current
    return hasChanges || current.count != old.count
  }

  /// Gives each new or changed job a blank entry. Returns the jobs whose entries it has dropped, and their parents.
  private mutating func alignJobs(with state: StateStore) -> [JobKey] {
    let old = jobs
    var current: [JobEntry] = []
    current.reserveCapacity(old.count)
    var dropped: [JobEntry] = []
    var next = 0
    // Both sequences are sorted by key, so they are merged in one pass.
    state.forEachJobRevision { key, revision in
      while next < old.count, old[next].revision != revision, old[next].key <= key {
        dropped.append(old[next])
        next += 1
      }
      if next < old.count, old[next].revision == revision {
        current.append(old[next])
        next += 1
      } else {
        current.append(JobEntry(key: key, revision: revision))
      }
    }
    jobs = current
    dropped += old[next...]
    return dropped.map(\.key) + dropped.compactMap(\.parent)
  }

  private func position(of key: JobKey) -> Int? {
    let position = firstPosition(of: jobs.count) { jobs[$0].key >= key }
    return position < jobs.count && jobs[position].key == key ? position : nil
  }

  private mutating func scan(_ positions: [Int], in state: StateStore, zones: TimeZones, at now: WallTime) {
    var scan = DiagnosticScan(rights: .management, at: now)
    for position in positions {
      var entry = JobEntry(key: jobs[position].key, revision: jobs[position].revision, scannedAt: now)
      entry.addRecords(of: state, to: &scan, zones: zones, at: now)
      jobs[position] = entry
    }
    for health in scan.healthOfJobs() {
      guard let position = position(of: health.job) else { continue }
      jobs[position].problems = health.report.diagnostics.map(\.labels)
      jobs[position].runs = health.report.runs.first
      jobs[position].unchangedFor = health.unchangedFor
    }
  }
}

extension HealthCache.JobEntry {
  /// Adds the job's records to the scan, and fills in the fields of this entry that need no scan.
  fileprivate mutating func addRecords(
    of state: StateStore, to scan: inout DiagnosticScan, zones: TimeZones, at now: WallTime
  ) {
    let key = key
    var hasVolumes = false
    if let job = state.job(key) {
      parent = job.parentKey
      hasVolumes = job.groups.contains { !$0.volumes.isEmpty }
      scan.add(JobOutline(job, versions: state.versions(of: key), zones: zones, at: now))
    }
    for deployment in state.deployments(of: key) { scan.add(deployment) }
    for evaluation in state.evaluations(of: key) { scan.add(evaluation) }
    var versions: [ObjectIdentifier: JobSpecification] = [:]
    state.forEachAllocation(of: key) { allocation in
      if hasVolumes || allocation.health?.isHealthy == false, let id = allocation.nodeID {
        dependsOnNodes = true
        if !scan.hasNode(id), let node = state.node(NodeID(id)) { scan.add(NodeOutline(node)) }
      }
      scan.add(allocation)
      guard !allocation.isTerminal || allocation.clientStatus == .failed else { return }
      if let version = allocation.job?.specification { versions[ObjectIdentifier(version)] = version }
      for check in allocation.failingChecks where check.kind == .unhealthy && !allocation.isTerminal {
        failingChecks.append([("namespace", key.namespace), ("job", key.id), ("task_group", allocation.groupName)])
      }
    }
    drivers = Set(versions.values.flatMap { $0.groups }.flatMap { $0.tasks }.map { $0.driver }).sorted()
  }
}
