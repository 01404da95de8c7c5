import Base
import CSI
import RPC
import Wire
import Workload

/// An operation on a dynamic host volume for the I/O layer to run. Report the result to `ClientMachine.handleVolume`.
public struct VolumeDirective: Hashable, Sendable {
  /// The raw values `create` and `delete` are the operation names that plugins receive.
  public enum Action: String, Sendable {
    case create, delete
    /// Verify that the path exists.
    case check
  }

  public let action: Action
  /// The volume's ID has been validated as a UUID.
  public let volume: HostVolumeConfig
  /// This node's pool.
  public let pool: String
  /// Where this node has kept the volume's data so far; nil for a new volume.
  public let formerPath: String?
}

/// The dynamic host volumes of this node. Serves the servers' requests, one at a time for each volume, and restores
/// every volume when the agent starts. The records are in `ClientPersistedState`.
struct HostVolumes: Sendable {
  private enum Work: Hashable {
    case plugin(VolumeDirective.Action)
    /// Adopts or retires the volume's directory.
    case order(VolumeOrder)

    var removesVolume: Bool {
      if case .order(let order) = self { order.verb == .retire } else { self == .plugin(.delete) }
    }
  }

  private struct Operation {
    /// Nil when no server has asked, and the agent is restoring the volume after its start.
    let request: RequestID?
    let work: Work
    let volume: HostVolumeConfig
    /// When the operation starts or is retried, or when a deletion stops waiting for tasks. Nil while it runs.
    var due: Instant?

    var volumes: [HostVolumeConfig] { if case .order(let order) = work { order.volumes } else { [volume] } }
    var waitsForTasks: Bool { work != .plugin(.create) && work != .plugin(.check) }
  }

  /// By the volume's ID.
  private var operations: [String: Operation] = [:]
  /// The IDs of the volumes that could not be restored. The node does not offer them.
  private var unrestored: Set<String> = []
  /// The orders about mirrors that the I/O layer is obeying.
  private var mirrorOrders: [RequestID: VolumeOrder] = [:]
  /// The IDs of the volumes whose primary waits for each write to reach its mirror, by the last order that was obeyed.
  private(set) var guardedMirrors: Set<String> = []
  /// Whether the node must register again because its volumes have changed.
  var isChanged = false

  static let methods: [RPCMethod] = [.hostVolumeCreate, .hostVolumeRegister, .hostVolumeDelete, .hostVolumeWork]
  /// How long a deletion waits for tasks. A purged job's tasks may still be stopping after the servers forget them.
  private static let deletionTimeout = Interval.seconds(20)
  private static let retryInterval = Interval.seconds(15)
  private static let operationsMax = 64
  private static let runningMax = 32
  /// The size limit of the volume list in the node's registration, since servers limit the registration's size.
  private static let offeredBytesMax = 96 << 10

  /// The node goes on offering its volumes while they are restored, but no task starts on them.
  init(_ core: inout ClientCore) {
    for volume in core.persisted.volumes {
      let action: VolumeDirective.Action = volume.plugin.isEmpty ? .check : .create
      operations[volume.id] = Operation(request: nil, work: .plugin(action), volume: volume, due: core.now)
    }
    publish(&core)
    isChanged = false
  }

  var deadline: Instant? { operations.isEmpty || isAtRunningLimit ? nil : operations.values.compactMap(\.due).min() }
  private var isAtRunningLimit: Bool { operations.values.count { $0.due == nil } >= Self.runningMax }

  /// `HostVolume.Create`, `Register`, `Delete` or `Work`. They carry no token: only servers can call a client.
  /// Returns an error message, or nil if the operation is queued and will be answered later.
  mutating func serve(_ method: RPCMethod, _ body: RawSpan, as request: RequestID, _ core: inout ClientCore) -> String?
  {
    let order = method == .hostVolumeWork ? try? VolumeOrder(decoding: body) : nil
    // `AllocationID` is used here only to check that the ID is a UUID.
    guard var volume = method == .hostVolumeWork ? order?.volume : try? HostVolumeConfig(decoding: body),
      (order?.volumes ?? [volume]).allSatisfy({ AllocationID($0.id) != nil })
    else {
      return "the request names no volume"
    }
    if let order, order.verb == .mirror {
      guard order.mirrorOrders.count == order.volumes.count else { return "the request names no volume" }
      mirrorOrders[request] = order
    }
    if let order, order.verb != .adopt, order.verb != .retire { return pass(order, as: request, &core) }
    for one in order?.volumes ?? [volume] {
      if let other = operation(on: one.id), other.request != nil || other.due == nil {
        return "volume \(one.id) is being changed or restored; try again"
      }
      if order?.verb == .adopt, let text = one.nameError ?? reasonToReject(to: one, core) { return text }
    }
    if operations.values.count(where: { $0.request != nil }) >= Self.operationsMax {
      return "\(Self.operationsMax) volumes are being changed on this node; try again"
    }
    if method == .hostVolumeDelete || order != nil {
      for companion in order?.companions ?? [] { operations[companion.id] = nil }
      let work = order.map { Work.order($0.inOwnTime(at: core.clock.wall)) } ?? .plugin(.delete)
      operations[volume.id] = Operation(
        request: request, work: work, volume: volume, due: core.now + Self.deletionTimeout)
      return nil
    }
    if method == .hostVolumeRegister { volume.plugin = "" }
    if let text = volume.nameError ?? reasonToReject(to: volume, core) { return text }
    let action: VolumeDirective.Action = method == .hostVolumeRegister ? .check : .create
    operations[volume.id] = Operation(request: request, work: .plugin(action), volume: volume, due: core.now)
    publish(&core)
    return nil
  }

  private func operation(on id: String) -> Operation? {
    operations[id] ?? operations.values.first { $0.request != nil && $0.volumes.contains { $0.id == id } }
  }

  /// Hands an order to the I/O layer, with the path that this node knows for the volume.
  private func pass(_ given: VolumeOrder, as request: RequestID, _ core: inout ClientCore) -> String? {
    var order = given
    for (index, volume) in given.volumes.enumerated() where [.backup, .measure, .send, .convert].contains(order.verb) {
      let host = core.allocations.host
      // The servers know no path of a static volume, and this node no ID.
      let id = volume.path.isEmpty ? "" : volume.id
      guard let own = host.volumes.first(where: { $0.name == volume.name && $0.id == id }),
        !host.busyVolumes.contains(own.name)
      else { return "the volume is not available; see the agent's log" }
      if order.pass != .live, user(of: own.id, core) != nil { return "a task still uses the volume; try again" }
      if index == 0 { order.volume.path = own.path } else { order.companions[index - 1].path = own.path }
    }
    core.emit(.order(NodeOrder(order, as: request)))
    return nil
  }

  private func reasonToReject(to volume: HostVolumeConfig, _ core: ClientCore) -> String? {
    let others = (core.persisted.volumes + operations.values.flatMap(\.volumes)).filter { $0.id != volume.id }
    let names = core.configuration.node.volumes.map(\.name) + others.map(\.name)
    if names.contains(volume.name) { return HostVolumeConfig.nameTaken }
    // Estimates the encoded size of the volumes in the node's registration.
    let bytes = others.reduce(0) { $0 + 64 + 2 * $1.name.utf8.count + max(64, $1.path.utf8.count) }
    return bytes < Self.offeredBytesMax ? nil : "this node has no room for more than \(others.count) volumes"
  }

  /// Starts the operations that are due. Call it when allocations may have ended, and at `deadline`.
  mutating func advance(_ core: inout ClientCore, _ effects: inout Effects) {
    guard deadline != nil else { return }
    for (id, operation) in operations.sorted(by: { $0.key < $1.key }) {
      guard let due = operation.due else { continue }
      if !operation.waitsForTasks {
        if core.now < due { continue }
      } else if let user = operation.volumes.compactMap({ user(of: $0.id, core) }).first {
        if core.now >= due { finish(id, .failure("volume \(id) in use by allocations: [\(user)]"), &core, &effects) }
        continue
      }
      operations[id]?.due = nil
      // After a crash, a record without its directory would look like a disk that is not mounted.
      if case .order(let order) = operation.work, order.verb == .retire { store(nil, as: id, &core) }
      if operation.waitsForTasks { publish(&core) }
      switch operation.work {
      case .order(let order): if let request = operation.request { core.emit(.order(NodeOrder(order, as: request))) }
      case .plugin(let action):
        var volume = operation.volume
        volume.nodeID = core.persisted.nodeID
        let formerPath = core.persisted.volumes.first { $0.id == id }?.path
        let pool = core.allocations.host.nodePool
        core.emit(.volume(VolumeDirective(action: action, volume: volume, pool: pool, formerPath: formerPath)))
      }
      if isAtRunningLimit { return }
    }
  }

  private func user(of id: String, _ core: ClientCore) -> AllocationID? {
    guard let name = core.persisted.volumes.first(where: { $0.id == id })?.name else { return nil }
    return core.allocations.machines.filter { !$0.value.hasEnded && $0.value.volumeNames.contains(name) }.keys.min()
  }

  /// The outcome of a directive.
  mutating func finish(_ id: String, _ outcome: VolumeOutcome, _ core: inout ClientCore, _ effects: inout Effects) {
    let request = operations[id]?.request
    conclude(id, outcome, &core, &effects)
    if let request { core.answer(request, outcome.answer, &effects) }
  }

  /// Takes note of the I/O layer's answer to a request. Returns false unless that may have changed the node's volumes.
  mutating func finishOrder(
    _ request: RequestID, _ answer: ForwardAnswer, _ core: inout ClientCore, _ effects: inout Effects
  ) -> Bool {
    if let order: VolumeOrder = mirrorOrders.removeValue(forKey: request) { return follow(order, answer, &core) }
    guard var volumes = operations.values.first(where: { $0.request == request })?.volumes else { return false }
    switch answer {
    case .error(let text): conclude(volumes[0].id, .failure(text), &core, &effects)
    case .reply(let bytes):
      guard let parts = (try? VolumeProgress(decoding: bytes.bytes))?.parts, parts.count == volumes.count else {
        conclude(volumes[0].id, .failure("the answer cannot be read"), &core, &effects)
        break
      }
      for (index, part) in parts.enumerated() {
        volumes[index].path = part.path
        volumes[index].bytes = part.result?.bytes ?? 0
      }
      for companion in volumes.dropFirst() { store(companion, as: companion.id, &core) }
      conclude(volumes[0].id, .done(volumes[0]), &core, &effects)
    }
    return true
  }

  /// The node offers a mirrored volume from when it has mounted that until it is told to serve it no longer.
  private mutating func follow(_ order: VolumeOrder, _ answer: ForwardAnswer, _ core: inout ClientCore) -> Bool {
    guard case .reply(let bytes) = answer,
      let copies: [MirrorCopy] = (try? VolumeProgress(decoding: bytes.bytes))?.mirrorReport?.copies
    else { return false }
    for (volume, obeyed) in zip(order.volumes, order.mirrorOrders) where !copies.isEmpty {
      let isGuarded: Bool = (obeyed.mirror.isEqual || obeyed.mirror.phase == .joining) && obeyed.role != .discard
      if isGuarded { guardedMirrors.insert(volume.id) } else { guardedMirrors.remove(volume.id) }
    }
    let former: ([HostVolumeConfig], Set<String>) = (core.persisted.volumes, unrestored)
    for (var volume, (role, copy)) in zip(order.volumes, zip(order.mirrorOrders.map(\.role), copies)) {
      if let other: Operation = operation(on: volume.id), other.request != nil || other.due == nil { continue }
      guard copy.isMounted || !role.serves else { continue }
      operations[volume.id] = nil
      volume.path = copy.path
      store(role.serves ? volume : nil, as: volume.id, &core)
    }
    guard former != (core.persisted.volumes, unrestored) else { return false }
    publish(&core)
    return true
  }

  private mutating func conclude(
    _ id: String, _ outcome: VolumeOutcome, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard let operation = operations.removeValue(forKey: id) else { return }
    switch outcome {
    case .done(let volume):
      if operation.work.removesVolume { guardedMirrors.remove(id) }
      store(operation.work.removesVolume ? nil : volume, as: id, &core)
    case .failure(let text):
      effects.log.logRateLimited(
        .error, "client.host_volume_manager", operation.request == nil ? "cannot restore a volume" : "a change failed",
        ["volume_id": id, "name": operation.volume.name, "error": text], at: core.now)
      if operation.request == nil { unrestored.insert(id) }
      let retried = unrestored.intersection(operation.volumes.map(\.id))
      for volume in core.persisted.volumes where retried.contains(volume.id) {
        let action: VolumeDirective.Action = volume.plugin.isEmpty ? .check : .create
        operations[volume.id] = Operation(
          request: nil, work: .plugin(action), volume: volume, due: core.now + Self.retryInterval)
      }
    }
    publish(&core)
  }

  /// Nil removes the volume's record.
  private mutating func store(_ volume: HostVolumeConfig?, as id: String, _ core: inout ClientCore) {
    unrestored.remove(id)
    var volumes = core.persisted.volumes.filter { $0.id != id }
    if let volume { volumes = (volumes + [volume]).sorted { $0.id < $1.id } }
    guard volumes != core.persisted.volumes else { return }
    core.persisted.volumes = volumes
    // This event makes the I/O layer write all of `persisted` to disk.
    core.emit(.persistedStateChanged)
  }

  /// Updates the volumes that the node registers with the servers, and those that tasks may mount.
  private mutating func publish(_ core: inout ClientCore) {
    let all = core.persisted.volumes.map { NodeVolume(name: $0.name, path: $0.path, isReadOnly: false, id: $0.id) }
    let offered = all.filter { !unrestored.contains($0.id) }
    if offered != core.dynamicVolumes {
      core.dynamicVolumes = offered
      isChanged = true
    }
    core.allocations.host.volumes = core.configuration.node.volumes + all
    // A deletion that still waits for a task does not keep that task from restarting, or from running to its end.
    let busy = all.filter { one in operation(on: one.id).map { !$0.waitsForTasks || $0.due == nil } ?? false }
    core.allocations.host.busyVolumes = Set(busy.map(\.name))
  }
}

/// How a `VolumeDirective` has ended.
public enum VolumeOutcome: Hashable, Sendable {
  /// The volume of the directive; after `create`, with its path and size.
  case done(HostVolumeConfig)
  /// The error message for the caller.
  case failure(String)

  fileprivate var answer: ForwardAnswer {
    switch self {
    case .done(let volume): .reply(volume.packed)
    case .failure(let text): .error(text)
    }
  }
}

extension NodeOrder {
  fileprivate init(_ order: VolumeOrder, as request: RequestID) {
    self.init(request: request, name: NodeCall.volumeWork.name, body: order.packed)
  }
}

extension AllocationMachine {
  /// The names of the host volumes that the allocation requests.
  var volumeNames: [String] {
    group.volumes.values.filter { $0.type != "csi" }.map { $0.sourceName(forIndex: allocation.index ?? 0) }
  }
}

extension TaskHost {
  /// Whether the allocation's volumes are ready for its tasks. An allocation that is stopping does not wait.
  func hasVolumes(of machine: AllocationMachine) -> Bool {
    if machine.ending != nil { return true }
    let needed = machine.usesCSI ? machine.allocation.csiClaims.names : []
    return needed.allSatisfy { path(ofVolume: $0, for: machine.id) != nil }
      && (busyVolumes.isEmpty || busyVolumes.isDisjoint(with: machine.volumeNames))
  }
}

extension ClientMachine {
  /// The host volumes that tasks can write to.
  public var writableVolumes: [(name: String, path: String)] {
    core.allocations.host.volumes.filter { !$0.isReadOnly }.map { ($0.name, $0.path) }
  }

  /// The allocations, running or not, that ask to write to a host volume at, above or below this path.
  public func writers(at path: String) -> Set<AllocationID> {
    let names = writableVolumes.filter {
      $0.path == path || ($0.path.path(below: path) ?? path.path(below: $0.path)) != nil
    }.map(\.name)
    let machines = core.allocations.machines.filter { _, machine in
      machine.group.volumes.values.contains {
        !$0.isReadOnly && names.contains($0.sourceName(forIndex: machine.allocation.index ?? 0))
      }
    }
    return Set(machines.keys)
  }

  /// Whether an allocation that is meant to run here asks to write to the host volume of this name.
  public func hasWriter(ofVolume name: String) -> Bool {
    core.allocations.machines.values.contains { machine in
      !machine.mustStop
        && machine.group.volumes.values.contains {
          !$0.isReadOnly && $0.sourceName(forIndex: machine.allocation.index ?? 0) == name
        }
    }
  }
}

extension VolumeOrder {
  /// Files have the times of this node's clock. If that is behind the leader's, later writes would seem to be from
  /// before `abandonedAt`. An order that arrives late looks like a clock that is ahead, so the time only moves back.
  func inOwnTime(at now: WallTime) -> VolumeOrder {
    guard let abandonedAt, let orderedAt, now < orderedAt else { return self }
    var order = self
    order.abandonedAt = abandonedAt - (orderedAt - now)
    return order
  }
}
