import Base
import Wire

/// What the servers have decided about a volume's second copy (docs/internals/mirrors.md). It is a part of the volume's
/// record, whose node is the primary, so that one entry of the log changes both.
public struct VolumeMirror: Record, Hashable, Sendable {
  /// What the two nodes may do.
  public enum Phase: String, WireEnum, Sendable {
    /// The volume is no longer mirrored. The record stays for its `epoch`. Next is `alone`.
    case off
    /// The mirror is outdated, and the primary acknowledges writes without it. Next is `joining`.
    case alone
    /// The mirror has caught up, and the primary is told to wait for it again. Next is `equal` or `alone`.
    case joining
    /// The mirror has every acknowledged write. Next is `alone` or `handingOver`.
    case equal
    /// Like `equal`, while the mirror cuts the primary off. Next is `alone`, on either node.
    case handingOver = "handing-over"
    /// The primary goes back to a volume without DRBD. Any phase leads here, and next is `off`.
    case ending
  }

  public var phase: Phase = .off
  /// Counts the decisions. A node refuses an order from an earlier one than it has seen.
  public var epoch: UInt64 = 0
  /// The `epoch` of the decision that this one replaces. It is stored only if that is still the current one.
  public var formerEpoch: UInt64 = 0
  /// The ID of the job whose volumes change nodes together.
  public var application: String = ""
  /// The node of the second copy; empty while one is being sought.
  public var nodeID: String = ""
  /// The nodes that have yet to give up a copy.
  public var formerNodeIDs: [String] = []
  /// Chooses the port and the device. No two mirrored volumes have the same.
  public var slot: Int = 0
  /// Copies that DRBD can bring up to date from each other have the same. The primary makes it up.
  public var lineage: String = ""
  /// When the volume last lost its second copy, by the leader's clock.
  public var since: WallTime = WallTime(unixNanoseconds: 0)
  /// The accident that has cost the second copy, as a clause; empty if a user has asked for the change.
  public var accident: String = ""
  /// Why the second copy makes no progress, as a clause; empty if it does.
  public var trouble: String = ""
  /// Since when there has been any `trouble`, by the leader's clock.
  public var troubledSince: WallTime?
  /// How much of the volume the second copy has while it catches up.
  public var percent: Int = 0

  /// The TCP ports of the slots.
  public static let ports: ClosedRange<UInt16> = 4700...4955
  /// A client that knows mirrors has this attribute. Its value is `ready` if it has found DRBD at its start.
  public static let attribute: String = "nomadd.mirrors"

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Phase", &phase)
    field("Epoch", &epoch)
    field("FormerEpoch", &formerEpoch, .hidden)
    field("Application", &application)
    field("NodeID", &nodeID)
    field("FormerNodeIDs", &formerNodeIDs, .hidden)
    field("Slot", &slot, .hidden)
    field("Lineage", &lineage, .hidden)
    field("Since", &since)
    field("Accident", &accident)
    field("Trouble", &trouble)
    field("TroubledSince", &troubledSince, .sparse)
    field("Percent", &percent)
  }

  /// Whether the volume is meant to have a second copy.
  public var isWanted: Bool { phase != .off && phase != .ending }
  /// Whether the second copy has every acknowledged write.
  public var isEqual: Bool { phase == .equal || phase == .handingOver }

  /// The decision that follows this one. If that costs the second copy, it does so `at` that time.
  public func next(_ phase: Phase, at now: WallTime) -> VolumeMirror {
    var next: VolumeMirror = self
    next.phase = phase
    next.formerEpoch = epoch
    next.epoch = epoch &+ 1
    if phase == .alone, isEqual || !isWanted {
      next.since = now
      next.percent = 0
    }
    if phase == .equal || !next.isWanted { next.accident = "" }
    if phase != .alone { next.note(trouble: "", at: now) }
    return next
  }

  /// Sets `trouble` and `troubledSince`.
  public mutating func note(trouble: String, at now: WallTime) {
    self.trouble = trouble
    troubledSince = trouble.isEmpty ? nil : troubledSince ?? now
  }

  /// Has this node keep the second copy in place of the present one, which is then told to give its copy up.
  public mutating func replaceNode(by id: String) {
    if !nodeID.isEmpty { formerNodeIDs.append(nodeID) }
    formerNodeIDs.removeAll { $0 == id }
    nodeID = id
  }
}

extension HostVolume {
  /// Nil unless it is meant to have a second copy.
  public var wantedMirror: VolumeMirror? { mirror?.isWanted == true ? mirror : nil }

  /// What is stored when an entry has this record; nil if the entry is refused. Other changes of a volume take long,
  /// and none of them must undo what was decided about its mirror meanwhile.
  public func stored(over former: HostVolume?, onlyMirror: Bool) -> HostVolume? {
    guard var former else { return mirror == nil ? self : nil }
    let epoch: UInt64 = former.mirror?.epoch ?? 0
    guard let mirror, mirror.formerEpoch == epoch, mirror.epoch > epoch else {
      var kept: HostVolume = self
      kept.mirror = former.mirror
      return onlyMirror || (former.wantedMirror != nil && node != former.node) ? nil : kept
    }
    guard onlyMirror else { return self }
    former.mirror = mirror
    former.config.nodeID = config.nodeID
    former.config.path = config.path
    return former
  }
}
