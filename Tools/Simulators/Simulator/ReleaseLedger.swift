import Base
import Client
import Raft
import State
import Wire
import Workload

/// Checks the promises of docs/guide/releases.md against what the machines do and the servers commit.
final class ReleaseLedger: TaskObserver {
  private struct StepRun {
    let id: TaskID
    let image: String
    var isOver = false
    /// It has not run to its end, or its machine has forgotten that.
    var isInterrupted = false
  }

  private unowned let simulation: Simulation
  private let clients: [VirtualAgent]
  private let shop: ComposeShop
  private var runs: [StepRun] = []
  /// The images of the steps that have exited with 0.
  private var succeeded: Set<String> = []
  /// Allocations that the servers have given up with their node.
  private var lost: Set<AllocationID> = []
  /// Allocations that the servers have told to stop.
  private var stopped: Set<AllocationID> = []
  private var endedDeployments: Set<DeploymentID> = []
  /// By name, the last index at which a node took no work.
  private var closedAt: [String: UInt64] = [:]
  /// The term of the latest state.
  private var term: Term?
  /// By job version, the term in which it got its first allocation.
  private var beganIn: [UInt64: Term] = [:]

  init(_ shop: ComposeShop, on clients: [VirtualAgent], in simulation: Simulation) {
    self.shop = shop
    self.clients = clients
    self.simulation = simulation
  }

  // MARK: What the machines do

  func role(of task: TaskSpecification) -> TaskRole { shop.role(of: task) }

  func spawned(_ task: TaskSpecification, on agent: VirtualAgent) {
    let (name, image) = (agent.plan.name, task.image)
    simulation.note("\(task.id.allocation) runs \(image) on \(name)")
    agent.images?.present.insert(image)
    if ComposeShop.dependants.contains(task.id.task), !succeeded.contains(ComposeShop.stepImage(before: image)) {
      simulation.checker.violation("\(name) starts \(image) before its step has succeeded")
    }
    guard task.id.task == ComposeShop.step else { return }
    for run in runs where !run.isInterrupted && !lost.contains(run.id.allocation) {
      if run.image == image {
        simulation.checker.violation("\(name) runs the step \(image) again, after \(run.id.allocation)")
      } else if !run.isOver, !stopped.contains(run.id.allocation) {
        simulation.checker.violation("\(name) starts the step \(image) while \(run.image) runs")
      }
    }
    runs.append(StepRun(id: task.id, image: image))
  }

  func exited(_ id: TaskID, with code: Int) {
    guard let latest = runs.lastIndex(where: { $0.id == id }) else { return }
    runs[latest].isOver = true
    if code == 0 { succeeded.insert(runs[latest].image) }
  }

  func interrupted(_ id: TaskID) {
    if let latest = runs.lastIndex(where: { $0.id == id }) { runs[latest].isInterrupted = true }
  }

  // MARK: What the servers commit

  /// Takes each state that is newer than the last.
  func observe(_ state: StateStore, in term: Term) {
    // A new leader may commit what the one before has planned.
    let earliest = self.term ?? term
    self.term = term
    state.forEachNode {
      if $0.status != Node.ready || $0.eligibility == Node.ineligible { closedAt[$0.name] = state.lastIndex }
    }
    for allocation in state.allocations(of: ComposeShop.key).sorted(by: { $0.id < $1.id }) {
      if let job = allocation.job, beganIn[job.version] == nil {
        beganIn[job.version] = earliest
        check(beginningOf: job, state)
      }
      if allocation.clientStatus == .lost { lost.insert(allocation.id) }
      guard allocation.desiredStatus != .run, stopped.insert(allocation.id).inserted else { continue }
      simulation.note("\(allocation.id) is to stop: \(allocation.desiredDescription)")
      // A canary goes with its release, and has not replaced anything.
      let isOldInstance = allocation.clientStatus == .running && allocation.health?.isCanary != true
      if isOldInstance, allocation.transition.migrates != true { check(stopOf: allocation, state) }
    }
    state.forEachDeployment { deployment in
      guard deployment.status.isFinal, endedDeployments.insert(deployment.id).inserted else { return }
      simulation.note("version \(deployment.jobVersion): \(deployment.statusDescription)")
      if deployment.status == .successful { simulation.statistics.releases += 1 }
      if deployment.status == .failed { simulation.statistics.failedReleases += 1 }
    }
  }

  /// The names of the nodes that have taken no work at some time since the version was submitted. The guide promises no
  /// image for an instance for which no node has room.
  private func closedNodes(since job: Job) -> [String] { closedAt.filter { $0.value >= job.jobModifyIndex }.map(\.key) }

  private func has(_ host: VirtualAgent, _ image: String) -> Bool { host.images?.present.contains(image) == true }

  /// Demands that a version changes nothing that runs before all its images are fetched.
  private func check(beginningOf job: Job, _ state: StateStore) {
    guard closedNodes(since: job).isEmpty,
      state.allocations(of: job.key).contains(where: { $0.clientStatus == .running }),
      let image = job.groups.map(\.serviceImage).first(where: { image in !clients.contains { has($0, image) } })
    else { return }
    simulation.checker.violation("version \(job.version) begins before any node is prepared with \(image)")
  }

  /// Demands that the version for which an instance is stopped has its images.
  private func check(stopOf old: Allocation, _ state: StateStore) {
    let versions = state.versions(of: ComposeShop.key).filter { $0.jobModifyIndex <= old.allocModifyIndex }
    guard let job = versions.max(by: { $0.version < $1.version }), job.version != old.job?.version else { return }
    let closed = closedNodes(since: job)
    guard !closed.contains(old.nodeName), let image = job.specification.group(old.groupName)?.serviceImage else {
      return
    }
    // A successor goes elsewhere if the prepared node takes no work, or if a new leader does not know that node.
    let staysAsPlanned = closed.isEmpty && beganIn[job.version] == term
    let successor = staysAsPlanned ? old.nextAllocation.flatMap(state.allocation) : nil
    let hosts = clients.filter { successor == nil || $0.plan.name == successor?.nodeName }
    guard !hosts.contains(where: { has($0, image) }) else { return }
    simulation.checker.violation(
      "\(old.name) is stopped for version \(job.version) before \(successor?.nodeName ?? "any node") has \(image)")
  }
}
