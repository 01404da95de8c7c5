import Base
import Metrics
import Wire
import Workload

/// A client's metrics, under Nomad's names. The I/O layer measures actual host and task usage.
public final class ClientMetrics {
  let core: ClientCore
  let eligibility: String
  /// How long requested restarts took.
  let restartTimes: Series

  init(core: ClientCore, eligibility: String, restartTimes: Series) {
    self.core = core
    self.eligibility = eligibility
    self.restartTimes = restartTimes
  }

  /// Terminal allocations count until they are garbage collected.
  public var allocationCount: Int { core.allocations.machines.count }

  /// The labels of the node's metrics: datacenter, class, ID, pool, eligibility and status.
  public var nodeLabels: Metrics.Labels {
    let node = core.configuration.node
    return [
      ("datacenter", node.datacenter), ("node_class", node.nodeClass.isEmpty ? "none" : node.nodeClass),
      ("node_id", core.persisted.nodeID), ("node_pool", node.nodePool.isEmpty ? "default" : node.nodePool),
      ("node_scheduling_eligibility", eligibility),
      ("node_status", core.status.isRegistered ? Node.ready : Node.initializing),
    ]
  }

  /// The tasks that run now, each with the labels of its metrics.
  public var runningTasks: [(id: TaskID, labels: Metrics.Labels)] {
    sortedMachines.flatMap { machine in
      machine.tasks.filter { $0.phase == .running }.map {
        (TaskID(allocation: machine.id, task: $0.task.name), machine.labels(of: $0))
      }
    }
  }

  /// Adds the `nomad.client.*` metrics: allocated and free resources, and the allocations at each stage.
  public func report(into metrics: inout Metrics, withTaskResources: Bool) {
    let machines = sortedMachines
    let labels = nodeLabels
    let node = core.configuration.node
    let live = machines.filter { !$0.hasEnded }.map(\.allocation)
    let resources: [(String, Int64, (ResourceClaim) -> Int64)] = [
      ("cpu", node.cpuShares - node.reserved.cpu, \.cpu),
      ("memory", node.memoryMB - node.reserved.memoryMB, \.memoryMB),
      ("disk", node.diskMB - node.reserved.diskMB, \.diskMB),
    ]
    for (name, capacity, amount) in resources {
      let allocated = live.reduce(0.0) { $0 + Double(amount($1.claim)) }
      metrics.gauge("nomad.client.allocated." + name, allocated, labels)
      metrics.gauge("nomad.client.unallocated." + name, Double(capacity) - allocated, labels)
    }
    if let network = node.network {
      let allocated = live.reduce(0.0) { $0 + Double($1.claim.megabits) }
      let labels = labels + [("device", network.device)]
      metrics.gauge("nomad.client.allocated.network", allocated, labels)
      metrics.gauge("nomad.client.unallocated.network", Double(network.megabits) - allocated, labels)
    }
    metrics.sample("nomad.client.allocations.restart", restartTimes)
    let limits = live.compactMap { $0.resources() }.flatMap { $0.tasks.map(\.value.memoryLimitMB) }
    metrics.gauge("nomad.client.allocated.max_memory", limits.reduce(0.0, +), labels)
    let stages = machines.map(stage)
    for name in ["blocked", "migrating", "pending", "running", "terminal"] {
      metrics.gauge("nomad.client.allocations." + name, stages.count { $0 == name }, labels)
    }
    let states = machines.flatMap { $0.tasks.map(\.state.state) }
    for state in [TaskState.State.pending, .running, .dead] {
      metrics.gauge("nomad.client.tasks." + state.rawValue, states.count { $0 == state }, labels)
    }
    let unhealthy = machines.count { $0.failingChecks.first?.kind == .unhealthy }
    metrics.gauge("nomad.client.allocations.unhealthy", unhealthy, labels)
    for machine in machines {
      metrics.addTasks(of: machine, withTaskResources)
      metrics.addChecks(of: machine)
    }
  }

  private var sortedMachines: [AllocationMachine] { core.allocations.machines.values.sorted { $0.id < $1.id } }

  private func stage(of machine: AllocationMachine) -> String {
    switch machine.status.0 {
    case .running: "running"
    case .pending:
      machine.allocation.previousAllocation.flatMap { core.allocations.machines[$0] }?.hasEnded == false
        ? "blocked" : "pending"
    case .complete, .failed, .lost, .unknown: "terminal"
    }
  }
}

extension AllocationMachine {
  fileprivate func labels(of run: TaskRun) -> Metrics.Labels {
    Metrics.labels(job: job.name, namespace: job.key.namespace, parent: job.parentID) + [
      ("alloc_id", id.description), ("task", run.task.name), ("task_group", group.name),
    ]
  }
}

extension Metrics {
  /// Metrics may be read without a token, so they name neither the checks nor their problems.
  fileprivate mutating func addChecks(of machine: AllocationMachine) {
    let unhealthy = machine.failingChecks.count { $0.kind == .unhealthy }
    guard unhealthy > 0 || !machine.services.checks.isEmpty else { return }
    let job = machine.job
    let labels = Metrics.labels(job: job.name, namespace: job.key.namespace, parent: job.parentID)
    gauge(
      "nomad.client.allocs.unhealthy_services", unhealthy,
      labels + [("alloc_id", machine.id.description), ("task_group", machine.group.name)])
  }

  fileprivate mutating func addTasks(of machine: AllocationMachine, _ withResources: Bool) {
    let resources = withResources ? machine.allocation.resources() : nil
    for run in machine.tasks {
      let labels = machine.labels(of: run)
      let counts: KeyValuePairs<String, UInt64> = [
        "running": run.counts.starts, "restart": run.state.restarts, "oom_killed": run.counts.outOfMemory,
        "failed": run.hasFailed ? 1 : 0, "complete": run.isDead && !run.hasFailed ? 1 : 0,
      ]
      for (name, count) in counts { counter("nomad.client.allocs." + name, total: Double(count), labels) }
      guard run.phase == .running, let own = resources?.tasks[run.task.name] else { continue }
      gauge("nomad.client.allocs.cpu.allocated", own.cpu, labels)
      gauge("nomad.client.allocs.memory.allocated", Double(own.memoryMB) * 1_048_576, labels)
      gauge("nomad.client.allocs.memory.max_allocated", own.memoryLimitMB * 1_048_576, labels)
    }
  }
}

extension AllocatedResources.Task {
  fileprivate var memoryLimitMB: Double { Double(max(memoryMB, memoryMaxMB)) }
}

/// A task's counters since the agent started.
struct TaskCounts: Hashable, Sendable {
  private(set) var starts: UInt64 = 0
  private(set) var outOfMemory: UInt64 = 0

  mutating func addEvent(_ type: String, _ details: NameMap<String>) {
    if type == TaskEventType.started { starts += 1 }
    if details["oom_killed"] == "true" { outOfMemory += 1 }
  }
}
