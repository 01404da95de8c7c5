import Base
import Wire

extension Allocation {
  /// The list entry, without the job.
  public func packStub(into out: inout [UInt8], withResources: Bool = false, withTaskStates: Bool = true) {
    let resources = withResources ? fields.range(of: "AllocatedResources") : nil
    FieldWriter.map(into: &out) { fields in
      fields.add("AllocatedResources") { out in
        if let resources { out += self.fields.bytes[resources] } else { out.packNil() }
      }
      fields.add("ClientDescription") { $0.pack(clientDescription) }
      fields.add("ClientStatus") { $0.pack(clientStatus.rawValue) }
      fields.add("CreateIndex") { $0.pack(unsigned: createIndex) }
      fields.add("CreateTime") { $0.pack(signed: createTime.unixNanoseconds) }
      fields.add("DeploymentStatus") { out in
        if let health { health.pack(into: &out) } else { out.packNil() }
      }
      fields.add("DesiredDescription") { $0.pack(desiredDescription) }
      fields.add("DesiredStatus") { $0.pack(desiredStatus.rawValue) }
      fields.add("DesiredTransition") { transition.pack(into: &$0) }
      fields.add("EvalID") { $0.pack(evaluationID.map { "\($0)" } ?? "") }
      fields.add("FollowupEvalID") { $0.pack(followUpEvaluation.map { "\($0)" } ?? "") }
      fields.add("ID") { $0.pack("\(id)") }
      fields.add("JobID") { $0.pack(jobKey.id) }
      fields.add("JobType") { $0.pack(job?.specification.type.rawValue ?? "") }
      fields.add("JobVersion") { $0.pack(unsigned: job?.version ?? 0) }
      fields.add("ModifyIndex") { $0.pack(unsigned: modifyIndex) }
      fields.add("ModifyTime") { $0.pack(signed: modifyTime.unixNanoseconds) }
      fields.add("Name") { $0.pack(name) }
      fields.add("Namespace") { $0.pack(jobKey.namespace) }
      fields.add("NextAllocation") { $0.pack(nextAllocation.map { "\($0)" } ?? "") }
      fields.add("NodeID") { $0.pack(nodeID.map { "\($0)" } ?? "") }
      fields.add("NodeName") { $0.pack(nodeName) }
      fields.add("PreemptedAllocations") { out in
        if preemptedAllocations.isEmpty { out.packNil() } else { out.pack(preemptedAllocations.map { "\($0)" }) }
      }
      fields.add("PreemptedByAllocation") { $0.pack(preemptedBy.map { "\($0)" } ?? "") }
      fields.add("RescheduleTracker") { out in
        if let rescheduleTracker { rescheduleTracker.pack(into: &out) } else { out.packNil() }
      }
      fields.add("TaskGroup") { $0.pack(groupName) }
      fields.add("TaskStates") { out in
        if withTaskStates, let encodedTaskStates { out += encodedTaskStates } else { out.packNil() }
      }
    }
  }
}
