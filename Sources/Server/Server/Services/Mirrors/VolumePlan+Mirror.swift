import Base
import State
import Wire
import Workload

/// The steps that begin and end a mirror, and what moves and restores must do for one.
extension VolumePlan {
  /// Call it when the plan has all its volumes.
  mutating func planMirror(_ change: VolumeChange, _ state: StateStore) throws {
    let set: MirrorSet? = MirrorSet.containing(history.id, in: state)
    if change.action == .mirror {
      try planBeginning(change, set, state)
    } else if change.action == .unmirror {
      guard parts.contains(where: { $0.target.wantedMirror != nil }) else { return }
      _ = try Self.workingNode(target.config.nodeID, state)
      steps = [.withhold, .stop, .commit, .awaitMirror]
    } else if steps.contains(.handOver) {
      _ = try switchableSet(state)
      steps.append(.awaitMirror)
    } else if steps.contains(.confirmMirror) {
      guard set?.volumes.count == parts.count else {
        throw RequestError.invalid("all volumes of a mirror switch together; leave out -only")
      }
    } else if let commit: Int = steps.firstIndex(of: .commit), parts.contains(where: { $0.target.wantedMirror != nil })
    {
      steps.insert(.awaitMirror, at: commit + 1)
    }
  }

  private mutating func planBeginning(_ change: VolumeChange, _ set: MirrorSet?, _ state: StateStore) throws {
    guard parts.allSatisfy({ $0.source == source }) else {
      throw RequestError.invalid("its volumes are on several hosts; bring them to one with 'nomad volume move'")
    }
    for part in parts {
      guard let other: String = part.target.wantedMirror?.application, other != change.application else { continue }
      throw RequestError.invalid("\(part.target.config.name) is mirrored with the volumes of \(other)")
    }
    if let set, set.mirror.isWanted, set.volumes.count == parts.count, set.second != nil, !change.isForced,
      ["", set.mirror.nodeID].contains(change.nodeID)
    {
      return
    }
    let begun: Int = parts.count { $0.target.wantedMirror == nil }
    guard Self.freeSlots(in: state).count >= begun else {
      throw RequestError.invalid("a region can mirror at most \(VolumeMirror.ports.count) volumes")
    }
    for position in parts.indices { self[position].needsWork = self[position].target.config.bytes == 0 }
    if parts.contains(where: \.needsWork) {
      steps = [.measure, .chooseMirror, .convert(.live), .withhold, .stop, .convert(.changed), .convert(.rest), .adopt]
    } else {
      steps = [.chooseMirror] + (begun > 0 ? [.withhold, .stop] : [])
    }
    steps += [.commit, .awaitMirror]
  }

  private static func freeSlots(in state: StateStore) -> [Int] {
    let taken: Set<Int> = Set(MirrorSet.all(in: state).flatMap(\.volumes).compactMap(\.mirror?.slot))
    return (0..<VolumeMirror.ports.count).filter { !taken.contains($0) }
  }

  private func switchableSet(_ state: StateStore) throws(RequestError) -> MirrorSet {
    guard let set: MirrorSet = MirrorSet.containing(history.id, in: state), set.mirror.phase == .equal,
      set.primary == source, set.second == target.node, set.lacking(in: state).isEmpty
    else { throw .invalid("that host's copy is not complete yet; 'nomad status' shows how far it is") }
    return set
  }

  func isSourceLost(_ state: StateStore) -> Bool { (source.flatMap(state.status(ofNode:)) ?? Node.down) == Node.down }

  func requireConsent(toOutdatedMirror change: VolumeChange, _ state: StateStore) throws(RequestError) {
    guard target.mirror?.isEqual == false else {
      throw .invalid("its mirror has every write, and takes over by itself; 'nomad status' says what is in its way")
    }
    guard !change.isForced else { return }
    throw .invalid("its host is down, and the mirror \(outdatedText); switch that host off, and add -force to use it")
  }

  /// Says from when the second copy is.
  var outdatedText: String {
    "lacks the writes since \(GoTime(unixSeconds: history.volume.mirror?.since.unixSeconds ?? 0).text ?? "")"
  }

  func confirmOutdatedMirror(_ core: ServerCore) throws(RequestError) {
    let state: StateStore = core.replica.state
    guard isSourceLost(state) else { throw .refused("its host has returned, so the volume stays there") }
    guard let set: MirrorSet = MirrorSet.containing(history.id, in: state), set.second == target.node,
      core.detachedMirrors.contains(set.id)
    else {
      throw .refused(
        "that host has reported no complete copy; try again in a minute, or use a backup with 'nomad volume restore "
          + "-node HOST'")
    }
  }

  func handOver(_ core: inout ServerCore, _ effects: inout Effects) throws {
    try MirrorSet.propose(switchableSet(core.replica.state).deciding(.handingOver, at: core.now.wall), &core, &effects)
  }

  /// Gives each `target` the decision about its mirror that goes with the commit, if there is one.
  mutating func decideMirrors(for change: VolumeChange, _ state: StateStore, at now: WallTime) throws {
    var slots: ArraySlice<Int> = change.action == .mirror ? Self.freeSlots(in: state)[...] : []
    for position in parts.indices {
      guard let current: HostVolume = state.hostVolume(self[position].target.key) else { continue }
      let former: VolumeMirror = current.mirror ?? VolumeMirror()
      guard former.isWanted || change.action == .mirror else { continue }
      guard current.node == source, former.phase != .handingOver else {
        throw RequestError.refused("its mirror has taken over meanwhile; try again")
      }
      var mirror: VolumeMirror = former.next(change.action == .unmirror ? .ending : .alone, at: now)
      if change.action == .unmirror {
        mirror.replaceNode(by: "")
      } else if let mirrorNode {
        if !former.isWanted {
          guard let slot: Int = slots.popFirst() else { throw RequestError.refused("no port is free for its mirror") }
          mirror.slot = slot
          mirror.lineage = ""
        }
        mirror.application = change.application
        mirror.replaceNode(by: "\(mirrorNode)")
        mirror.note(trouble: "", at: now)
      } else if target.node != source {
        if !steps.contains(.confirmMirror) { mirror.lineage = "" }
        mirror.formerNodeIDs.append(current.config.nodeID)
        if mirror.nodeID == target.config.nodeID { mirror.nodeID = "" }
      } else {
        continue
      }
      self[position].target.mirror = mirror
    }
  }

  /// Whether the volumes' node serves them as the change has decided. Throws if that has failed, or `isLate`.
  func hasSettledMirror(for change: VolumeChange, _ state: StateStore, isLate: Bool) throws -> Bool {
    for part in parts {
      guard let current: HostVolume = state.hostVolume(part.target.key), let mirror: VolumeMirror = current.mirror
      else { continue }
      let former: VolumeMirror? = part.history.volume.wantedMirror
      let isSettled: Bool
      if change.action == .unmirror {
        isSettled = mirror.phase == .off
      } else if steps.contains(.handOver) {
        guard mirror.phase == .handingOver || current.node == target.node else {
          throw RequestError.refused("the mirror has fallen behind meanwhile, so the volume stays; try again")
        }
        isSettled = mirror.phase != .handingOver
      } else if change.action == .mirror {
        isSettled = (try? NodeID(mirror.nodeID)) == mirrorNode && !mirror.lineage.isEmpty
      } else {
        isSettled = former == nil || !["", former?.lineage].contains(mirror.lineage)
      }
      if isSettled { continue }
      guard isLate else { return false }
      let cause: String = mirror.trouble.isEmpty ? "" : " (\(mirror.trouble))"
      throw RequestError.refused("its host has not finished\(cause); 'nomad volume mirror -off' ends the mirror")
    }
    return true
  }
}
