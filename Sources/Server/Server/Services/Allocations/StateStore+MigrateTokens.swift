import Base
import Crypto
import State
import Wire
import Workload

extension StateStore {
  /// The token that a client presents to the previous allocation's client to fetch the ephemeral disk.
  func migrateToken(for allocation: Allocation) -> String? {
    guard let previous = allocation.previousAllocation.flatMap({ self.allocation($0) }), !allocation.isTerminal,
      allocation.group?.disk.migrates == true, previous.nodeID != allocation.nodeID,
      let source = previous.nodeID.flatMap({ node(NodeID($0)) })
    else { return nil }
    return Self.migrateToken(of: "\(previous.id)", secret: source.secretID)
  }

  /// Whether a request for a file stream fetches an allocation's ephemeral disk, with the token for that.
  func allowsMigration(_ request: RawSpan, presenting token: String) -> Bool {
    guard request.text(at: "Path") == diskSnapshotPath,
      let allocation = AllocationID(request.text(at: "AllocID")).flatMap(allocation),
      let source = allocation.nodeID.flatMap({ node(NodeID($0)) }),
      let expected = Self.migrateToken(of: "\(allocation.id)", secret: source.secretID)
    else { return false }
    return Array(token.utf8).isEqualInConstantTime(to: Array(expected.utf8))
  }

  static func migrateToken(of allocation: String, secret: String) -> String? {
    BLAKE2b.digest(Array(allocation.utf8), key: Array(secret.utf8)).map { Base64.encodeForURL($0) + "==" }
  }
}
