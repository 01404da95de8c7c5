import Base

/// The client's deliberate bugs, which simulations must find. A release has none of them.
package enum PlantedClientBug: Hashable, Sendable {
  /// When servers are reachable only at an address that they do not advertise, as behind NAT, heartbeats use it but
  /// other calls do not.
  case ignoresUnlistedServer
  /// A client without tasks does not follow its configuration to a rebuilt cluster.
  case staysWithoutTasks
  /// A failed task starts again in the same turn.
  case skipsRestartPauses
  /// A restart is answered before it has begun.
  case answersRestartsEarly
}

extension ClientConfiguration {
  func has(_ plantedBug: PlantedClientBug) -> Bool { PlantedBugs.areCompiledIn && plantedBugs.contains(plantedBug) }
}
