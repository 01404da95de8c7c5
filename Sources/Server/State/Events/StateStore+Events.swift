import Wire
import Workload

extension StateStore {
  /// Adds the events of the entry that was just applied.
  func publish(_ change: Change, of message: MessageType, to journal: inout EventBuffer) {
    guard journal.capacity > 0, let type = message.eventType else { return }
    var first = change.events
    var events: [StateEvent] = []
    var nodeIDs: Set<NodeID> = []
    var deploymentIDs: Set<DeploymentID> = []
    var replaced: Set<AllocationID> = []
    for record in change.records {
      switch record {
      case .node(let id): nodeIDs.insert(id)
      case .deployment(let id): deploymentIDs.insert(id)
      case .evaluation(let evaluation): events.append(.evaluation(evaluation))
      case .allocation(let old, let new?):
        if old == nil, let previous = new.previousAllocation { replaced.insert(previous) }
        events.append(.allocation(new))
        if message == .allocationClientUpdate, let node = new.nodeID { nodeIDs.insert(NodeID(node)) }
      case .allocation, .job, .evaluationDeleted, .volumes, .storage: break
      }
    }
    if !replaced.isEmpty {
      // Replaced allocations changed again, to point to their replacements.
      events.removeAll { if case .allocation(let one) = $0 { replaced.contains(one.id) } else { false } }
      events += replaced.sorted().compactMap { allocation($0).map(StateEvent.allocation) }
    }
    events += deploymentIDs.sorted().compactMap { deployment($0).map(StateEvent.deployment) }
    events += nodeIDs.sorted().compactMap { node($0).map(StateEvent.node) }
    for key in change.jobs.sorted() {
      if let job = job(key), job.modifyIndex == change.index { first.append(.job(job, isDeleted: false)) }
    }
    // Nomad sends a job and its evaluation as two lines.
    if message == .jobRegister || message == .jobDeregister {
      journal.append(first, type: type, index: change.index)
      first = []
    }
    journal.append(first + events, type: type, index: change.index)
  }
}

extension MessageType {
  /// Events are named after the write that caused them. Nil if it emits none.
  fileprivate var eventType: String? {
    switch self {
    case .nodeRegister: "NodeRegistration"
    case .nodeUpdateStatus, .upsertNodeEvents: "NodeStreamEvent"
    case .nodeUpdateDrain, .batchNodeUpdateDrain: "NodeDrain"
    case .nodeUpdateEligibility: "NodeEligibility"
    case .nodePoolUpsert: "NodePoolUpserted"
    case .nodePoolDelete: "NodePoolDeleted"
    case .jobRegister: "JobRegistered"
    case .jobDeregister: "JobDeregistered"
    case .jobBatchDeregister: "JobBatchDeregistered"
    case .evaluationUpdate: "EvaluationUpdated"
    case .plan: "PlanResult"
    case .allocationClientUpdate: "AllocationUpdated"
    case .allocationTransition: "AllocationUpdateDesiredStatus"
    case .deploymentStatus: "DeploymentStatusUpdate"
    case .deploymentPromotion: "DeploymentPromotion"
    case .deploymentHealth: "DeploymentAllocHealth"
    case .serviceUpsert: "ServiceRegistration"
    case .serviceDelete, .serviceDeleteByNode: "ServiceDeregistration"
    case .hostVolumeUpsert: "HostVolumeRegistered"
    case .hostVolumeDelete: "HostVolumeDeleted"
    case .variable: "VariableUpdated"
    default: aclObjectType.map { $0.storage.topic + (self == $0.storage.upsert ? "Upserted" : "Deleted") }
    }
  }
}
