import Base
import Diagnostics
import History
import Raft
import Region
import State
import Wire
import Workload

/// Records what happens in the region (docs/guide/logs.md), outside of the replicated state.
///
/// Every server derives entries from the records that it applies, and keeps them in a file of its own. The leader adds
/// what is in no record: problems, last words, orders, and that it leads. It sends these to the other servers once. A
/// server may miss entries while it is away, so a reader gets the merged answers of all.
struct TimelineService: Service {
  /// The index up to which the state has been scanned, and the `Replica.epoch` of that state; nil at first.
  private var scanned: (index: UInt64, epoch: UInt64)?
  private var scanDue: Instant? = .start
  private var isScanning = false
  /// Nil unless this server leads.
  private var leadership: Leadership?
  /// The work on the file that waits. Only one piece runs at a time, so a slow disk holds up only one thread.
  private var queue: [(inout ServerCore) -> Void] = []
  private var isWorking = false
  /// The reads that are not answered yet.
  var readings: [CallerID: Reading] = [:]

  private struct Leadership {
    let term: Term
    var watch: TimelineEntry
    /// Nil while the problems of the former leader are being read, or a scan has it.
    var problems: ProblemTracker?
    var checkDue = Instant.start
    var confirmationDue = Instant.start
    /// The keys of the crashes whose last words were asked for, with their times.
    var asked: [String: Int64] = [:]
  }

  /// Changes are gathered for this long, and then scanned and written together.
  private static let batchDelay = Interval.seconds(1)
  private static let checkIntervalMin = Interval.seconds(5)
  /// While there is a problem, a search passes all nodes and allocations, so it is rarer in a large region.
  private static let checkPausePerRecord = Interval.microseconds(100)
  private static let queueMax = 256
  /// The most calls for last words after one scan.
  private static let callsMax = 50

  func deadline(_ core: ServerCore) -> Instant? {
    guard core.configuration.timelineStore != nil else { return nil }
    let checkDue = leadership?.problems == nil ? nil : leadership?.checkDue
    return earliest(isScanning ? nil : scanDue, earliest(checkDue, leadership?.confirmationDue))
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    if scanDue == nil, core.replica.watches.hasTimelineChanges || scanned?.epoch != core.replica.epoch {
      scanDue = core.now.instant + Self.batchDelay
    }
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    if !isScanning, core.isDue(scanDue) { scan(&core) }
    if core.isDue(leadership?.confirmationDue) { confirmWatch(&core, &effects) }
    if core.isDue(leadership?.checkDue) { checkForProblems(&core) }
  }

  // MARK: Every server

  private mutating func scan(_ core: inout ServerCore) {
    let state = core.replica.state
    let changes = core.replica.watches.takeTimelineChanges()
    // After a start, or when a snapshot has replaced the state, any record may be new.
    let index = scanned?.epoch == core.replica.epoch ? scanned?.index : nil
    scanned = (state.lastIndex, core.replica.epoch)
    scanDue = nil
    isScanning = true
    core.offLoop("timeline", in: .bulk) {
      TimelineScan.of(changes, in: state, after: index)
    } then: { server, scan, effects in
      server.timeline.isScanning = false
      server.timeline.write(scan.entries, &server.core)
      server.timeline.askForLastWords(of: scan.crashes, &server.core, &effects)
    }
  }

  mutating func write(_ entries: [TimelineEntry], _ core: inout ServerCore) {
    guard !entries.isEmpty else { return }
    let now = core.now.wall
    withStore(&core, isWrite: true) {
      $0.write(entries, at: now)
    } then: { server, warnings, effects in
      for warning in warnings ?? ["the disk is too slow, so entries are dropped"] {
        effects.log.logRateLimited(
          .warn, "nomad.timeline", "the timeline is incomplete", ["cause": warning], at: server.core.now.instant)
      }
    }
  }

  /// Runs `work` on another thread, after all earlier work. `finish` gets nil if too much is waiting.
  mutating func withStore<Value: Sendable>(
    _ core: inout ServerCore, isWrite: Bool = false, _ work: @escaping @Sendable (any TimelineStore) -> Value,
    then finish: @escaping Continuation<Value?>
  ) {
    // Readers cannot take the room that writes need.
    guard let store = core.configuration.timelineStore, queue.count < Self.queueMax / (isWrite ? 1 : 2) else {
      return core.offLoop("timeline", in: .replies, { nil }, then: finish)
    }
    queue.append { core in
      core.offLoop("timeline", in: .replies) {
        work(store)
      } then: { server, value, effects in
        server.timeline.startNextWork(&server.core)
        finish(&server, value, &effects)
      }
    }
    if !isWorking { startNextWork(&core) }
  }

  private mutating func startNextWork(_ core: inout ServerCore) {
    isWorking = !queue.isEmpty
    if isWorking { queue.removeFirst()(&core) }
  }

  // MARK: The leader

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.configuration.timelineStore != nil else { return }
    if scanDue == nil { scanDue = core.now.instant }
    guard leadership == nil else { return }
    let term = core.region.raft.term
    let now = core.now.wall.unixMilliseconds
    leadership = Leadership(term: term, watch: Self.watch(from: now))
    var entry = TimelineEntry(.leader, key: "leader/\(now)", at: now, scope: TimelineEntry.Scope.servers)
    entry.subject = core.configuration.region.serverName
    entry.text = "became the leader"
    share([entry], &core, &effects)

    var query = TimelineQuery()
    query.since = now - ProblemTracker.relapseMax
    query.until = now
    query.limit = TimelineQuery.limitMax
    withStore(&core) { [query] in
      // If they cannot be read, the problems that still exist get new entries.
      ProblemTracker(continuing: (try? $0.read(query).get().entries) ?? [])
    } then: { server, problems, _ in
      guard server.timeline.leadership?.term == term else { return }
      server.timeline.leadership?.problems = problems ?? ProblemTracker()
    }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { leadership = nil }

  private static func watch(from time: Int64) -> TimelineEntry {
    TimelineEntry(.watch, key: "watch/\(time)", at: time, scope: "")
  }

  private mutating func confirmWatch(_ core: inout ServerCore, _ effects: inout Effects) {
    guard var watch = leadership?.watch else { return }
    let now = core.now.wall.unixMilliseconds
    // Nothing was seen while the process was suspended, or in the time that the clock has skipped.
    if !(watch.until...watch.until + Timeline.silenceMax).contains(now) { watch = Self.watch(from: now) }
    watch.until = now
    leadership?.watch = watch
    leadership?.confirmationDue = core.now.instant + Timeline.confirmationInterval
    share([watch], &core, &effects)
  }

  private mutating func checkForProblems(_ core: inout ServerCore) {
    guard let term = leadership?.term, let problems = leadership?.problems else { return }
    let counts = core.replica.state.workCounts
    let records = core.replica.state.nodeCount + counts.jobs + counts.evaluations + counts.allocations
    let pause = min(max(Self.checkIntervalMin, Self.checkPausePerRecord * records), .seconds(45))
    leadership?.checkDue = core.now.instant + pause
    guard let scan = HealthScan(core) else { return }
    leadership?.problems = nil
    core.offLoop("problems", in: .bulk) {
      [now = core.now.wall, state = core.replica.state] () -> (ProblemTracker, [TimelineEntry]) in
      var problems = problems
      let entries = problems.observe(scan.diagnostics(), at: now) { id in
        (try? NodeID(id)).map { state.node($0) != nil } ?? true
      }
      return (problems, entries)
    } then: { server, result, effects in
      guard server.timeline.leadership?.term == term else { return }
      server.timeline.leadership?.problems = result.0
      server.timeline.share(result.1, &server.core, &effects)
    }
  }

  /// Asks once for each entry, while the lines are still at the end of the task's log.
  private mutating func askForLastWords(
    of crashes: [TimelineScan.Crash], _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard !crashes.isEmpty, var asked = leadership?.asked else { return }
    let oldest = core.now.wall.unixMilliseconds - TimelineEntry.bucket
    asked = asked.filter { $0.value > oldest - TimelineEntry.bucket }
    var calls = 0
    for crash in crashes where crash.entry.at > oldest && asked[crash.entry.key] == nil && calls < Self.callsMax {
      guard let node = try? NodeID(crash.entry.nodeID) else { continue }
      asked[crash.entry.key] = core.now.wall.unixMilliseconds
      calls += 1
      NodeCall.lastWords.send(crash.request, to: node, &core, &effects) { server, result, effects in
        // The entry stays without lines if the node is away, or is Nomad's or too old to serve the call.
        guard case .success(let words) = result, !words.lines.isEmpty else { return }
        var entry = crash.entry
        entry.lines = LastWords(words.lines).lines
        server.timeline.share([entry], &server.core, &effects)
      }
    }
    leadership?.asked = asked
  }

  /// Stores entries here and on the other servers.
  mutating func share(_ entries: [TimelineEntry], _ core: inout ServerCore, _ effects: inout Effects) {
    guard !entries.isEmpty, core.configuration.timelineStore != nil else { return }
    write(entries, &core)
    var exchange = TimelineExchange()
    exchange.entries = entries
    let body = exchange.packed
    for other in core.region.directory.localAlive where Self.isPeer(other, core) {
      // A server that misses them is made up for when the answers are merged.
      core.call(.nomaddShareTimeline, to: other.address, within: .seconds(10), body, &effects) { _, _, _ in }
    }
  }

  static func isPeer(_ server: ServerEntry, _ core: ServerCore) -> Bool {
    !server.isNomad && server.gossipName != core.configuration.region.gossipName
  }
}

extension TimelineScan {
  /// Derives the entries of the changes after the log's `index` or, if that is nil, of all records.
  fileprivate static func of(_ changes: [RecordChange], in state: StateStore, after index: UInt64?) -> TimelineScan {
    var jobs: Set<JobKey> = []
    var nodes: Set<NodeID> = []
    var deployments: Set<DeploymentID> = []
    var allocations: [AllocationID: Allocation] = [:]
    for change in changes {
      switch change {
      case .job(let key): jobs.insert(key)
      case .node(let id): nodes.insert(id)
      case .deployment(let id): deployments.insert(id)
      case .allocation(_, let new?): allocations[new.id] = new
      case .allocation, .evaluation, .evaluationDeleted, .volumes, .storage: break
      }
    }
    var scan = TimelineScan(after: index)
    let loadTests = LoadTests(in: state)
    func add(_ allocation: Allocation) {
      guard !loadTests.owns(allocation.jobKey) else { return }
      scan.add(allocation)
      guard let old = allocation.previousAllocation.flatMap({ state.allocation($0) }) else { return }
      scan.add(allocation, replacing: old, on: old.nodeID.flatMap { state.node(NodeID($0)) })
    }
    if index == nil {
      state.forEachJob { jobs.insert($0.key) }
      state.forEachNode { nodes.insert($0.id) }
      state.forEachDeployment { deployments.insert($0.id) }
      state.forEachAllocation(add)
    } else {
      for id in allocations.keys.sorted() { allocations[id].map(add) }
    }
    for key in jobs.sorted() where !loadTests.owns(key) {
      scan.add(versions: state.versions(of: key)) { state.submission(of: key, version: $0)?.source }
    }
    for deployment in deployments.sorted().compactMap({ state.deployment($0) }) where !loadTests.owns(deployment.jobKey)
    {
      scan.add(deployment)
    }
    // The overview reports a record that cannot be read. Its reboots then count as unplanned.
    let run = nodes.isEmpty ? nil : try? OwnTables.reboot.row(in: state)
    for id in nodes.sorted() {
      guard let node = state.node(id), !loadTests.owns(node) else { continue }
      scan.add(node, planned: run?.reboot(of: id)) { state.allocations(on: id) }
    }
    return scan
  }
}

extension TimelineService {
  /// Adds what the leader has carried out, after this turn.
  static func tell(_ entry: TimelineEntry, _ core: inout ServerCore) {
    guard !LoadTests(in: core.replica.state).owns(JobKey(namespace: entry.namespace, id: entry.jobID)) else { return }
    core.offLoop("timeline", in: .replies) {
      entry
    } then: { server, entry, effects in
      server.timeline.share([entry], &server.core, &effects)
    }
  }
}

extension HostVolume {
  /// The job in whose history its fate stands. A volume without an application stands for itself.
  var historyKey: JobKey { JobKey(namespace: config.namespace, id: application.isEmpty ? config.name : application) }
}
