import Glibc

/// Processes and containers are children of one cgroup. So they share the processors by their reservations, and have
/// one limit of memory together.
extension ControlGroup {
  /// What an engine with this cgroup driver calls the parent. Nil if it cannot put its containers there.
  static func parent(forDriver driver: String) -> String? {
    driver == "cgroupfs" ? "/" + parentName : driver == "systemd" && isUnified ? parentName : nil
  }

  /// The memory that all tasks may use together. The rest is for the kernel, the agent and the engine, unless the
  /// scheduler has promised it to tasks.
  static func sharedLimitMB(hostMB: Int64, reservedMB: Int64) -> Int64 {
    max(hostMB - min(192 + hostMB / 10, 2048), reservedMB)
  }

  /// Call it every few seconds, because systemd resets a slice that holds containers whenever it is reloaded.
  static func limitParent(toMB megabytes: Int64) {
    let path = parent("memory") + (isUnified ? "/memory.max" : "/memory.limit_in_bytes")
    if FileBytes.read(path) != "\(megabytes << 20)\n" { set(path, "\(megabytes << 20)") }
  }

  /// systemd turns the controllers of a slice off when its last container has ended, and processes there would lose
  /// their shares and cores. The kernel refuses that while a child passes them on.
  static func keepControllers() {
    let child = parent("cpu") + "/controllers"
    guard isUnified, makeDirectory(parent("cpu")), makeDirectory(child) else { return }
    for name in ["cpu", "cpuset", "memory"] where enable(name) { set(child + "/cgroup.subtree_control", "+" + name) }
  }

  /// Runs `body` while this process and its new children get a tenth of the processor time that tasks would get.
  /// Where the host has no such controller, they get their usual share.
  static func yieldingToTasks<Value>(_ body: () throws -> Value) rethrows -> Value {
    let hierarchy = isUnified ? root : root + "/cpu"
    let path = hierarchy + "/nomad-housekeeping"
    // Each line is `ID:CONTROLLERS:PATH`.
    let own = FileBytes.read("/proc/self/cgroup")?.split(separator: "\n").first {
      isUnified ? $0.hasPrefix("0::") : $0.contains(":cpu:") || $0.contains(":cpu,")
    }
    guard let own, enable("cpu"), makeDirectory(path),
      isUnified ? set(path + "/cpu.weight", "10") : set(path + "/cpu.shares", "102"), set(path + "/cgroup.procs", "0")
    else { return try body() }
    defer { set(hierarchy + own.drop { $0 != "/" } + "/cgroup.procs", "0") }
    return try body()
  }
}
