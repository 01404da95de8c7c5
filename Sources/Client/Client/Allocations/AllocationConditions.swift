/// Why none of an allocation's tasks may start.
enum StartBarrier: Hashable, Sendable {
  /// The allocation belongs to the node from which this host's disk was cloned.
  case originalNode
  case hostShutdown
  /// Another agent may have this node's ID, and no server has answered yet.
  case unconfirmedIdentity
  /// This is batch work after a reboot, and no server has answered yet. A power cut may have erased a whole run from
  /// the record.
  case unconfirmedWork
  /// It writes to a volume after a reboot, and no server has answered yet. The volume may have been restored elsewhere
  /// meanwhile, and then every write here would be lost.
  case unconfirmedVolume
}

/// Why all tasks of an allocation restart together. The group's services are deregistered meanwhile. A later case
/// supersedes an earlier one.
enum GroupRestart: Comparable, Sendable {
  case none
  /// The running tasks restart. -> none, when the last of them has exited
  case runningTasks
  /// All tasks stop, and then start in lifecycle order. -> none
  case lifecycle
  /// The host is shutting down, so the tasks are stopped until the agent starts again.
  case shutdown

  /// Whether a task's stop waits for the group's `shutdown_delay`. At a shutdown, only the first tasks to stop do.
  var waitsForGroup: Bool { self == .runningTasks || self == .lifecycle }

  mutating func raise(to other: GroupRestart) { self = max(self, other) }
}

/// What has happened to an allocation before this agent took it over.
enum AllocationRecovery: Hashable, Sendable {
  case ordinary
  /// It was rebuilt from the servers' copy because its record was gone, and the drivers have not been asked for its
  /// tasks yet. -> ordinary
  case adopting
  case afterReboot
}
