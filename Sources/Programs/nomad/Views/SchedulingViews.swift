import HTTP

struct EvaluationView: IndexedView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var namespace: String { json.text("Namespace") }
  var type: String { json.text("Type") }
  var priority: String { json.text("Priority") }
  var triggeredBy: String { json.text("TriggeredBy") }
  var jobID: String { json.text("JobID") }
  var jobModifyIndex: Int64 { json.integer("JobModifyIndex") }
  var nodeID: String { json.text("NodeID") }
  var deploymentID: String { json.text("DeploymentID") }
  var status: String { json.text("Status") }
  var statusDescription: String { json.text("StatusDescription") }
  var createTime: Timestamp { json.unixTime("CreateTime") }
  var modifyTime: Timestamp { json.unixTime("ModifyTime") }
  var wait: Int64 { json.integer("Wait") }
  var waitUntil: Timestamp? { json.timestamp("WaitUntil") }
  var previousEval: String { json.text("PreviousEval") }
  var nextEval: String { json.text("NextEval") }
  var blockedEval: String { json.text("BlockedEval") }
  var relatedEvals: [EvaluationView] { json.views("RelatedEvals") }
  var planAnnotations: PlanAnnotationsView { json.view("PlanAnnotations") }
  var queuedAllocations: [(name: String, count: Int64)] { json.counts("QueuedAllocations") }
  var failedTGAllocs: ViewMap<AllocationMetricsView> { json.view("FailedTGAllocs") }
}

struct EvaluationCountView: APIView {
  let json: JSONValue

  var count: Int64 { json.integer("Count") }
}

struct PlanAnnotationsView: APIView {
  let json: JSONValue

  var desiredTGUpdates: ViewMap<DesiredUpdatesView> { json.view("DesiredTGUpdates") }
}

struct DesiredUpdatesView: APIView {
  let json: JSONValue

  var ignore: Int64 { json.integer("Ignore") }
  var place: Int64 { json.integer("Place") }
  var stop: Int64 { json.integer("Stop") }
  var inPlaceUpdate: Int64 { json.integer("InPlaceUpdate") }
  var destructiveUpdate: Int64 { json.integer("DestructiveUpdate") }
  var migrate: Int64 { json.integer("Migrate") }
  var canary: Int64 { json.integer("Canary") }
  var preemptions: Int64 { json.integer("Preemptions") }
  var rescheduleNow: Int64 { json.integer("RescheduleNow") }
  var rescheduleLater: Int64 { json.integer("RescheduleLater") }
  var disconnect: Int64 { json.integer("Disconnect") }
  var reconnect: Int64 { json.integer("Reconnect") }
}

/// The scheduler's counts from its search for a node.
struct AllocationMetricsView: APIView {
  let json: JSONValue

  var reason: String { json.text("Reason") }
  var nodesEvaluated: Int64 { json.integer("NodesEvaluated") }
  var nodesFiltered: Int64 { json.integer("NodesFiltered") }
  var nodesExhausted: Int64 { json.integer("NodesExhausted") }
  var nodesAvailable: [(name: String, count: Int64)] { json.counts("NodesAvailable") }
  var classFiltered: [(name: String, count: Int64)] { json.counts("ClassFiltered") }
  var constraintFiltered: [(name: String, count: Int64)] { json.counts("ConstraintFiltered") }
  var classExhausted: [(name: String, count: Int64)] { json.counts("ClassExhausted") }
  var dimensionExhausted: [(name: String, count: Int64)] { json.counts("DimensionExhausted") }
  var quotaExhausted: [String] { json.texts("QuotaExhausted") }
  var allocationTime: Int64 { json.integer("AllocationTime") }
  var coalescedFailures: Int64 { json.integer("CoalescedFailures") }
  var scoreMetaData: [NodeScoreView] { json.views("ScoreMetaData") }
}

struct NodeScoreView: APIView {
  let json: JSONValue

  var nodeID: String { json.text("NodeID") }
  var scores: ViewMap<JSONValue> { json.view("Scores") }
  var normScore: Double { json["NormScore"]?.number ?? 0 }
}

struct DeploymentView: IndexedView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var jobID: String { json.text("JobID") }
  var jobVersion: Int64 { json.integer("JobVersion") }
  var jobSpecModifyIndex: Int64 { json.integer("JobSpecModifyIndex") }
  var status: String { json.text("Status") }
  var statusDescription: String { json.text("StatusDescription") }
  var taskGroups: ViewMap<DeploymentStateView> { json.view("TaskGroups") }
}

/// The progress of one group in a deployment.
struct DeploymentStateView: APIView {
  let json: JSONValue

  var autoRevert: Bool { json.flag("AutoRevert") }
  var promoted: Bool { json.flag("Promoted") }
  var desiredCanaries: Int64 { json.integer("DesiredCanaries") }
  var desiredTotal: Int64 { json.integer("DesiredTotal") }
  var placedAllocs: Int64 { json.integer("PlacedAllocs") }
  var healthyAllocs: Int64 { json.integer("HealthyAllocs") }
  var unhealthyAllocs: Int64 { json.integer("UnhealthyAllocs") }
  var progressDeadline: Int64 { json.integer("ProgressDeadline") }
  var requireProgressBy: Timestamp? { json.timestamp("RequireProgressBy") }
}

struct SchedulerReplyView: APIView {
  let json: JSONValue

  var schedulerConfig: SchedulerConfigView { json.view("SchedulerConfig") }
  var updated: Bool { json.flag("Updated") }
}

struct SchedulerConfigView: APIView {
  let json: JSONValue

  var schedulerAlgorithm: String { json.text("SchedulerAlgorithm") }
  var memoryOversubscriptionEnabled: Bool { json.flag("MemoryOversubscriptionEnabled") }
  var rejectJobRegistration: Bool { json.flag("RejectJobRegistration") }
  var pauseEvalBroker: Bool { json.flag("PauseEvalBroker") }
  var nodeLimitForFeasibilityChecks: Int64 { json.integer("NodeLimitForFeasibilityChecks") }
  var preemptionConfig: PreemptionConfigView { json.view("PreemptionConfig") }
  var modifyIndex: String { json.text("ModifyIndex") }
}

struct PreemptionConfigView: APIView {
  let json: JSONValue

  var systemSchedulerEnabled: Bool { json.flag("SystemSchedulerEnabled") }
  var serviceSchedulerEnabled: Bool { json.flag("ServiceSchedulerEnabled") }
  var batchSchedulerEnabled: Bool { json.flag("BatchSchedulerEnabled") }
  var sysBatchSchedulerEnabled: Bool { json.flag("SysBatchSchedulerEnabled") }
}
