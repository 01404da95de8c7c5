import Wire
import Workload

/// The shapes of replies. Those of records follow from their declarations, and are computed once here.
enum Shapes {
  static let texts = Shape.rows(.string)

  /// A single job; elsewhere payloads stay compressed.
  static let job = Job.shape.with("Payload", .compressed)
  static let jobStub = JobStub.shape
  static let allocation = Allocation.shape.with("Job", job, .omitEmpty)
  static let embeddedAllocation = Allocation.shape
  static let allocationStub = AllocationStub.shape
  static let evaluation = Evaluation.shape
  static let deployment = Deployment?.shape
  static let node = Node.shape
  static let nodeStub = NodeStub.shape
  static let nodeChange = NodeChangeResponse.shape
  static let nodeUpdate = NodeUpdateResponse.shape
  static let nodePool = NodePool.shape
  static let namespace = Namespace.shape
  static let variable = VariableRecord?.shape
  static let autopilot = AutopilotConfiguration.shape

  /// A write reply with only an index.
  static let index = WriteMeta.shape
  /// A reply that includes the metadata of a query.
  static let withMeta = Shape.fields(["NextToken": .string])
  static let versions = withMeta.with("Versions", .list(Job.shape))
  static let plan = Shape.record(["CreatedEvals": .list(evaluation), "FailedTGAllocs": NameMap<PlacementMetric>.shape])
  static let scheduler = QueryMeta.shape.with("SchedulerConfig", SchedulerConfiguration?.shape)
  static let schedulerChange = index.with("Updated", .bool)
  static let search = QueryMeta.shape.with("Matches", .map(.any)).with("Truncations", .map(.bool))

  // MARK: Replies that have no record

  static let file = Shape.record([:]).with("ContentType", .string, .omitEmpty)

  static let members = Shape.fields([
    "Members": .rows(member), "ServerDC": .string, "ServerName": .string, "ServerRegion": .string,
  ])

  static let member = Shape.fields([
    "Addr": .address, "DelegateCur": .integer, "DelegateMax": .integer, "DelegateMin": .integer, "Name": .string,
    "Port": .integer, "ProtocolCur": .integer, "ProtocolMax": .integer, "ProtocolMin": .integer, "Status": .string,
    "Tags": .map(.string),
  ])

  static let raftConfiguration = Shape.fields([
    "Index": .integer,
    "Servers": .rows(
      .fields([
        "Address": .string, "ID": .string, "Leader": .bool, "Node": .string, "RaftProtocol": .string, "Voter": .bool,
      ])),
  ])

  static let transfer = Shape.fields([
    "Err": .any, "From": .fields(["Address": .string, "ID": .string]), "Noop": .bool,
    "To": .fields(["Address": .string, "ID": .string]),
  ])

  static let serverHealth = Shape.fields([
    "FailureTolerance": .integer, "Healthy": .bool,
    "Servers": .rows(
      .fields([
        "Address": .string, "Healthy": .bool, "ID": .string, "LastContact": .duration, "LastIndex": .integer,
        "LastTerm": .integer, "Leader": .bool, "Name": .string, "SerfStatus": .serfStatus, "StableSince": .time,
        "Version": .string, "Voter": .bool,
      ])),
  ])
}
