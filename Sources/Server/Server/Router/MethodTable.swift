import ACL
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

  var isWrite: Bool { if case .leader = answerer { true } else { false } }

  init(_ answerer: Answerer) { self.answerer = answerer }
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
    case .statusPing: MethodRow(.everyServer(.ping))
    case .statusLeader: MethodRow(.anyReplica(.leader))
    case .statusPeers: MethodRow(.anyReplica(.peers))
    case .statusRaftStats: MethodRow(.everyServer(.raftStatistics))
    case .statusMembers: MethodRow(.everyServer(.members))
    case .statusHasNodeConnection: MethodRow(.everyServer(.nodeConnection))
    case .statusVersion: MethodRow(.everyServer(.version))
    case .regionList: MethodRow(.everyServer(.regions))

    case .nodeRegister: MethodRow(.leader(.node(.register)))
    case .nodeUpdateStatus: MethodRow(.leader(.node(.updateStatus)))
    case .nodeUpdateDrain: MethodRow(.leader(.node(.updateDrain)))
    case .nodeUpdateEligibility: MethodRow(.leader(.node(.updateEligibility)))
    case .nodeEvaluate: MethodRow(.leader(.node(.evaluate)))
    case .nodeDeregister: MethodRow(.leader(.node(.deregister)))
    case .nodeBatchDeregister: MethodRow(.leader(.node(.batchDeregister)))
    case .nodeEmitEvents: MethodRow(.leader(.node(.emitEvents)))
    case .nodeUpdateAllocation: MethodRow(.leader(.allocationReport))
    case .nodeList: MethodRow(.anyReplica(.nodes))
    case .nodeGetNode: MethodRow(.anyReplica(.node))
    case .nodeGetClientAllocations: MethodRow(.anyReplica(.clientAllocations))
    case .nodeGetAllocations: MethodRow(.anyReplica(.work(.nodeAllocations)))
    case .nodeMetaRead: MethodRow(.client)
    case .nodeMetaApply, .clientAllocationsCollectAll: MethodRow(.client)
    case .clientAllocationsCollect: MethodRow(.clientOfAllocation)
    case .allocationsCollect, .allocationsCollectAll: MethodRow(.nobody)
    case .nodeDeriveVaultToken, .nodeDeriveSIToken: MethodRow(.leader(.deriveToken))
    case .clientStatsStats: MethodRow(.client)
    case .fileSystemList, .fileSystemStat, .clientAllocationsStats: MethodRow(.clientOfAllocation)
    case .clientAllocationsRestart, .clientAllocationsSignal: MethodRow(.clientOfAllocation)
    case .fileSystemLogs, .fileSystemStream: MethodRow(.stream)
    case .allocationsExec: MethodRow(.stream)

    case .operatorRaftGetConfiguration: MethodRow(.anyReplica(.raftConfiguration))
    case .operatorRaftRemovePeerByAddress: MethodRow(.leader(.operators(.removePeerByAddress)))
    case .operatorRaftRemovePeerByID: MethodRow(.leader(.operators(.removePeerByID)))
    case .operatorTransferLeadershipToPeer: MethodRow(.leader(.operators(.transferLeadership)))
    case .operatorAutopilotGetConfiguration: MethodRow(.anyReplica(.autopilot))
    case .operatorAutopilotSetConfiguration: MethodRow(.leader(.operators(.setAutopilot)))
    case .operatorServerHealth: MethodRow(.leader(.operators(.health)))
    case .operatorSchedulerGetConfiguration: MethodRow(.anyReplica(.scheduler))
    case .operatorSchedulerSetConfiguration: MethodRow(.leader(.operators(.setScheduler)))
    case .systemGarbageCollect: MethodRow(.leader(.operators(.collectGarbage)))
    case .systemReconcileJobSummaries: MethodRow(.leader(.operators(.reconcileSummaries)))
    case .operatorSnapshotSave, .operatorSnapshotRestore: MethodRow(.stream)
    case .agentMonitor: MethodRow(.stream)
    case .agentHost: MethodRow(.agent)

    case .namespaceListNamespaces: MethodRow(.anyReplica(.catalog(.namespaces)))
    case .namespaceGetNamespace: MethodRow(.anyReplica(.catalog(.namespace)))
    case .namespaceUpsertNamespaces: MethodRow(.leader(.catalog(.upsertNamespaces)))
    case .namespaceDeleteNamespaces: MethodRow(.leader(.catalog(.deleteNamespaces)))
    case .nodePoolList: MethodRow(.anyReplica(.catalog(.nodePools)))
    case .nodePoolListNodes: MethodRow(.anyReplica(.overview(.poolNodes)))
    case .nodePoolListJobs: MethodRow(.anyReplica(.overview(.poolJobs)))
    case .nodePoolGetNodePool: MethodRow(.anyReplica(.catalog(.nodePool)))
    case .nodePoolUpsertNodePools: MethodRow(.leader(.catalog(.upsertNodePools)))
    case .nodePoolDeleteNodePools: MethodRow(.leader(.catalog(.deleteNodePools)))
    case .searchPrefixSearch: MethodRow(.anyReplica(.catalog(.prefixSearch)))
    case .searchFuzzySearch: MethodRow(.anyReplica(.catalog(.fuzzySearch)))
    case .evalDequeue: MethodRow(.leader(.dequeueEvaluation))

    case .jobList: Self.read(.jobs)
    case .jobGetJob: Self.read(.job)
    case .jobGetJobVersions: Self.read(.jobVersions)
    case .jobSummary: Self.read(.jobSummary)
    case .jobAllocations: Self.read(.jobAllocations)
    case .jobStatuses: MethodRow(.anyReplica(.overview(.jobStatuses)))
    case .jobGetActions: MethodRow(.anyReplica(.overview(.jobActions)))
    case .jobEvaluations: Self.read(.jobEvaluations)
    case .jobDeployments: Self.read(.jobDeployments)
    case .jobLatestDeployment: Self.read(.latestDeployment)
    case .jobRegister: MethodRow(.leader(.job(.register)))
    case .jobValidate: MethodRow(.leader(.job(.validate)))
    case .jobPlan: MethodRow(.leader(.jobPlan))
    case .jobDeregister: MethodRow(.leader(.job(.deregister)))
    case .jobEvaluate: MethodRow(.leader(.job(.evaluate)))
    case .jobRevert: MethodRow(.leader(.job(.revert)))
    case .jobScale: MethodRow(.leader(.job(.scale)))
    case .jobDispatch: MethodRow(.leader(.job(.dispatch)))
    case .jobStable: MethodRow(.leader(.job(.markStable)))
    case .periodicForce: MethodRow(.leader(.job(.forceLaunch)))
    case .allocationList: Self.read(.allocations)
    case .allocationGetAllocation: Self.read(.allocation)
    case .allocationGetAllocations: MethodRow(.anyReplica(.work(.allocationsByID)))
    case .allocationStop: MethodRow(.leader(.allocationStop))
    case .evalList: Self.read(.evaluations)
    case .evalCount: Self.read(.evaluationCount)
    case .evalDelete: MethodRow(.leader(.evaluationDelete))
    case .evalGetEval: Self.read(.evaluation)
    case .evalAllocations: Self.read(.evaluationAllocations)
    case .deploymentList: Self.read(.deployments)
    case .deploymentGetDeployment: Self.read(.deployment)
    case .deploymentAllocations: Self.read(.deploymentAllocations)
    case .deploymentPromote: MethodRow(.leader(.deployment(.promote)))
    case .deploymentPause: MethodRow(.leader(.deployment(.pause)))
    case .deploymentUnblock: MethodRow(.leader(.deployment(.unblock)))
    case .deploymentFail: MethodRow(.leader(.deployment(.fail)))
    case .deploymentSetAllocationHealth: MethodRow(.leader(.deployment(.setHealth)))
    case .jobScaleStatus: MethodRow(.anyReplica(.catalog(.scaleStatus)))
    case .scalingListPolicies: MethodRow(.anyReplica(.catalog(.scalingPolicies)))
    case .scalingGetPolicy: MethodRow(.anyReplica(.catalog(.scalingPolicy)))
    case .serviceRegistrationList: MethodRow(.anyReplica(.catalog(.services)))
    case .serviceRegistrationGetService: MethodRow(.anyReplica(.catalog(.service)))
    case .jobGetServiceRegistrations: MethodRow(.anyReplica(.catalog(.jobServices)))
    case .allocationGetServiceRegistrations: MethodRow(.anyReplica(.catalog(.allocationServices)))
    case .serviceRegistrationUpsert: MethodRow(.leader(.catalog(.upsertServices)))
    case .serviceRegistrationDeleteByID: MethodRow(.leader(.catalog(.deleteService)))
    case .variablesList: MethodRow(.anyReplica(.catalog(.variables)))
    case .variablesRead: MethodRow(.anyReplica(.catalog(.variable)))
    case .variablesApply: MethodRow(.leader(.catalog(.variable)))
    case .variablesRenewLock: MethodRow(.leader(.catalog(.renewLock)))
    case .jobGetJobSubmission: MethodRow(.anyReplica(.catalog(.submission)))
    case .jobTagVersion: MethodRow(.leader(.catalog(.tagVersion)))
    case .keyringList: MethodRow(.anyReplica(.catalog(.rootKeys)))
    case .keyringListPublic: MethodRow(.anyReplica(.catalog(.publicKeys)))
    case .keyringGetConfiguration: MethodRow(.anyReplica(.catalog(.issuer)))
    case .keyringRotate: MethodRow(.leader(.catalog(.rotateKey)))
    case .keyringDelete: MethodRow(.leader(.catalog(.deleteKey)))
    case .allocationSignIdentities: MethodRow(.leader(.catalog(.signIdentities)))
    case .nodeIdentityGet: MethodRow(.client)
    case .nodeIdentityRenew: MethodRow(.client)
    case .eventStream: MethodRow(.stream)
    case .hostVolumeList: Self.empty("Volumes", index: 1, of: .other)
    case .aclWhoAmI: MethodRow(.anyReplica(.catalog(.identity)))
    case .clientAllocationsChecks: MethodRow(.clientOfAllocation)
    case .allocationsChecks: MethodRow(.nobody)
    case .csiVolumeList: Self.empty("Volumes", index: 0, of: .other)
    case .csiPluginList: Self.empty("Plugins", index: 0, of: .other)

    case .aclBootstrap, .aclResolveToken, .aclLogin, .aclCreateClientIntroductionToken, .aclUpsertPolicies,
      .aclDeletePolicies, .aclListPolicies, .aclGetPolicy, .aclGetPolicies, .aclGetClaimPolicies, .aclUpsertTokens,
      .aclDeleteTokens, .aclListTokens, .aclGetToken, .aclGetTokens, .aclUpsertOneTimeToken, .aclExchangeOneTimeToken,
      .aclExpireOneTimeTokens, .aclUpsertRoles, .aclDeleteRolesByID, .aclListRoles, .aclGetRoleByID, .aclGetRoleByName,
      .aclGetRolesByID, .aclUpsertAuthMethods, .aclDeleteAuthMethods, .aclListAuthMethods, .aclGetAuthMethod,
      .aclGetAuthMethods, .aclUpsertBindingRules, .aclDeleteBindingRules, .aclListBindingRules, .aclGetBindingRule,
      .aclGetBindingRules:
      MethodRow(.everyServer(.tokensDisabled))

    case .evalAcknowledge, .evalReject, .evalUpdate, .evalCreate, .evalReblock, .evalReap, .planSubmit, .deploymentReap:
      MethodRow(.nomad)
    case .keyringGet: MethodRow(.anyReplica(.catalog(.rootKey)))
    case .jobBatchDeregister: MethodRow(.nomad)
    case .namespaceGetNamespaces, .agentProfile, .keyringUpdate, .allocationUpdateDesiredTransition, .unrecognized:
      MethodRow(.nomad)

    case .nomaddBootstrap: MethodRow(.everyServer(.bootstrap))
    case .nomaddCheckState: MethodRow(.everyServer(.checkState))
    case .clientServersChanged, .allocationsStats, .allocationsRestart, .allocationsSignal:
      MethodRow(.nobody)
    }
  }

  private static func read(_ endpoint: WorkRead) -> MethodRow {
    MethodRow(.anyReplica(.work(endpoint)))
  }

  private static func empty(_ field: String, index: UInt64, of tables: ForeignTables) -> MethodRow {
    MethodRow(.anyReplica(.empty(field, index: index, of: tables)))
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
      "| `\(method.name)` | \(method.row.answerer.text) | \(method.permission) | "
        + "\(method.isReport ? "servers and the node itself" : method.audience.rawValue) |"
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
