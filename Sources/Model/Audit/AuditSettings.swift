import Base

/// The block `audit`, with its one `sink`.
public struct AuditSettings: Hashable, Sendable {
  /// Follows `acl.enabled` unless it is set.
  public var isEnabled = false
  /// The label of the `sink` block.
  public var sinkName = "audit"
  /// The absolute path of the current log file.
  public var path = ""
  /// The permissions of a new file.
  public var mode: UInt32 = 0o600
  /// The file is rotated at this size; 0 for no limit.
  public var rotateBytes = Self.defaultRotateBytes
  /// The file is rotated after this time; zero for no limit.
  public var rotateInterval = Interval.zero
  /// Rotated files to keep besides the current one; 0 keeps all.
  public var rotateFiles = 10

  /// If `rotateBytes` is 0, the quota for refused and failed requests is derived from this size instead.
  public static let defaultRotateBytes = 10 << 20

  public init() {}

  /// The file that takes refused and failed requests once they have used their share of the current one:
  /// `audit-overflow.log` beside `audit.log`.
  public var overflowPath: String {
    let name = path.lastIndex(of: "/").map { path.index(after: $0) } ?? path.startIndex
    guard let dot = path[name...].lastIndex(of: "."), dot > name else { return path + "-overflow" }
    return "\(path[..<dot])-overflow\(path[dot...])"
  }
}
