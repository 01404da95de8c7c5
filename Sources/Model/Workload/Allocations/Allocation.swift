import Base
import Wire

/// One instance of a task group on one node.
///
/// Fields that servers and clients change are decoded. Those fixed at placement (resources, placement metrics,
/// identities) and unknown ones stay encoded in `fields`.
public struct Allocation: Hashable, Sendable {
  public var id: AllocationID
  public var jobKey = JobKey(id: "")
  public var groupName = ""
  /// `JOB.GROUP[INDEX]`
  public var name = ""
  public var nodeID: RecordID<NodeProfile>?
  public var nodeName = ""
  /// The version that this allocation runs. Nil only in messages that carry the job once for many.
  public var job: Job?
  public var evaluationID: EvaluationID?

  public var desiredStatus = DesiredStatus.run
  public var desiredDescription = ""
  public var transition = DesiredTransition()
  public var clientStatus = ClientStatus.pending
  public var clientDescription = ""
  /// Encoded; `taskStates()` decodes them.
  public var encodedTaskStates: [UInt8]?
  public var encodedNetworkStatus: [UInt8]?
  public var statusChanges: [StatusChange] = []

  public var previousAllocation: AllocationID?
  public var nextAllocation: AllocationID?
  public var deploymentID: DeploymentID?
  public var health: AllocationHealth?
  public var rescheduleTracker: RescheduleTracker?
  /// The delayed follow-up evaluation for this allocation.
  public var followUpEvaluation: EvaluationID?
  public var preemptedAllocations: [AllocationID] = []
  public var preemptedBy: AllocationID?

  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  /// The last change that the client has to see.
  public var allocModifyIndex: UInt64 = 0
  public var createTime = WallTime(unixNanoseconds: 0)
  public var modifyTime = WallTime(unixNanoseconds: 0)

  /// The resources that it holds on its node.
  public internal(set) var claim = ResourceClaim()
  public internal(set) var fields = EncodedFields()

  /// A new allocation.
  public init(id: AllocationID, resources: AllocatedResources, metric: PlacementMetric) {
    self.id = id
    claim = ResourceClaim(resources)
    fields = EncodedFields(capacity: 600 + 200 * metric.scores.count)
    fields.append("AllocatedResources") { resources.pack(into: &$0) }
    fields.append("Metrics") { metric.pack(into: &$0) }
    fields.append("TaskResources") { out in
      out.packMapHeader(resources.tasks.count)
      for (name, task) in resources.tasks {
        out.pack(name)
        Self.packLegacyResources(cpu: task.cpu, memoryMB: task.memoryMB, diskMB: 0, into: &out)
      }
    }
  }

  /// Plans omit the resource total, and every server adds it. `nomad node status` needs it.
  mutating func addResourceSum() {
    guard fields.range(of: "Resources") == nil else { return }
    fields.append("Resources") { [claim] in
      Self.packLegacyResources(cpu: claim.cpu, memoryMB: claim.memoryMB, diskMB: claim.diskMB, into: &$0)
    }
  }

  /// The format from before Nomad 0.9, which Nomad's CLI still reads. Zeros must be written too.
  private static func packLegacyResources(cpu: Int64, memoryMB: Int64, diskMB: Int64, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("CPU") { $0.pack(signed: cpu) }
      fields.add("DiskMB") { $0.pack(signed: diskMB) }
      fields.add("MemoryMB") { $0.pack(signed: memoryMB) }
    }
  }

  public init(_ reader: inout MessagePackReader) throws(WireError) {
    let map = try reader.skip()
    id = AllocationID(high: 0, low: 0)
    var value = MessagePackReader(map)
    var hasID = false
    var kept: [Range<Int>] = []
    kept.reserveCapacity(8)
    for _ in 0..<(try value.readMapHeader()) {
      let start = value.offset
      let key = try value.readRaw()
      if key.equals("ID") {
        guard let id: AllocationID = try value.readID() else { throw .malformed }
        (self.id, hasID) = (id, true)
      } else if key.equals("AllocatedResources") {
        if let resources: AllocatedResources = try value.readRecordIfPresent() { claim = ResourceClaim(resources) }
        kept.append(start..<value.offset)
      } else if try !readPlacement(key, &value), try !readStatus(key, &value), try !readHistory(key, &value) {
        try value.skip()
        kept.append(start..<value.offset)
      }
    }
    fields = EncodedFields(pairs: kept, of: map)
    guard hasID else { throw .malformed }
  }

  /// Terminal: stopped or evicted by the servers, or finished on the client.
  public var isTerminal: Bool { desiredStatus != .run || clientStatus.hasEnded }

  /// The index in its name; nil if there is none.
  public var index: Int? { Self.index(in: name) }

  public static func index(in name: String) -> Int? {
    let text = name.utf8
    guard text.last == UInt8(ascii: "]"), let open = text.lastIndex(of: UInt8(ascii: "[")) else { return nil }
    return Int(name[text.index(after: open)...].dropLast())
  }

  /// The group as this allocation runs it.
  public var group: JobGroup? { job?.specification.group(groupName) }

  /// Empty when the client has not reported yet.
  public func taskStates() -> NameMap<TaskState> {
    guard let encodedTaskStates else { return [:] }
    var reader = MessagePackReader(encodedTaskStates.bytes)
    do throws(WireError) {
      return try reader.readNamed { reader throws(WireError) in try TaskState(&reader) }
    } catch {
      return [:]  // A report that cannot be decoded is ignored.
    }
  }

  /// The allocated resources; nil if the record has none.
  public func resources() -> AllocatedResources? { decoded("AllocatedResources") }
  public func metric() -> PlacementMetric? {
    fields.range(of: "Metrics").flatMap { try? PlacementMetric?(decoding: fields.bytes.bytes($0)) }
  }

  private func decoded<T: DecodedRecord>(_ name: StaticString) -> T? {
    guard let range = fields.range(of: name) else { return nil }
    var reader = MessagePackReader(fields.bytes.bytes(range))
    do throws(WireError) { return try reader.readRecordIfPresent() } catch { return nil }
  }
}
