import HTTP

package final class EvaluationView: ObjectView, IndexedView {
  package var id: String { json.text("ID") }
  package var namespace: String { json.text("Namespace") }
  package var type: String { json.text("Type") }
  package var priority: String { json.text("Priority") }
  package var triggeredBy: String { json.text("TriggeredBy") }
  package var jobID: String { json.text("JobID") }
  package var jobModifyIndex: Int64 { json.integer("JobModifyIndex") }
  package var nodeID: String { json.text("NodeID") }
  package var deploymentID: String { json.text("DeploymentID") }
  package var status: String { json.text("Status") }
  package var statusDescription: String { json.text("StatusDescription") }
  package var createTime: Timestamp { json.unixTime("CreateTime") }
  package var modifyTime: Timestamp { json.unixTime("ModifyTime") }
  package var wait: Int64 { json.integer("Wait") }
  package var waitUntil: Timestamp? { json.timestamp("WaitUntil") }
  package var previousEval: String { json.text("PreviousEval") }
  package var nextEval: String { json.text("NextEval") }
  package var blockedEval: String { json.text("BlockedEval") }
  package var relatedEvals: [EvaluationView] { json.views("RelatedEvals") }
  package var planAnnotations: PlanAnnotationsView { json.view("PlanAnnotations") }
  package var queuedAllocations: [(name: String, count: Int64)] { json.counts("QueuedAllocations") }
  package var failedTGAllocs: ViewMap<AllocationMetricsView> { json.view("FailedTGAllocs") }
}

package final class EvaluationCountView: ObjectView {
  package var count: Int64 { json.integer("Count") }
}

package final class PlanAnnotationsView: ObjectView {
  package var desiredTGUpdates: ViewMap<DesiredUpdatesView> { json.view("DesiredTGUpdates") }
}

package final class DesiredUpdatesView: ObjectView {
  package var ignore: Int64 { json.integer("Ignore") }
  package var place: Int64 { json.integer("Place") }
  package var stop: Int64 { json.integer("Stop") }
  package var inPlaceUpdate: Int64 { json.integer("InPlaceUpdate") }
  package var destructiveUpdate: Int64 { json.integer("DestructiveUpdate") }
  package var migrate: Int64 { json.integer("Migrate") }
  package var canary: Int64 { json.integer("Canary") }
  package var preemptions: Int64 { json.integer("Preemptions") }
  package var rescheduleNow: Int64 { json.integer("RescheduleNow") }
  package var rescheduleLater: Int64 { json.integer("RescheduleLater") }
  package var disconnect: Int64 { json.integer("Disconnect") }
  package var reconnect: Int64 { json.integer("Reconnect") }
}

/// The scheduler's counts from its search for a node.
package final class AllocationMetricsView: ObjectView {
  package var reason: String { json.text("Reason") }
  package var nodesEvaluated: Int64 { json.integer("NodesEvaluated") }
  package var nodesFiltered: Int64 { json.integer("NodesFiltered") }
  package var nodesExhausted: Int64 { json.integer("NodesExhausted") }
  package var nodesAvailable: [(name: String, count: Int64)] { json.counts("NodesAvailable") }
  package var classFiltered: [(name: String, count: Int64)] { json.counts("ClassFiltered") }
  package var constraintFiltered: [(name: String, count: Int64)] { json.counts("ConstraintFiltered") }
  package var classExhausted: [(name: String, count: Int64)] { json.counts("ClassExhausted") }
  package var dimensionExhausted: [(name: String, count: Int64)] { json.counts("DimensionExhausted") }
  package var quotaExhausted: [String] { json.texts("QuotaExhausted") }
  package var allocationTime: Int64 { json.integer("AllocationTime") }
  package var coalescedFailures: Int64 { json.integer("CoalescedFailures") }
  package var scoreMetaData: [NodeScoreView] { json.views("ScoreMetaData") }
}

package final class NodeScoreView: ObjectView {
  package var nodeID: String { json.text("NodeID") }
  package var scores: ViewMap<JSONValue> { json.view("Scores") }
  package var normScore: Double { json["NormScore"]?.number ?? 0 }
}

package final class DeploymentView: ObjectView, IndexedView {
  package var namespace: String { json.text("Namespace") }
  package var id: String { json.text("ID") }
  package var jobID: String { json.text("JobID") }
  package var jobVersion: Int64 { json.integer("JobVersion") }
  package var jobSpecModifyIndex: Int64 { json.integer("JobSpecModifyIndex") }
  package var status: String { json.text("Status") }
  package var statusDescription: String { json.text("StatusDescription") }
  package var taskGroups: ViewMap<DeploymentStateView> { json.view("TaskGroups") }
}

/// The progress of one group in a deployment.
package final class DeploymentStateView: ObjectView {
  package var autoRevert: Bool { json.flag("AutoRevert") }
  package var promoted: Bool { json.flag("Promoted") }
  package var desiredCanaries: Int64 { json.integer("DesiredCanaries") }
  package var desiredTotal: Int64 { json.integer("DesiredTotal") }
  package var placedAllocs: Int64 { json.integer("PlacedAllocs") }
  package var healthyAllocs: Int64 { json.integer("HealthyAllocs") }
  package var unhealthyAllocs: Int64 { json.integer("UnhealthyAllocs") }
  package var progressDeadline: Int64 { json.integer("ProgressDeadline") }
  package var requireProgressBy: Timestamp? { json.timestamp("RequireProgressBy") }
  /// What a held group waits for, such as `db:healthy`; empty for any other group.
  package var awaited: String { (json["WaitsFor"]?.array ?? []).compactMap(\.string).joined(separator: ", ") }
}

package final class SchedulerReplyView: ObjectView {
  package var schedulerConfig: SchedulerConfigView { json.view("SchedulerConfig") }
  package var updated: Bool { json.flag("Updated") }
}

package final class SchedulerConfigView: ObjectView {
  package var schedulerAlgorithm: String { json.text("SchedulerAlgorithm") }
  package var memoryOversubscriptionEnabled: Bool { json.flag("MemoryOversubscriptionEnabled") }
  package var rejectJobRegistration: Bool { json.flag("RejectJobRegistration") }
  package var pauseEvalBroker: Bool { json.flag("PauseEvalBroker") }
  package var nodeLimitForFeasibilityChecks: Int64 { json.integer("NodeLimitForFeasibilityChecks") }
  package var preemptionConfig: PreemptionConfigView { json.view("PreemptionConfig") }
  package var modifyIndex: String { json.text("ModifyIndex") }
}

package final class PreemptionConfigView: ObjectView {
  package var systemSchedulerEnabled: Bool { json.flag("SystemSchedulerEnabled") }
  package var serviceSchedulerEnabled: Bool { json.flag("ServiceSchedulerEnabled") }
  package var batchSchedulerEnabled: Bool { json.flag("BatchSchedulerEnabled") }
  package var sysBatchSchedulerEnabled: Bool { json.flag("SysBatchSchedulerEnabled") }
}
