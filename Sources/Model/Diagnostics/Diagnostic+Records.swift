import Base
import Wire
import Workload

extension Diagnostic {
  /// Reports the servers' own records that cannot be read, by the paths of their variables; nil if there are none.
  public init?(unreadableRecords paths: [String], remedy: String) {
    guard !paths.isEmpty else { return nil }
    self.init(.recordUnreadable, .warning, "Cluster", "The servers cannot read \(paths.count) of their own records.")
    cause = "Damaged, or written by a later version: \(listed(paths))."
    self.remedy = remedy
  }

  /// Reports a tenant's job that would now be refused because of `settings`, which `command` would allow.
  public init(unseparated job: JobKey, settings: [String], command: String) {
    self.init(.notSeparated, .warning, on: job, "It is not separated, and would be refused if it were submitted now.")
    cause = "It has \(listed(settings))."
    remedy = "Change that, or as the operator run '\(command)'."
  }
}
