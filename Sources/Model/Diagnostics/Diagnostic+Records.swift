import Base

extension Diagnostic {
  /// Reports the servers' own records that cannot be read, by the paths of their variables; nil if there are none.
  public init?(unreadableRecords paths: [String], remedy: String) {
    guard !paths.isEmpty else { return nil }
    self.init(.recordUnreadable, .warning, "Cluster", "The servers cannot read \(paths.count) of their own records.")
    cause = "Damaged, or written by a later version: \(listed(paths))."
    self.remedy = remedy
  }
}
