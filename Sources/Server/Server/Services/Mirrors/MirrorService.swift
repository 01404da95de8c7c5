import Base
import Raft
import Region
import State
import Wire
import Workload

/// Keeps mirrored volumes, on the leader (docs/internals/mirrors.md). It tells each node every second what the records
/// say, and stores what a `MirrorWatch` concludes from the answers.
struct MirrorService: Service {
  private var sets: [MirrorSet] = []
  /// The index of the volumes' table from which `sets` was read.
  private var readIndex: UInt64 = 0
  /// These are by a set's ID.
  private var watches: [String: MirrorWatch] = [:]
  /// A decision is in the log, and is proposed again at this time unless it has taken effect.
  private var proposals: [String: (epochs: [UInt64], until: Instant)] = [:]
  /// What the mirror's node was last told to fetch, and when to repeat that. Nil while a call is under way.
  private var fetches: [String: (wanted: [ImageFetch], at: Instant?)] = [:]
  private var roundAt: Instant = .start
  private var isRoundDue: Bool = false

  private static let callInterval: Interval = .seconds(1)
  /// A call is repeated after this time, because it may be on a dead connection. Its answer still counts.
  private static let repeatInterval: Interval = .seconds(2)
  private static let callPatience: Interval = .seconds(20)
  private static let roundInterval: Interval = .milliseconds(500)
  /// While an application is on its way to the mirror, each wait for a round is downtime.
  private static let hurriedRoundInterval: Interval = .milliseconds(50)

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished && !sets.isEmpty ? roundAt : nil }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    roundAt = core.now.instant + Self.roundInterval
    isRoundDue = true
  }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    leadershipLost(&core, &effects)
    read(core.replica.state)
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    self = MirrorService()
    core.detachedMirrors = []
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    if core.region.isEstablished { read(core.replica.state) }
  }

  private mutating func read(_ state: StateStore) {
    guard state.index(ofCatalog: .hostVolumes) != readIndex else { return }
    readIndex = state.index(ofCatalog: .hostVolumes)
    sets = MirrorSet.all(in: state)
    let ids: Set<String> = Set(sets.map(\.id))
    watches = watches.filter { ids.contains($0.key) }
    proposals = proposals.filter { ids.contains($0.key) }
    fetches = fetches.filter { ids.contains($0.key) }
    isRoundDue = !sets.isEmpty
  }

  /// Returns false if nothing has happened since the last call.
  mutating func advance(
    _ volumes: VolumeService, _ nodes: inout NodeService, _ images: inout ImageService, _ core: inout ServerCore,
    _ effects: inout Effects
  ) -> Bool {
    guard isRoundDue, core.region.isEstablished else { return false }
    runRound(volumes, &nodes, &images, &core, &effects)
    return true
  }

  // Inlined, it would look like a copy of the core in every turn to the gate `copies`.
  @inline(never)
  private mutating func runRound(
    _ volumes: VolumeService, _ nodes: inout NodeService, _ images: inout ImageService, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    read(core.replica.state)
    isRoundDue = false
    for set in sets where !set.volumes.contains(where: { volumes.isDeleting($0.config.id) }) {
      var watch: MirrorWatch = watches[set.id] ?? MirrorWatch()
      watch.promotesOutdated = core.hasPlantedBug(.outdatedMirrorPromoted)
      watch.follow(set, at: core.now.instant)
      if proposals[set.id].map({ $0.epochs != watch.epochs || core.isDue($0.until) }) ?? true {
        let decided: [HostVolume] =
          watch.decision(on: set, in: core.replica.state, at: core.now) ?? evacuation(of: set, &core, &effects) ?? []
        if !decided.isEmpty { propose(decided, for: set, watch, &nodes, &core, &effects) }
      }
      for (node, role) in watch.roles(in: set, at: core.now.instant) { call(node, role, set, &watch, &core, &effects) }
      switch watch.hasDetachedCopy(set, at: core.now.instant) {
      case true?: core.detachedMirrors.insert(set.id)
      case false?: core.detachedMirrors.remove(set.id)
      case nil: break
      }
      watches[set.id] = watch
      guard set.mirror.isWanted, let second: NodeID = set.second else { continue }
      // What has run on the former primary would otherwise wait there for its volumes.
      var left: [HostVolume] = set.volumes
      for position in left.indices { left[position].config.nodeID = set.mirror.nodeID }
      VolumeUsers(of: left, in: core.replica.state).stop(&core, &effects)
      if core.replica.state.status(ofNode: second) == Node.ready {
        fetchImages(of: set, on: second, &images, &core, &effects)
      }
    }
  }

  private mutating func call(
    _ node: NodeID, _ role: MirrorOrder.Role, _ set: MirrorSet, _ watch: inout MirrorWatch, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    let now: Instant = core.now.instant
    var contact: MirrorWatch.Contact = watch.contacts[node] ?? MirrorWatch.Contact(callAt: now, answeredAt: now)
    guard core.isDue(contact.callAt), role != .discard || core.replica.state.status(ofNode: node) == Node.ready else {
      return
    }
    contact.callAt = now + Self.repeatInterval
    contact.isAsked = true
    if watch.isSilent(node, at: now) { contact.report = nil }
    watch.contacts[node] = contact
    NodeCall.volumeWork.send(set.order(role, to: node, core), to: node, within: Self.callPatience, &core, &effects) {
      [id = set.id, epochs = watch.epochs] server, answer, _ in
      server.mirrors.handle(answer, from: node, about: id, epochs, sentAt: now, at: server.core.now.instant)
    }
  }

  private mutating func handle(
    _ answer: Result<VolumeProgress, NodeFailure>, from node: NodeID, about id: String, _ epochs: [UInt64],
    sentAt: Instant, at now: Instant
  ) {
    guard var contact: MirrorWatch.Contact = watches[id]?.contacts[node] else { return }
    let isCurrent: Bool = watches[id]?.epochs == epochs
    switch answer {
    case .success(let progress):
      contact.answeredAt = now
      contact.failure = nil
      // A node that is still at work on an earlier call has nothing new to say.
      if isCurrent, progress.mirrorReport != MirrorReport() { contact.report = progress.mirrorReport }
    case .failure where sentAt < contact.answeredAt: return
    case .failure(let failure):
      contact.failure = failure
      contact.report = nil
    }
    contact.callAt = min(contact.callAt, now + Self.callInterval)
    watches[id]?.contacts[node] = contact
    isRoundDue = true
  }

  private mutating func propose(
    _ decided: [HostVolume], for set: MirrorSet, _ watch: MirrorWatch, _ nodes: inout NodeService,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    proposals[set.id] = (watch.epochs, core.now.instant + Self.repeatInterval)
    do { try MirrorSet.propose(decided, &core, &effects) } catch {
      return effects.log.log(.error, "nomad.mirrors", "cannot record a decision", ["error": RequestError(error).text])
    }
    let mirror: VolumeMirror = decided[0].mirror ?? VolumeMirror()
    guard mirror.phase != set.mirror.phase, let node: NodeID = decided[0].node else { return }
    effects.log.log(
      .info, "nomad.mirrors", "decided",
      ["job": set.job.label, "phase": mirror.phase.rawValue, "node_id": "\(node)", "cause": mirror.accident])
    var text: String?
    if node != set.primary, let former: Node = set.primary.flatMap(core.replica.state.node) {
      text = "took over the volumes of \(set.job.label) from \(former.name)"
      // Its other tasks are out of reach too, and would otherwise wait for its heartbeat to expire.
      var isGone: Bool = watch.isSilent(former.id, at: core.now.instant) && former.status == Node.ready
      if case .refused = watch.contacts[former.id]?.failure { isGone = false }
      if isGone { nodes.declareDown(former.id, &core, &effects) }
    } else if set.mirror.phase == .equal, mirror.phase == .alone, !mirror.accident.isEmpty {
      text = "has the only copy of the volumes of \(set.job.label): \(mirror.accident)"
    } else if mirror.phase == .equal {
      text = "has the volumes of \(set.job.label) mirrored"
    }
    guard let text else { return }
    var event: NodeEvent = NodeEvent(text, subsystem: NodeEvent.mirror, at: core.now.wall)
    event.details = ["job": set.job.id, "namespace": set.job.namespace]
    core.proposeInternal(StateMessage.upsertNodeEvents([node: [event]], write: core.leaderWriteOptions), &effects)
  }

  /// Has the application leave a node that takes no work: at once for a drain, a reboot or a shutdown, or else once it
  /// stops. A shutdown waits for nothing, because the tasks end in any case.
  private mutating func evacuation(of set: MirrorSet, _ core: inout ServerCore, _ effects: inout Effects)
    -> [HostVolume]?
  {
    let state: StateStore = core.replica.state
    guard set.mirror.phase == .equal, let node: Node = set.primary.flatMap(state.node), node.status == Node.ready,
      !node.takesWork, set.isProtected(in: state)
    else { return nil }
    let isBusy: Bool = core.volumeActivities.contains { !$0.hasEnded && $0.phase != .waiting && $0.change.touches(set) }
    guard node.isShuttingDown || !isBusy else { return nil }
    let users: VolumeUsers = VolumeUsers(of: set.volumes, in: state)
    guard !users.all.isEmpty else { return set.deciding(.handingOver, at: core.now.wall) }
    let isLeaving: Bool = node.isDraining || Turns(core).reboot(awaitedBy: VolumeChange(.move, of: set.id)) != nil
    let mayStop: Bool = !users.all.contains { $0.runsToEnd || Turns(core).awaited(byDrainOf: $0) != nil }
    guard node.isShuttingDown || (isLeaving && mayStop) else { return nil }
    if !users.all.contains(where: { core.isChanging($0.jobKey) }) { users.stop(&core, &effects) }
    roundAt = min(roundAt, core.now.instant + Self.hurriedRoundInterval)
    return nil
  }

  /// A node keeps fetched images for six hours, so they are asked for again every hour.
  private mutating func fetchImages(
    of set: MirrorSet, on node: NodeID, _ images: inout ImageService, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let wanted: [ImageFetch] = VolumeUsers(of: set.volumes, in: core.replica.state)
      .imageFetches(on: node, hasACLs: core.configuration.acl.isEnabled).map { fetch in
        var addressed: ImageFetch = fetch
        addressed.nodeID = "\(node)"
        return addressed
      }
    guard !wanted.isEmpty else { return }
    if let last: (wanted: [ImageFetch], at: Instant?) = fetches[set.id] {
      guard last.at != nil, last.wanted != wanted || core.isDue(last.at) else { return }
    }
    fetches[set.id] = (wanted, nil)
    images.allowReading(set.job.namespace, on: [node], core)
    Self.fetch(wanted[...], on: node, for: set.id, &core, &effects)
  }

  private static func fetch(
    _ rest: ArraySlice<ImageFetch>, on node: NodeID, for id: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let first: ImageFetch = rest.first else { return }
    NodeCall.fetchImages.send(first, to: node, &core, &effects) { server, answer, effects in
      var pause: Interval = .minutes(1)
      switch answer {
      case .success(let progress) where progress.isBusy: pause = .zero
      case .success(let progress) where progress.failure.isEmpty:
        if rest.count > 1 { return fetch(rest.dropFirst(), on: node, for: id, &server.core, &effects) }
        pause = .hours(1)
      case .success(let progress):
        effects.log.log(.warn, "nomad.mirrors", "the mirror lacks an image", ["error": progress.failure])
      // The mirror's own orders report a node that does not answer.
      case .failure: break
      }
      server.mirrors.fetches[id]?.at = server.core.now.instant + pause
    }
  }
}

extension VolumeChange {
  fileprivate func touches(_ set: MirrorSet) -> Bool { set.volumes.contains { volumeIDs.contains($0.config.id) } }
}
