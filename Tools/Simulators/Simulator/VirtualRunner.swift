import Base
import Client
import Workload

/// What goes wrong with the tasks of a run. Each is a chance.
struct TaskFaults: Hashable, CustomStringConvertible {
  /// A start fails, in the same turn or later.
  var failedStarts = 0.0
  /// The engine takes up to half a minute for a start.
  var slowStarts = 0.0
  /// A task exits by itself within seconds, with any code.
  var crashes = 0.0
  /// A task that should finish does not, and no task reacts to its stop signal.
  var hangs = 0.0
  /// The agent is killed before it carries out a write or a directive.
  var deaths = 0.0

  static func drawn(from random: inout RandomSource) -> TaskFaults {
    func chance(upTo most: Double) -> Double { random.chance(0.7) ? random.fraction() * most : 0 }
    return TaskFaults(
      failedStarts: chance(upTo: 0.4), slowStarts: chance(upTo: 0.2), crashes: chance(upTo: 0.5),
      hangs: chance(upTo: 0.3), deaths: chance(upTo: 0.04))
  }

  var description: String {
    [
      ("failed starts", failedStarts), ("slow starts", slowStarts), ("crashes", crashes), ("hangs", hangs),
      ("deaths", deaths),
    ]
    .map { "\($0.0) \(Int($0.1 * 1000))/1000" }.joined(separator: ", ")
  }
}

/// What a task is for. Jobs name their tasks after it, so the runner knows how each should behave.
enum TaskRole: String, CaseIterable {
  /// Runs until it is stopped.
  case main, sidecar
  /// Finishes by itself.
  case batch, prestart, poststart, poststop
  /// Runs until it is stopped, and no fault touches it.
  case bystander
  /// Its program does not exist: every start fails in the same turn.
  case broken
  /// Exits with 1 at once, and passes no check.
  case failing

  var finishes: Bool { [.batch, .prestart, .poststart, .poststop].contains(self) }
}

/// Knows what the tasks of a scenario do, and watches their runs.
protocol TaskObserver: AnyObject {
  func role(of task: TaskSpecification) -> TaskRole
  func spawned(_ task: TaskSpecification, on agent: VirtualAgent)
  /// The task has exited by itself.
  func exited(_ id: TaskID, with code: Int)
  /// The task's latest run was stopped, or a power cut has taken the run or the record of its exit.
  func interrupted(_ id: TaskID)
}

/// The processes of one machine and its records of their exits, kept as `TaskRunner` keeps them: they outlive the
/// agent.
final class VirtualRunner {
  private final class Process {
    let id: TaskID
    /// Tells the runs of a task apart.
    let run: UInt64
    let role: TaskRole
    var isSpawned = false
    var ignoresSignals = false
    var isStopping = false
    var exit: TaskExit?
    var endedAt = Instant.start
    /// The life of the agent that waits for its exit.
    var watcher: Int?

    init(_ task: TaskSpecification, _ role: TaskRole) {
      self.role = role
      id = task.id
      run = task.run
    }
  }

  var faults = TaskFaults()
  /// No record can be written, and those that are out of date are emptied. The last ones are written when there is
  /// room again.
  var isDiskFull = false {
    didSet {
      guard !isDiskFull else { return }
      agent.disk.allocations.merge(unwritten) { $1 }
      unwritten = [:]
    }
  }
  /// A planted flaw: the record of an exit is removed before the agent has stored it.
  var forgetsExits = false
  /// Another: the end of a task is acted on before it has reached the disk.
  var skipsSynchronising = false
  /// Called when a task has exited by itself.
  var exited: () -> Void = {}
  /// Without one, a task's name is its role.
  weak var observer: (any TaskObserver)?
  private unowned let simulation: Simulation
  private unowned let agent: VirtualAgent
  private let ledger: TaskLedger
  /// The last run of each task.
  private var processes: [TaskID: Process] = [:]
  private var unwritten: [AllocationID: [UInt8]] = [:]
  private var damaged: Set<AllocationID> = []
  /// What a power cut would leave of the records that were written in the last second.
  private var unsynchronised: [AllocationID: [UInt8]?] = [:]

  /// The allocations that have left something on the machine.
  var traces: Set<AllocationID> { Set(processes.keys.map(\.allocation)).union(agent.disk.allocations.keys) }

  init(_ agent: VirtualAgent, _ ledger: TaskLedger, in simulation: Simulation) {
    self.agent = agent
    self.ledger = ledger
    self.simulation = simulation
  }

  /// False for a directive that no fault touches.
  func perform(_ directive: TaskDirective) -> Bool {
    switch directive {
    case .start(let task): start(task)
    case .recover(let task): recover(task)
    case .stop(let id, _, let limit): stop(id, within: limit)
    case .hook(let id, .synchronise):
      simulation.after(pause(upTo: .milliseconds(30))) { [self, life = agent.life] in
        guard agent.isRunning, agent.life == life else { return }
        if !skipsSynchronising { unsynchronised = [:] }
        report(id, .hook(.synchronised))
      }
    case .check(let id, let number, _) where processes[id]?.role == .failing:
      report(id, .checked(number: number, .failed("connection refused")))
    case .removeDirectory(let allocation):
      unsynchronised[allocation] = nil
      // The tasks of an allocation without a record are searched for and killed.
      if damaged.contains(allocation) { agent.tasks = agent.tasks.filter { $0.allocation != allocation } }
      if let id = agent.tasks.filter({ $0.allocation == allocation }).min() {
        simulation.checker.violation("\(agent.plan.name) removes the directory of \(id), which runs")
      }
      processes = processes.filter { $0.key.allocation != allocation }
    default: return false
    }
    return true
  }

  func store(_ id: AllocationID, _ record: [UInt8]?) {
    if unsynchronised.isEmpty { simulation.after(.seconds(1)) { [self] in unsynchronised = [:] } }
    if record != nil, unsynchronised[id] == nil { unsynchronised[id] = .some(agent.disk.allocations[id]) }
    unwritten[id] = isDiskFull ? record : nil
    guard unwritten[id] != nil else {
      agent.disk.allocations[id] = record
      return
    }
    guard agent.disk.allocations[id] != nil else { return }
    agent.disk.allocations[id] = []
    damaged.insert(id)
  }

  /// Starts that had not spawned anything are gone with the agent. All processes are gone with the power, and so is
  /// what was written in the last second.
  func agentDied(power: Bool) {
    unwritten = [:]
    for (id, process) in processes where power && process.isSpawned && process.exit == nil {
      observer?.interrupted(id)
    }
    processes = processes.filter { $0.value.isSpawned && ($0.value.exit != nil || !power) }
    guard power else { return }
    for (id, record) in unsynchronised { agent.disk.allocations[id] = record }
    damaged.formUnion(unsynchronised.filter { $0.value == nil }.keys)
    unsynchronised = [:]
    for (id, process) in processes where process.endedAt + .seconds(1) > simulation.now {
      processes[id] = nil
      ledger.lostEnd(of: id)
      observer?.interrupted(id)
    }
  }

  /// Cuts one record short. Precondition: the agent is not running.
  func damageRecord() {
    guard let id = agent.disk.allocations.keys.sorted().randomElement(using: &simulation.random) else { return }
    simulation.note("the record of \(id) is damaged")
    agent.disk.allocations[id] = agent.disk.allocations[id].map { Array($0.prefix(100)) }
    damaged.insert(id)
  }

  /// Something else than the agent's task runner kills the task.
  func kill(_ id: TaskID) {
    if let process: Process = processes[id] { end(process, TaskExit(code: 137, signal: 9), after: .zero) }
  }

  /// The faults are over, and what hung finishes.
  func heal() {
    faults = TaskFaults()
    isDiskFull = false
    for (_, process) in processes.sorted(by: { $0.key < $1.key }) where process.isSpawned {
      if process.role.finishes { end(process, TaskExit(code: 0), after: .seconds(1)) }
    }
  }

  // MARK: Directives

  private func start(_ task: TaskSpecification) {
    ledger.starts(task.id, on: agent, isUnderWay: processes[task.id].map { $0.exit == nil } ?? false)
    let role = observer?.role(of: task) ?? TaskRole(rawValue: task.id.task) ?? .main
    let faults = role == .bystander ? TaskFaults() : faults
    let fails = chance(faults.failedStarts)
    if role == .broken || unwritten[task.id.allocation] != nil || (fails && chance(0.5)) {
      let failure = TaskFailure(.driver, "cannot start", isFinal: role != .broken && chance(0.3))
      // As in the daemon, this answer comes within the turn.
      agent.process?.machine.handleTask(task.id, .failed(failure), at: simulation.moment(agent))
      return
    }
    let process = Process(task, role)
    processes[task.id] = process
    let delay = pause(upTo: chance(faults.slowStarts) ? .seconds(30) : .milliseconds(100))
    simulation.after(delay) { [self] in
      guard processes[task.id] === process else { return }
      guard !fails else {
        processes[task.id] = nil
        return report(task.id, .failed(TaskFailure(.driver, "the engine does not answer", isFinal: false)))
      }
      spawn(process, faults)
      observer?.spawned(task, on: agent)
    }
  }

  private func spawn(_ process: Process, _ faults: TaskFaults) {
    process.isSpawned = true
    process.ignoresSignals = chance(faults.hangs)
    agent.tasks.insert(process.id)
    simulation.statistics.taskStarts += 1
    if process.role == .failing {
      end(process, TaskExit(code: 1), after: pause(upTo: .milliseconds(500)))
    } else if chance(faults.crashes) {
      end(process, TaskExit(code: simulation.random.below(3)), after: pause(upTo: .seconds(chance(0.5) ? 1 : 20)))
    } else if process.role.finishes, !process.ignoresSignals || self.faults.hangs == 0 {
      end(process, TaskExit(code: 0), after: pause(upTo: .seconds(3)))
    }
    watch(process, .started)
  }

  private func recover(_ task: TaskSpecification) {
    // Without a record, the number of the run comes from the servers and may be too low.
    guard let process = processes[task.id],
      process.run == task.run || (process.run > task.run && damaged.contains(task.id.allocation))
    else { return report(task.id, .lost) }
    if let exit = process.exit { report(task.id, .exited(exit)) } else { watch(process, .recovered) }
  }

  private func stop(_ id: TaskID, within limit: Interval) {
    ledger.stops(id)
    guard let process = processes[id], process.exit == nil else { return report(id, .lost) }
    guard process.isSpawned else {
      processes[id] = nil
      return report(id, .lost)
    }
    guard process.watcher == agent.life else { return report(id, .lost) }
    process.isStopping = true
    guard process.ignoresSignals else {
      return end(process, TaskExit(code: 143, signal: 15), after: pause(upTo: min(limit, .milliseconds(300))))
    }
    // It is the agent that kills a task when its time is up.
    simulation.after(limit) { [self, life = agent.life] in
      if agent.isRunning, agent.life == life { end(process, TaskExit(code: 137, signal: 9), after: .zero) }
    }
  }

  // MARK: Reports

  private func watch(_ process: Process, _ first: TaskReport) {
    process.watcher = agent.life
    report(process.id, first)
  }

  private func end(_ process: Process, _ exit: TaskExit, after delay: Interval) {
    simulation.after(delay) { [self] in
      guard processes[process.id] === process, process.exit == nil else { return }
      process.exit = exit
      process.endedAt = simulation.now
      agent.tasks.remove(process.id)
      simulation.note("\(process.id) exits with \(exit.code)")
      if exit.code == 0, !process.isStopping { ledger.succeeded(process.id) }
      if process.isStopping {
        observer?.interrupted(process.id)
      } else {
        observer?.exited(process.id, with: exit.code)
        exited()
      }
      guard agent.isRunning, process.watcher == agent.life else { return }
      if forgetsExits { processes[process.id] = nil }
      report(process.id, .exited(exit))
    }
  }

  private func report(_ id: TaskID, _ report: TaskReport) {
    // A fixed delay keeps the reports of a task in order.
    simulation.after(.milliseconds(2)) { [simulation, agent, life = agent.life] in
      simulation.turn(agent, life: life) { $0.handleTask(id, report, at: $1) }
    }
  }

  private func chance(_ probability: Double) -> Bool { simulation.random.chance(probability) }
  private func pause(upTo most: Interval) -> Interval { simulation.random.interval(.zero, most) }
}
