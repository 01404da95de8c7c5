import Base

/// Orders the clusters that recoveries have made of one state, so that a client can tell the recovered servers from the
/// lost ones, even if it has never seen either.
///
/// The Raft cluster ID that a recovery chooses is `<UUID>.<generation>`. The generation is above that of the former
/// cluster. Where it can be, it is the time of the recovery in Unix seconds, which also orders two recoveries from the
/// same backup.
public struct RecoveryGeneration: Comparable, Sendable {
  private let number: Int64

  /// The generation in a Raft cluster ID. An ID without one, as the founders of a cluster make it, has the lowest.
  public init(of raftCluster: String) {
    let parts = raftCluster.split(separator: ".")
    number = parts.count == 2 ? Int64(parts[1]) ?? 0 : 0
  }

  /// The Raft cluster ID for a recovery of the cluster `former`. `now` is nil if several servers must each arrive at
  /// the same ID.
  public static func raftCluster(_ uuid: String, succeeding former: String, at now: WallTime?) -> String {
    let next = min(RecoveryGeneration(of: former).number, .max - 1) + 1
    return "\(uuid).\(max(next, now?.unixSeconds ?? next))"
  }

  public static func < (a: RecoveryGeneration, b: RecoveryGeneration) -> Bool { a.number < b.number }
}
