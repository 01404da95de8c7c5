import Base
import Gossip
import MessagePack

// Intents are Serf's announcements that a member joins or leaves. `applyJoin` and `applyLeave` return true if the
// intent is new and must be passed on.
extension SerfLayer {
  mutating func applyJoin(_ name: RawSpan, at time: UInt64, now: Instant, effects: inout Effects) -> Bool {
    guard LamportClock.isPlausible(time), isUsable(name) else { return false }
    clock.witness(time)
    guard let id = members.find(name) else {
      let isChange = intents.store(name, lamportTime: time, isLeave: false, at: now)
      if isChange { rejoiningNames.append(name.copy()) }
      return isChange
    }
    guard time > members[id].member.statusTime else { return false }
    if members[id].name == localName, lifecycle == .alive {
      // This is a join intent from before our restart. Members that hold it may also hold a later leave intent, or
      // believe that we are leaving. A newer join intent of ours overrides both.
      effects.log.log(.debug, Self.logModule, "serf: Overriding a join intent from before our restart")
      broadcastJoinIntent(now: now)
      return false
    }
    members[id].member.statusTime = time
    if members[id].member.status == .leaving { changeStatus(of: id, to: .alive) }
    return true
  }

  mutating func applyLeave(
    _ name: RawSpan, at time: UInt64, prune: Bool, now: Instant, effects: inout Effects
  ) -> Bool {
    guard LamportClock.isPlausible(time), isUsable(name) else { return false }
    clock.witness(time)
    guard let id = members.find(name) else {
      return intents.store(name, lamportTime: time, isLeave: true, at: now)
    }
    guard time > members[id].member.statusTime else { return false }
    if members[id].name == localName, lifecycle == .alive {
      effects.log.log(.debug, Self.logModule, "serf: Refuting an older leave intent")
      broadcastJoinIntent(now: now)
      return false
    }
    members[id].member.statusTime = time
    switch members[id].member.status {
    case .alive: changeStatus(of: id, to: .leaving)
    case .failed: markLeft(id, isForced: true, effects: &effects)
    case .none, .leaving, .left: break
    }
    if prune { self.prune(id, now: now, effects: &effects) }
    return true
  }

  /// Broadcasts our join intent. Uses the clock's time, which is later than everything we have seen.
  mutating func broadcastJoinIntent(now: Instant) {
    let time = clock.time
    let name = localName
    clock.witness(time)
    if let id = members.find(name.bytes), time > members[id].member.statusTime {
      members[id].member.statusTime = time
      if members[id].member.status == .leaving { changeStatus(of: id, to: .alive) }
    }
    var message: [UInt8] = []
    SerfIntent.encodeJoin(lamportTime: time, node: name, into: &message)
    // A newer intent of ours replaces the previous one, so that nobody can make us fill the queue.
    Self.queue(message.bytes, in: &intentQueue, subject: Self.ownIntentSubject)
  }

  private static let ownIntentSubject = 0

  /// Applies a leave intent that we made ourselves; returns the message to broadcast.
  mutating func makeLeaveIntent(_ name: [UInt8], prune: Bool, now: Instant, effects: inout Effects) -> [UInt8] {
    let time = clock.time
    clock.increment()
    var message: [UInt8] = []
    SerfIntent.encodeLeave(lamportTime: time, node: name, prune: prune, into: &message)
    _ = applyLeave(name.bytes, at: time, prune: prune, now: now, effects: &effects)
    return message
  }

  /// Moves a member between `alive` and `leaving`. Serf has no event for that. We emit one anyway, since observers
  /// would otherwise still show `leaving` after the member has come back.
  private mutating func changeStatus(of id: Int, to status: MemberStatus) {
    members[id].member.status = status
    if status == .alive { members[id].pruneTime = nil }
    events.append(.statusChanged(members[id].member))
  }

  mutating func markLeft(_ id: Int, isForced: Bool, effects: inout Effects) {
    members[id].member.status = .left
    let member = members[id].member
    effects.log.log(
      .info, Self.logModule,
      "serf: EventMemberLeave\(isForced ? " (forced)" : ""): \(member.name) \(member.address.host)")
    events.append(.left(member))
    recordInSnapshot(id)
  }

  /// Removes a member permanently; one that is still leaving gets time to finish first.
  private mutating func prune(_ id: Int, now: Instant, effects: inout Effects) {
    if members[id].member.status == .leaving {
      members[id].pruneTime = now + configuration.broadcastTimeout + configuration.leavePropagateDelay
    } else {
      erase(id, effects: &effects)
    }
  }

  mutating func erase(_ id: Int, effects: inout Effects) {
    guard members[id].name != localName else { return }
    let member = members[id].member
    members.remove(id)
    if member.status != .left { emitSnapshot(Snapshot.goneLine(member.name)) }
    effects.log.log(.info, Self.logModule, "serf: EventMemberReap: \(member.name)")
    events.append(.reaped(member))
  }

  /// Forgets members that have been gone for too long, and intents about members that never appeared.
  mutating func reap(now: Instant, effects: inout Effects) {
    intents.expire(before: now - configuration.recentIntentTimeout)
    for id in members.ids {
      guard let leaveTime = members[id].leaveTime else { continue }
      switch members[id].member.status {
      case .failed where now - leaveTime > configuration.reconnectTimeout: erase(id, effects: &effects)
      case .left where now - leaveTime > configuration.tombstoneTimeout: erase(id, effects: &effects)
      case .none, .alive, .leaving, .left, .failed: break
      }
    }
  }

  mutating func pruneDue(now: Instant, effects: inout Effects) {
    for id in members.ids {
      guard let due = members[id].pruneTime, now >= due else { continue }
      members[id].pruneTime = nil
      if members[id].member.status != .alive { erase(id, effects: &effects) }
    }
  }

  private func isUsable(_ name: RawSpan) -> Bool {
    name.byteCount > 0 && name.byteCount <= GossipLimits.nameBytesMax
  }
}
