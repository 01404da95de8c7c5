/// The scheduler configuration.
package enum SchedulerField: String, BodyField {
  case schedulerAlgorithm = "SchedulerAlgorithm"
  case memoryOversubscriptionEnabled = "MemoryOversubscriptionEnabled"
  case pauseEvalBroker = "PauseEvalBroker"
  case rejectJobRegistration = "RejectJobRegistration"
  case preemptionConfig = "PreemptionConfig"
}

/// The schedulers that may preempt allocations.
package enum PreemptionField: String, BodyField {
  case batchSchedulerEnabled = "BatchSchedulerEnabled"
  case serviceSchedulerEnabled = "ServiceSchedulerEnabled"
  case sysBatchSchedulerEnabled = "SysBatchSchedulerEnabled"
  case systemSchedulerEnabled = "SystemSchedulerEnabled"
}

/// The Autopilot configuration.
package enum AutopilotField: String, BodyField {
  case cleanupDeadServers = "CleanupDeadServers"
  case lastContactThreshold = "LastContactThreshold"
  case maxTrailingLogs = "MaxTrailingLogs"
  case minQuorum = "MinQuorum"
  case serverStabilizationTime = "ServerStabilizationTime"
  case enableRedundancyZones = "EnableRedundancyZones"
  case disableUpgradeMigration = "DisableUpgradeMigration"
  case enableCustomUpgrades = "EnableCustomUpgrades"
  case modifyIndex = "ModifyIndex"
}

/// A request to delete evaluations.
package enum EvaluationDeletionField: String, BodyField {
  case evalIDs = "EvalIDs"
  case filter = "Filter"
}

/// A request to install, use or remove a gossip key.
package enum GossipKeyField: String, BodyField {
  case key = "Key"
}
