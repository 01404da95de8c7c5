import Base
import State
import Wire
import Workload

/// The steps of a `VolumeChange`. Making the plan checks the change against the state.
struct VolumePlan {
  enum Step: Hashable {
    /// Work on the source node.
    case backup, measure, retire
    /// The source node tells whether the volume still is as in its newest snapshot.
    case compare
    /// Work on the target node.
    case restore, adopt
    /// The target node makes an empty copy.
    case create
    /// The target node gets the images of the volumes' users.
    case pull
    /// Fails unless the target node has the volume's directory.
    case confirm
    case copy(VolumeOrder.Pass)
    /// Fails if the source node is down, and answers the leader or the target node all the same.
    case probeFromLeader, probeFromTarget
    /// Waits until no release or step of the volumes' jobs is under way.
    case awaitTurn
    /// Stores what the switch is going to give up: a silent node's copy, and the work of steps.
    case noteLosses
    /// Hides the volume from the planner, and waits for the plans in progress.
    case withhold
    /// Stops the allocations that use the volume, and waits for their end.
    case stop
    /// The one write that decides which node's copy is in use.
    case commit
    /// Finds the node of the second copy, and the capacities of plain folders.
    case chooseMirror
    /// Copies a plain folder into a volume with a capacity on the same node.
    case convert(VolumeOrder.Pass)
    /// Fails unless the primary is down, and its mirror has a complete copy, however old.
    case confirmMirror
    /// Has the mirror take over.
    case handOver
    /// Waits until the nodes have done what the last write has decided about the mirror.
    case awaitMirror
    /// The leader runs restic.
    case images, upload, prune, survey
    /// Fails unless this cluster is the repository's writer. `upload` and `prune` check that themselves.
    case checkWriter
    /// Stores `history`.
    case record

    /// Whether the step is taken for one volume after the other, and not once for all.
    var isPerVolume: Bool {
      switch self {
      case .measure, .compare, .copy, .convert, .restore, .create, .retire: true
      default: false
      }
    }
  }

  var history: VolumeHistory
  let repository: BackupRepository
  var steps: [Step] = []
  /// The nodes work on this volume's files. Of those that get a mirror, only the plain folders need that.
  var needsWork: Bool = true
  /// The node that `chooseMirror` has found.
  var mirrorNode: NodeID?
  /// The node that has the volume now.
  private(set) var source: NodeID?
  /// The volume as it is stored after a move or a restore.
  var target: HostVolume
  /// The snapshot to restore, or the result of the last `backup`, `upload` or `measure`.
  var snapshot = VolumeSnapshot()
  /// The deleted volume whose data a restore gives back to its jobs.
  private(set) var undoneDeletion: HostVolume?
  /// The plans of the change's other volumes, which have the same nodes and take the steps of this one.
  private var companions: [VolumePlan] = []

  /// One plan for each volume, beginning with this one.
  var parts: [VolumePlan] { [self] + companions }

  subscript(part: Int) -> VolumePlan {
    get { part == 0 ? self : companions[part - 1] }
    set { if part == 0 { self = newValue } else { companions[part - 1] = newValue } }
  }

  private static let verificationInterval = Interval.hours(7 * 24)

  /// `newID` becomes the ID of the volume, if the change creates one.
  init(_ change: VolumeChange, _ catalog: BackupCatalog, newID: String, at now: WallTime) throws {
    try self.init(alone: change, catalog, newID: newID, at: now)
    let state = catalog.state
    for id in change.companions { try add(id, to: change, catalog, at: now) }
    try planMirror(change, state)
    guard let withhold = steps.firstIndex(of: .withhold) else { return }
    try requireStoppableUsers(state)
    steps.insert(.awaitTurn, at: withhold)
    guard !imageFetches(state, hasACLs: false).isEmpty else { return }
    // The first spares a copy in vain. The second makes up for a release or a clean-up during a long copy.
    steps.insert(.pull, at: withhold)
    steps.insert(.pull, at: 0)
  }

  private mutating func add(_ id: String, to change: VolumeChange, _ catalog: BackupCatalog, at now: WallTime) throws {
    var own = change
    own.volumeID = id
    if change.action == .restore, let other = try catalog.history(of: id) {
      guard let found = catalog.restorableSnapshots(of: other).first(where: { $0.time == snapshot.time }) else {
        throw RequestError.invalid(
          "\(other.volume.config.name) has no snapshot of the same instant; choose another, or restore each with -only")
      }
      own.snapshot = found.id
    }
    let plan = try VolumePlan(alone: own, catalog, newID: "", at: now)
    guard plan.source == source || change.action == .mirror, plan.steps == steps else {
      throw RequestError.invalid("one of the volumes has been moved or deleted; try again, or take each with -only")
    }
    if change.action == .backup, plan.snapshot.isVerified { snapshot.isVerified = true }
    companions.append(plan)
  }

  private init(alone change: VolumeChange, _ catalog: BackupCatalog, newID: String, at now: WallTime) throws {
    let state = catalog.state
    history = try catalog.history(of: change.volumeID) ?? Self.staticVolume(change, state)
    repository = catalog.repository ?? BackupRepository()
    source = history.volume.node
    target = history.volume
    if catalog.repository == nil, change.formerCopy.isEmpty,
      [.backup, .restore, .survey, .takeOver, .listFiles, .readFile].contains(change.action)
    {
      throw RequestError.invalid("there is no repository; 'nomad volume backup enable' sets one up")
    }
    switch (change.action, history.kind) {
    case (.prune, _): steps = [.prune]
    case (.survey, _): steps = [.survey]
    case (.takeOver, .state):
      // The first record waits for what the survey has found, so that the saved state has it.
      steps = [.survey, .record, .upload, .record]
    case (.takeOver, _): throw RequestError.invalid("a repository is taken over as a whole; name the volume \"state\"")
    case (.backup, .state): steps = [.images, .upload, .record]
    case (_, .state):
      throw RequestError.invalid("the servers' state is no volume; 'nomadd rebuild' restores it")
    case (.include, _), (.exclude, _):
      history.isExcluded = change.action == .exclude
      steps = [.record]
    case (.listFiles, _), (.readFile, _): try chooseSnapshot(change, catalog)
    case (.restore, _):
      try change.formerCopy.isEmpty ? chooseSnapshot(change, catalog) : chooseCopy(change, catalog)
      try planRestore(change, catalog, newID: newID, at: now)
      if !change.formerCopy.isEmpty { steps.removeAll { $0 == .restore } }
      let copied = FormerCopy(name: change.formerCopy)?.volumeID
      let origin = catalog.histories().first { copied == nil ? $0.snapshots.contains(snapshot) : $0.id == copied }
      if change.name.isEmpty, let origin, origin.kind == .deleted, !origin.isOrphaned { undoneDeletion = origin.volume }
    case (_, .deleted): throw RequestError.invalid("the volume has been deleted; 'nomad volume restore' brings it back")
    case (.backup, _):
      _ = try Self.workingNode(history.volume.config.nodeID, state)
      snapshot.isVerified = !history.snapshots.contains { $0.isVerified && now - $0.time < Self.verificationInterval }
      steps = [.checkWriter, .backup, .record]
    case (.move, _): try planMove(change, state)
    case (.mirror, _), (.unmirror, _): try Self.requireOwnDirectory(target)
    case (.find, _): if let home = target.newHome(in: state) { try planFind(on: home, state) }
    case (.retire, _):
      source = try Self.workingNode(change.nodeID, state).id
      // A state that was restored from before a move names a node which no longer has the volume.
      steps = source == target.node ? [] : [.confirm, .retire]
    }
  }

  /// Lets a scheduled backup end without a request to the repository if no volume has changed. A snapshot is still
  /// taken at the longest interval, in case a file system does not keep its times.
  mutating func compareFirst(at now: WallTime) {
    guard steps.contains(.backup), repository.followsCost, !snapshot.isVerified,
      let time: WallTime = history.snapshots.first?.time, time <= now, now - time < BackupCost.intervalMax
    else { return }
    let newest: [VolumeSnapshot] = parts.filter(\.history.failure.isEmpty).compactMap(\.history.snapshots.first)
    guard newest.count(where: { $0.time == time && !$0.fingerprint.isEmpty }) == parts.count else { return }
    for index in parts.indices { self[index].snapshot.fingerprint = newest[index].fingerprint }
    steps.insert(.compare, at: 0)
  }

  /// Plants the bug `commitBeforeAdopt`.
  mutating func commitEarly() {
    if let adopt = steps.firstIndex(of: .adopt), let commit = steps.firstIndex(of: .commit) {
      steps.swapAt(adopt, commit)
    }
  }

  private static func staticVolume(_ change: VolumeChange, _ state: StateStore) throws -> VolumeHistory {
    guard change.action == .include, !change.name.isEmpty else { throw RequestError.coded(404, "volume not found") }
    let node = try workingNode(change.nodeID, state)
    guard node.offeredVolumes[change.name]?.id == "" else {
      throw RequestError.invalid("\(node.name) has no host_volume \(change.name.quoted) in its configuration")
    }
    return StaticVolumes.history(id: change.volumeID, name: change.name, on: node.id)
  }

  static func workingNode(_ id: String, _ state: StateStore) throws(RequestError) -> Node {
    guard let node = (try? NodeID(id)).flatMap(state.node), node.status == Node.ready else {
      throw .invalid(
        "the host \(String(id.prefix(8)).quoted) is not ready; start its agent, or if it is lost, use "
          + "'nomad volume restore -node' with another")
    }
    guard node.attribute(NodeAttribute.nomaddMarker.name) == NodeAttribute.nomaddMarker.value else {
      throw .invalid("\(node.name) runs Nomad's client, which cannot copy volumes; replace it with nomadd")
    }
    return node
  }

  private mutating func planMove(_ change: VolumeChange, _ state: StateStore) throws {
    try Self.requireOwnDirectory(target)
    // This makes the command repeatable for a caller who has missed its outcome.
    if (try? NodeID(change.nodeID)) == source { return }
    if let holder = target.strayHolders(in: state).first(where: { $0.id == (try? NodeID(change.nodeID)) }) {
      guard change.isForced else {
        throw RequestError.invalid(
          "its own host does not offer it, and \(holder.name) has a copy that may be outdated; -force uses that"
        )
      }
      return try planFind(on: holder, state)
    }
    if let lost = source.flatMap(state.node), lost.status == Node.down, UnwrittenVolumes.isUnwritten(target, in: state)
    {
      _ = try setTarget(change.nodeID, state)
      // A write that the node has not reported any more is later than this.
      snapshot.time = WallTime(unixNanoseconds: 0) + .seconds(Int64(UInt32(clamping: lost.statusUpdatedAt)) - 60)
      return steps = [.record, .create, .withhold, .stop, .noteLosses, .adopt, .commit]
    }
    if target.wantedMirror?.nodeID == change.nodeID, isSourceLost(state) {
      try requireConsent(toOutdatedMirror: change, state)
      _ = try setTarget(change.nodeID, state)
      // What the lost host has written since is reported when it returns.
      snapshot.time = target.mirror?.since ?? snapshot.time
      return steps = [.confirmMirror, .record, .withhold, .stop, .noteLosses, .confirmMirror, .commit]
    }
    _ = try Self.workingNode(history.volume.config.nodeID, state)
    _ = try setTarget(change.nodeID, state)
    if target.wantedMirror?.nodeID == target.config.nodeID { return steps = [.withhold, .stop, .handOver] }
    history.forgetAbandonedCopy(on: history.volume.config.nodeID)
    // The first write makes later leaders look for a copy that an interruption leaves behind.
    steps = [
      .record, .measure, .copy(.live), .withhold, .stop, .copy(.changed), .copy(.rest), .adopt, .commit, .retire,
    ]
  }

  private mutating func planFind(on node: Node, _ state: StateStore) throws {
    if history.firstNodeID.isEmpty { history.firstNodeID = history.volume.config.nodeID }
    target.config.nodeID = "\(node.id)"
    target.config.path = node.offeredVolumes[target.config.name]?.path ?? target.config.path
    steps = [.confirm, .noteLosses, .commit]
  }

  private mutating func chooseSnapshot(_ change: VolumeChange, _ catalog: BackupCatalog) throws {
    let matches = catalog.restorableSnapshots(of: history).filter { $0.id.hasPrefix(change.snapshot) }
    guard let found = matches.first, change.snapshot.isEmpty || matches.count == 1 else {
      throw RequestError.invalid(
        "the volume has \(matches.isEmpty ? "no" : "more than one") such snapshot; 'nomad volume backup status "
          + "\(history.id.prefix(8))' lists them")
    }
    snapshot = found
  }

  /// The copy must be of this volume, or of one that it has succeeded. The node says whether it still has it.
  private mutating func chooseCopy(_ change: VolumeChange, _ catalog: BackupCatalog) throws {
    guard let id: String = FormerCopy(name: change.formerCopy)?.volumeID, change.companions.isEmpty,
      let origin: VolumeHistory = try catalog.history(of: id), id == history.id || origin.precedes(history)
    else { throw RequestError.invalid("that is no former copy of this volume; 'nomad volume copies' lists them") }
    try Self.requireOwnDirectory(origin.volume)
    // This tells the node whether the copy is a file system of its own, which a task could fake in a plain folder.
    let capacity: HostVolumeConfig = origin.volume.config
    (target.config.bytes, target.config.bytesMin, target.config.bytesMax) = (
      capacity.bytes, capacity.bytesMin, capacity.bytesMax
    )
  }

  /// Has the restore recorded before anything else, so that another leader can finish it.
  mutating func record(_ restore: UnfinishedRestore) {
    history.unfinishedRestore = restore
    history.unfinishedRestore?.change.snapshot = snapshot.id
    history.unfinishedRestore?.version = snapshot.version
    if steps.first != .record { steps.insert(.record, at: 0) }
  }

  private mutating func planRestore(
    _ change: VolumeChange, _ catalog: BackupCatalog, newID: String, at now: WallTime
  ) throws {
    let state = catalog.state
    if change.name.isEmpty, history.kind != .deleted {
      try Self.requireOwnDirectory(target)
      steps = [.restore, .withhold, .stop, .noteLosses, .adopt, .commit]
    } else {
      if change.name.isEmpty { try requireNoSuccessor(catalog) }
      if !change.name.isEmpty {
        target.config.id = newID
        target.config.name = change.name
        target.createTime = now
        target.application = ""
      }
      if let text = target.config.nameError { throw RequestError.invalid(text) }
      if target.config.plugin != "mkdir" { target.config.bytes = 0 }
      target.config.plugin = "mkdir"
      target.config.parameters = [:]
      target.mirror = nil
      source = nil
      steps = [.restore] + (change.name.isEmpty ? [.noteLosses] : []) + [.adopt, .commit]
    }
    let node = try setTarget(change.nodeID.isEmpty ? target.config.nodeID : change.nodeID, state)
    guard let source, source != node.id else { return }
    if !change.isForced, let losses = steps.firstIndex(of: .noteLosses) {
      // The first spares a download in vain. The node may also fall silent, or return, during that.
      steps.insert(contentsOf: [.probeFromLeader, .probeFromTarget], at: losses)
      steps.insert(.probeFromLeader, at: 0)
    }
    steps.insert(.record, at: 0)
    if state.node(source)?.status == Node.ready { steps.append(.retire) }
  }

  /// Jobs would go on using the successor, and never see the restored data.
  private func requireNoSuccessor(_ catalog: BackupCatalog) throws(RequestError) {
    guard let successor = catalog.histories().first(where: { $0.kind == .dynamic && history.precedes($0) }) else {
      return
    }
    throw .invalid(
      "\(history.volume.config.name) has been made anew; 'nomad volume restore -snapshot \(snapshot.id.prefix(8)) "
        + "\(successor.id.prefix(8))' gives it this data")
  }

  /// Notes in each `history` what replacing the volume gives up. Call it when the tasks of a ready source have ended.
  mutating func noteLosses(isRestore: Bool, _ state: StateStore, at now: WallTime) {
    for index in parts.indices {
      if let source, source != target.node {
        self[index].history.forgetAbandonedCopy(on: "\(source)")
        var copy = AbandonedCopy()
        (copy.nodeID, copy.since) = ("\(source)", now)
        if isRestore || steps.contains(.create) || steps.contains(.confirmMirror) {
          copy.restoredTo = self[index].snapshot.time
        }
        let copies = self[index].history.abandonedCopies
        // A node that has just returned is ready before it has stopped the tasks that were given up.
        let mayRun =
          state.status(ofNode: source) != Node.ready
          || state.allocations(on: source).contains { $0.clientStatus == .lost }
        if mayRun { self[index].history.abandonedCopies = copies.suffix(7) + [copy] }
      }
      guard isRestore, case let time = self[index].snapshot.time else { continue }
      let steps = [self[index].target].writers(in: state).flatMap { state.allocations(of: $0.key) }.filter {
        $0.isStep && $0.mayChange(volume: self[index].target.config.name)
      }
      // The first time is by the leader's clock. The second catches a step that a backup has given up waiting for.
      let hasRunSince = steps.contains { step in
        step.createTime > time || !step.clientStatus.hasEnded
          || step.taskStates().values.contains { !$0.finishedAt.isZero && $0.finishedAt.wall > time + .minutes(1) }
      }
      if hasRunSince { self[index].history.stepsUndoneAt = now }
    }
  }

  private static func requireOwnDirectory(_ volume: HostVolume) throws(RequestError) {
    guard volume.config.plugin != "mkdir" else { return }
    throw .invalid(
      "only volumes of the plugin mkdir can be moved, mirrored or replaced; 'nomad volume restore -name' makes one "
        + "from a backup")
  }

  static func requireFreeName(for volume: HostVolume, on node: Node, _ state: StateStore) throws(RequestError) {
    let name = volume.config.name
    let holders = MirrorSet.volumes(keptOn: node.id, in: state).filter { $0.config.name == name }.map(\.config.id)
    guard (holders + [node.offeredVolumes[name]?.id ?? volume.config.id]).allSatisfy({ $0 == volume.config.id }) else {
      let isOwn: Bool = state.hostVolumes(on: node.id).contains {
        $0.config.name == name && $0.config.namespace == volume.config.namespace
      }
      let remedy: String =
        isOwn ? "delete that, or choose another host" : "that is somebody else's, so choose another host"
      throw .invalid("\(node.name) has another volume named \(name); \(remedy)")
    }
  }

  private mutating func setTarget(_ id: String, _ state: StateStore) throws(RequestError) -> Node {
    let node = try Self.workingNode(id, state)
    try Self.requireFreeName(for: target, on: node, state)
    guard node.eligibility == Node.eligible else {
      throw .invalid("\(node.name) takes no work, so no job could start there; make it eligible, or choose another")
    }
    guard target.mirror?.formerNodeIDs.contains("\(node.id)") != true else {
      throw .invalid("\(node.name) is still giving up its former mirror of the volume; try again in a minute")
    }
    if history.firstNodeID.isEmpty { history.firstNodeID = history.volume.config.nodeID }
    target.config.nodeID = "\(node.id)"
    return node
  }

  /// Refuses to stop an allocation that would not come back, or would come back with other data.
  func requireStoppableUsers(_ state: StateStore) throws(RequestError) {
    for part in parts { try part.requireReturningUsers(state) }
    // The jobs of a lost node are down anyway, and may get their volumes back one by one.
    guard source.flatMap(state.node)?.status == Node.ready else { return }
    try users(state).requireFit(on: Self.workingNode(target.config.nodeID, state))
  }

  func users(_ state: StateStore) -> VolumeUsers { VolumeUsers(of: parts.map(\.history.volume), in: state) }

  /// For each job that is going to change its node, the images that it needs there.
  func imageFetches(_ state: StateStore, hasACLs: Bool) -> [ImageFetch] {
    guard let node = target.node, node != source, source.flatMap(state.node)?.status == Node.ready else { return [] }
    return users(state).imageFetches(on: node, hasACLs: hasACLs)
  }

  private func requireReturningUsers(_ state: StateStore) throws(RequestError) {
    let volume = history.volume.config
    var hasNamesake = false
    state.forEachNode { hasNamesake = hasNamesake || ($0.offeredVolumes[volume.name]?.id ?? volume.id) != volume.id }
    for user in state.users(of: history.volume) {
      let type = (state.job(user.jobKey) ?? user.job)?.type
      if type == .batch || type == .sysbatch {
        throw .invalid("a batch job is using the volume; wait for its end, or stop it")
      }
      if hasNamesake, type != .system, !user.requests(forVolume: volume.name).allSatisfy(\.isSticky) {
        throw .invalid("its job could start on another host's volume named \(volume.name); set sticky = true there")
      }
    }
  }
}

extension VolumeHistory {
  /// The copy on that node that was given up, and has not been set aside since.
  func abandonedCopy(on node: String) -> AbandonedCopy? {
    abandonedCopies.first { $0.nodeID == node && $0.path.isEmpty }
  }

  mutating func forgetAbandonedCopy(on node: String) {
    abandonedCopies.removeAll { $0.nodeID == node && $0.path.isEmpty }
  }
}

extension Allocation {
  /// Whether this step works on the volume: itself, or through a group that it waits for, such as a database. If none
  /// of them has a volume, the job does not tell, and the step may reach any.
  fileprivate func mayChange(volume name: String) -> Bool {
    guard let job else { return true }
    let order = job.specification.order
    let involved = job.groups.filter { $0.name == groupName || order.allDependants(of: $0.name).contains(groupName) }
    let written = involved.flatMap { $0.writtenVolumes }
    return written.isEmpty || written.contains(String(name.prefix { $0 != "[" }))
  }
}

extension VolumeSnapshot {
  /// Whether the text can be an ID of restic. Those that nodes report become its arguments on the leader.
  static func isHash(_ text: String) -> Bool {
    (8...64).contains(text.utf8.count) && text.utf8.allSatisfy("0123456789abcdef".utf8.contains)
  }
}
