import ACL
import Archive
import Base
import State
import Wire
import Workload

/// The reason why ACL replication has stopped, so that this region does not learn of deleted global tokens
/// (docs/guide/access.md).
///
/// The leader records a stop as a variable. So every server knows of it, and neither an election nor a restart makes
/// the copied tokens valid again.
enum ReplicationStop: String, CaseIterable {
  /// The replication token is refused or missing. That does not resolve itself, so it suspends global tokens at once.
  case refused
  /// Any other failure, such as an outage. It suspends global tokens after `acl.replication_max_stale`.
  case interrupted
  /// The state comes from a backup, whose tokens may have been deleted since. It suspends global tokens at once.
  case restored

  /// The variable that records the stop. Its creation time is the time of the stop.
  var variable: ScopedName { OwnTables.replicationStops.key(rawValue) }

  /// The denial returned to the holder of a global token.
  var denial: Denial {
    let remedy =
      switch self {
      case .refused:
        "acl.replication_token is refused or missing; run 'nomadd init --federate-with' on a server of this region, "
          + "or set a valid token"
      case .interrupted: "connect the regions again, or raise acl.replication_max_stale on the servers of this one"
      case .restored: "this region was restored from a backup, and has to copy them once; connect the regions, and wait"
      }
    return Denial(
      reason: "\(TokenSuspension.reason), because the ACLs of the authoritative region are not being "
        + "replicated: " + remedy)
  }

  /// Records the stop unless it is already on record. In a region without a root key, this only requests a key and must
  /// be called again.
  func record(_ core: inout ServerCore, _ effects: inout Effects) throws {
    guard core.replica.state.variable(variable) == nil else { return }
    guard !core.replica.state.lacksRootKey else { return core.keyringRequests.ensureRootKey(in: core.replica.state) }
    try OwnTables.replicationStops.write(["replication": rawValue], id: rawValue, &core, &effects)
  }

  /// Removes the record of every stop.
  static func clear(_ core: inout ServerCore, _ effects: inout Effects) throws {
    for stop in allCases where core.replica.state.variable(stop.variable) != nil {
      try OwnTables.replicationStops.delete(stop.rawValue, &core, &effects)
    }
  }
}

extension StateStore {
  /// Whether the state has tokens although its region was never bootstrapped, which means that they were replicated.
  var hasCopiedTokens: Bool { bootstrapIndex == 0 && access.tokens.count > 0 }

  /// Marks a backup's state so that, once restored, it refuses replicated global tokens until replication has caught
  /// up. The mark is part of the state, so no server ever has the tokens without it. Returns false, and changes
  /// nothing, if the region is authoritative.
  @discardableResult
  public mutating func suspendCopiedTokens(replicatesOtherRegion: Bool, at now: WallTime) -> Bool {
    guard replicatesOtherRegion || hasCopiedTokens else { return false }
    addEmptyVariable(ReplicationStop.restored.variable, at: now)
    return true
  }
}
