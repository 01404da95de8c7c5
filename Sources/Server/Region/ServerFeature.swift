/// What not every server of a region can do. This is the only place that knows which servers can.
///
/// Clients announce what they can do in their attributes instead, where the scheduler's constraints read it.
public enum ServerFeature: Sendable {
  /// It signs the default identities of tasks when a client fetches them. Other servers need them in the log.
  case signedIdentities
  /// It sends notifications, and has the tag `alerts` if it has a receiver.
  case alerts
  /// As the leader, it starts a job's groups in their order, and runs its steps once.
  case orderedGroups
  /// As the leader, it lets a deployment begin that waits for its images.
  case preparedReleases
  /// As the leader, it continues a run of reboots.
  case reboots
  /// It keeps the versions that scalings make apart from a job's releases.
  case scalingHistory
  /// It keeps the stops and starts of an application apart from its releases.
  case releaseRecords
  /// It records the launches of a `GroupSchedule`, and as the leader it makes them.
  case schedules

  /// The oldest `RegionMachine.protocolVersion` that a region may run and that has it. Nomad counts as 0.
  fileprivate var firstVersion: Int {
    switch self {
    case .signedIdentities, .alerts, .orderedGroups, .preparedReleases, .reboots: 10
    case .scalingHistory, .releaseRecords, .schedules: 10
    }
  }
}

extension ServerEntry {
  /// Whether the server has the feature, by its gossip tags.
  public func supports(_ feature: ServerFeature) -> Bool { nomaddVersion >= feature.firstVersion }
}

extension ServerDirectory {
  /// Whether all live servers of the own region have the feature, and so whichever of them becomes the leader.
  public func allSupport(_ feature: ServerFeature) -> Bool { localAlive.allSatisfy { $0.supports(feature) } }
}
