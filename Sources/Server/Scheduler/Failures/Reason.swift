/// Why an allocation stops or changed, in the wording that the CLI and scripts expect.
enum Reason {
  static let notNeeded = "alloc not needed due to job update"
  static let updating = "alloc is being updated due to job update"
  static let migrating = "alloc is being migrated"
  static let lost = "alloc is lost since its node is down"
  static let tainted = "alloc not needed as node is tainted"
  static let reconnected = "alloc not needed due to disconnected client reconnect"
  static let unknown = "alloc is unknown since its node is disconnected"
  static let kept: String = "alloc is kept since its node has returned"
  static let rescheduling = "created for delayed rescheduling"
  static let disconnectTimeout = "created for delayed disconnect timeout"
  static let placementContinued = "created to go on placing after other jobs"
  static let blocked = "created to place remaining allocations"
}
