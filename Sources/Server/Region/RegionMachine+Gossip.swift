import Base
import Membership
import Raft
import Wire

/// What gossip reports: servers that join, change, fail and leave.
extension RegionMachine {
  mutating func drainMembership(_ effects: inout Effects) -> Bool {
    let gossipEvents = membership.takeEvents()
    guard !gossipEvents.isEmpty else { return false }
    var changed = false
    for event in gossipEvents {
      activity.recordEvent(event, at: now.instant)
      switch event {
      case .joined(let member), .updated(let member), .statusChanged(let member):
        changed = note(member, &effects) || changed
      case .failed(let member), .left(let member):
        changed = note(member, &effects) || changed
        // The name is free now. The other server that claimed it would learn that only at its next state exchange, in
        // up to 30 seconds.
        nameConflicts[member.name] = nil
        if let claimant = nameClaimants.removeValue(forKey: member.name) {
          _ = membership.join([claimant], at: now.instant, effects: &effects)
        }
      case .reaped(let member):
        if let entry = directory[member.name] { departed[entry.gossipName] = entry }
        changed = directory.remove(member.name) || changed
      case .joinFinished(let id, let outcomes): joinFinished(id, outcomes, &effects)
      case .leaveFinished: leaving.gossipFinished(at: now.instant)
      case .snapshotLine(let line): events.append(.gossipSnapshotLine(line))
      case .nameConflict(let member, let claimant):
        if !bootstrap.isFinished, conflictingAddresses.count < Self.nameConflictsMax {
          conflictingAddresses.insert(claimant)
        }
        if member.name != configuration.gossipName, nameClaimants.count < Self.nameConflictsMax {
          nameClaimants[member.name] = claimant
        }
        trackNameConflict(over: member.name, claimedBy: claimant.host)
        let text = "Name conflict for '\(member.name)' both \(member.address) and \(claimant) are claiming"
        guard throttledWarnings.names.count(text, at: now.instant) != nil else { continue }
        effects.log.log(.error, "nomad.serf", text)
      case .nameConflictResolved(let resolution): note(resolution, &effects)
      case .keyringChanged: events.append(.keyringChanged(membership.gossip.cipher?.keys ?? []))
      case .keyringOperationFinished(let id, let result):
        guard let command = joins.keyringCommands.removeValue(forKey: id) else { continue }
        events.append(.keyringCommandFinished(command, result))
      case .userEvent(let name, let payload, let time):
        membership.applyDetachment(name, payload, at: time, now: now.instant, effects: &effects)
      case .queryReceived, .queryAcknowledged, .queryAnswered, .queryFinished: break
      }
    }
    if departed.count > Self.departedMax { departed = raft.configuration.removable(among: departed) }
    if changed { directoryChanged(&effects) }
    continueLeaving(&effects)
    return true
  }

  /// Copies a gossip member into the server directory. Returns true if the directory changed.
  private mutating func note(_ member: Member, _ effects: inout Effects) -> Bool {
    let status: ServerEntry.Status
    switch member.status {
    case .alive, .none: status = .alive
    case .leaving: status = .leaving
    case .left: status = .left
    case .failed: status = .failed
    }
    let entry: ServerEntry
    do throws(ServerEntry.Refusal) {
      entry = try ServerEntry(name: member.name, gossipAddress: member.address, tags: member.tags, status: status)
    } catch {
      if throttledWarnings.refusedMembers.count < ThrottledWarnings.refusedMembersMax,
        throttledWarnings.refusedMembers.insert(member.name).inserted
      {
        effects.log.log(.warn, "nomad", "non-server in gossip pool", ["member": member.name, "reason": "\(error)"])
      }
      return directory.remove(member.name)
    }
    guard directory.makeRoom(for: entry, own: configuration.gossipName) else {
      effects.log.logRateLimited(
        .warn, "nomad", "ignoring a server, because gossip shows too many; see 'nomad server members'",
        ["member": member.name, "limit": "\(ServerDirectory.entriesMax)"], at: now.instant)
      return false
    }
    let previous = directory[entry.gossipName]
    guard directory.update(entry) else { return false }
    if previous?.status != entry.status {
      let verb = entry.status == .alive ? "adding server" : "removing server"
      effects.log.log(
        .info, "nomad", verb,
        [
          "server": "\(entry.gossipName) (Addr: \(entry.address)) (DC: \(entry.datacenter))",
          "status": entry.status.rawValue,
        ])
    }
    switch entry.status {
    case .left: departed[entry.gossipName] = entry
    case .failed: joins.loop.retrySoon(at: now.instant)
    case .alive:
      // A server that returns need not be removed from Raft. A predecessor with the same name but another ID must be.
      departed[entry.gossipName] = departed[entry.gossipName].flatMap { $0.raftID == entry.raftID ? nil : $0 }
      if previous == nil, entry.gossipName != configuration.gossipName { joins.loop.recordNewMember(at: now.instant) }
    case .leaving: break
    }
    return true
  }

  /// Updates everything that depends on the directory, after servers have joined, changed or left.
  mutating func directoryChanged(_ effects: inout Effects) {
    status.isStale = true
    checkIdentities(&effects)
    updateLeaderPriority()
    updateBootstrapView(&effects)
    leaderState?.reconcileAt = now.instant
    runLeaderTasks(&effects)
  }

  // MARK: Commands

  /// Changes the gossip keys of all members; answered by `.keyringCommandFinished`.
  public mutating func changeKeyring(_ id: LocalCallID, _ operation: KeyringOperation, effects: inout Effects) {
    joins.keyringCommands[membership.changeKeyring(operation, at: now.instant, effects: &effects)] = id
  }

  /// The keys of the last `.keyringChanged` are stored; `failure` says why if they could not be.
  public mutating func keyringStored(failure: String?, effects: inout Effects) {
    membership.keyringStored(failure: failure, at: now.instant, effects: &effects)
  }

  /// Separates our region from another one, or allows it again. Returns false for our own region or an invalid name.
  public mutating func detach(_ region: String, undo: Bool, effects: inout Effects) -> Bool {
    membership.detach(region, undo: undo, at: now.instant, effects: &effects)
  }

  /// Forces another member into the `left` state. `name` may be its gossip name, short name, ID or an address.
  public mutating func forceLeave(_ name: String, prune: Bool, effects: inout Effects) -> ForceLeaveOutcome {
    let entry =
      directory[name] ?? directory[name + "." + configuration.name] ?? directory.server(id: name)
      ?? directory.all.first { "\($0.gossipAddress)" == name || "\($0.address)" == name }
    return membership.forceLeave(entry?.gossipName ?? name, prune: prune, at: now.instant, effects: &effects)
  }
}
