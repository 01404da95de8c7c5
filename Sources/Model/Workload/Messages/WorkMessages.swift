import Base
import Wire

// The job-related log entries, in Nomad's format: a type byte followed by one encoded map. The store ignores unlisted
// fields.

/// A job and its evaluation (type 4).
public struct JobRegistration: Sendable {
  public var job: Job
  public var evaluation: Evaluation?
  /// The job file, encoded.
  public var submission: [UInt8]?

  public init(_ job: Job, _ evaluation: Evaluation?, submission: [UInt8]? = nil) {
    (self.job, self.evaluation, self.submission) = (job, evaluation, submission)
  }

  public init(_ body: RawSpan) throws(WireError) {
    var job: Job?
    var submission: [UInt8]?
    var evaluation: Evaluation?
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Job": job = try value.readOptional { reader throws(WireError) in try Job(&reader) }
      case "Eval": evaluation = try value.readRecordIfPresent()
      case "Submission": submission = try value.readEncoded()
      default: try value.skip()
      }
    }
    guard let job else { throw .malformed }
    self.init(job, evaluation, submission: submission)
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Job") { job.pack(into: &$0) }
      if let evaluation { fields.add("Eval") { evaluation.pack(into: &$0) } }
      fields.add("Submission", encoded: submission)
      fields.add(write, namespace: job.key.namespace)
    }
  }
}

/// A job is stopped, or deleted with everything that belongs to it (types 5 and 26).
public struct JobDeregistration: Sendable {
  public var keys: [(key: JobKey, purges: Bool)] = []
  public var skipsShutdownDelay = false
  public var evaluations: [Evaluation] = []
  /// Of the stopped version; zero from Nomad before 1.7.
  public var submitTime = WallTime(unixNanoseconds: 0)

  public init(_ key: JobKey, purges: Bool, _ evaluation: Evaluation?) {
    keys = [(key, purges)]
    if let evaluation { evaluations = [evaluation] }
  }

  public init(one body: RawSpan) throws(WireError) {
    var key = JobKey(id: "")
    var purges = false
    var reader = MessagePackReader(body)
    try reader.readFields { field, value throws(WireError) in
      switch field {
      case "JobID": key.id = try value.readString()
      case "Namespace": key.namespace = try value.readString()
      case "NoShutdownDelay": skipsShutdownDelay = try value.readBool()
      case "Purge": purges = try value.readBool()
      case "SubmitTime": submitTime = try value.readWallTime()
      case "Eval": if let evaluation: Evaluation = try value.readRecordIfPresent() { evaluations = [evaluation] }
      default: try value.skip()
      }
    }
    if key.namespace.isEmpty { key.namespace = "default" }
    keys = [(key, purges)]
  }

  /// The keys of `Jobs` are maps themselves.
  public init(many body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { field, value throws(WireError) in
      switch field {
      case "Jobs":
        for _ in 0..<(try value.readMapHeader()) {
          var key = JobKey(id: "")
          try value.readFields { part, text throws(WireError) in
            switch part {
            case "ID": key.id = try text.readString()
            case "Namespace": key.namespace = try text.readString()
            default: try text.skip()
            }
          }
          var purges = false
          try value.readFields { part, flag throws(WireError) in
            if part.equals("Purge") { purges = try flag.readBool() } else { try flag.skip() }
          }
          keys.append((key, purges))
        }
      case "Evals": evaluations = try value.readRecords()
      default: try value.skip()
      }
    }
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    guard let first = keys.first else { return out.packMapHeader(0) }
    FieldWriter.map(into: &out) { fields in
      fields.add("JobID", first.key.id)
      fields.add("Purge", first.purges)
      fields.add("NoShutdownDelay", skipsShutdownDelay)
      fields.add("SubmitTime", submitTime)
      if let evaluation = evaluations.first { fields.add("Eval") { evaluation.pack(into: &$0) } }
      fields.add(write, namespace: first.key.namespace)
    }
  }
}

/// New or updated evaluations (type 6).
public struct EvaluationUpdate: Sendable {
  public var evaluations: [Evaluation] = []

  public init(_ evaluations: [Evaluation]) { self.evaluations = evaluations }

  public init(_ body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      if key.equals("Evals") { evaluations = try value.readRecords() } else { try value.skip() }
    }
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Evals", evaluations) { $1.pack(into: &$0) }
      fields.add(write)
    }
  }
}

/// Old evaluations and allocations are deleted (type 7).
public struct WorkDeletion: Sendable {
  public var evaluations: [EvaluationID] = []
  public var allocations: [AllocationID] = []

  public init(evaluations: [EvaluationID], allocations: [AllocationID]) {
    (self.evaluations, self.allocations) = (evaluations, allocations)
  }

  public init(_ body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Evals": evaluations = try value.readIDs()
      case "Allocs": allocations = try value.readIDs()
      default: try value.skip()
      }
    }
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Evals", evaluations)
      fields.add("Allocs", allocations)
      fields.add(write)
    }
  }
}

/// Allocation updates from clients (type 9), and the evaluations they trigger.
public struct ClientReport: Sendable {
  public var allocations: [Allocation] = []
  public var evaluations: [Evaluation] = []

  public init(_ allocations: [Allocation], _ evaluations: [Evaluation]) {
    (self.allocations, self.evaluations) = (allocations, evaluations)
  }

  public init(_ body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Alloc": allocations = try value.readRecords()
      case "Evals": evaluations = try value.readRecords()
      default: try value.skip()
      }
    }
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Alloc", allocations) { $1.pack(into: &$0) }
      fields.add("Evals", evaluations) { $1.pack(into: &$0) }
      fields.add(write)
    }
  }
}

/// Marks allocations to be migrated or rescheduled (type 27).
public struct TransitionUpdate: Sendable {
  public var transitions: [(id: AllocationID, transition: DesiredTransition)] = []
  public var evaluations: [Evaluation] = []

  public init(_ transitions: [(id: AllocationID, transition: DesiredTransition)], _ evaluations: [Evaluation]) {
    (self.transitions, self.evaluations) = (transitions, evaluations)
  }

  public init(_ body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Allocs":
        try value.readFields { id, transition throws(WireError) in
          guard let id = AllocationID(id.text()) else { throw .malformed }
          transitions.append((id, try transition.readRecordIfPresent() ?? DesiredTransition()))
        }
      case "Evals": evaluations = try value.readRecords()
      default: try value.skip()
      }
    }
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Allocs") { out in
        out.packMapHeader(transitions.count)
        for (id, transition) in transitions {
          out.pack(id)
          transition.pack(into: &out)
        }
      }
      fields.add("Evals", evaluations) { $1.pack(into: &$0) }
      fields.add(write)
    }
  }
}

extension FieldWriter {
  mutating func add(_ write: WriteRequest, namespace: String = "") {
    add("AuthToken", write.authToken)
    add("Region", write.region)
    add("Namespace", namespace.isEmpty ? write.namespace : namespace)
  }
}
