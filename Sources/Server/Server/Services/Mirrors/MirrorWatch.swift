import Base
import State
import Wire
import Workload

/// What the leader has heard from the nodes of one `MirrorSet`, and what follows from that. All rules of a mirror's
/// phases are here (docs/internals/mirrors.md).
///
/// Times only say when to try something. Whether it is safe follows from the records and the nodes' reports.
struct MirrorWatch {
  /// The calls to one node.
  struct Contact {
    /// When the next one is due.
    var callAt: Instant
    /// It has been called about the current decision.
    var isAsked: Bool = false
    /// The last call that did not fail, or else the first.
    var answeredAt: Instant
    /// The answer to the current decision.
    var report: MirrorReport?
    /// Why the last call has failed.
    var failure: NodeFailure?
  }

  var contacts: [NodeID: Contact] = [:]
  /// Those of the decision that the reports are about.
  private(set) var epochs: [UInt64] = []
  private var decidedAt: Instant = .start
  /// From the first to the last time at which both nodes reported that they have no link.
  private var unlinked: ClosedRange<Instant>?
  /// A planted bug.
  var promotesOutdated: Bool = false

  /// For this long, a primary may fail to answer before its mirror takes over. DRBD gives up a link after three
  /// seconds, and a primary that has only lost its mirror must have the time to say so.
  private static let silence: Interval = .seconds(4)
  /// How long the primary waits for the mirror to take over, before it goes on itself.
  private static let handOverTime: Interval = .seconds(20)
  /// The least time between two writes that only record progress.
  private static let progressInterval: Interval = .seconds(5)
  private static let connectTime: Interval = .seconds(15)

  /// Call it before the other methods whenever the state has changed.
  mutating func follow(_ set: MirrorSet, at now: Instant) {
    let current: [UInt64] = set.volumes.map { $0.mirror?.epoch ?? 0 }
    guard current != epochs else { return }
    epochs = current
    decidedAt = now
    contacts = contacts.mapValues { Contact(callAt: now, answeredAt: $0.answeredAt, failure: $0.failure) }
  }

  // MARK: Reports

  /// Nil unless the node has obeyed the current decision.
  private func copies(on node: NodeID?) -> [MirrorCopy]? {
    node.flatMap { contacts[$0]?.report?.copies }.flatMap { $0.count == epochs.count ? $0 : nil }
  }

  func isSilent(_ node: NodeID?, at now: Instant) -> Bool {
    node.flatMap { contacts[$0] }.map { now - $0.answeredAt >= Self.silence } ?? false
  }

  /// Whether the mirror's copies are the volumes', and DRBD calls them complete.
  private func hasSoundMirror(_ set: MirrorSet) -> Bool {
    guard let copies: [MirrorCopy] = copies(on: set.second) else { return false }
    return zip(copies, set.volumes).allSatisfy { $0.disk == .sound && $0.lineage == $1.mirror?.lineage }
  }

  /// Whether the mirror has a complete copy that the primary cannot change; nil while its report is awaited.
  func hasDetachedCopy(_ set: MirrorSet, at now: Instant) -> Bool? {
    guard let copies: [MirrorCopy] = copies(on: set.second) else { return isSilent(set.second, at: now) ? false : nil }
    return hasSoundMirror(set) && !copies.contains { $0.connection == .connected }
  }

  // MARK: Orders

  /// What each node is to be told now.
  func roles(in set: MirrorSet, at now: Instant) -> [(node: NodeID, role: MirrorOrder.Role)] {
    let own: [MirrorCopy]? = copies(on: set.primary)
    var roles: [(NodeID?, MirrorOrder.Role)] = []
    switch set.mirror.phase {
    case .off: break
    case .ending: roles = [(set.primary, .plain)]
    case .alone: roles = [(set.primary, .alone), (set.second, .mirror)]
    case .joining, .equal: roles = [(set.primary, .guarded), (set.second, .mirror)]
    case .handingOver:
      // A primary that answers first writes out what its tasks have not flushed.
      let isDone: Bool = own.map { $0.allSatisfy(\.isPeerCurrent) || !$0.allSatisfy(\.hasData) } ?? false
      roles = [(set.primary, .release)] + (isDone || isSilent(set.primary, at: now) ? [(set.second, .isolate)] : [])
    }
    if set.mirror.phase == .off || own?.allSatisfy(\.isMounted) == true {
      roles += set.mirror.formerNodeIDs.map { (try? NodeID($0), .discard) }
    }
    return roles.compactMap { node, role in node.map { ($0, role) } }
  }

  // MARK: Decisions

  /// The records that are to be stored next; nil if they stay.
  mutating func decision(on set: MirrorSet, in state: StateStore, at now: Moment) -> [HostVolume]? {
    if let later: [HostVolume] = laterDecision(on: set) { return later }
    let own: [MirrorCopy]? = copies(on: set.primary)
    let primary: String = set.primary.flatMap(state.node)?.name ?? "the former host"
    let second: String = set.second.flatMap(state.node)?.name ?? "the second host"
    let leaving: [NodeID?] = [set.primary, set.second].filter { $0.flatMap(state.node)?.isShuttingDown == true }
    func deciding(_ phase: VolumeMirror.Phase, after accident: String) -> [HostVolume] {
      set.deciding(phase, at: now.wall) { $1.accident = accident }
    }
    switch set.mirror.phase {
    case .off: break
    case .ending: if own != nil { return set.deciding(.off, at: now.wall) }
    case .alone:
      if promotesOutdated, hasLostPrimary(set, state, at: now.instant) { return deciding(.handingOver, after: "") }
      let next: [HostVolume]? = progress(of: set, primary: primary, second: second, mayJoin: leaving.isEmpty, at: now)
      if let next { return next }
    case .joining:
      if let own { return set.deciding(own.allSatisfy(\.isInStep) ? .equal : .alone, at: now.wall) }
    case .equal:
      if let behind: MirrorCopy = own?.first(where: { !$0.isInStep }), own?.allSatisfy(\.hasData) == true {
        return deciding(.alone, after: behind.accident(primary: primary, second: second))
      }
      if own?.allSatisfy(\.hasData) == false, hasSoundMirror(set), set.lacking(in: state).isEmpty {
        return deciding(.handingOver, after: "The disk of \(primary) failed")
      }
      if hasLostPrimary(set, state, at: now.instant) { return deciding(.handingOver, after: "\(primary) went silent") }
      // The primary then goes on without a pause when the link ends.
      if leaving == [set.second], own?.allSatisfy(\.isInStep) == true { return deciding(.alone, after: "") }
    case .handingOver: return conclusion(of: set, second: second, at: now)
    }
    let done: [String] = set.mirror.formerNodeIDs.filter { id in
      (try? NodeID(id)).map { state.node($0) == nil || copies(on: $0) != nil } ?? true
    }
    guard !done.isEmpty else { return nil }
    return set.deciding(set.mirror.phase, at: now.wall) { $1.formerNodeIDs.removeAll(where: done.contains) }
  }

  /// A primary whose agent merely restarts keeps its link, and its tasks go on.
  private func hasLostPrimary(_ set: MirrorSet, _ state: StateStore, at now: Instant) -> Bool {
    guard isSilent(set.primary, at: now), hasSoundMirror(set), set.lacking(in: state).isEmpty else { return false }
    return copies(on: set.second)?.contains { $0.connection != .connected } == true
      || set.primary.flatMap(state.status(ofNode:)) == Node.down
  }

  /// The mirror takes over once it has cut the primary off with a complete copy. Until then, either node may go on.
  private func conclusion(of set: MirrorSet, second: String, at now: Moment) -> [HostVolume]? {
    let theirs: [MirrorCopy]? = copies(on: set.second)
    guard let theirs, hasSoundMirror(set), theirs.allSatisfy({ $0.connection == .none }) else {
      guard let own: [MirrorCopy] = copies(on: set.primary) else {
        return theirs == nil ? nil : set.deciding(.alone, at: now.wall)
      }
      let isAhead: Bool = own.allSatisfy(\.hasData) && !own.allSatisfy(\.isPeerCurrent)
      let isAsked: Bool = set.second.flatMap { contacts[$0] }?.isAsked == true
      let isLate: Bool = now.instant - decidedAt >= Self.handOverTime
      return theirs != nil || (isAhead && !isAsked) || isLate ? set.deciding(.alone, at: now.wall) : nil
    }
    var decided: [HostVolume] = set.deciding(.alone, at: now.wall) { _, mirror in
      mirror.nodeID = set.volumes[0].config.nodeID
      if !mirror.accident.isEmpty { mirror.accident += ", and \(second) took over with every write" }
    }
    for position in decided.indices {
      decided[position].config.nodeID = set.mirror.nodeID
      decided[position].config.path = String(theirs[position].path.prefix(4096))
    }
    return decided
  }

  private mutating func progress(of set: MirrorSet, primary: String, second: String, mayJoin: Bool, at now: Moment)
    -> [HostVolume]?
  {
    let own: [MirrorCopy]? = copies(on: set.primary)
    if let own, !zip(own, set.volumes).allSatisfy({ $0.lineage == $1.mirror?.lineage }) {
      return set.deciding(.alone, at: now.wall) { $1.lineage = String(own[$0].lineage.prefix(64)) }
    }
    if mayJoin, own?.allSatisfy(\.isInStep) == true, hasSoundMirror(set) {
      unlinked = nil
      return set.deciding(.joining, at: now.wall)
    }
    let isLinked: Bool? = own?.allSatisfy { $0.connection == .connected }
    // A node that is silent, or still prepares its copy, says nothing about the network between the two.
    if isLinked == true || isSilent(set.primary, at: now.instant) || isSilent(set.second, at: now.instant) {
      unlinked = nil
    } else if isLinked == false, copies(on: set.second) != nil {
      unlinked = (unlinked?.lowerBound ?? now.instant)...now.instant
    }
    guard now.instant - decidedAt >= Self.progressInterval else { return nil }
    func failure(of node: NodeID?, _ name: String) -> String? {
      guard isSilent(node, at: now.instant) else { return nil }
      guard case .refused(let text) = node.flatMap({ contacts[$0]?.failure }) else { return "\(name) does not answer" }
      return "On \(name), " + text.trimmingPrefix("rpc error: ").prefix(300)
    }
    var trouble: String = failure(of: set.primary, primary) ?? failure(of: set.second, second) ?? ""
    if trouble.isEmpty, copies(on: set.second)?.contains(where: { $0.disk == .failed }) == true {
      trouble = "The disk of \(second) fails"
    } else if trouble.isEmpty, set.second != nil, let unlinked,
      unlinked.upperBound - unlinked.lowerBound >= Self.connectTime
    {
      trouble = "\(primary) does not reach \(second) at the TCP ports from \(VolumeMirror.ports.lowerBound)"
    }
    // Each side knows what differs only when they have exchanged their bitmaps.
    let least: Int? = isLinked == true ? ((own ?? []) + (copies(on: set.second) ?? [])).map(\.percent).min() : nil
    let percent: Int = min(max(0, least ?? set.mirror.percent), 99)
    guard trouble != set.mirror.trouble || (trouble.isEmpty && percent != set.mirror.percent) else { return nil }
    return set.deciding(.alone, at: now.wall) { _, mirror in
      mirror.percent = percent
      mirror.note(trouble: trouble, at: now.wall)
    }
  }

  /// After the servers' state has gone back, the nodes know what was decided since.
  private func laterDecision(on set: MirrorSet) -> [HostVolume]? {
    let found: [[MirrorOrder]] = [set.primary, set.second].compactMap { $0.flatMap { contacts[$0]?.report } }
      .map(\.laterOrders).filter { $0.count == epochs.count }
    guard let orders: [MirrorOrder] = found.max(by: { $0[0].mirror.epoch < $1[0].mirror.epoch }) else { return nil }
    return zip(set.volumes, orders).filter { $1.mirror.epoch > $0.mirror?.epoch ?? 0 }.map { volume, order in
      var decided: HostVolume = volume
      decided.config.nodeID = order.primaryID
      decided.mirror = order.mirror
      decided.mirror?.formerEpoch = volume.mirror?.epoch ?? 0
      return decided
    }
  }
}

extension MirrorCopy {
  /// For the primary: it serves the volume, and each write that it has acknowledged is in the other copy too.
  fileprivate var isInStep: Bool { isPrimary && isMounted && !isFrozen && disk == .sound && isPeerCurrent }

  /// For the primary: its own disk has the volume. A copy without a lineage has just been restored.
  fileprivate var hasData: Bool { disk == .sound || lineage.isEmpty }

  /// Why a primary is not in step; empty if it has been restored or is growing.
  fileprivate func accident(primary: String, second: String) -> String {
    if lineage.isEmpty || (isPrimary && connection == .none) { return "" }
    guard isPrimary else { return "The volumes were not mounted on \(primary), as after a boot" }
    return connection == .connected ? "The copy on \(second) fell behind" : "\(primary) lost its link to \(second)"
  }
}
