import Base
import Client
import History
import Lanes
import Reactor
import SQLite
import Wire
import Workload

/// Records what the host and its tasks use, and answers the servers' questions about it. Samples gather in memory and
/// are written once a minute, so an agent that is killed loses at most that minute.
public final class UsageRecorder {
  /// How often `record` is to be called.
  public static let interval = Interval.seconds(10)
  private static let diskIntervalMin = Interval.minutes(5)
  private static let reportInterval = Interval.minutes(4)
  /// More queries at a time are refused, so that they cannot queue up before other replies.
  private static let readsMax = 32

  var warn: (String) -> Void = { _ in }
  /// Receives the event for a task that has lost a process for lack of memory.
  var report: (TaskID, TaskReport) -> Void = { _, _ in }
  /// A task keeps only its last events, so that one comes at most every few minutes.
  private var reportedAt: [TaskID: Instant] = [:]
  private let loop: Loop
  private let allocations: String
  private let coreMegahertz: Int64
  private var store: UsageStore?
  private var gauges: [TaskID: TaskGauge] = [:]
  private var isMeasuring = false
  /// The samples since the last write. All are of `minute`.
  private var unwritten: [UsageOwner: UsagePoint] = [:]
  private var minute: Int64 = 0
  /// The bytes of each allocation's directory.
  private var disks: [String: Int64] = [:]
  /// Nil while the directories are being measured.
  private var disksDueAt: Instant? = .start
  private var expiredHour: Int64?
  private var reads = 0
  private var isFailing = false

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    allocations = settings.allocations
    coreMegahertz = settings.docker.cpuTotal / max(1, settings.docker.coreCount)
  }

  /// Begins to keep usage in the file at `path`. If `boot` differs from that of the last run, a reboot is recorded.
  public func open(_ path: String, boot: String?) {
    store = UsageStore(path: path)
    guard let boot else { return }
    withStore({ store throws(SQLiteError) in try store.isNew(boot: boot) }) { [self] result in
      if result == .success(true) { count(of: .host) { $0.restarts = 1 } }
    }
  }

  // MARK: Samples

  func handleRunning(_ task: TaskSpecification, processes: TaskProcesses?, isRecovered: Bool) {
    guard let processes, task.copy == nil, store != nil else { return }
    let gauge = TaskGauge(
      task, processes: processes, coreMegahertz: coreMegahertz, startedAt: isRecovered ? nil : loop.now)
    gauges[task.id] = gauge
    if task.run > 0, !isRecovered { count(of: gauge.owner) { $0.restarts = 1 } }
  }

  func handleEnd(of id: TaskID, _ outcome: TaskReport) {
    reportedAt[id] = nil
    guard let gauge = gauges.removeValue(forKey: id), case .exited(let exit) = outcome, exit.isOutOfMemory else {
      return
    }
    record(kills: 1, exit, of: gauge)
  }

  private func recordWorkerKills(of id: TaskID, _ gauge: TaskGauge) {
    guard let (count, cause) = gauge.workerKills else { return }
    record(kills: count, cause, of: gauge)
    guard reportedAt[id].map({ loop.now - $0 >= Self.reportInterval }) ?? true else { return }
    reportedAt[id] = loop.now
    let limit = cause.isCausedByHostMemory ? "the host's memory has run out" : "the task has reached its memory limit"
    report(id, .message("The kernel has killed one of its processes, because \(limit)", details: cause.details))
  }

  private func record(kills: Int64, _ exit: TaskExit, of gauge: TaskGauge) {
    count(of: .host) { $0.kills = kills }
    count(of: gauge.owner) { point in
      point.kills = kills
      guard !exit.isCausedByHostMemory else { return }
      // The kernel kills when the memory reaches the limit, which may have taken less time than lies between samples.
      (point.memoryPeak, point.memoryPeakAt) = (gauge.memoryLimit, point.at)
      (point.memoryReserved, point.memoryLimit) = (gauge.memoryReserved, gauge.memoryLimit)
    }
  }

  /// Adds a sample of the host, and takes one of each task.
  public func record(host: UsagePoint?) {
    guard store != nil else { return }
    if var host {
      host.cpuReserved = gauges.values.reduce(0) { $0 + $1.cpuReserved }
      host.memoryReserved = gauges.values.reduce(0) { $0 &+ $1.memoryReserved }
      add(host, of: .host)
    }
    guard !gauges.isEmpty, !isMeasuring else { return }
    measureDisks()
    isMeasuring = true
    let ids = Array(gauges.keys)
    loop.submitWork(in: .disk) { [all = Array(gauges.values), now = loop.moment] in
      TaskGauge.measure(all, at: now)
    } completion: { [self] measured in
      isMeasuring = false
      for (id, gauge) in zip(ids, measured) where gauges[id]?.run == gauge.run {
        gauges[id] = gauge
        recordWorkerKills(of: id, gauge)
        if let sample = sample(of: gauge) { add(sample, of: gauge.owner) }
      }
    }
  }

  private func sample(of gauge: TaskGauge) -> UsagePoint? {
    var sample = gauge.sample
    sample?.disk = disks[gauge.owner.allocation] ?? 0
    return sample
  }

  private func count(of owner: UsageOwner, _ fill: (inout UsagePoint) -> Void) {
    var point = UsagePoint()
    point.at = max(1, loop.wall.unixNanoseconds / 1_000_000)
    fill(&point)
    add(point, of: owner)
  }

  private func add(_ point: UsagePoint, of owner: UsageOwner) {
    if point.at / UsageReport.minute != minute {
      write()
      minute = point.at / UsageReport.minute
    }
    if unwritten[owner]?.add(point) == nil { unwritten[owner] = point }
  }

  /// Walking directories takes at most a hundredth of the time. New allocations are measured at once while it is cheap.
  private func measureDisks() {
    guard let due = disksDueAt else { return }
    let running = Set(gauges.values.map(\.owner.allocation))
    let (start, isRound) = (loop.now, due <= loop.now)
    let wanted = isRound ? running : running.filter { disks[$0] == nil }
    guard !wanted.isEmpty else { return }
    disksDueAt = nil
    loop.submitWork(in: .bulk) { [allocations] () -> [String: Int64] in
      // Without the table of mounts, a volume could be taken for an allocation's own data.
      guard let mounts = MountPoint.all?.map(\.path) else { return [:] }
      let sizes = wanted.map { id -> (String, Int64) in
        let path = "\(allocations)/\(id)"
        let inner = mounts.filter { $0.utf8.starts(with: path.utf8) }.map { BytePath($0) }
        return (id, Int64(FileTree.occupiedBytes(BytePath(path), without: inner)))
      }
      return Dictionary(uniqueKeysWithValues: sizes)
    } completion: { [self] sizes in
      disks = disks.filter { running.contains($0.key) }.merging(sizes) { $1 }
      disksDueAt = isRound ? loop.now + max(Self.diskIntervalMin, (loop.now - start) * 100) : due
    }
  }

  // MARK: The file

  private func takeUnwritten() -> [(owner: UsageOwner, point: UsagePoint)] {
    defer { unwritten = [:] }
    return unwritten.map { ($0.key, $0.value) }
  }

  private func write() {
    guard !unwritten.isEmpty else { return }
    let (points, now) = (takeUnwritten(), minute * UsageReport.minute)
    let expires = expiredHour != minute / 60
    expiredHour = minute / 60
    withStore { store throws(SQLiteError) in
      if expires { try store.expire(at: now) }
      try store.add(points)
    } completion: { [self] result in
      if case .failure(let error) = result, !isFailing { warn("usage is not being recorded: \(error.text)") }
      isFailing = if case .failure = result { true } else { false }
    }
  }

  /// Writes the last samples. Blocks.
  func close() {
    do { if !unwritten.isEmpty { try store?.add(takeUnwritten()) } } catch {
      warn("the last minute of usage is not recorded: \(error.text)")
    }
    store = nil
  }

  private func withStore<Value: Sendable>(
    in lane: WorkLane = .disk, _ body: @escaping @Sendable (UsageStore) throws(SQLiteError) -> Value,
    completion: @escaping (Result<Value, SQLiteError>) -> Void
  ) {
    guard let store else { return completion(.failure(.failed("the agent is stopping"))) }
    loop.submitWork(in: lane) { () -> Result<Value, SQLiteError> in
      do throws(SQLiteError) { return .success(try body(store)) } catch { return .failure(error) }
    } completion: { [self] result in
      if let warning = store.file.takeWarning() { warn(warning) }
      completion(result)
    }
  }

  // MARK: Calls of the servers

  /// Serves `NodeCall.readUsage`.
  public func read(_ query: UsageQuery, answer: @escaping NodeHandlers.Completion<UsageAnswer<UsageReport>>) {
    guard reads < Self.readsMax else { return answer(.failure(.refused("too many are asking; try again"))) }
    reads += 1
    // The write comes first, so that the answer has the latest samples. If it fails, the older ones are still read.
    withStore(in: .replies) { [points = takeUnwritten()] store throws(SQLiteError) in
      if !points.isEmpty { try? store.add(points) }
      return UsageAnswer(try store.report(of: query.job, in: query.period))
    } completion: { [self] result in
      reads -= 1
      answer(result.mapError { .refused($0.text) })
    }
  }

  /// Serves `NodeCall.sampleTasks`.
  public func sampleTasks(_ query: UsageQuery, answer: @escaping NodeHandlers.Completion<UsageAnswer<TaskSamples>>) {
    var samples = TaskSamples()
    for gauge in gauges.values {
      let owner = gauge.owner
      let isWanted = owner.namespace == query.job.namespace && [owner.job, owner.parentJob].contains(query.job.id)
      guard query.job.id.isEmpty || isWanted, let point = sample(of: gauge) else { continue }
      var task = TaskSample()
      (task.namespace, task.job, task.parentJob) = (owner.namespace, owner.job, owner.parentJob)
      (task.group, task.task, task.allocation, task.point) = (owner.group, owner.task, owner.allocation, point)
      samples.tasks.append(task)
    }
    answer(.success(UsageAnswer(samples)))
  }

  /// Serves `NodeCall.keepTraffic`.
  public func keep(_ delivery: TrafficDelivery, answer: @escaping NodeHandlers.Completion<EncodedFields>) {
    withStore({ store throws(SQLiteError) in try store.add(delivery) }) { result in
      answer(result.map { EncodedFields() }.mapError { .refused($0.text) })
    }
  }
}
