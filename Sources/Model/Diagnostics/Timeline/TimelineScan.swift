import Base
import History
import JobRules
import Wire
import Workload

/// Derives entries of the timeline from records that have changed. Keys and times come from the records alone, so
/// every server makes the same entries, also when it reads a record again.
public struct TimelineScan: Sendable {
  /// The crash of a task that had started, with the request for its last words.
  public typealias Crash = (entry: TimelineEntry, request: LastWordsRequest)

  public private(set) var entries: [TimelineEntry] = []
  public private(set) var crashes: [Crash] = []
  private let index: UInt64
  private let isFirst: Bool

  /// What was written up to the log's `index` has been scanned before, and may be skipped. Nil begins the first scan
  /// of a state, which takes only the current version of each job, because comparing all would delay every start.
  public init(after index: UInt64?) {
    self.index = index ?? 0
    isFirst = index == nil
  }

  // MARK: Jobs

  /// Adds the new ones among a job's versions, which have the newest first. `source` finds the file of a version.
  public mutating func add(versions: [Job], source: (UInt64) -> JobSource?) {
    lazy var history: ReleaseHistory = ReleaseHistory(versions.map(\.definition))
    for (position, job) in versions.prefix(isFirst ? 1 : .max).enumerated()
    where job.jobModifyIndex > index && job.parentID.isEmpty {
      var entry = TimelineEntry(.change, "version/\(job.createIndex)/\(job.version)", of: job, at: job.submitTime)
      entry.author = job.definition.author.name.forTimeline
      // Most jobs have one version, which needs no comparison.
      var release: Release = Release(recordedIn: job.definition) ?? Release()
      if job.version > 0 { release = history.entries[position].release }
      Self.describe(job, release, after: versions.dropFirst(position + 1).first, in: &entry)
      if entry.kind == .release {
        entry.commit = (Release.commit(inVariables: source(job.version)?.variables ?? "") ?? release.commit).forTimeline
      }
      entries.append(entry)
    }
  }

  private static func describe(_ job: Job, _ release: Release, after earlier: Job?, in entry: inout TimelineEntry) {
    let previous = earlier.flatMap { $0.version + 1 == job.version ? $0 : nil }
    let changes = previous.map { JobDiff(from: $0.definition, to: job.definition).changes } ?? []
    switch job.isStopped ? .stop : release.kind {
    case .stop: entry.text = "was stopped"
    case .restart: entry.text = "was restarted"
    case .start: entry.text = "was started again"
    case .scaling:
      let counts = changes.filter { $0.name == "Count" }
        .map { "from \($0.old) to \($0.new)" + ($0.owner.isEmpty ? "" : " (\($0.owner))") }
      entry.text = "was scaled \(listed(counts))".trimmed().forTimeline
    case .deploy, .rollback:
      entry.kind = .release
      // A release that happens to equal an earlier one, as when a variable is unset again, is no rollback.
      let isReturn: Bool = release.kind == .rollback && release.number < previous?.version ?? 0 && !changes.isEmpty
      entry.text = isReturn ? "was reverted to version \(release.number)" : "was released"
      var seen: Set<String> = []
      let texts = changes.map(\.text).filter { seen.insert($0).inserted }
      if !texts.isEmpty { entry.detail = "Changed: \(listed(texts)).".forTimeline }
    }
  }

  /// Adds the outcome of a deployment that has succeeded or failed.
  public mutating func add(_ deployment: Deployment) {
    guard deployment.status == .successful || deployment.status == .failed else { return }
    var entry = TimelineEntry(.outcome, "outcome/\(deployment.id)", of: deployment.jobKey, at: deployment.modifyTime)
    entry.version = deployment.jobVersion
    entry.text = deployment.status == .failed ? "failed to deploy" : "was deployed successfully"
    if deployment.status == .failed {
      entry.severity = Diagnostic.Severity.error.rawValue
      entry.detail = deployment.statusDescription.asSentence.forTimeline
    }
    entries.append(entry)
  }

  // MARK: Instances

  /// Adds the crashes of an allocation, and its end if it is a run that has succeeded, or any run of a schedule.
  public mutating func add(_ allocation: Allocation) {
    guard let job = allocation.job else { return }
    for (problem, formerExit) in TaskProblem.allFailures(in: allocation) {
      let text = problem.predicate(isOngoing: false)
      var entry = TimelineEntry(.crash, text, allocation, of: job, task: problem.task, at: problem.lastAt)
      entry.severity = Diagnostic.Severity.error.rawValue
      entry.detail = problem.detail.forTimeline
      entries.append(entry)
      if case .cannotStart = problem.problem { continue }
      var request = LastWordsRequest()
      request.allocationID = entry.allocationID
      request.task = problem.task
      request.since = max(formerExit?.unixMilliseconds ?? 0, entry.at - 600_000)
      // The last output may be read after the task's end.
      request.until = entry.at + 250
      crashes.append((entry, request))
    }
    if job.scheduledGroup != nil { return add(scheduledRun: allocation, of: job) }
    guard job.type.runsToCompletion, allocation.clientStatus == .complete, allocation.desiredStatus == .run,
      !allocation.wasStoppedByDeadline, let end = allocation.taskStates().values.map(\.finishedAt.wall).max()
    else { return }
    entries.append(TimelineEntry(.run, "finished", allocation, of: job, at: end))
  }

  /// The entry has the time of the run's start. One that could not start has only its failure.
  private mutating func add(scheduledRun allocation: Allocation, of job: Job) {
    let states = allocation.taskStates()
    guard [.complete, .failed].contains(allocation.clientStatus),
      let task = states[allocation.groupName] ?? states.values.max(by: { $0.finishedAt.wall < $1.finishedAt.wall }),
      !task.startedAt.isZero,
      let exit = (try? task.events.decoded())?.last(where: { $0.type == TaskEventType.terminated })
    else { return }
    let seconds = max(0, exit.time.unixSeconds - task.startedAt.wall.unixSeconds)
    let text = "finished after \(GoDuration.text(.seconds(seconds))) with exit code \(exit.details["exit_code"] ?? "0")"
    var entry = TimelineEntry(.run, text, allocation, of: job, at: task.startedAt.wall)
    // Other runs are counted together.
    entry.key += "/\(allocation.id)"
    entries.append(entry)
  }

  /// Adds that an allocation has taken the place of another, unless only a release is the reason. `node` is that of
  /// the former.
  public mutating func add(_ new: Allocation, replacing old: Allocation, on node: Node?) {
    guard new.createIndex > index, let job = new.job else { return }
    let reason: String
    var mayBeOfReboot = false
    if old.clientStatus == .lost || old.clientStatus == .unknown {
      reason = "Its host was down."
      mayBeOfReboot = true
    } else if old.preemptedBy != nil {
      reason = "A job of higher priority needed the room."
    } else if old.transition.migrates == true {
      let drain = try? node?.lastDrain.decoded()
      let isDrained = drain.map { $0.startedAt.wall <= new.createTime && $0.isRecent(at: new.createTime) } ?? false
      reason = isDrained ? "Its host was drained." : "A command or a reboot has moved it."
      mayBeOfReboot = !isDrained
    } else if old.job?.version != job.version {
      return
    } else {
      reason = old.clientStatus == .failed ? "It had failed." : "It had stopped."
    }
    let hasMoved = old.nodeID != new.nodeID
    let text = hasMoved ? "moved from \(old.nodeName) to \(new.nodeName)" : "was replaced"
    var entry = TimelineEntry(.move, text.forTimeline, new, of: job, at: new.createTime)
    entry.detail = reason
    if mayBeOfReboot { entry.rebootPart = .symptom }
    entry.formerNodeID = old.nodeID?.description ?? ""
    if hasMoved { entry.place = "" }
    entries.append(entry)
  }

  // MARK: Nodes

  private static let nodeEvents: [String: String] = [
    NodeEvent.registered: "joined", NodeEvent.reregistered: "came back", NodeEvent.reregisteredByHeartbeat: "came back",
    NodeEvent.heartbeatMissed: "went down", NodeEvent.markedEligible: "was made eligible",
    NodeEvent.markedIneligible: "was made ineligible", NodeEvent.drainSet: "began to drain",
    NodeEvent.drainDisabled: "stopped draining", NodeEvent.drainComplete: "finished draining",
    NodeEvent.stoppedAnswering: "stopped answering", NodeEvent.answersAgain: "answers again",
    NodeEvent.rebooted: "was rebooted",
  ]

  /// The turn of a host in `nomad node reboot`.
  public struct PlannedReboot: Sendable {
    /// From the beginning of the turn to the latest time at which a boot can be its result.
    let period: ClosedRange<Int64>
    let author: String

    /// `author` is empty without ACLs.
    public init(from start: WallTime, until end: WallTime, author: String) {
      // The times of a node's events may be whole seconds.
      period = (start.unixSeconds * 1000)...max(start, end).unixMilliseconds
      self.author = author
    }
  }

  private static let silences = [NodeEvent.heartbeatMissed, NodeEvent.stoppedAnswering]
  private static let drains = [NodeEvent.drainSet, NodeEvent.drainDisabled, NodeEvent.drainComplete]
  /// A host that was silent for more milliseconds than this has had an outage, which keeps its own entries.
  private static let rebootLengthMax: Int64 = 600_000
  /// A reboot that nobody has ordered is told as an outage from this many milliseconds of silence.
  private static let outageLengthMin: Int64 = 60_000

  /// Adds a node's events. A reboot is also added to each job that it has interrupted, among the node's `allocations`.
  /// `planned` is the node's turn in the latest `nomad node reboot`, if it has had one.
  public mutating func add(_ node: Node, planned: PlannedReboot? = nil, allocations: () -> [Allocation]) {
    let events = ((try? node.events.decoded()) ?? []).filter { !$0.time.isZero }
    for (position, event) in events.enumerated() {
      // The event of the first registration has no index.
      let eventIndex = max(event.createIndex, node.createIndex)
      guard eventIndex > index else { continue }
      let time = event.time.wall
      let own: String = event.subsystem == NodeEvent.mirror ? event.message : "reported: \(event.message)"
      let text = Self.nodeEvents[event.message] ?? own.forTimeline
      let key = "node/\(node.id)/\(eventIndex)/\(text.checksum)"
      var entry = TimelineEntry(.node, key: key, at: time.unixMilliseconds, scope: TimelineEntry.Scope.nodes)
      entry.subject = node.name.forTimeline
      entry.text = text
      entry.nodeID = "\(node.id)"
      // What happens to a mirror belongs to the history of its application.
      if event.subsystem == NodeEvent.mirror, let job: String = event.details?["job"] {
        entry.jobID = job
        entry.namespace = event.details?["namespace"] ?? ""
        entry.scope = TimelineEntry.Scope.jobs(in: entry.namespace)
      }
      if Self.silences.contains(event.message) { entry.severity = Diagnostic.Severity.warning.rawValue }
      guard event.message == NodeEvent.rebooted else {
        if Self.nodeEvents[event.message] != nil, !(Self.drains + [NodeEvent.registered]).contains(event.message) {
          entry.rebootPart = .symptom
        }
        entries.append(entry)
        continue
      }
      Self.describe(reboot: &entry, after: events[..<position], planned: planned)
      entries.append(entry)
      for allocation in allocations() where !allocation.isTerminal && allocation.createIndex < event.createIndex {
        guard let job = allocation.job else { continue }
        var interruption = TimelineEntry(.node, key, of: job, at: time)
        interruption.text = "was interrupted by a reboot of \(entry.subject)"
        (interruption.at, interruption.rebootPart) = (entry.at, .whole)
        (interruption.severity, interruption.author) = (entry.severity, entry.author)
        interruption.nodeID = entry.nodeID
        entries.append(interruption)
      }
    }
  }

  /// Moves the beginning of the entry back to the order, or else to when the host fell silent.
  private static func describe(
    reboot entry: inout TimelineEntry, after earlier: ArraySlice<NodeEvent>, planned: PlannedReboot?
  ) {
    entry.rebootPart = .whole
    let formerBoot = earlier.last { $0.message == NodeEvent.rebooted }?.time.wall.unixMilliseconds ?? .min
    if let planned, planned.period.contains(entry.until), !planned.period.contains(formerBoot) {
      entry.at = planned.period.lowerBound
      entry.author = planned.author.forTimeline
      entry.detail = "It was ordered with 'nomad node reboot'."
      return
    }
    entry.severity = Diagnostic.Severity.warning.rawValue
    // The registration that tells of the boot may have ended the silence just before.
    let before = earlier.reversed().drop {
      $0.time.wall.unixMilliseconds >= entry.until - 1000 && !silences.contains($0.message)
    }
    let start = before.prefix { silences.contains($0.message) }.last?.time.wall.unixMilliseconds ?? entry.until
    if (0...rebootLengthMax).contains(entry.until - start) { entry.at = start }
    guard entry.until - start >= outageLengthMin else { return }
    entry.text = "was down for \(GoDuration.text(.seconds((entry.until - start) / 1000))), and was rebooted"
    entry.severity = Diagnostic.Severity.error.rawValue
  }
}

extension TimelineEntry {
  /// Something that was done to a job or to its data, and that leaves no record from which a scan could tell it.
  public init(_ text: String, of job: JobKey, by author: String, detail: String = "", at time: WallTime) {
    self.init(.change, "order/\(time.unixMilliseconds)/\(text.checksum)", of: job, at: time)
    self.text = text.forTimeline
    self.author = author.forTimeline
    self.detail = detail.forTimeline
  }

  fileprivate init(_ kind: Kind, _ name: String, of job: JobKey, at time: WallTime) {
    self.init(
      kind, key: "\(name)/\(job.namespace)/\(job.id)", at: time.unixMilliseconds, scope: Scope.jobs(in: job.namespace))
    namespace = job.namespace
    jobID = job.id
    subject = job.id.forTimeline
  }

  fileprivate init(_ kind: Kind, _ name: String, of job: Job, at time: WallTime) {
    let id = job.parentID.isEmpty ? job.key.id : job.parentID
    self.init(kind, name, of: JobKey(namespace: job.key.namespace, id: id), at: time)
    if job.parentID.isEmpty { version = job.version }
  }

  /// One of the repetitions that are counted together.
  fileprivate init(
    _ kind: Kind, _ text: String, _ allocation: Allocation, of job: Job, task: String = "", at time: WallTime
  ) {
    let node = allocation.nodeID?.description ?? ""
    let likeness = [text, allocation.groupName, task, node].joined(separator: "\n").checksum
    self.init(
      kind, "\(kind.rawValue)/\(time.unixMilliseconds / Self.bucket)/\(job.version)/\(likeness)", of: job, at: time)
    if job.groups.count > 1 || job.scheduledGroup != nil { subject += "." + allocation.groupName }
    if !task.isEmpty, allocation.group?.tasks.count != 1 { subject += "/" + task }
    subject = subject.forTimeline
    self.text = text
    self.task = task
    allocationID = "\(allocation.id)"
    nodeID = node
    place = allocation.nodeName.forTimeline
  }
}

extension LastDrain {
  /// A drain ends when the last instance has stopped, which can be just before its replacement is placed.
  fileprivate func isRecent(at time: WallTime) -> Bool {
    status == "draining" || time - updatedAt.wall < Interval.minutes(1)
  }
}

extension JobDiff {
  fileprivate struct Difference {
    /// The group or task, if there are several.
    let owner: String
    let name: String
    var old = "", new = ""
    var isGroup = false

    var text: String {
      let change = SettingChange(name, from: old, to: new)
      let images = name == "image" && !old.isEmpty && !new.isEmpty ? " from \(old) to \(new)" : ""
      return (isGroup ? name : change.noun) + (owner.isEmpty ? "" : " of \(owner)") + change.values + images
    }
  }

  /// What the author has changed, where most blocks count as one change.
  fileprivate var changes: [Difference] {
    var found: [Difference] = []
    func add(_ fields: [Field], _ objects: [Object], of owner: String) {
      for field in fields where field.change != .none && !Self.isBookkeeping(field.name) {
        found.append(Difference(owner: owner, name: field.name, old: field.old, new: field.new))
      }
      for object in objects where object.change != .none {
        guard object.name != "Config", object.name != "Resources" else {
          add(object.fields, object.objects, of: owner)
          continue
        }
        found.append(Difference(owner: owner, name: object.name))
      }
    }
    add(fields, objects, of: "")
    for group in groups {
      let name = groups.count > 1 ? group.name : ""
      guard group.change != .added, group.change != .deleted else {
        found.append(Difference(owner: "", name: "group \(group.name)", isGroup: true))
        continue
      }
      add(group.fields, group.objects, of: name)
      for task in group.tasks { add(task.fields, task.objects, of: group.tasks.count > 1 ? task.name : name) }
    }
    return found
  }

  private static func isBookkeeping(_ name: String) -> Bool {
    ["Stop", "NomadTokenID", "SubmittedBy", "Origin", "Meta[nomadd_restart]"].contains(name)
  }
}

extension String {
  /// Jobs and nodes supply most of an entry's text, so it is bounded and cannot control a terminal.
  var forTimeline: String { clipped(toBytes: 600).withoutControls }

  fileprivate var checksum: UInt32 { CRC32.checksum(Array(utf8).bytes) }
}
