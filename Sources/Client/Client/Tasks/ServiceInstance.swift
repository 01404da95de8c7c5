import Base
import Wire
import Workload

/// What a client has to know of a Compose service's instance, to keep what Compose would keep.
public struct ServiceInstance: Hashable, Sendable {
  /// An earlier allocation of the same instance on this node.
  public struct Predecessor: Hashable, Sendable {
    public let id: AllocationID
    /// By their targets, its writable mounts of templates that no volume has kept.
    public var unkept: [String: TemplateMount] = [:]

    public init(id: AllocationID) { self.id = id }
  }

  /// A path of a task's directory that its container has mounted.
  public struct TemplateMount: Hashable, Sendable {
    public let place: String
    /// The templates at or below it, as the job has them.
    public let files: [TaskSpecification.File]
  }

  public let job: JobKey
  public let group: String
  /// Tells the replicas apart.
  public let index: Int
  /// The newest first.
  public var predecessors: [Predecessor] = []
  /// Nobody has been asked about a rollback, so it replaces no file that the service has written.
  public var isRollback: Bool = false
  /// A restart keeps the files of the former container.
  public var isRestart: Bool = false
  /// This is the first start in a deploy's release, which must not go on with a local image whose pull has failed.
  public var needsFreshImage: Bool = false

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
    let hasMounts = !task.keptPaths.isEmpty || !task.mountedFiles.isEmpty
    guard machine.group.releaseRules != nil || hasMounts, task.lifecycle == nil else { return nil }
    self.init(job: machine.job.key, group: machine.group.name, index: machine.allocation.index ?? 0)
    isRollback = machine.job.isRollback
    isRestart = machine.job.isRestart
    let hasStarted = machine.tasks.contains { $0.task.name == task.name && !$0.state.startedAt.isZero }
    needsFreshImage =
      machine.job.version == 0 && machine.allocation.deploymentID != nil && !hasStarted
      && machine.allocation.previousAllocation == nil
    predecessors = earlier.map { other in
      var predecessor = Predecessor(id: other.id)
      guard let former = other.group?.tasks.first(where: { $0.name == task.name }) else { return predecessor }
      let kept = former.keptPaths.map(\.path)
      for mount in former.templateMounts where !mount.isReadOnly && !kept.contains(mount.target) {
        let files = former.templates.filter { ($0.destination + "/").hasPrefix(mount.place + "/") }.map {
          // A template cannot be empty, so a stored job has a comment in place of an empty file.
          TaskSpecification.File(path: $0.destination, bytes: $0.data == "{{/* empty */}}" ? [] : Array($0.data.utf8))
        }
        predecessor.unkept[mount.target] = TemplateMount(place: mount.place, files: files)
      }
      return predecessor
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
