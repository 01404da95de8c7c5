import Base
import History
import JobRules
import Wire
import Workload

/// The job fields that a scan needs: from the job itself, or read from Nomad's `JobListStub`, which has no `details`.
public struct JobOutline: Record, Sendable {
  /// The fields that only the full job has.
  struct Details: Sendable {
    let job: Job
    let nextLaunch: WallTime?
    /// Nil unless the leader launches runs of the job.
    let schedule: PeriodicSchedule?
    let versions: [Job]
    let source: JobSource?
    /// For each group with a schedule that is in force: that schedule, and since when it is.
    var schedules: [(group: String, times: PeriodicSchedule, start: WallTime)] = []
    /// The groups whose schedules never come, each with the reason.
    var idleSchedules: [(group: String, reason: String)] = []

    /// The earlier version to go back to. The version before a rolling restart has the same specification, so
    /// reverting to it would fix nothing.
    var stableVersion: UInt64? {
      guard !job.isRestart else { return nil }
      // A failed scaling is mended by the version before it, although that is the same release.
      let earlier: [Job] = versions.filter { $0.version < job.version }
      let history: ReleaseHistory = ReleaseHistory(([job] + earlier).map(\.definition))
      let former: ReleaseHistory.Entry? = history.entries[0].release.kind == .scaling ? nil : history.former
      guard let former, former.definition.isStable else { return job.revertTarget(among: earlier)?.version }
      return former.release.version
    }
  }

  public internal(set) var key = JobKey()
  var name = "", parentID = ""
  var type = JobType.service
  var isStopped = false, isPeriodic = false, isParameterized = false
  var submitTime = WallTime(unixNanoseconds: 0)
  var createIndex: UInt64 = 0, modifyIndex: UInt64 = 0
  var details: Details?
  /// Whether `nomad deploy` has made the job of a Compose file.
  var isCompose: Bool = false

  public init() {}

  /// `versions` are the job's stored versions, newest first. `source` is the file of the current one.
  public init(_ job: Job, versions: [Job], source: JobSource? = nil, zones: TimeZones, at now: WallTime) {
    key = job.key
    name = job.name
    isCompose = job.specification.definition.isCompose
    parentID = job.parentID
    type = job.type
    isStopped = job.isStopped
    isPeriodic = job.isPeriodic
    isParameterized = job.isParameterized && !job.isDispatched
    submitTime = job.submitTime
    createIndex = job.createIndex
    modifyIndex = job.modifyIndex
    var next: WallTime?
    var active: PeriodicSchedule?
    if let periodic = job.periodic, periodic.isEnabled, !isStopped, !isParameterized,
      let schedule = PeriodicSchedule(periodic, zones: zones), let launch = schedule.next(after: now)
    {
      next = launch.time
      active = schedule
    }
    details = Details(job: job, nextLaunch: next, schedule: active, versions: versions, source: source)
    let wanted: [GroupSchedule] = isStopped ? [] : job.schedules.filter { !$0.isPaused }
    details?.idleSchedules = wanted.compactMap { schedule in
      PeriodicSchedule.error(inExpression: schedule.expression, zone: schedule.zone, zones: zones).map {
        (schedule.group, $0)
      }
    }
    details?.schedules = wanted.compactMap { schedule in
      PeriodicSchedule(expression: schedule.expression, zone: schedule.zone, zones: zones)
        .map { (schedule.group, $0, job.start(of: schedule, versions: versions)) }
    }
  }

  /// The group of the parent whose run this job is.
  var scheduledGroup: String? { details?.job.scheduledGroup }

  var isParent: Bool { isPeriodic || isParameterized }
  var prohibitsOverlap: Bool { details?.job.periodic?.prohibitsOverlap == true }

  public mutating func declare(_ field: inout Fields) {
    field("CreateIndex", &createIndex)
    field("ID", &key.id)
    field("ModifyIndex", &modifyIndex)
    field("Name", &name)
    field("Namespace", &key.namespace)
    field("ParameterizedJob", &isParameterized)
    field("ParentID", &parentID)
    field("Periodic", &isPeriodic)
    field("Stop", &isStopped)
    field("SubmitTime", &submitTime)
    field("Type", &type)
  }
}

/// The node fields that a scan needs: from the node itself, or read from Nomad's `NodeListStub`.
public struct NodeOutline: Record, Sendable {
  /// A stub has most of a node's fields, under the same names.
  var node = Node()
  var address = "", version = "", nomaddVersion = ""
  var isDraining = false

  public init() {}

  public init(_ node: Node) {
    self.node = node
    address = node.address
    version = node.version
    nomaddVersion = node.nomaddVersion
    isDraining = node.isDraining
  }

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("Drain", &isDraining)
    field("NomaddVersion", &nomaddVersion)
    field("Version", &version)
    field.embed(&node)
  }
}

extension PeriodicSchedule.Launch {
  var time: WallTime { WallTime(unixNanoseconds: Interval.seconds(unixSeconds).nanoseconds) }
}

extension JobOutline {
  /// What the job's author calls a group.
  var groupNoun: String { isCompose ? "service" : "group" }

  /// The subcommand that releases the job again, with its options.
  var releaseWords: [String] {
    guard let details, let source = details.source else { return ["job run"] }
    if isCompose, source.format == "json" { return ["deploy", "-name=" + key.id.forShell] }
    let isDeployed: Bool = details.job.specification.definition.releaseBlock != nil || source.hasCommit
    return [isDeployed ? "deploy" : "job run"] + source.runOptions
  }
}

extension JobSource {
  fileprivate var hasCommit: Bool { Release.commit(inVariables: variables) != nil }

  /// The options with which the file was submitted. A value that is long or may be a secret is left for the user to
  /// fill in, and so is the name of a variable file, which is not stored.
  fileprivate var runOptions: [String] {
    let options = flags.prefix(20).map { name, value in
      let isSecret = ["pass", "pw", "secret", "token", "key", "auth", "cred"].contains {
        name.lowercased().contains($0)
      }
      let hasLogin = value.contains(":") && value.contains("@") && !value.contains("@sha256:")
      return "-var " + "\(name.prefix(100))=\(isSecret || hasLogin || value.utf8.count > 200 ? "..." : value)".forShell
    }
    let hasFiles: Bool = variables.split(whereSeparator: \.isNewline).contains {
      $0.first != "#" && !$0.allSatisfy(\.isWhitespace)
    }
    return options + (hasFiles ? ["-var-file FILE"] : [])
  }
}
