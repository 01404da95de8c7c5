import Client
import Descriptors
import Glibc
import Reactor
import Workload

/// The cgroup that limits and tracks a task's processes. The agent creates it for `raw_exec`, and `runc` for `exec`.
struct ControlGroup: Sendable {
  /// With cgroups v2 these are the same directory.
  let memory: String
  let cpu: String
  private let cpuset: String

  static let root = "/sys/fs/cgroup"
  static let isUnified = FileTree.status("\(root)/cgroup.controllers") != nil
  static let parentName = isUnified ? TaskSpecification.parentGroup : "nomad"

  init(_ id: TaskID) {
    memory = "\(Self.parent("memory"))/\(id.allocation).\(id.task)"
    cpu = "\(Self.parent("cpu"))/\(id.allocation).\(id.task)"
    cpuset = "\(Self.parent("cpuset"))/\(id.allocation).\(id.task)"
  }

  /// The groups that exist for the tasks of an allocation.
  static func all(of id: AllocationID) -> [ControlGroup] {
    let prefix = "\(id)."
    return FileTree.names(in: parent("memory"), startingWith: prefix).map {
      ControlGroup(TaskID(allocation: id, task: String(decoding: $0.utf8.dropFirst(prefix.utf8.count), as: UTF8.self)))
    }
  }

  static func parent(_ controller: String) -> String {
    isUnified ? "\(root)/\(parentName)" : "\(root)/\(controller)/\(parentName)"
  }

  /// Returns false if the agent cannot use the controller on this host.
  static func enable(_ controller: String) -> Bool {
    let parent = parent(controller)
    guard makeDirectory(parent), unsafe access("\(parent)/cgroup.procs", W_OK) == 0 else { return false }
    return !isUnified || [root, parent].allSatisfy { set("\($0)/cgroup.subtree_control", "+\(controller)") }
  }

  /// Returns the directories to join; empty where the host has no such controller.
  func make(for task: TaskSpecification) throws(TaskFailure) -> (memory: String, cpu: String) {
    _ = remove()
    // With cgroups v2, a group tracks its processes even if the memory controller is off, as on a Raspberry Pi.
    guard Self.enable("memory") else { return (Self.isUnified && Self.makeDirectory(memory) ? memory : "", "") }
    guard Self.makeDirectory(memory) else { throw TaskDirectory.failure("create \(memory)") }
    let limit = max(task.memoryMB, task.memoryMaxMB) << 20
    if task.memoryMaxMB >= 0, limit > 0 {
      guard Self.set("\(memory)/memory.\(Self.isUnified ? "max" : "limit_in_bytes")", "\(limit)") else {
        throw TaskDirectory.failure("limit the memory of \(memory)")
      }
      // Not every kernel has this and the following settings.
      Self.set("\(memory)/memory.\(Self.isUnified ? "swap.max" : "swappiness")", "0")
    }
    if task.memoryMaxMB != 0 {
      Self.set("\(memory)/memory.\(Self.isUnified ? "low" : "soft_limit_in_bytes")", "\(task.memoryMB << 20)")
    }
    guard Self.enable("cpu"), Self.makeDirectory(cpu) else { return (memory, "") }
    let (name, value) =
      Self.isUnified ? ("weight", Self.weight(forMHz: task.cpu)) : ("shares", min(max(2, task.cpu), 262_144))
    Self.set("\(cpu)/cpu.\(name)", "\(value)")
    return (memory, Self.isUnified ? "" : cpu)
  }

  /// The `cpu.weight` of cgroups v2, in proportion to the reservation up to 100 GHz.
  static func weight(forMHz megahertz: Int64) -> Int64 { min(max(1, megahertz / 10), 10_000) }

  var wasOOMKilled: Bool {
    let events = FileBytes.read("\(memory)/memory.\(Self.isUnified ? "events" : "oom_control")") ?? ""
    return events.split(separator: "\n").contains { $0.hasPrefix("oom_kill ") && $0 != "oom_kill 0" }
  }

  /// Kills the remaining processes. Returns false if they have not exited yet.
  func remove() -> Bool {
    HostSystem.killGroup(memory)
    return [memory, cpu].allSatisfy { (path: String) in unsafe rmdir(path) == 0 || errno != EBUSY }
  }

  /// Blocks. Gives up after two seconds on a process that is stuck in the kernel.
  func removeAndWait() {
    for _ in 0..<200 {
      if remove() { return }
      usleep(10_000)
    }
  }

  /// Restricts the cgroup to these cores. Does nothing if it has no cpuset controller.
  func setCores(_ cores: [UInt16]) { Self.set("\(cpuset)/cpuset.cpus", cores.coreList) }

  /// Creates a world-readable cgroup regardless of the agent's umask, because programs read their own limits there.
  static func makeDirectory(_ path: String) -> Bool {
    guard unsafe mkdir(path, 0o755) == 0 else { return errno == EEXIST }
    return unsafe chmod(path, 0o755) == 0
  }

  @discardableResult
  static func set(_ path: String, _ value: String) -> Bool {
    let descriptor = unsafe open(path, O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    return Descriptor.writeAll(Array(value.utf8), to: descriptor)
  }
}
