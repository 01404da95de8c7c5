import Base
import JobRules
import State
import Wire
import Workload

/// Launches the children of periodic jobs, and the runs of groups with a schedule.
struct PeriodicDispatcher {
  /// By `Job.launchKey`.
  private var launches: [JobKey: NextLaunch] = [:]
  /// After a launch the other duties go first, so that launches that are always due do not starve them.
  private var hasJustLaunched = false

  var deadline: WallTime? { launches.values.lazy.map(\.dueAt).min() }

  // MARK: Schedules

  /// `job` is nil if the job was purged.
  mutating func jobChanged(_ key: JobKey, _ job: Job?, _ core: ServerCore) {
    launches[key] = nil
    if job?.parentKey == nil {
      for (name, next) in launches where next.job == key { launches[name] = nil }
    }
    if let job { scheduleLaunch(of: job, core) }
    // A forced launch covers the scheduled ones up to its time.
    if let parent = job?.parentLaunchKey {
      skip(parent, given: .launch(core.replica.state.lastLaunch(of: parent)?.wall), core)
    }
  }

  /// Skips the launches that `previous` made after the restored state was prepared, which that state does not record.
  mutating func skipLaunches(madeBy previous: PeriodicDispatcher, _ core: ServerCore) {
    for (key, former) in previous.launches { skip(key, given: .launch(former.last), core) }
  }

  /// Continues the schedules from the new time after the wall clock has jumped.
  mutating func adjustForClockJump(_ core: ServerCore) {
    for key in Array(launches.keys) {
      skip(key, given: .clockJump, core)
      if core.replica.state.mayHaveLostLaunches(of: key) { skip(key, given: .lostRecords, core) }
    }
  }

  /// Schedules the first launch after the previous one.
  mutating func scheduleLaunch(of job: Job, _ core: ServerCore) {
    launches[job.key] = nil
    for group in job.isStopped ? [] : job.schedules where !group.isPaused {
      guard let schedule = PeriodicSchedule(group, zones: core.configuration.timeZones) else { continue }
      let start: WallTime = job.start(of: group, versions: core.replica.state.versions(of: job.key))
      scheduleLaunch(NextLaunch.Source(job: job.key, group: group.group, schedule: schedule), of: job, start, core)
    }
    // Of a job that is parameterized too, only the dispatched children are launched. The planted bug breaks that rule
    // on purpose, to check that the simulation tests notice.
    let launchesParents = core.hasPlantedBug(.parentsLaunch)
    guard job.isPeriodic, !job.isStopped, !job.isParameterized || job.isDispatched || launchesParents,
      let periodic = job.periodic, periodic.isEnabled,
      let schedule = PeriodicSchedule(periodic, zones: core.configuration.timeZones)
    else { return }
    scheduleLaunch(NextLaunch.Source(job: job.key, group: nil, schedule: schedule), of: job, job.submitTime, core)
  }

  private mutating func scheduleLaunch(_ source: NextLaunch.Source, of job: Job, _ start: WallTime, _ core: ServerCore)
  {
    let key: JobKey = job.launchKey(of: source.group)
    // A launch that was missed while there was no leader is run late, once.
    var recorded: WallTime? = core.replica.state.lastLaunch(of: key)?.wall
    if core.hasPlantedBug(.runsForgotten), source.group != nil { recorded = nil }
    // A time in the future comes from a wrong clock, and must not keep the job waiting until then.
    let now = core.now.wall
    let last = [recorded ?? start, start].filter { !$0.isAhead(of: now) }.max()
    launches[key] = NextLaunch(source, after: recorded?.isAhead(of: now) == true ? now : last ?? now)
    if core.replica.state.mayHaveLostLaunches(of: key) { skip(key, given: .lostRecords, core) }
  }

  /// Moves the job's next launch if the evidence speaks against it, and returns whether it did.
  @discardableResult
  private mutating func skip(_ job: JobKey, given evidence: LaunchEvidence, _ core: ServerCore) -> Bool {
    guard let next = launches[job],
      let start = evidence.restart(ofLaunchAt: next.time, after: next.last, at: core.now.wall)
    else { return false }
    launches[job] = NextLaunch(next.source, after: start)
    return true
  }

  // MARK: Launching

  /// Like `step`, but yields to the other duties once after each launch.
  mutating func stepOrYield(_ core: inout ServerCore, _ effects: inout Effects) -> DutyOutcome {
    guard hasJustLaunched else { return step(&core, &effects) }
    hasJustLaunched = false
    return .notDue
  }

  /// Makes or skips the launch that has been due longest.
  mutating func step(_ core: inout ServerCore, _ effects: inout Effects) -> DutyOutcome {
    let now = core.now.wall
    let due = launches.filter { $0.value.dueAt <= now && !core.isChanging($0.value.job) }
    guard let (key, next) = due.min(by: { ($0.value.time, $0.key) < ($1.value.time, $1.key) }) else { return .notDue }
    let group: String? = next.source.group
    let isChecked: Bool = group == nil || !core.hasPlantedBug(.runsForgotten)
    // If the clock was slow when this launch was scheduled, the last recorded launch may already cover it.
    if isChecked, skip(key, given: .launch(core.replica.state.lastLaunch(of: key)?.wall), core) { return .done }
    let isLate = now - next.time > .seconds(1)
    // A launch under a slow clock sets the recorded launch time back, and only the children still show what has run
    // since then.
    if isLate, isChecked {
      let children: [Job] = core.replica.state.children(of: next.job).filter { $0.scheduledGroup == group }
      if skip(key, given: .launch(children.compactMap(\.launchTime).filter { $0 <= now }.max()), core) { return .done }
      // A time that came during a run was missed, which no record says after a release or an election.
      if group != nil {
        let runs = children.flatMap { core.replica.state.allocations(of: $0.key) }
        let lastEnd = runs.filter(\.clientStatus.hasEnded).map(\.endTime).max()
        if skip(key, given: .launch(lastEnd), core) { return .done }
      }
    }
    let job: Job? = core.replica.state.job(next.job)
    if group != nil, let job, ScheduleRules.awaitsRelease(job, in: core.replica.state) {
      launches[key]?.dueAt = now + .seconds(1)
      return .done
    }
    // A late launch counts as now, so that it covers all missed launches.
    let time = isLate ? now : next.time
    launches[key] = NextLaunch(next.source, after: time)
    guard let job else { return .done }
    // A clock that is behind reaches launch times again. If the parent has changed since, writing the child once more
    // would make a new version of it, which runs.
    let child = JobKey(namespace: key.namespace, id: "\(key.id)/periodic-\(time.unixSeconds)")
    if core.replica.state.job(child)?.parentKey == job.key {
      effects.log.log(.warn, "nomad.periodic", "not launching again, check the servers' clocks", ["job": child.id])
      return .done
    }
    if group != nil || job.periodic?.prohibitsOverlap == true,
      ScheduleRules.runningChild(of: job.key, group: group, in: core.replica.state, at: now) != nil
    {
      effects.log.log(.info, "nomad.periodic", "not launching, the last child is still running", ["job": key.id])
      return .done
    }
    if let group, ScheduleRules.cutOffRun(of: job.key, group: group, in: core.replica.state, at: now) != nil {
      effects.log.log(.info, "nomad.periodic", "not launching, the last run's host is silent", ["job": key.id])
      return .done
    }
    let launch = DueLaunch(parent: job, group: group, time: time, admitter: JobAdmitter(core, &effects))
    hasJustLaunched = true
    if job.byteCount > DraftQueue.smallBytesMax { return .needsDraft(launch) }
    return write(launch.draft(), of: key, &core, &effects)
  }

  /// Writes a child that was built on a worker thread. If its parent has changed meanwhile, schedules the launch again.
  mutating func finish(
    _ launch: DueLaunch, child: Result<JobDraft, JobRejection>, _ core: inout ServerCore, _ effects: inout Effects
  ) -> DutyOutcome {
    let key = launch.parent.key
    let record: JobKey = launch.parent.launchKey(of: launch.group)
    let state = core.replica.state
    if !core.isChanging(key), launch.admitter.isConsistent(with: state, about: [.job(key)]),
      state.lastLaunch(of: record) == launch.admitter.state.lastLaunch(of: record)
    {
      return write(child, of: key, &core, &effects)
    }
    if let job = state.job(key) { scheduleLaunch(of: job, core) }
    return .done
  }

  private func write(
    _ child: Result<JobDraft, JobRejection>, of parent: JobKey, _ core: inout ServerCore, _ effects: inout Effects
  ) -> DutyOutcome {
    switch child {
    case .success(let draft): JobService.launch(draft, for: nil, &core, &effects)
    case .failure(let error):
      effects.log.log(
        .error, "nomad.periodic", "cannot launch a periodic job", ["job": parent.id, "error": error.text])
    }
    return .awaitsWrites
  }
}

/// One launch of a periodic job, with everything needed to draft the child on any thread.
struct DueLaunch: Sendable {
  let parent: Job
  /// Nil if the whole job is periodic.
  let group: String?
  let time: WallTime
  @Shared var admitter: JobAdmitter

  func draft() -> Result<JobDraft, JobRejection> {
    var admitter = admitter
    return Result { () throws(JobRejection) in try admitter.child(of: parent, group: group, at: time) }
  }
}

/// Something that may speak against a scheduled launch.
enum LaunchEvidence {
  /// The latest launch that some record shows, if any.
  case launch(WallTime?)
  /// The state was restored or recovered, so it may lack launches that the lost servers made.
  case lostRecords
  case clockJump

  /// A launch that is late by no more than an election takes was made by nobody.
  private static let electionDelay = Interval.seconds(5)

  /// Judges the launch at `time`, the first of its schedule after `last`. Returns the time after which the schedule
  /// continues instead, or nil if the launch stands.
  func restart(ofLaunchAt time: WallTime, after last: WallTime, at now: WallTime) -> WallTime? {
    switch self {
    case .launch(let made): made.flatMap { time <= $0 && !$0.isAhead(of: now) ? $0 : nil }
    case .lostRecords: now - time > Self.electionDelay ? now : nil
    case .clockJump: last.isAhead(of: now) ? now : nil
    }
  }
}

/// When a periodic job is launched next. The schedule is kept, because reading it means decoding the whole job.
private struct NextLaunch {
  struct Source {
    let job: JobKey
    /// Nil if the whole job is periodic.
    let group: String?
    let schedule: PeriodicSchedule
  }

  let source: Source
  let time: WallTime
  /// Later than `time` while it waits for a release.
  var dueAt: WallTime
  /// `time` is the first launch of the schedule after this time.
  let last: WallTime

  var job: JobKey { source.job }

  /// Nil if the schedule has no launch after `last`.
  init?(_ source: Source, after last: WallTime) {
    guard let launch = source.schedule.next(after: last) else { return nil }
    self.source = source
    self.last = last
    time = WallTime(unixNanoseconds: launch.unixSeconds &* 1_000_000_000)
    dueAt = time
  }
}

extension Job {
  /// The launch time in the ID of a periodic job's child.
  fileprivate var launchTime: WallTime? {
    guard let name = key.id.split(separator: "/").last, let seconds = Int64(name.trimmingPrefix("periodic-")) else {
      return nil
    }
    return GoTime(unixSeconds: seconds).wall
  }
}
