import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Keeps tasks without `cores` off the cores that other tasks or the operator have reserved. Tasks that are running
/// already are moved. If every core is reserved, they may use every core that the operator has not reserved.
final class SharedCores {
  /// Nil while the task is not running.
  var processes: (TaskID) -> TaskProcesses? = { _ in nil }
  var warn: (String) -> Void = { _ in }
  private let loop: Loop
  private let settings: RunnerSettings
  private let all: [UInt16]
  private var reserved: [TaskID: [UInt16]] = [:]
  /// The cores that each of the other tasks has now; empty if unknown.
  private var assigned: [TaskID: [UInt16]] = [:]
  /// The `cpuset_cpus` of containers that have that key.
  private var wanted: [TaskID: [UInt16]] = [:]
  private var hasSeenReservation = false
  private var timer: DelayedCall?
  /// The number of cpuset updates in flight. No new update starts until they end, so that none overtakes another.
  private var pendingCount = 0

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    self.settings = settings
    all = Array(0..<UInt16(clamping: settings.docker.coreCount))
  }

  private var shared: [UInt16] {
    let usable = all.filter { !settings.reservedCores.contains($0) }
    let taken = Set(reserved.values.joined())
    return [usable.filter { !taken.contains($0) }, usable].first { !$0.isEmpty } ?? all
  }

  /// Returns the cores to start the task on; empty for all.
  func add(_ task: TaskSpecification, isRecovered: Bool) -> [UInt16] {
    guard task.cores.isEmpty else {
      reserved[task.id] = task.cores
      hasSeenReservation = true
      // An earlier agent may have moved the other tasks, so their cores are unknown.
      if isRecovered { assigned = assigned.mapValues { _ in [] } }
      update()
      return task.cores
    }
    let cores = shared
    wanted[task.id] = (try? task.config["cpuset_cpus"]?.text("cpuset_cpus")).flatMap { [UInt16](coreList: $0) }
    // A recovered task is assumed to have all cores, unless a reservation may have made an earlier agent move it.
    assigned[task.id] = !isRecovered ? cores : hasSeenReservation ? [] : all
    return cores == all ? [] : cores
  }

  func remove(_ id: TaskID) {
    assigned[id] = nil
    wanted[id] = nil
    if reserved.removeValue(forKey: id) != nil { update() }
  }

  /// Schedules a move of tasks to the shared cores. Call it when a task has started.
  func update() {
    guard timer == nil, hasSeenReservation || !settings.reservedCores.isEmpty else { return }
    timer = DelayedCall(on: loop, after: .zero) { [weak self] in self?.move() }
  }

  func close() {
    timer?.cancel()
    assigned = [:]
    reserved = [:]
  }

  private func move() {
    timer = nil
    guard pendingCount == 0 else { return }
    let cores = shared
    var onHost: [(id: TaskID, processes: TaskProcesses)] = []
    for (id, current) in assigned where current != cores {
      guard let found = processes(id) else { continue }
      assigned[id] = cores
      guard case .inGroup(let container, _) = found else {
        onHost.append((id, found))
        continue
      }
      pendingCount += 1
      let engine = DockerEngine(on: loop, socket: settings.docker.socket)
      let own = cores.filter { wanted[id]?.contains($0) == true }
      let list = (own.isEmpty ? cores : own).coreList
      engine.sendRequest("POST", "/containers/\(container)/update", ["CpusetCpus": .string(list)]) { [weak self] in
        self?.finish($0.failure.map { [id: $0.text] } ?? [:])
      }
    }
    guard !onHost.isEmpty else { return }
    pendingCount += 1
    loop.submitWork(in: .disk) { [onHost] in
      Self.move(onHost, to: cores)
    } completion: { [weak self] in
      self?.finish($0)
    }
  }

  private func finish(_ failures: [TaskID: String]) {
    pendingCount -= 1
    for (id, reason) in failures where processes(id) != nil {
      warn("cannot keep task \(id.task.quoted) of allocation \(id.allocation) off the reserved cores: \(reason)")
    }
    if pendingCount == 0, !assigned.isEmpty { update() }
  }

  /// Blocks. Returns the tasks that could not be moved.
  private static func move(_ tasks: [(id: TaskID, processes: TaskProcesses)], to cores: [UInt16]) -> [TaskID: String] {
    for task in tasks { ControlGroup(task.id).setCores(cores) }
    var failures: [TaskID: String] = [:]
    // The second round finds what was forked during the first.
    for _ in 0..<2 {
      for (task, usage) in zip(tasks, TaskUsage.measure(tasks.map { (name: $0.id.task, where: $0.processes) })) {
        for thread in usage.processes.flatMap({ FileTree.numbers(in: "/proc/\($0.id)/task", after: "") }) {
          let code = HostSystem.setAffinity(of: Int32(clamping: thread), to: cores)
          if code != 0, code != ESRCH { failures[task.id] = AllocationTree.Failure.system(code).reason }
        }
      }
    }
    return failures
  }
}

extension [UInt16] {
  /// The comma-separated list that `taskset`, cgroups and the engine accept.
  var coreList: String { map { "\($0)" }.joined(separator: ",") }

  /// Reads numbers and ranges, such as `0-2,5`; nil for anything else.
  init?(coreList text: String) {
    guard text.utf8.count <= 1024 else { return nil }
    var cores: Set<UInt16> = []
    for part in text.fields(separatedBy: ",") {
      let ends = part.fields(separatedBy: "-").map { UInt16($0.filter { $0 != " " }) }
      guard ends.count <= 2, let first = ends[0], let last = ends[ends.count - 1], first <= last, last < 8192
      else { return nil }
      cores.formUnion(first...last)
    }
    self = cores.sorted()
  }
}
