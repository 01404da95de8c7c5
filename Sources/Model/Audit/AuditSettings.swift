import Base

/// The block `audit`, with its one `sink`.
public struct AuditSettings: Hashable, Sendable {
  /// Follows `acl.enabled` unless it is set.
  public var isEnabled = false
  /// The label of the `sink` block.
  public var sinkName = "audit"
  /// The file that takes new lines; absolute.
  public var path = ""
  /// The permissions of a new file.
  public var mode: UInt32 = 0o600
  /// A new file is begun at this size; 0: at no size.
  public var rotateBytes = Self.defaultRotateBytes
  /// A new file is begun after this time; zero: after no time.
  public var rotateInterval = Interval.zero
  /// Rotated files to keep besides the current one; 0 keeps all.
  public var rotateFiles = 10

  /// Also bounds the lines of attempts where files have no limit of their own.
  public static let defaultRotateBytes = 10 << 20

  public init() {}

  /// The file that takes the lines of attempts once they have used their share of the current one:
  /// `audit-overflow.log` beside `audit.log`.
  public var overflowPath: String {
    let name = path.lastIndex(of: "/").map { path.index(after: $0) } ?? path.startIndex
    guard let dot = path[name...].lastIndex(of: "."), dot > name else { return path + "-overflow" }
    return "\(path[..<dot])-overflow\(path[dot...])"
  }
}
