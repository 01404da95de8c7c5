import Base
import Wire
import Workload

/// What a client has to know of a Compose service's instance, to keep what Compose would keep.
public struct ServiceInstance: Hashable, Sendable {
  /// An earlier allocation of the same instance on this node.
  public struct Predecessor: Hashable, Sendable {
    public let id: AllocationID
    /// The destinations of those of its templates that this task has unchanged.
    public let sameTemplates: Set<String>

    public init(id: AllocationID, sameTemplates: Set<String>) {
      self.id = id
      self.sameTemplates = sameTemplates
    }
  }

  public let job: JobKey
  public let group: String
  /// Tells the replicas apart.
  public let index: Int
  /// The newest first.
  public var predecessors: [Predecessor] = []

  public init(job: JobKey, group: String, index: Int) {
    self.job = job
    self.group = group
    self.index = index
  }
}

extension AllocationTable {
  private static let predecessorsMax: Int = 8

  /// The earlier allocations of a Compose service's instance, the newest first. Empty once they no longer matter.
  func predecessors(of machine: AllocationMachine) -> [Allocation] {
    guard !machine.hasEnded, machine.tasks.contains(where: { $0.phase != .running && !$0.isDead }),
      machine.group.releaseRules != nil
    else { return [] }
    let own: Allocation = machine.allocation
    let earlier: [Allocation] = machines.values.map(\.allocation).filter {
      $0.jobKey == own.jobKey && $0.name == own.name && $0.createIndex < own.createIndex
        && $0.job?.createIndex == machine.job.createIndex
    }
    return Array(earlier.sorted { $0.createIndex > $1.createIndex }.prefix(Self.predecessorsMax))
  }
}

extension ServiceInstance {
  /// Nil unless the task is the container of a Compose service.
  init?(_ task: JobTask, of machine: AllocationMachine, after earlier: [Allocation] = []) {
    guard machine.group.releaseRules != nil || !task.keptPaths.isEmpty, task.lifecycle == nil else { return nil }
    self.init(job: machine.job.key, group: machine.group.name, index: machine.allocation.index ?? 0)
    predecessors = earlier.map { other in
      let former: JobTask? = other.group?.tasks.first { $0.name == task.name }
      let same = task.templates.filter { own in
        former?.templates.contains { $0.destination == own.destination && $0.data == own.data } == true
      }
      return Predecessor(id: other.id, sameTemplates: Set(same.map { $0.destination }))
    }
  }
}

extension AllocationMachine {
  /// Whether this is an instance of a Compose service whose release has accepted it, and that nothing but a person is
  /// meant to end. It restarts in its container for ever, because another allocation would lack the container's files.
  var staysInPlace: Bool {
    group.releaseRules != nil && health == nil && allocation.health?.isHealthy != false && !allocation.isStep
      && group.reschedulePolicy?.isUnlimited == true
  }
}
