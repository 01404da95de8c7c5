import Base
import Gossip

/// The members that the previous run knew, and that this one has not met yet.
struct Rejoin {
  var members: [Snapshot.Entry] = []
  var round = 0
  var due: Instant?
  /// When those that are still missing are forgotten.
  var until = Instant.start
}

// A restart forgets nobody: a member that was only out of reach is looked for as if the server had kept running.
extension MembershipMachine {
  /// The gossip addresses of the members that the previous run knew, and that have neither been met nor given up.
  public var rememberedAddresses: [SocketAddress] { rejoin.members.map(\.address) }

  /// The lines of a compacted snapshot.
  public var snapshotContent: [String] {
    var lines = rejoin.members.filter { member(named: $0.name) == nil }.map { Snapshot.aliveLine($0.name, $0.address) }
    for member in members where member.name != local.name { lines += serf.snapshotLines(of: member) }
    lines.append("clock: \(serf.clock.time - 1)")
    lines.append("event-clock: \(serf.eventClock.time - 1)")
    lines.append("query-clock: \(serf.queryClock.time - 1)")
    return (lines + serf.detachments.lines).filter(Snapshot.isSingleLine)
  }

  /// Begins to look for the members of the snapshot. Those of other regions count as failed until they are met, so
  /// that a lost region is reported. For our own region, Raft's configuration says who is missing.
  mutating func restore(_ snapshot: Snapshot, at now: Instant, effects: inout Effects) {
    let ownName = local.name
    for entry in snapshot.members where entry.name != ownName && serf.federates(with: entry) {
      rejoin.members.append(entry)
      guard let tags = entry.tags, serf.isOfOtherRegion(tags) else { continue }
      let member = Member(
        name: entry.name, address: entry.address, tags: tags, status: .failed, versions: .nomad, statusTime: 0)
      _ = serf.members.insert(MemberRecord(name: Array(entry.name.utf8), member: member, leaveTime: now))
      serf.events.append(.statusChanged(member))
    }
    rejoin.due = now
    rejoin.until = now + configuration.reconnectTimeout
    advanceRejoin(at: now, effects: &effects)
  }

  /// Dials the members of the snapshot that are not back yet, with growing delays. Peers that restart at the same
  /// moment would otherwise never find each other.
  mutating func advanceRejoin(at now: Instant, effects: inout Effects) {
    guard let due = rejoin.due, now >= due else { return }
    // A server that was replaced by another at the same address never comes back under its old name.
    let liveAddresses = Set(members.filter { $0.status == .alive }.map(\.address))
    var missing: [Snapshot.Entry] = []
    for entry in rejoin.members {
      let status = member(named: entry.name)?.status
      if (status ?? .failed) == .failed, !liveAddresses.contains(entry.address), now < rejoin.until {
        missing.append(entry)
      } else if status == nil {
        serf.emitSnapshot(Snapshot.goneLine(entry.name))
      }
    }
    rejoin.members = missing.shuffled(using: &effects.random)
    for entry in rejoin.members.prefix(configuration.rejoinMembersMax) where !isOwn(entry.address) {
      if rejoin.round == 0 {
        effects.log.log(
          .info, SerfLayer.logModule,
          "serf: Attempting re-join to previously known node: \(entry.name): \(entry.address)")
      }
      guard !serf.exchanges.contains(where: { $0.address == entry.address }) else { continue }
      serf.requestExchange(with: entry.address, .rejoin(entry.address))
    }
    let pause = configuration.rejoinDelays.dropFirst(rejoin.round).first ?? configuration.reconnectInterval
    rejoin.round += 1
    rejoin.due = missing.isEmpty ? nil : now + pause
  }
}

extension SerfLayer {
  func isOfOtherRegion(_ tags: SerfTags) -> Bool { tags["region"] != configuration.tags["region"] }

  /// Whether the member may be in our pool. Without tags its region is known from its name, `<server>.<region>`.
  fileprivate func federates(with entry: Snapshot.Entry) -> Bool {
    if let tags = entry.tags { return unfederatedRegion(in: tags) == nil }
    func isOf(_ region: String) -> Bool { entry.name.hasSuffix(".\(region)") }
    if detachments.regions.contains(where: isOf) { return false }
    return configuration.federation.map { ($0 + [configuration.tags["region"] ?? ""]).contains(where: isOf) } ?? true
  }

  /// The lines that record a member's present state.
  fileprivate func snapshotLines(of member: Member) -> [String] {
    switch member.status {
    case .alive, .leaving:
      [Snapshot.aliveLine(member.name, member.address)]
        + (isOfOtherRegion(member.tags) ? [Snapshot.memberLine(member)] : [])
    case .failed: [Snapshot.goneLine(member.name), Snapshot.memberLine(member)]
    case .left, .none: [Snapshot.goneLine(member.name)]
    }
  }

  /// Appends the present state of the member to the snapshot.
  mutating func recordInSnapshot(_ id: Int) {
    guard members[id].name != localName else { return }
    for line in snapshotLines(of: members[id].member) { emitSnapshot(line) }
  }
}
