import Base
import CSI
import RPC
import Wire
import Workload

/// One allocation's use of one CSI volume. It is on disk before each step is taken, and holds no secrets.
struct CSIMount: Record, Hashable, Sendable {
  /// The next thing to do. Every step may be repeated.
  enum Step: Int {
    case claim, stage, publish, mounted, unpublish, unstage, release
  }

  var allocation = AllocationID.zero
  var volume = ScopedName("", in: "")
  var claim = CSIClaim()
  var step = Step.claim
  /// Empty until the first claim is granted, and so while nothing can be mounted.
  var pluginID = "", externalID = ""
  /// The boot of the host in which the claim was granted.
  var bootID = ""

  mutating func declare(_ field: inout Fields) {
    field("Allocation", &allocation)
    field("BootID", &bootID)
    field("Claim", &claim)
    field("ExternalID", &externalID)
    field("Namespace", &volume.namespace)
    field("PluginID", &pluginID)
    field.converted("Step", step.rawValue) { step = Step(rawValue: $0) ?? .claim }
    field("VolumeID", &volume.name)
  }

  var key: String { "\(allocation)/\(volume.name)" }
  var isBeingUndone: Bool { step.rawValue > Step.mounted.rawValue }
  var stagingPath: String { "staging/\(volume.namespace)/\(volume.name)/\(usage)" }
  var targetPath: String { "per-alloc/\(key)/\(usage)" }
  private var usage: String { "\(claim.writes ? "rw" : "ro")-\(claim.attachmentMode)-\(claim.accessMode)" }
}

/// Claims and mounts the CSI volumes of this node's allocations, and undoes that in reverse when all their tasks have
/// ended. A step that fails is repeated, and none is taken before the one before it has succeeded.
struct CSIMounts: Sendable {
  private struct Progress {
    var mount: CSIMount
    /// The arguments for the plugin, from the reply to the claim.
    var order = CSIOrder()
    var isBusy = false
    var call: CallID?
    var retryAt: Instant?
    var failures = 0
    var problem = ""
  }

  private(set) var deadline: Instant?
  private var plugins = CSIPlugins()
  private var all: NameMap<Progress> = [:]

  /// After so many failures to mount, which takes about half a minute, the allocation fails and can go elsewhere.
  private static let failuresMax = 8

  init(_ core: inout ClientCore) {
    for var mount in core.persisted.csiMounts {
      // The secrets are gone with the agent, and the mounts with a reboot.
      if !mount.isBeingUndone, mount.step != .mounted || mount.bootID != core.allocations.host.bootID {
        mount.step = .claim
      }
      all[mount.key] = Progress(mount: mount)
    }
    core.allocations.host.csiMounts = all.map { $0.value.mount }
  }

  /// Takes the steps that are due, after `only` one allocation or any has changed. Returns whether the node must
  /// register again.
  mutating func advance(only: AllocationID?, _ core: inout ClientCore, _ effects: inout Effects) -> Bool {
    if let only, core.allocations.machines[only]?.usesCSI != true { return false }
    let machines = core.allocations.machines.values.filter { $0.usesCSI && !$0.hasEnded }.sorted { $0.id < $1.id }
    guard !machines.isEmpty || !all.isEmpty || !plugins.isEmpty || !core.persisted.csiMounts.isEmpty else {
      return false
    }
    plugins.advance(machines, &core)
    for machine in machines where !machine.mustStop && !machine.belongsToOriginalNode {
      for (id, claim) in machine.allocation.csiClaims {
        let volume = ScopedName(id, in: machine.allocation.jobKey.namespace)
        let mount = CSIMount(allocation: machine.id, volume: volume, claim: claim)
        if all[mount.key] == nil { all[mount.key] = Progress(mount: mount) }
      }
    }
    // A copy of a host must not touch the volumes of the original.
    for (key, one) in all where one.mount.claim.nodeID != core.persisted.nodeID.lowercased() { all[key] = nil }
    for (key, one) in all where !one.isBusy && !one.mount.isBeingUndone && !core.mayRun(one.mount.allocation) {
      move(key, to: one.mount.pluginID.isEmpty ? .release : .unpublish)
    }
    publish(&core)
    for key in all.names { takeStep(key, &core, &effects) }
    publish(&core)
    deadline = all.reduce(plugins.deadline) { earliest($0, $1.value.retryAt) }
    let report = plugins.report
    return exchange(&core.csiPlugins, with: report) != report
  }

  /// Stores the mounts, and lets the allocations see them.
  private func publish(_ core: inout ClientCore) {
    let mounts = all.map { $0.value.mount }
    if mounts != core.persisted.csiMounts {
      core.persisted.csiMounts = mounts
      core.emit(.persistedStateChanged)
    }
    // A mount that keeps failing must not keep its plugin from being replaced.
    let shown = all.filter { $0.value.failures < Self.failuresMax }.map { $0.value.mount }
    if exchange(&core.allocations.host.csiMounts, with: shown) != shown { core.allocations.advancesAt = core.now }
  }

  private mutating func move(_ key: String, to step: CSIMount.Step) {
    guard let old = all[key] else { return }
    all[key] = Progress(mount: old.mount, order: old.order)
    all[key]?.mount.step = step
  }

  private mutating func takeStep(_ key: String, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let one = all[key], !one.isBusy, one.retryAt ?? core.now <= core.now else { return }
    all[key]?.retryAt = nil
    let mount = one.mount
    let action: CSIDirective.Action
    switch mount.step {
    case .mounted: return
    case .claim, .release: return callServer(for: mount, &core, &effects)
    case .stage: action = .stage
    case .publish: action = .publish
    case .unpublish: action = .unpublish
    case .unstage: action = .unstage
    }
    // The specification allows one call at a time for a volume.
    let others = all.values.filter { $0.mount.volume == mount.volume && $0.mount.allocation != mount.allocation }
    if others.contains(where: { $0.isBusy && $0.call == nil }) { return }
    guard var directive = plugins.directive(action, to: mount.pluginID) else {
      return report("the plugin \(mount.pluginID.quoted) is not healthy on this node", key, &core)
    }
    let stages = directive.instance.host?.stages == true
    let isShared = others.contains {
      $0.mount.stagingPath == mount.stagingPath && !$0.mount.pluginID.isEmpty
        && ![.unstage, .release].contains($0.mount.step)
    }
    if (action == .stage && !stages) || (action == .unstage && (!stages || isShared)) {
      move(key, to: action == .stage ? .publish : .release)
      return takeStep(key, &core, &effects)
    }
    directive.order = one.order
    directive.order.volumeID = mount.externalID
    directive.stagingPath = stages ? mount.stagingPath : ""
    directive.targetPath = mount.targetPath
    directive.isLenient = one.failures >= Self.failuresMax
    all[key]?.isBusy = true
    plugins.send(directive, for: .mount(key), &core)
  }

  private mutating func callServer(for mount: CSIMount, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let server = core.servers.first, core.status.isRegistered else {
      all[mount.key]?.retryAt = core.now + .milliseconds(500)
      return
    }
    var options = core.writeRequest
    options.namespace = mount.volume.namespace
    var request = CSIRequest()
    request.volumeID = mount.volume.name
    request.claim = mount.claim
    request.claim?.state = .unmounted
    var fields = request.packed
    if mount.step == .claim {
      // All nodes claim an allocation's volumes in the same order, so that two never wait for each other.
      let first = all.first { $0.value.mount.allocation == mount.allocation && $0.value.mount.step == .claim }
      guard first?.name == mount.key else { return }
      guard mount.claim.attachmentMode == "file-system", CSIClaim.accessModes.contains(mount.claim.accessMode),
        !mount.volume.name.pathParts.contains("..")
      else {
        return report("nomadd does not support block devices, or this access mode", mount.key, fails: true, &core)
      }
      fields = CSIClaimChange(mount.claim, on: mount.volume).packed
    }
    let body = (try? options.packed(over: fields.bytes)) ?? fields
    let method: RPCMethod = mount.step == .claim ? .csiVolumeClaim : .csiVolumeUnpublish
    all[mount.key]?.isBusy = true
    all[mount.key]?.call = core.call(method.name, to: server, for: .csi(mount.key), within: .seconds(150), &effects) {
      $0 += body
    }
  }

  /// Cancels the calls to servers. The next `advance` repeats them.
  mutating func cancelCalls(_ core: inout ClientCore, _ effects: inout Effects) {
    for (key, one) in all where one.call != nil {
      core.cancel(one.call, &effects)
      move(key, to: one.mount.step)
    }
  }

  // MARK: Results

  /// Takes a server's answer to a claim or a release.
  mutating func finish(_ key: String, _ answer: Answer, _ core: inout ClientCore) {
    guard var mount = all[key]?.mount else { return }
    core.allocations.advancesAt = core.now
    guard case .reply(let bytes) = answer else {
      // The volume is unmounted, so the servers can go on by themselves.
      if mount.step == .release, all[key]?.failures ?? 0 >= Self.failuresMax { return all[key] = nil }
      return retry(key, after: answer.errorText, &core)
    }
    guard mount.step == .claim else { return all[key] = nil }
    guard let grant = try? CSIGrant(decoding: bytes.bytes), CSIVolume.isValid(id: grant.volume.pluginID) else {
      return retry(key, after: "the server's answer cannot be read", &core)
    }
    var order = CSIOrder(grant.volume, mount.claim)
    order.publishContext = grant.publishContext
    if let machine = core.allocations.machines[mount.allocation],
      let own = machine.group.csiRequests(forIndex: machine.allocation.index ?? 0)[mount.volume.name]?.mountOptions
    {
      if !own.fileSystem.isEmpty { order.mountOptions.fileSystem = own.fileSystem }
      if !own.flags.isEmpty { order.mountOptions.flags = own.flags }
    }
    mount.pluginID = order.pluginID
    mount.externalID = order.volumeID
    mount.bootID = core.allocations.host.bootID
    mount.step = .stage
    all[key] = Progress(mount: mount, order: order)
  }

  /// Takes the outcome of a directive.
  mutating func finish(_ number: Int, _ outcome: CSIOutcome, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let key = plugins.finish(number, outcome, &core, &effects), let step = all[key]?.mount.step else { return }
    if case .failure(let text) = outcome { return retry(key, after: text, &core) }
    move(key, to: CSIMount.Step(rawValue: step.rawValue + 1) ?? step)
  }

  private mutating func retry(_ key: String, after problem: String, _ core: inout ClientCore) {
    guard var one = all[key] else { return }
    one.isBusy = false
    one.call = nil
    one.retryAt = core.now + .milliseconds(250 << min(one.mount.step == .claim ? 4 : 6, one.failures))
    one.failures += 1
    all[key] = one
    report(problem, key, fails: one.failures >= Self.failuresMax && [.stage, .publish].contains(one.mount.step), &core)
  }

  /// Says in an event why a step is not done. With `fails`, the tasks that wait for it give up.
  private mutating func report(_ problem: String, _ key: String, fails: Bool = false, _ core: inout ClientCore) {
    guard let one = all[key], one.problem != problem || (fails && one.failures > 0) else { return }
    all[key]?.problem = problem
    let text = "CSI volume \(one.mount.volume.name): \(problem)"
    let now = core.clock
    core.allocations.advancesAt = now.instant
    _ = core.allocations.change(one.mount.allocation) { machine in
      machine.isChanged = true
      for index in machine.tasks.indices where !machine.tasks[index].isActiveInDriver {
        if !fails {
          machine.tasks[index].addEvent(
            one.mount.isBeingUndone ? "Releasing volume" : "Waiting for volume", text, at: now)
        } else if !machine.tasks[index].isDead {
          machine.tasks[index].addEvent(TaskFailure(.setup, text), at: now)
          machine.tasks[index].end(failed: true, at: now)
        }
      }
    }
  }

  // MARK: Calls from servers

  static func serves(_ method: RPCMethod) -> Bool { method == .csiUnmount || CSIPlugins.actions[method] != nil }

  /// Serves a method `CSI.*`. They carry no token: only servers can call a client. Nil if it is answered later.
  mutating func serve(_ method: RPCMethod, _ body: RawSpan, as request: RequestID, _ core: inout ClientCore)
    -> ForwardAnswer?
  {
    guard let order = try? CSIOrder(decoding: body) else { return .unreadable }
    if let action = CSIPlugins.actions[method] {
      return plugins.serve(action, order, as: request, &core).map { .error($0) }
    }
    // This node unmounts by itself, so the server is only told whether that has happened.
    guard let id = AllocationID(order.claim.allocationID), !core.mayRun(id) else {
      return .error("the allocation's tasks have not ended")
    }
    guard let one = all["\(id)/\(order.volumeID)"], one.mount.step != .release else { return .fields { _ in } }
    return .error(one.problem.isEmpty ? "the volume is being unmounted" : one.problem)
  }
}

extension ClientCore {
  /// Whether a task of the allocation may be running, or may still start.
  fileprivate func mayRun(_ id: AllocationID) -> Bool {
    allocations.machines[id].map { !$0.hasEnded } ?? allocations.restored.unclaimed.contains(id)
  }
}

extension AllocationTable {
  /// Whether the allocation is to stop, but has a plugin that must first outlast other allocations which are stopping.
  func isNeededAsPlugin(_ machine: AllocationMachine) -> Bool {
    guard machine.usesCSI, machine.mustStop || isHostShuttingDown,
      machine.tasks.contains(where: { $0.isActiveInDriver && $0.task.has(\.storagePlugin) })
    else { return false }
    let ids = machine.allocation.nodePluginIDs
    return host.csiMounts.contains { mount in
      guard ids.contains(mount.pluginID), mount.allocation != machine.id else { return false }
      let user = machines[mount.allocation]
      if isHostShuttingDown { return user?.tasks.contains { $0.isActiveInDriver } ?? false }
      return user.map { $0.mustStop || $0.hasEnded } ?? true
    }
  }
}
