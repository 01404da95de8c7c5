import Base
import Gossip
import MessagePack

/// Status of a member in the pool. The numbers are Serf's.
public enum MemberStatus: Int, Hashable, Sendable, CustomStringConvertible {
  case none = 0
  case alive = 1
  /// The member has announced that it is leaving, but is still alive.
  case leaving = 2
  case left = 3
  case failed = 4

  public var description: String {
    switch self {
    case .none: "none"
    case .alive: "alive"
    case .leaving: "leaving"
    case .left: "left"
    case .failed: "failed"
    }
  }
}

/// One member of the pool, as applications see it.
public struct Member: Hashable, Sendable {
  /// Invalid UTF-8 is shown as U+FFFD.
  public var name: String
  /// Where the member gossips, over UDP and TCP.
  public var address: SocketAddress
  /// What the member announces about itself, such as its role and region.
  public var tags: SerfTags
  /// Whether the member is alive, leaving or gone, according to gossip.
  public var status: MemberStatus
  /// The protocol versions that the member announced.
  public var versions: ProtocolVersions
  /// The Lamport time of the newest intent (Serf's announcement of a join or leave) about the member; 0 if there was
  /// none.
  public var statusTime: UInt64
}

/// A member with the data that only this module needs.
struct MemberRecord: NameTableRecord, Sendable {
  let name: [UInt8]
  var member: Member
  /// When the member failed or left.
  var leaveTime: Instant?
  /// When to forget a member that was still leaving when `force-leave -prune` named it.
  var pruneTime: Instant?

  static var vacant: MemberRecord {
    MemberRecord(
      name: [],
      member: Member(
        name: "", address: SocketAddress(.any4, port: 0), tags: SerfTags(), status: .none, versions: .nomad,
        statusTime: 0))
  }
}
