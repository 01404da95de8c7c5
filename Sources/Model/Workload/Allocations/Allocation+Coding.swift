import Base
import Wire

extension Allocation: DecodedRecord {
  // Each consumes the value of a field it knows; false for all others.

  mutating func readPlacement(_ key: RawSpan, _ value: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "Namespace": jobKey.namespace = try value.readString()
    case "JobID": jobKey.id = try value.readString()
    case "TaskGroup": groupName = try value.readString()
    case "Name": name = try value.readString()
    case "NodeID": nodeID = try value.readID()
    case "NodeName": nodeName = try value.readString()
    case "EvalID": evaluationID = try value.readID()
    case "Job":
      job = try value.readOptional { reader throws(WireError) in try Job(&reader) }
    default: return false
    }
    return true
  }

  mutating func readStatus(_ key: RawSpan, _ value: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "DesiredStatus":
      let word = try value.readString()
      guard let status = DesiredStatus(rawValue: word.isEmpty ? "run" : word) else { throw .malformed }
      desiredStatus = status
    case "ClientStatus":
      let word = try value.readString()
      guard let status = ClientStatus(rawValue: word.isEmpty ? "pending" : word) else { throw .malformed }
      clientStatus = status
    case "DesiredDescription": desiredDescription = try value.readString()
    case "DesiredTransition": transition = try value.readRecord()
    case "ClientDescription": clientDescription = try value.readString()
    case "TaskStates": encodedTaskStates = try value.readEncoded()
    case "NetworkStatus": encodedNetworkStatus = try value.readEncoded()
    case "AllocStates": statusChanges = try value.readRecords()
    case "DeploymentStatus": health = try value.readRecordIfPresent()
    default: return false
    }
    return true
  }

  mutating func readHistory(_ key: RawSpan, _ value: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "PreviousAllocation": previousAllocation = try value.readID()
    case "NextAllocation": nextAllocation = try value.readID()
    case "DeploymentID": deploymentID = try value.readID()
    case "RescheduleTracker": rescheduleTracker = try value.readRecordIfPresent()
    case "FollowupEvalID": followUpEvaluation = try value.readID()
    case "PreemptedAllocations": preemptedAllocations = try value.readIDs()
    case "PreemptedByAllocation": preemptedBy = try value.readID()
    case "CreateIndex": createIndex = try value.readUInt64()
    case "ModifyIndex": modifyIndex = try value.readUInt64()
    case "AllocModifyIndex": allocModifyIndex = try value.readUInt64()
    case "CreateTime": createTime = try value.readWallTime()
    case "ModifyTime": modifyTime = try value.readWallTime()
    default: return false
    }
    return true
  }

  /// Appends the encoded allocation; a plan carries the job once for all of its allocations, other messages include it
  /// in each.
  public func pack(into out: inout [UInt8], withJob: Bool = true) {
    FieldWriter.map(into: &out) { fields in
      fields.add(self.fields)
      fields.add("ID", id)
      fields.add("Namespace", jobKey.namespace)
      fields.add("JobID", jobKey.id)
      fields.add("TaskGroup", groupName)
      fields.add("Name", name)
      fields.add("NodeID", nodeID)
      fields.add("NodeName", nodeName)
      fields.add("EvalID", evaluationID)
      if withJob, let job { fields.add("Job") { job.pack(into: &$0) } }
      packStatus(&fields)
      packHistory(&fields)
    }
  }

  private func packStatus(_ fields: inout FieldWriter) {
    fields.add("DesiredStatus", desiredStatus)
    fields.add("DesiredDescription", desiredDescription)
    if transition != DesiredTransition() { fields.add("DesiredTransition") { transition.pack(into: &$0) } }
    fields.add("ClientStatus", clientStatus)
    fields.add("ClientDescription", clientDescription)
    fields.add("TaskStates", encoded: encodedTaskStates)
    fields.add("NetworkStatus", encoded: encodedNetworkStatus)
    fields.add("AllocStates", statusChanges) { $1.pack(into: &$0) }
    if let health { fields.add("DeploymentStatus") { health.pack(into: &$0) } }
  }

  private func packHistory(_ fields: inout FieldWriter) {
    fields.add("PreviousAllocation", previousAllocation)
    fields.add("NextAllocation", nextAllocation)
    fields.add("DeploymentID", deploymentID)
    if let rescheduleTracker { fields.add("RescheduleTracker") { rescheduleTracker.pack(into: &$0) } }
    fields.add("FollowupEvalID", followUpEvaluation)
    fields.add("PreemptedAllocations", preemptedAllocations)
    fields.add("PreemptedByAllocation", preemptedBy)
    fields.add("CreateIndex", unsigned: createIndex)
    fields.add("ModifyIndex", unsigned: modifyIndex)
    fields.add("AllocModifyIndex", unsigned: allocModifyIndex)
    fields.add("CreateTime", createTime)
    fields.add("ModifyTime", modifyTime)
  }
}
