import Base
import CSI
import RPC
import Wire
import Workload

/// The tasks of this node that are CSI plugins: probes them, reports them with the node, and passes calls to them.
struct CSIPlugins: Sendable {
  /// Who waits for a directive.
  enum Requester: Hashable {
    case probe(TaskID)
    case server(RequestID, volume: ScopedName)
    case mount(String)
  }

  private struct Plugin {
    let paths: CSIPaths
    var instance = CSIInstance()
    /// The restart count of the running task; nil while it does not run.
    var run: UInt64?
    /// Nil while the task does not run, or a probe is under way.
    var probeAt: Instant?
    /// The end of `health_timeout`; nil once the plugin has been ready.
    var readyBy: Instant?
  }

  private var plugins: [TaskID: Plugin] = [:]
  private var requesters: [Int: Requester] = [:]
  private var directiveCount = 0

  static let actions: [RPCMethod: CSIDirective.Action] = [
    .csiCreate: .create, .csiValidate: .validate, .csiAttach: .attach, .csiDetach: .detach, .csiDelete: .delete,
  ]
  private static let probeInterval = Interval.seconds(30)
  private static let callsMax = 256

  var isEmpty: Bool { plugins.isEmpty }
  var deadline: Instant? { plugins.values.reduce(nil) { earliest($0, $1.probeAt) } }

  /// The plugins for the node's record. Of two tasks for one service, a healthy one counts.
  var report: NodePlugins {
    var report = NodePlugins()
    for case let instance? in plugins.keys.sorted().map({ plugins[$0]?.instance }) {
      let id = instance.pluginID
      if instance.controller != nil, report.controllers[id]?.isHealthy != true { report.controllers[id] = instance }
      if instance.host != nil, report.nodes[id]?.isHealthy != true { report.nodes[id] = instance }
      report.controllers[id]?.host = nil
      report.nodes[id]?.controller = nil
    }
    return report
  }

  /// Follows the tasks of these allocations, which must be all that have plugins, and starts the probes that are due.
  mutating func advance(_ machines: [AllocationMachine], _ core: inout ClientCore) {
    let former = exchange(&plugins, with: [:])
    for machine in machines {
      for run in machine.tasks where !run.isDead {
        let id = TaskID(allocation: machine.id, task: run.task.name)
        guard let block = run.task.storagePlugin,
          let paths = former[id]?.paths ?? CSIPaths(run.task, of: machine.allocation, on: core.allocations.host)
        else { continue }
        var plugin = former[id] ?? Plugin(paths: paths)
        let current = run.phase == .running ? run.state.restarts : nil
        if former[id] == nil {
          plugin.instance.allocationID = "\(machine.id)"
          plugin.instance.pluginID = block.id
          if block.type != "node" { plugin.instance.controller = CSIInstance.Controller() }
          if paths.mountsVolumes { plugin.instance.host = CSIInstance.Host() }
        }
        if former[id] == nil || current != plugin.run {
          requesters = requesters.filter { $0.value != .probe(id) }
          plugin.run = current
          plugin.probeAt = current.map { _ in core.now }
          plugin.readyBy = core.now + min(.hours(24), block.healthTimeout > .zero ? block.healthTimeout : .seconds(30))
          plugin.instance.setHealth(problem: "the plugin has not answered yet", at: core.clock.wall)
        }
        if let due = plugin.probeAt, due <= core.now {
          plugin.probeAt = nil
          send(CSIDirective(action: .probe, task: id, paths: paths, instance: plugin.instance), for: .probe(id), &core)
        }
        plugins[id] = plugin
      }
    }
  }

  /// A directive for a healthy task of this plugin that has the action's service; nil if there is none.
  func directive(_ action: CSIDirective.Action, to pluginID: String) -> CSIDirective? {
    for id in plugins.keys.sorted() {
      guard let plugin = plugins[id], plugin.instance.pluginID == pluginID, plugin.instance.isHealthy,
        Self.actions.values.contains(action) ? plugin.instance.controller != nil : plugin.instance.host != nil
      else { continue }
      return CSIDirective(action: action, task: id, paths: plugin.paths, instance: plugin.instance)
    }
    return nil
  }

  mutating func send(_ given: CSIDirective, for requester: Requester, _ core: inout ClientCore) {
    var directive = given
    directiveCount += 1
    directive.number = directiveCount
    requesters[directiveCount] = requester
    core.emit(.csi(directive))
  }

  /// Passes a server's call to the controller. Returns an error message, or nil if it will be answered later.
  mutating func serve(
    _ action: CSIDirective.Action, _ order: CSIOrder, as request: RequestID, _ core: inout ClientCore
  ) -> String? {
    guard var directive = directive(action, to: order.pluginID) else {
      return "the plugin \(order.pluginID.quoted) has no healthy controller on this node"
    }
    guard order.snapshotID.isEmpty, order.cloneID.isEmpty else { return "nomadd does not support snapshots and clones" }
    // A former leader's call may still be under way, and must not overtake this one.
    let volume = ScopedName(action == .create ? order.name : order.volumeID, in: order.pluginID)
    let isBusy = requesters.values.contains { if case .server(_, volume) = $0 { true } else { false } }
    guard !isBusy, requesters.count < Self.callsMax else { return "the plugin is busy with an earlier call; try again" }
    directive.order = order
    send(directive, for: .server(request, volume: volume), &core)
    return nil
  }

  /// Takes the outcome of a directive. Returns the key of the mount that waits for it, if any.
  mutating func finish(_ number: Int, _ outcome: CSIOutcome, _ core: inout ClientCore, _ effects: inout Effects)
    -> String?
  {
    switch (requesters.removeValue(forKey: number), outcome) {
    case (.mount(let key)?, _): return key
    case (.server(let request, _)?, .done(let result)): core.answer(request, .reply(result.packed), &effects)
    case (.server(let request, _)?, .failure(let text)): core.answer(request, .error(text), &effects)
    case (.probe(let id)?, .probed(var instance)):
      instance.setHealth(problem: nil, at: core.clock.wall)
      plugins[id]?.instance = instance
      plugins[id]?.readyBy = nil
      plugins[id]?.probeAt = core.now + Self.probeInterval
    case (.probe(let id)?, .failure(let text)): probeFailed(id, text, &core)
    default: break
    }
    return nil
  }

  private mutating func probeFailed(_ id: TaskID, _ text: String, _ core: inout ClientCore) {
    let now = core.clock
    guard let readyBy = plugins[id]?.readyBy else {
      // Each change registers the node again, so only the first reason is kept.
      if plugins[id]?.instance.isHealthy == true { plugins[id]?.instance.setHealth(problem: text, at: now.wall) }
      plugins[id]?.probeAt = now.instant + .seconds(2)
      return
    }
    plugins[id]?.probeAt = now.instant + .milliseconds(250)
    guard readyBy <= now.instant else { return }
    var directives: [TaskDirective] = []
    _ = core.allocations.change(id.allocation) { machine in
      let reason = "The CSI plugin was not ready within health_timeout: \(text)"
      guard machine.restart(id.task, reason: reason, at: now, into: &directives),
        let index = machine.tasks.firstIndex(where: { $0.task.name == id.task })
      else { return }
      machine.tasks[index].isUnhealthy = true
    }
    core.emit(directives.map { .task($0) })
  }
}

extension CSIInstance {
  fileprivate mutating func setHealth(problem: String?, at now: WallTime) {
    if healthDescription != problem ?? "healthy" { updateTime = GoTime(now) }
    isHealthy = problem == nil
    healthDescription = problem ?? "healthy"
  }
}
