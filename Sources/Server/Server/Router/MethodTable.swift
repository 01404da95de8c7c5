import State
import Wire

/// One row of the method table: who answers an RPC, and what its caller must be allowed to do.
struct MethodRow {
  /// Who answers. The payload names the service and its endpoint.
  enum Answerer {
    /// Every server answers for itself, whatever region the request names.
    case everyServer(ServerEndpoint)
    /// The leader, or any server if the caller accepts stale data.
    case anyReplica(ReadEndpoint)
    /// The leader.
    case leader(WriteEndpoint)
    /// The client agent that the request names, over its own connection.
    case client
    /// The client agent that runs the allocation that the request names.
    case clientOfAllocation
    /// The server or client agent that the request names.
    case agent
    /// A streaming RPC, which does its own routing.
    case stream
    /// Nomad servers only. If one of them leads, the request is forwarded to it.
    case nomad
    /// Nobody: nomadd calls this method and never serves it.
    case nobody
  }

  var answerer: Answerer
  var permission: Permission

  var isWrite: Bool { if case .leader = answerer { true } else { false } }

  /// A write that finds nothing to do, such as stopping an unknown job, is acknowledged without the log. That is a
  /// read, and a leader that may have been deposed must not answer it.
  var mayChangeNothing: Bool { permission == .namespaceWrite || permission == .nodeWrite || permission == .management }

  init(_ answerer: Answerer, _ permission: Permission) { (self.answerer, self.permission) = (answerer, permission) }
}

/// What a caller must be allowed to do. There are no tokens yet, so only its address counts (`ServerCore.refusal`).
enum Permission: String {
  case anyone
  /// Another server of the region.
  case server
  /// A client agent, for its own node.
  case node
  case nodeRead = "node:read"
  case nodeWrite = "node:write"
  case agentRead = "agent:read"
  case operatorRead = "operator:read"
  case operatorWrite = "operator:write"
  /// The namespace of what is asked for.
  case namespaceRead = "namespace:read"
  case namespaceWrite = "namespace:write"
  case variablesRead = "variables:read"
  /// The root keys themselves.
  case keysRead = "keys:read"
  case management
}

enum ServerEndpoint {
  case ping, raftStatistics, members, version, nodeConnection, regions, bootstrap, checkState, tokensDisabled
}

enum ReadEndpoint: Hashable {
  case leader, peers
  case nodes, node, clientAllocations
  case overview(OverviewRead)
  case work(WorkRead)
  case catalog(CatalogRead)
  case raftConfiguration, autopilot, scheduler
  /// Data that nomadd does not model: an empty answer is right as long as the region has none.
  case empty(String, index: UInt64, of: ForeignTables)

  /// The tables that must be empty for this server to know the answer.
  var foreignTables: ForeignTables {
    switch self {
    case .clientAllocations, .work: .allocations
    case .overview(let endpoint): endpoint == .poolNodes ? [] : .allocations
    case .empty(_, _, let tables): tables
    case .catalog(let endpoint): endpoint.foreignTables
    case .leader, .peers, .nodes, .node, .raftConfiguration, .autopilot, .scheduler: []
    }
  }
}

extension ReadEndpoint {
  /// An incomplete reply is harmful: a client stops every allocation not listed.
  var needsCurrentState: Bool {
    switch self {
    case .clientAllocations, .work, .catalog(.prefixSearch), .catalog(.fuzzySearch): true
    default: !foreignTables.isEmpty
    }
  }
}

enum WorkRead {
  case jobs, job, jobVersions, jobSummary, jobAllocations, jobEvaluations, jobDeployments, latestDeployment
  case allocations, allocation, allocationsByID, nodeAllocations
  case evaluations, evaluation, evaluationAllocations, evaluationCount
  case deployments, deployment, deploymentAllocations
}

enum WriteEndpoint {
  case node(NodeWrite)
  case job(JobWrite)
  case catalog(CatalogWrite)
  /// A dry run of a registration.
  case jobPlan
  case evaluationDelete
  case allocationReport, allocationStop, deriveToken
  case deployment(DeploymentWrite)
  case operators(OperatorWrite)
  case dequeueEvaluation
}

enum NodeWrite {
  case register, updateStatus, updateDrain, updateEligibility, evaluate, deregister, batchDeregister, emitEvents
}

enum JobWrite {
  case register, validate, deregister, evaluate, revert, scale, dispatch, markStable, forceLaunch
}

enum DeploymentWrite: String {
  case promote, pause, fail, unblock
  case setHealth = "set health of allocations for a"
}

enum OperatorWrite {
  case removePeerByID, removePeerByAddress, transferLeadership, setAutopilot, setScheduler, health, collectGarbage
  case reconcileSummaries
}

/// The method table. Routing, permissions, `docs/protocol/methods.md` and the tests are made from it; a new method
/// without a row does not compile.
extension RPCMethod {
  var row: MethodRow {
    switch self {
    case .statusPing: MethodRow(.everyServer(.ping), .anyone)
    case .statusLeader: MethodRow(.anyReplica(.leader), .anyone)
    case .statusPeers: MethodRow(.anyReplica(.peers), .anyone)
    case .statusRaftStats: MethodRow(.everyServer(.raftStatistics), .anyone)
    case .statusMembers: MethodRow(.everyServer(.members), .nodeRead)
    case .statusHasNodeConnection: MethodRow(.everyServer(.nodeConnection), .anyone)
    case .statusVersion: MethodRow(.everyServer(.version), .anyone)
    case .regionList: MethodRow(.everyServer(.regions), .anyone)

    case .nodeRegister: MethodRow(.leader(.node(.register)), .node)
    case .nodeUpdateStatus: MethodRow(.leader(.node(.updateStatus)), .node)
    case .nodeUpdateDrain: MethodRow(.leader(.node(.updateDrain)), .nodeWrite)
    case .nodeUpdateEligibility: MethodRow(.leader(.node(.updateEligibility)), .nodeWrite)
    case .nodeEvaluate: MethodRow(.leader(.node(.evaluate)), .nodeWrite)
    case .nodeDeregister: MethodRow(.leader(.node(.deregister)), .nodeWrite)
    case .nodeBatchDeregister: MethodRow(.leader(.node(.batchDeregister)), .nodeWrite)
    case .nodeEmitEvents: MethodRow(.leader(.node(.emitEvents)), .node)
    case .nodeUpdateAllocation: MethodRow(.leader(.allocationReport), .node)
    case .nodeList: MethodRow(.anyReplica(.nodes), .nodeRead)
    case .nodeGetNode: MethodRow(.anyReplica(.node), .nodeRead)
    case .nodeGetClientAllocations: MethodRow(.anyReplica(.clientAllocations), .node)
    case .nodeGetAllocations: MethodRow(.anyReplica(.work(.nodeAllocations)), .nodeRead)
    case .nodeMetaRead: MethodRow(.client, .nodeRead)
    case .nodeMetaApply, .clientAllocationsCollectAll: MethodRow(.client, .nodeWrite)
    case .clientAllocationsCollect: MethodRow(.clientOfAllocation, .namespaceWrite)
    case .allocationsCollect, .allocationsCollectAll: MethodRow(.nobody, .server)
    case .nodeDeriveVaultToken, .nodeDeriveSIToken: MethodRow(.leader(.deriveToken), .node)
    case .clientStatsStats: MethodRow(.client, .nodeRead)
    case .fileSystemList, .fileSystemStat, .clientAllocationsStats: MethodRow(.clientOfAllocation, .namespaceRead)
    case .clientAllocationsRestart, .clientAllocationsSignal: MethodRow(.clientOfAllocation, .namespaceWrite)
    case .fileSystemLogs, .fileSystemStream: MethodRow(.stream, .namespaceRead)
    case .allocationsExec: MethodRow(.stream, .namespaceWrite)

    case .operatorRaftGetConfiguration: MethodRow(.anyReplica(.raftConfiguration), .management)
    case .operatorRaftRemovePeerByAddress: MethodRow(.leader(.operators(.removePeerByAddress)), .management)
    case .operatorRaftRemovePeerByID: MethodRow(.leader(.operators(.removePeerByID)), .management)
    case .operatorTransferLeadershipToPeer: MethodRow(.leader(.operators(.transferLeadership)), .management)
    case .operatorAutopilotGetConfiguration: MethodRow(.anyReplica(.autopilot), .operatorRead)
    case .operatorAutopilotSetConfiguration: MethodRow(.leader(.operators(.setAutopilot)), .operatorWrite)
    case .operatorServerHealth: MethodRow(.leader(.operators(.health)), .operatorRead)
    case .operatorSchedulerGetConfiguration: MethodRow(.anyReplica(.scheduler), .operatorRead)
    case .operatorSchedulerSetConfiguration: MethodRow(.leader(.operators(.setScheduler)), .operatorWrite)
    case .systemGarbageCollect: MethodRow(.leader(.operators(.collectGarbage)), .management)
    case .systemReconcileJobSummaries: MethodRow(.leader(.operators(.reconcileSummaries)), .management)
    case .operatorSnapshotSave, .operatorSnapshotRestore: MethodRow(.stream, .management)
    case .agentMonitor: MethodRow(.stream, .agentRead)
    case .agentHost: MethodRow(.agent, .agentRead)

    case .namespaceListNamespaces: MethodRow(.anyReplica(.catalog(.namespaces)), .anyone)
    case .namespaceGetNamespace: MethodRow(.anyReplica(.catalog(.namespace)), .namespaceRead)
    case .namespaceUpsertNamespaces: MethodRow(.leader(.catalog(.upsertNamespaces)), .management)
    case .namespaceDeleteNamespaces: MethodRow(.leader(.catalog(.deleteNamespaces)), .management)
    case .nodePoolList: MethodRow(.anyReplica(.catalog(.nodePools)), .nodeRead)
    case .nodePoolListNodes: MethodRow(.anyReplica(.overview(.poolNodes)), .nodeRead)
    case .nodePoolListJobs: MethodRow(.anyReplica(.overview(.poolJobs)), .namespaceRead)
    case .nodePoolGetNodePool: MethodRow(.anyReplica(.catalog(.nodePool)), .nodeRead)
    case .nodePoolUpsertNodePools: MethodRow(.leader(.catalog(.upsertNodePools)), .nodeWrite)
    case .nodePoolDeleteNodePools: MethodRow(.leader(.catalog(.deleteNodePools)), .nodeWrite)
    case .searchPrefixSearch: MethodRow(.anyReplica(.catalog(.prefixSearch)), .anyone)
    case .searchFuzzySearch: MethodRow(.anyReplica(.catalog(.fuzzySearch)), .anyone)
    case .evalDequeue: MethodRow(.leader(.dequeueEvaluation), .server)

    case .jobList: Self.read(.jobs)
    case .jobGetJob: Self.read(.job)
    case .jobGetJobVersions: Self.read(.jobVersions)
    case .jobSummary: Self.read(.jobSummary)
    case .jobAllocations: Self.read(.jobAllocations)
    case .jobStatuses: MethodRow(.anyReplica(.overview(.jobStatuses)), .namespaceRead)
    case .jobGetActions: MethodRow(.anyReplica(.overview(.jobActions)), .namespaceRead)
    case .jobEvaluations: Self.read(.jobEvaluations)
    case .jobDeployments: Self.read(.jobDeployments)
    case .jobLatestDeployment: Self.read(.latestDeployment)
    case .jobRegister: MethodRow(.leader(.job(.register)), .namespaceWrite)
    case .jobValidate: MethodRow(.leader(.job(.validate)), .namespaceRead)
    case .jobPlan: MethodRow(.leader(.jobPlan), .namespaceWrite)
    case .jobDeregister: MethodRow(.leader(.job(.deregister)), .namespaceWrite)
    case .jobEvaluate: MethodRow(.leader(.job(.evaluate)), .namespaceWrite)
    case .jobRevert: MethodRow(.leader(.job(.revert)), .namespaceWrite)
    case .jobScale: MethodRow(.leader(.job(.scale)), .namespaceWrite)
    case .jobDispatch: MethodRow(.leader(.job(.dispatch)), .namespaceWrite)
    case .jobStable: MethodRow(.leader(.job(.markStable)), .namespaceWrite)
    case .periodicForce: MethodRow(.leader(.job(.forceLaunch)), .namespaceWrite)
    case .allocationList: Self.read(.allocations)
    case .allocationGetAllocation: Self.read(.allocation)
    case .allocationGetAllocations: MethodRow(.anyReplica(.work(.allocationsByID)), .node)
    case .allocationStop: MethodRow(.leader(.allocationStop), .namespaceWrite)
    case .evalList: Self.read(.evaluations)
    case .evalCount: Self.read(.evaluationCount)
    case .evalDelete: MethodRow(.leader(.evaluationDelete), .management)
    case .evalGetEval: Self.read(.evaluation)
    case .evalAllocations: Self.read(.evaluationAllocations)
    case .deploymentList: Self.read(.deployments)
    case .deploymentGetDeployment: Self.read(.deployment)
    case .deploymentAllocations: Self.read(.deploymentAllocations)
    case .deploymentPromote: MethodRow(.leader(.deployment(.promote)), .namespaceWrite)
    case .deploymentPause: MethodRow(.leader(.deployment(.pause)), .namespaceWrite)
    case .deploymentUnblock: MethodRow(.leader(.deployment(.unblock)), .namespaceWrite)
    case .deploymentFail: MethodRow(.leader(.deployment(.fail)), .namespaceWrite)
    case .deploymentSetAllocationHealth: MethodRow(.leader(.deployment(.setHealth)), .namespaceWrite)
    case .jobScaleStatus: MethodRow(.anyReplica(.catalog(.scaleStatus)), .namespaceRead)
    case .scalingListPolicies: MethodRow(.anyReplica(.catalog(.scalingPolicies)), .namespaceRead)
    case .scalingGetPolicy: MethodRow(.anyReplica(.catalog(.scalingPolicy)), .namespaceRead)
    case .serviceRegistrationList: MethodRow(.anyReplica(.catalog(.services)), .namespaceRead)
    case .serviceRegistrationGetService: MethodRow(.anyReplica(.catalog(.service)), .namespaceRead)
    case .jobGetServiceRegistrations: MethodRow(.anyReplica(.catalog(.jobServices)), .namespaceRead)
    case .allocationGetServiceRegistrations: MethodRow(.anyReplica(.catalog(.allocationServices)), .namespaceRead)
    case .serviceRegistrationUpsert: MethodRow(.leader(.catalog(.upsertServices)), .node)
    case .serviceRegistrationDeleteByID: MethodRow(.leader(.catalog(.deleteService)), .namespaceWrite)
    case .variablesList: MethodRow(.anyReplica(.catalog(.variables)), .variablesRead)
    case .variablesRead: MethodRow(.anyReplica(.catalog(.variable)), .variablesRead)
    case .variablesApply: MethodRow(.leader(.catalog(.variable)), .namespaceWrite)
    case .variablesRenewLock: MethodRow(.leader(.catalog(.renewLock)), .namespaceWrite)
    case .jobGetJobSubmission: MethodRow(.anyReplica(.catalog(.submission)), .namespaceRead)
    case .jobTagVersion: MethodRow(.leader(.catalog(.tagVersion)), .namespaceWrite)
    case .keyringList: MethodRow(.anyReplica(.catalog(.rootKeys)), .operatorRead)
    case .keyringListPublic: MethodRow(.anyReplica(.catalog(.publicKeys)), .anyone)
    case .keyringGetConfiguration: MethodRow(.anyReplica(.catalog(.issuer)), .anyone)
    case .keyringRotate: MethodRow(.leader(.catalog(.rotateKey)), .management)
    case .keyringDelete: MethodRow(.leader(.catalog(.deleteKey)), .management)
    case .allocationSignIdentities: MethodRow(.leader(.catalog(.signIdentities)), .node)
    case .nodeIdentityGet: MethodRow(.client, .nodeRead)
    case .nodeIdentityRenew: MethodRow(.client, .nodeWrite)
    case .eventStream: MethodRow(.stream, .namespaceRead)
    case .hostVolumeList: Self.empty("Volumes", index: 1, of: .other)
    case .aclWhoAmI: MethodRow(.anyReplica(.catalog(.identity)), .anyone)
    case .clientAllocationsChecks: MethodRow(.clientOfAllocation, .namespaceRead)
    case .allocationsChecks: MethodRow(.nobody, .server)
    case .csiVolumeList: Self.empty("Volumes", index: 0, of: .other)
    case .csiPluginList: Self.empty("Plugins", index: 0, of: .other)

    case .aclResolveToken, .aclGetPolicies, .aclListPolicies, .aclListTokens:
      MethodRow(.everyServer(.tokensDisabled), .anyone)

    case .evalAcknowledge, .evalReject, .evalUpdate, .evalCreate, .evalReblock, .evalReap, .planSubmit, .deploymentReap:
      MethodRow(.nomad, .server)
    case .keyringGet: MethodRow(.anyReplica(.catalog(.rootKey)), .keysRead)
    case .jobBatchDeregister: MethodRow(.nomad, .namespaceWrite)
    case .namespaceGetNamespaces, .agentProfile, .unrecognized:
      MethodRow(.nomad, .management)

    case .nomaddBootstrap: MethodRow(.everyServer(.bootstrap), .server)
    case .nomaddCheckState: MethodRow(.everyServer(.checkState), .server)
    case .clientServersChanged, .allocationsStats, .allocationsRestart, .allocationsSignal:
      MethodRow(.nobody, .server)
    }
  }

  private static func read(_ endpoint: WorkRead) -> MethodRow {
    MethodRow(.anyReplica(.work(endpoint)), .namespaceRead)
  }

  private static func empty(_ field: String, index: UInt64, of tables: ForeignTables) -> MethodRow {
    MethodRow(.anyReplica(.empty(field, index: index, of: tables)), .namespaceRead)
  }

  /// The name under which a client agent serves the method.
  var nameAtClient: RPCMethod {
    switch self {
    case .clientAllocationsChecks: .allocationsChecks
    case .clientAllocationsStats: .allocationsStats
    case .clientAllocationsRestart: .allocationsRestart
    case .clientAllocationsCollect: .allocationsCollect
    case .clientAllocationsCollectAll: .allocationsCollectAll
    case .clientAllocationsSignal: .allocationsSignal
    default: self
    }
  }

  /// Whether it is meant for one agent, and not for whoever leads.
  static func isForOneAgent(_ name: String) -> Bool {
    ["Agent.", "Client", "FileSystem.", "Node"].contains { name.hasPrefix($0) }
  }
}

enum MethodTable {
  /// The content of `docs/protocol/methods.md`.
  static var documentation: String {
    let rows = RPCMethod.allCases.filter { $0 != .unrecognized }.sorted { $0.name < $1.name }.map { method in
      "| `\(method.name)` | \(method.row.answerer.text) | \(method.row.permission.rawValue) | "
        + "\(method.isReport ? "servers and the node itself" : method.row.audience.rawValue) |"
    }
    return """
      # RPC methods

      Every RPC that nomadd knows by name, made from the method table (`Router/MethodTable.swift` in `Server`).
      *Any server* answers from its own copy of the state if the caller accepts stale data; otherwise the leader does.
      There are no tokens yet, so the last column decides who may call a method. The server's own machine and
      `trusted_networks` count as servers.

      | method | answered by | permission | open to |
      |---|---|---|---|
      \(rows.joined(separator: "\n"))

      """
  }
}

extension MethodRow.Answerer {
  fileprivate var text: String {
    switch self {
    case .everyServer: "each server for itself"
    case .anyReplica(.empty): "any server, while there is nothing to show"
    case .anyReplica: "any server"
    case .leader: "the leader"
    case .agent: "the agent that it names"
    case .client: "the client agent"
    case .clientOfAllocation: "the client agent of the allocation"
    case .stream: "depends on the request (streaming)"
    case .nomad: "Nomad's own servers only"
    case .nobody: "nobody: sent by servers to clients"
    }
  }
}
