import Wire

/// The replies whose JSON differs from their MessagePack.
enum Shapes {
  static let text = Shape.string
  static let texts = Shape.rows(.string)

  static let nodeStub = Shape.fields(
    [
      "Address": .string, "Attributes": .any, "CreateIndex": .integer, "Datacenter": .string, "Drain": .bool,
      "Drivers": drivers,
      "HostVolumes": .fields([:]), "ID": .string, "LastDrain": lastDrain, "ModifyIndex": .integer, "Name": .string,
      "NodeClass": .string, "NodeResources": nodeResources, "ReservedResources": .any, "SchedulingEligibility": .string,
      "Status": .string, "StatusDescription": .string, "Version": .string,
    ], omittingNil: ["Attributes", "NodeResources", "ReservedResources"])

  static let node = Shape.fields(
    [
      "Attributes": .map(.string), "CSIControllerPlugins": .fields([:]), "CSINodePlugins": .fields([:]),
      "ComputedClass": .string, "CreateIndex": .integer, "Datacenter": .string, "DrainStrategy": drainStrategy,
      "Drivers": drivers, "Events": .list(nodeEvent), "HTTPAddr": .string, "HostVolumes": .fields([:]), "ID": .string,
      "LastDrain": lastDrain, "Links": .fields([:]), "Meta": .map(.string), "ModifyIndex": .integer, "Name": .string,
      "NodeClass": .string, "NodeResources": nodeResources, "Reserved": .any, "ReservedResources": .any,
      "Resources": .any,
      "SchedulingEligibility": .string, "SecretID": .blank, "Status": .string, "StatusDescription": .string,
      "StatusUpdatedAt": .integer, "TLSEnabled": .bool, "Drain": .presence(of: "DrainStrategy"),
      "CgroupParent": .string, "GCVolumesOnNodeGC": .bool, "HostNetworks": .any, "IdentitySigningKeyID": .string,
      "LastAllocUpdateIndex": .integer, "LastMissedHeartbeatIndex": .integer, "NodeMaxAllocs": .integer,
    ], omittingNil: ["Reserved", "Resources"])

  private static let nodeResources = Shape.optional(
    .fields(["MaxDynamicPort": .integer, "MinDynamicPort": .integer, "Networks": .list(network)]))

  private static let network = Shape.record(
    ["DNS": .any, "DynamicPorts": .any, "ReservedPorts": .any], omittingEmpty: ["DNS", "DynamicPorts", "ReservedPorts"])

  private static let drivers = Shape.map(
    .optional(
      .fields([
        "Attributes": .map(.string), "Detected": .bool, "HealthDescription": .string, "Healthy": .bool,
        "UpdateTime": .time,
      ])))

  private static let lastDrain = Shape.optional(
    .fields([
      "AccessorID": .string, "Meta": .map(.string), "StartedAt": .time, "Status": .string, "UpdatedAt": .time,
    ]))

  private static let drainStrategy = Shape.optional(
    .fields(["Deadline": .integer, "ForceDeadline": .timeOrNull, "IgnoreSystemJobs": .bool, "StartedAt": .timeOrNull]))

  private static let nodeEvent = Shape.fields([
    "CreateIndex": .integer, "Details": .map(.string), "Message": .string, "Subsystem": .string, "Timestamp": .time,
  ])

  /// Replies to eligibility and drain.
  static let nodeChange = Shape.fields([
    "EvalCreateIndex": .integer, "EvalIDs": .list(.string), "Index": .integer, "NodeModifyIndex": .integer,
  ])

  /// Replies to evaluate and purge.
  static let nodeUpdate = Shape.fields([
    "EvalCreateIndex": .integer, "EvalIDs": .list(.string), "Features": .integer, "HeartbeatTTL": .integer,
    "Index": .integer, "KnownLeader": .bool, "LastContact": .integer, "LeaderRPCAddr": .string,
    "NodeModifyIndex": .integer, "NumNodes": .integer, "NextToken": .string, "SchedulingEligibility": .string,
    "SignedIdentity": .any,
    "Servers": .list(
      .fields([
        "Datacenter": .string, "RPCAdvertiseAddr": .string, "RPCMajorVersion": .integer, "RPCMinorVersion": .integer,
      ])),
  ])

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

  static let autopilot = Shape.fields([
    "CleanupDeadServers": .bool, "CreateIndex": .integer, "DisableUpgradeMigration": .bool,
    "EnableCustomUpgrades": .bool, "EnableRedundancyZones": .bool, "LastContactThreshold": .duration,
    "MaxTrailingLogs": .integer, "MinQuorum": .integer, "ModifyIndex": .integer, "ServerStabilizationTime": .duration,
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

  static let scheduler = Shape.fields([
    "Index": .integer, "KnownLeader": .bool, "LastContact": .integer,
    "NextToken": .string,
    "SchedulerConfig": .optional(
      .fields([
        "CreateIndex": .integer, "MemoryOversubscriptionEnabled": .bool, "ModifyIndex": .integer,
        "PreemptionConfig": .fields([
          "BatchSchedulerEnabled": .bool, "ServiceSchedulerEnabled": .bool, "SystemSchedulerEnabled": .bool,
          "SysBatchSchedulerEnabled": .bool,
        ]),
        "NodeLimitForFeasibilityChecks": .integer, "PauseEvalBroker": .bool, "RejectJobRegistration": .bool,
        "SchedulerAlgorithm": .string,
      ])),
  ])

  static let schedulerChange = Shape.fields(["Index": .integer, "Updated": .bool])

  static let namespace = Shape.fields([
    "Capabilities": .any, "ConsulConfiguration": .any, "CreateIndex": .integer, "Description": .string,
    "Hash": .base64, "Meta": .map(.string), "ModifyIndex": .integer, "Name": .string, "NodePoolConfiguration": .any,
    "OptionalExtraClaims": .any, "Quota": .string, "RequiredExtraClaims": .any, "VaultConfiguration": .any,
  ])

  static let nodePool = Shape.fields([
    "CreateIndex": .integer, "Description": .string, "Hash": .base64, "Meta": .map(.string), "ModifyIndex": .integer,
    "Name": .string, "NodeIdentityTTL": .integer, "SchedulerConfiguration": .any,
  ])

  static let search = Shape.fields([
    "Index": .integer, "KnownLeader": .bool, "LastContact": .integer, "Matches": .map(.any), "Truncations": .map(.bool),
    "NextToken": .string,
  ])
}
