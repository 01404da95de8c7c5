/// Why data could not be stored or read back. The description is for the operator: the path, what happened, and what
/// helps.
public enum DurableError: Error, Hashable, Sendable, CustomStringConvertible {
  /// Another process has the directory open.
  case inUse(path: String)
  /// A system call or the database failed.
  case failed(operation: String, path: String, reason: String)
  /// The disk is full, or the configured maximum was reached.
  case full(path: String, reason: String)
  /// Stored bytes were read back changed.
  case damaged(path: String, what: String)
  /// A single file is damaged, and can be repaired without giving up its directory.
  case unusable(path: String, what: String, remedy: String)
  /// After a failed write it is unknown what is on disk; only a restart helps.
  case poisoned(path: String)

  /// A server's directory may be the last copy of the cluster's state, so giving it up comes with a condition.
  public static let remedyForDamage =
    "restore it from a backup; or, only if the other servers have a leader, move the directory away and let this "
    + "server join them again"

  public var description: String {
    switch self {
    case .inUse(let path):
      "\(path) is in use by another agent; give each agent its own data_dir"
    case .failed(let operation, let path, let reason):
      "cannot \(operation) \(path): \(reason); check that the directory exists, and its owner, permissions and disk"
    case .full(let path, let reason):
      "no space to write to \(path): \(reason); free disk space and restart"
    case .damaged(let path, let what):
      "\(path) is damaged: \(what); \(Self.remedyForDamage)"
    case .unusable(let path, let what, let remedy):
      "\(path) is damaged: \(what); \(remedy)"
    case .poisoned(let path):
      "an earlier write to \(path) failed; restart after checking the disk"
    }
  }
}
