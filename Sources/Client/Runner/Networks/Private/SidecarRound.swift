import Base
import Client
import Mesh
import Reactor
import Workload

/// The part of a `PrivateNetworkRound` that keeps the `SidecarRules` of groups current. The functions block.
struct SidecarRound: Sendable {
  private struct Group: Sendable {
    let rules: SidecarRules
    /// Tells the namespace from a later one at the same path.
    let inode: UInt64
    /// Nil until the kernel has the rules.
    var script: String?
  }

  /// Why the rules of a group are not current, by the path of its namespace.
  private(set) var failures: [String: String] = [:]
  private var groups: [String: Group] = [:]
  private var followed: ServicePlan.Input?

  /// Takes a task that is about to start, or was found running. Its group is followed until the namespace is gone.
  mutating func add(_ task: TaskSpecification) {
    guard let ports = task.sidecarPorts, let network = task.network, let inode = HostNetwork.inode(of: network.path)
    else { return }
    let rules = SidecarRules(
      of: task.identity.owner, at: network.address, upstreams: ports.upstreams.map { ($0.service, $0.listener) },
      inbound: ports.inbound)
    groups[network.path] = Group(rules: rules, inode: inode)
    followed = nil
  }

  /// Call it when the node's own rules serve the plan. Starts programs only for groups whose rules change.
  mutating func follow(_ plan: ServicePlan) {
    guard !groups.isEmpty, plan.input != followed || !failures.isEmpty else { return }
    followed = plan.input
    failures = [:]
    groups = groups.filter { HostNetwork.inode(of: $0.key) == $0.value.inode }
    for (path, group) in groups {
      let script = group.rules.script(in: plan)
      guard script != group.script else { continue }
      do throws(TaskFailure) {
        let namespace = TaskNamespace(path: path)
        try namespace.run(["nft", "-f", "-"], script)
        if group.script == nil { try namespace.run(["tee", "/proc/sys/net/ipv4/conf/all/route_localnet"], "1") }
        groups[path]?.script = script
      } catch {
        // The group may have ended meanwhile.
        if NetworkNamespace.exists(path) { failures[path] = "cannot serve Connect's ports: \(error.text)" }
      }
    }
  }
}
