import Base
import Wire
import Workload

/// What makes a container a copy of a task, for one command of `job exec -new`. It lasts as long as its stream, and the
/// servers know nothing of it.
public struct TaskCopy: Hashable, Sendable {
  /// The task whose directories the copy shares.
  public let original: TaskID
  /// Replaces the task's `command` and `args`.
  public let command: [String]
  public let hasTerminal: Bool
  public let keepsEntrypoint: Bool

  /// The copy's specification, still with the ID of its original. Throws if it would lack something that the task has.
  func specification(of run: TaskRun, in machine: AllocationMachine, on host: TaskHost) throws(FileFailure)
    -> TaskSpecification
  {
    let refusal = { (reason: String) in FileFailure(400, "cannot copy the task \(original.task.quoted): \(reason)") }
    if let reason = Self.obstacle(in: machine, on: host) { throw refusal(reason) }
    guard !DriverCapabilities(of: run.task.driver).runsOnHost else {
      throw refusal("it is not a container; leave out -new")
    }
    if let mode = machine.ownNetwork?.mode, mode != "bridge" {
      throw refusal("its group has the network mode \(mode.quoted); leave out -new")
    }
    guard run.phase != .waiting, run.artifacts.isEmpty,
      TemplateDefinition.all(of: run.task).indices.allSatisfy({ run.rendered[$0] != nil })
    else {
      throw refusal(
        run.isDead
          ? "it has ended, and its node does not have its templates and secrets; run it again, or use another service"
          : "it still waits for its turn, its artifacts or its templates; see 'nomad alloc status'")
    }
    var task: TaskSpecification
    do throws(TaskFailure) {
      task = try TaskPreparation(machine, run.task, host).specification(rendered: run.rendered)
    } catch {
      throw refusal(error.text)
    }
    guard task.plugin == nil else { throw refusal("it is a CSI plugin; leave out -new") }
    guard task.devices.isEmpty else { throw refusal("its device serves one task at a time; leave out -new") }
    task.copy = self
    task.service = ServiceInstance(run.task, of: machine)
    // In the group's network, the group's ports and services would lead to the copy.
    task.network = nil
    task.connect = nil
    task.ports = []
    task.ownPorts = []
    task.publicPorts = []
    task.keepsLogs = false
    for index in task.files.indices { task.files[index].overwrites = false }
    return task
  }

  /// Why no copy may start or go on in this allocation. The replacement of a failed one does not interrupt whoever
  /// looks for the cause.
  static func obstacle(in machine: AllocationMachine?, on host: TaskHost) -> String? {
    guard let machine, !machine.belongsToOriginalNode else { return "its allocation was removed from the node" }
    if machine.mustStop, machine.status.0 != .failed { return "its allocation was stopped" }
    let claims = machine.usesCSI ? machine.allocation.csiClaims.names : []
    guard claims.allSatisfy({ host.path(ofVolume: $0, for: machine.id) != nil }),
      host.busyVolumes.isDisjoint(with: machine.volumeNames)
    else { return "one of its volumes is busy or not mounted; see 'nomad volume status'" }
    return nil
  }
}
