import ACL
import ACLRecords
import State
import Wire
import Workload

/// The method table. With `RPCMethod.permission` it is all that the router, `docs/reference/rpc.md` and the tests know
/// about a method. A method without a row does not compile.
extension RPCMethod {
  /// Who serves the method, and with which handler. In `.read(of:)`, `of` does not name what is read: it names the
  /// tables in which unsupported Nomad data would make this server's answer incomplete.
  var row: MethodRow {
    switch self {
    // MARK: Servers
    case .statusPing: .status { _ in EncodedFields() }
    case .statusLeader: .anyReplica(ReadRow(traits: .isDiagnostic, prepare: StatusService.leader))
    case .statusPeers: .anyReplica(ReadRow(traits: .isDiagnostic, prepare: StatusService.peers))
    case .statusRaftStats: .status(StatusService.raftStatistics)
    case .statusMembers: .status(StatusService.members)
    case .statusVersion: .status(StatusService.version)
    case .statusHasNodeConnection:
      .everyServer { server, request, effects in try server.core.answerNodeConnection(request, &effects) }
    case .regionList: .status { $0.region.directory.regions }
    case .nomaddBootstrap:
      .everyServer { server, request, effects in server.status.passBootstrap(request, &server.core, &effects) }
    case .nomaddCheckState:
      .everyServer { server, request, effects in try server.checks.serve(request, &server.core, &effects) }
    case .nomaddUseJoinToken:
      .leader { server, request, effects in
        // Nothing is stored for a group's token, so its clients need not wait while a new region's root key is made.
        if server.core.replica.state.lacksRootKey, try request.decoded(as: UseJoinTokenRequest.self).use.uses > 0 {
          return try server.keyring.hold(request, &server.core, &effects)
        }
        try JoinService.record(request, &server.core, &effects)
      }
    case .nomaddOverview:
      .anyReplica(ReadRow(traits: [.isDiagnostic, .ignoresTokenWithoutState], prepare: OverviewReads.overview))
    case .nomaddTimeline:
      .agent { server, request, effects in try server.timeline.read(request, &server.core, &effects) }
    case .nomaddShareTimeline:
      .everyServer { server, request, effects in try server.timeline.exchange(request, &server.core, &effects) }
    case .agentHost: .agent { server, request, effects in try server.describeHost(request, &effects) }
    case .agentMonitor:
      .stream(.pieces) { streams, request, core, effects in streams.monitor(request, &core, &effects) }
    case .eventStream:
      .stream(.pieces) { streams, request, core, effects in streams.subscribe(request, &core, &effects) }

    // MARK: Operators
    case .operatorRaftGetConfiguration:
      .anyReplica(ReadRow(traits: .isDiagnostic, prepare: OperatorService.raftConfiguration))
    case .operatorRaftRemovePeerByAddress, .operatorRaftRemovePeerByID:
      .leader(OperatorService.removePeer)
    case .operatorTransferLeadershipToPeer:
      .leader { server, request, effects in try server.operators.transferLeadership(request, &server.core, &effects) }
    case .operatorAutopilotGetConfiguration:
      .anyReplica(ReadRow(traits: .isDiagnostic, prepare: OperatorService.autopilot))
    case .operatorAutopilotSetConfiguration: .leader(OperatorService.setAutopilot)
    case .operatorSchedulerGetConfiguration: .read(OperatorService.scheduler)
    case .operatorSchedulerSetConfiguration: .leader(OperatorService.setScheduler)
    case .operatorServerHealth: .leader(OperatorService.health)
    case .operatorUpgradeCheckVault: .read(of: .allocations, OperatorService.checkVaultUpgrade)
    case .nomaddReboot:
      .leader(needsRootKey: true) { server, request, effects in
        try server.reboots.serve(request, &server.planning, &server.core, &effects)
      }
    case .nomaddRebootStatus: .read(of: .secrets, RebootService.status)
    case .nomaddBackup: .agent { server, request, _ in try server.backups.backUpNow(request, &server.core) }
    case .nomaddBackupStatus:
      .everyServer { server, request, effects in try server.backups.exchange(request, &server.core, &effects) }
    case .operatorSnapshotSave:
      .stream(.snapshot) { streams, request, core, effects in streams.save(request, &core, &effects) }
    case .operatorSnapshotRestore:
      .stream(.snapshot) { streams, request, core, effects in streams.restore(request, &core, &effects) }
    case .systemGarbageCollect: .leader { server, request, effects in server.collectGarbage(request, &effects) }
    case .systemReconcileJobSummaries:
      .leader { server, request, effects in server.core.respond(request.caller, &effects, with: WriteMeta(index: 0)) }

    // MARK: Nodes
    case .nodeRegister:
      .leader { server, request, effects in try server.nodes.register(request, &server.core, &effects) }
    case .nodeUpdateStatus:
      .leader { server, request, effects in try server.nodes.updateStatus(request, &server.core, &effects) }
    case .nodeUpdateDrain:
      .leader { server, request, effects in try server.nodes.updateDrain(request, &server.core, &effects) }
    case .nodeUpdateEligibility:
      .leader { server, request, effects in try server.nodes.updateEligibility(request, &server.core, &effects) }
    case .nodeEvaluate:
      .leader { server, request, effects in try server.nodes.evaluate(request, &server.core, &effects) }
    case .nodeDeregister:
      .leader { server, request, effects in try server.nodes.deregister(request, &server.core, &effects) }
    case .nodeBatchDeregister:
      .leader { server, request, effects in try server.nodes.deregisterBatch(request, &server.core, &effects) }
    case .nodeEmitEvents:
      .leader { server, request, effects in
        server.core.propose(try server.state.prepareEvents(request.body), .writeMeta, request.caller, &effects)
      }
    case .nodeList: .anyReplica(ReadRow(prepare: NodeReads.list))
    case .nodeGetNode: .anyReplica(ReadRow(prepare: NodeReads.node))
    case .nomaddNetworkMembers: .anyReplica(ReadRow(prepare: PrivateNetwork.readMembers))
    case .nodeGetClientAllocations:
      .anyReplica(
        ReadRow(unsupportedTables: .allocations, traits: .affectsRunningTasks, prepare: NodeReads.allocationIndexes))
    case .nodeMetaRead, .nodeMetaApply, .nodeIdentityGet, .nodeIdentityRenew, .clientStatsStats: .client(as: self)
    case .clientAllocationsCollectAll: .client(as: .allocationsCollectAll)

    case .nodePoolList: .read(.nodePools) { try NodePoolService(query: $0).list() }
    case .nodePoolGetNodePool: .read(NodePoolService.pool)
    case .nodePoolListNodes: .anyReplica(ReadRow(prepare: CombinedLists.nodes))
    case .nodePoolListJobs: .read(of: .allocations, CombinedLists.jobsOfPool)
    case .nodePoolUpsertNodePools: .write(NodePoolService.upsert)
    case .nodePoolDeleteNodePools: .write(NodePoolService.delete)

    // MARK: Jobs
    case .jobList: .read(of: .allocations, JobReads.list)
    case .jobGetJob: .read(of: .allocations, JobReads.job)
    case .jobGetJobVersions: .read(of: .allocations, JobReads.versions)
    case .jobGetJobSubmission: .read(of: .allocations, VersionService.submission)
    case .jobSummary: .read(of: .allocations, JobReads.summary)
    case .jobAllocations: .read(of: .allocations, AllocationReads.ofJob)
    case .jobEvaluations: .read(of: .allocations, EvaluationReads.ofJob)
    case .jobDeployments: .read(of: .allocations, DeploymentReads.ofJob)
    case .jobLatestDeployment: .read(of: .allocations, DeploymentReads.latest)
    case .jobStatuses: .read(of: .allocations, CombinedLists.jobStatuses)
    case .jobGetActions: .read(of: .allocations, CombinedLists.jobActions)
    case .jobScaleStatus: .read(of: .allocations, ScalingService.status)
    case .scalingListPolicies: .read(of: .allocations) { ScalingService.policies($0) { try $0.list() } }
    case .scalingGetPolicy: .read(of: .allocations) { ScalingService.policies($0) { try $0.policy() } }
    case .jobRegister: .leader { server, request, effects in try server.jobs.register(request, &server.core, &effects) }
    case .jobValidate: .leader { server, request, effects in try server.jobs.validate(request, &server.core, &effects) }
    case .jobPlan:
      .leader { server, request, effects in
        try server.planning.dryRun(request, &server.jobs.admissions, &server.core, &effects)
      }
    case .jobDeregister: .leader(JobService.deregister)
    case .jobEvaluate: .leader(JobService.evaluate)
    case .jobRevert: .leader { server, request, effects in try server.jobs.revert(request, &server.core, &effects) }
    case .jobScale: .leader { server, request, effects in try server.jobs.scale(request, &server.core, &effects) }
    case .jobDispatch: .leader { server, request, effects in try server.jobs.dispatch(request, &server.core, &effects) }
    case .nomaddPlanRestart: .read(of: .allocations, RestartPlan.read)
    case .nomaddJobRisks: .read(of: .allocations, RiskPreview.read)
    case .nomaddSpreadJob: .leader { server, request, effects in try SpreadPlan.serve(&server, request, &effects) }
    case .nomaddRestartJob:
      .leader { server, request, effects in try server.jobs.restart(request, &server.core, &effects) }
    case .jobStable: .leader(JobService.markStable)
    case .jobTagVersion: .write(VersionService.tag)
    case .periodicForce:
      .leader { server, request, effects in try server.jobs.forceLaunch(request, &server.core, &effects) }

    // MARK: Allocations
    case .allocationList: .read(of: .allocations, AllocationReads.list)
    case .allocationGetAllocation: .read(of: .allocations, AllocationReads.allocation)
    case .allocationGetAllocations: .read(of: .allocations, with: .affectsRunningTasks, AllocationReads.forClient)
    case .nodeGetAllocations: .read(of: .allocations, AllocationReads.ofNode)
    case .nodeUpdateAllocation: .leader(AllocationService.report)
    case .allocationStop: .leader(AllocationService.stop)
    case .allocationSignIdentities: .leader(needsRootKey: true, KeyringService.signIdentities)
    case .nodeDeriveVaultToken, .nodeDeriveSIToken: .leader(AllocationService.refuseToken)
    case .nomaddSearchLogs:
      .leader { server, request, effects in try LogSearches.begin(request, &server.core, &effects) }
    case .fileSystemList, .fileSystemStat: .clientOfAllocation(as: self)
    case .clientAllocationsChecks: .clientOfAllocation(as: .allocationsChecks)
    case .clientAllocationsStats: .clientOfAllocation(as: .allocationsStats)
    case .clientAllocationsRestart: .clientOfAllocation(as: .allocationsRestart)
    case .clientAllocationsSignal: .clientOfAllocation(as: .allocationsSignal)
    case .clientAllocationsCollect: .clientOfAllocation(as: .allocationsCollect)
    case .fileSystemLogs, .fileSystemStream:
      .stream(.pieces) { streams, request, core, effects in streams.relayToAllocation(request, &core, &effects) }
    case .allocationsExec:
      .stream(.pieces) { streams, request, core, effects in streams.execute(request, &core, &effects) }

    // MARK: Evaluations and deployments
    case .evalList: .read(of: .allocations, EvaluationReads.list)
    case .evalCount: .read(of: .allocations, EvaluationReads.count)
    case .evalGetEval: .read(of: .allocations, EvaluationReads.evaluation)
    case .evalAllocations: .read(of: .allocations, AllocationReads.ofEvaluation)
    case .evalDelete: .leader(EvaluationService.delete)
    case .evalDequeue:
      .leader { server, request, effects in try server.evaluations.dequeue(request, &server.core, &effects) }
    case .deploymentList: .read(of: .allocations, DeploymentReads.list)
    case .deploymentGetDeployment: .read(of: .allocations, DeploymentReads.deployment)
    case .deploymentAllocations: .read(of: .allocations, AllocationReads.ofDeployment)
    case .deploymentPromote: .leader(DeploymentService.promote)
    case .deploymentPause: .leader(DeploymentService.pause)
    case .deploymentUnblock: .leader(DeploymentService.unblock)
    case .deploymentFail: .leader(DeploymentService.fail)
    case .deploymentSetAllocationHealth: .leader(DeploymentService.setHealth)

    // MARK: Namespaces and search
    case .namespaceListNamespaces: .read(.namespaces) { try NamespaceService(query: $0).list() }
    case .namespaceGetNamespaces: .read(NamespaceService.batchRead)
    case .namespaceGetNamespace: .read(NamespaceService.namespace)
    case .namespaceUpsertNamespaces: .write(NamespaceService.upsert)
    case .namespaceDeleteNamespaces: .leader(NamespaceService.delete)
    case .searchPrefixSearch: .read(with: .needsCurrentState) { SearchService.search($0, isFuzzy: false) }
    case .searchFuzzySearch: .read(with: .needsCurrentState) { SearchService.search($0, isFuzzy: true) }

    // MARK: Services
    case .serviceRegistrationList:
      .anyReplica(
        ReadRow(unsupportedTables: .allocations, traits: .affectsRunningTasks, prepare: DiscoveryService.list))
    case .serviceRegistrationGetService:
      .read(.services, of: .allocations, with: .affectsRunningTasks, isLong: DiscoveryService.hasManyInstances) {
        try DiscoveryService(query: $0).instances()
      }
    case .jobGetServiceRegistrations:
      .read(.services, of: .allocations, isLong: \.isAboutLargeJob) { try DiscoveryService(query: $0).ofJob() }
    case .allocationGetServiceRegistrations:
      .read(.services, of: .allocations) { try DiscoveryService(query: $0).ofAllocation() }
    case .serviceRegistrationUpsert: .write(DiscoveryService.upsert)
    case .serviceRegistrationDeleteByID: .write(DiscoveryService.delete)

    // MARK: Variables and root keys
    case .variablesList: .read(of: .secrets, with: .affectsRunningTasks, VariableService.list)
    case .variablesRead: .read(of: .secrets, with: .affectsRunningTasks, VariableService.read)
    case .variablesApply:
      .leader(needsRootKey: true) { server, request, effects in
        try VariableService(query: StateQuery(request, server.core)).apply(for: request.caller, &server.core, &effects)
      }
    case .variablesRenewLock:
      .leader { server, request, effects in try server.locks.renew(request, &server.core, &effects) }
    case .keyringGet: .read(.rootKeys, of: .secrets) { try KeyringService(query: $0).export() }
    case .keyringList: .read(.rootKeys, of: .variables, with: .needsRootKey) { KeyringService(query: $0).list() }
    case .keyringListPublic:
      .read(.rootKeys, of: .variables, with: .needsRootKey) { try KeyringService(query: $0).publicKeys() }
    case .keyringGetConfiguration: .read(.rootKeys, of: .variables) { KeyringService(query: $0).discovery() }
    case .keyringRotate: .leader(needsRootKey: true, KeyringService.rotate)
    case .keyringDelete: .write(KeyringService.delete)

    // MARK: Identities and ACLs
    case .aclWhoAmI: .read(with: .isDiagnostic, IdentityService.whoAmI)
    case .aclCreateClientIntroductionToken:
      .leader(needsRootKey: true, IdentityService.introduce)
    case .aclBootstrap:
      .leader { server, request, effects in try server.acl.bootstrap(request, &server.core, &effects) }
    case .aclLogin: .leader { server, request, effects in try server.acl.login(request, &server.core, &effects) }
    case .aclOIDCAuthURL:
      .leader(needsRootKey: true) { server, request, effects in
        try server.acl.beginOIDC(request, &server.core, &effects)
      }
    case .aclOIDCCompleteAuth:
      .leader { server, request, effects in try server.acl.completeOIDC(request, &server.core, &effects) }
    case .aclUpsertOneTimeToken: .leader(ACLService.makeOneTimeToken)
    case .aclExchangeOneTimeToken: .leader(ACLService.exchange)
    case .aclExpireOneTimeTokens: .leader(ACLService.expireOneTimeTokens)
    case .aclResolveToken: .read(ACLReads<ACLToken>.resolve)
    case .aclGetClaimPolicies: .read(ACLReads<ACLPolicy>.ofTask)
    case .aclUpsertTokens: ACLWrites.upsert(ACLAdmitter.token)
    case .aclDeleteTokens: ACLWrites<ACLToken>.delete
    case .aclListTokens: .read(with: .needsCurrentState, ACLReads<ACLToken>.list)
    case .aclGetToken: .read(ACLReads<ACLToken>.one)
    case .aclGetTokens: .read(ACLReads<ACLToken>.batchRead)
    case .aclUpsertPolicies: ACLWrites.upsert(ACLAdmitter.policy)
    case .aclDeletePolicies: ACLWrites<ACLPolicy>.delete
    case .aclListPolicies: .read(with: .needsCurrentState, ACLReads<ACLPolicy>.list)
    case .aclGetPolicy: .read(ACLReads<ACLPolicy>.one)
    case .aclGetPolicies: .read(ACLReads<ACLPolicy>.batchRead)
    case .aclUpsertRoles: ACLWrites.upsert(ACLAdmitter.role)
    case .aclDeleteRolesByID: ACLWrites<ACLRole>.delete
    case .aclListRoles: .read(with: .needsCurrentState, ACLReads<ACLRole>.list)
    case .aclGetRoleByID, .aclGetRoleByName: .read(ACLReads<ACLRole>.one)
    case .aclGetRolesByID: .read(ACLReads<ACLRole>.batchRead)
    case .aclUpsertAuthMethods: ACLWrites.upsert(ACLAdmitter.authMethod)
    case .aclDeleteAuthMethods: ACLWrites<AuthMethod>.delete
    case .aclListAuthMethods: .read(with: .needsCurrentState, ACLReads<AuthMethod>.list)
    case .aclGetAuthMethod: .read(ACLReads<AuthMethod>.one)
    case .aclGetAuthMethods: .read(ACLReads<AuthMethod>.batchRead)
    case .aclUpsertBindingRules: ACLWrites.upsert(ACLAdmitter.bindingRule)
    case .aclDeleteBindingRules: ACLWrites<BindingRule>.delete
    case .aclListBindingRules: .read(with: .needsCurrentState, ACLReads<BindingRule>.list)
    case .aclGetBindingRule: .read(ACLReads<BindingRule>.one)
    case .aclGetBindingRules: .read(ACLReads<BindingRule>.batchRead)

    // MARK: Volumes
    case .hostVolumeList: .read(of: .allocations, VolumeReads.list)
    case .hostVolumeGet: .read(of: .allocations, VolumeReads.volume)
    case .hostVolumeCreate, .hostVolumeRegister:
      .leader { server, request, effects in
        try server.volumes.store(request, &server.planning, &server.core, &effects)
      }
    case .hostVolumeDelete:
      .leader { server, request, effects in
        try server.volumes.delete(request, &server.planning, &server.core, &effects)
      }
    case .clientHostVolumeCreate: .client(as: .hostVolumeCreate)
    case .clientHostVolumeRegister: .client(as: .hostVolumeRegister)
    case .clientHostVolumeDelete: .client(as: .hostVolumeDelete)
    case .clientHostVolumeWork: .client(as: .hostVolumeWork)
    case .nomaddVolumeBackups: .anyReplica(ReadRow(unsupportedTables: .secrets, prepare: BackupCatalog.list))
    case .nomaddConfigureBackups:
      .leader(needsRootKey: true) { server, request, effects in
        try server.volumeData.configure(request, &server.core, &effects)
      }
    case .nomaddChangeVolume:
      .leader(needsRootKey: true) { server, request, effects in
        try server.volumeData.change(request, &server.core, &effects)
      }
    case .volumeClaimList: .read(of: .allocations, VolumeReads.claims)
    case .volumeClaimDelete: .write(VolumeService.deleteClaim)

    // MARK: CSI
    case .csiVolumeList: .read(of: .allocations, CSIReads.volumes)
    case .csiVolumeGet: .read(.csiVolumes, of: .allocations, CSIReads.volume)
    case .csiPluginList: .read(.csiPlugins, of: .allocations, CSIReads.plugins)
    case .csiPluginGet: .read(.csiPlugins, of: .allocations, CSIReads.plugin)
    case .csiVolumeCreate, .csiVolumeRegister, .csiVolumeDelete, .csiVolumeDeregister, .csiVolumeClaim,
      .csiVolumeUnpublish:
      .leader { server, request, effects in try server.csi.begin(request, &server.core, &effects) }
    case .clientCSICreate: .client(as: .csiCreate)
    case .clientCSIValidate: .client(as: .csiValidate)
    case .clientCSIAttach: .client(as: .csiAttach)
    case .clientCSIDetach: .client(as: .csiDetach)
    case .clientCSIDelete: .client(as: .csiDelete)
    case .clientCSIUnmount: .client(as: .csiUnmount)
    case .csiCreate, .csiValidate, .csiAttach, .csiDetach, .csiDelete, .csiUnmount: .nobody

    // MARK: Images
    case .nomaddPushImage:
      .leader(needsRootKey: true) { server, request, effects in try server.images.push(request, &server.core, &effects)
      }
    case .nomaddUploadImage, .nomaddReadImage:
      .leader { server, request, effects in try server.images.transfer(request, &server.core, &effects) }
    case .nomaddListImages: .leader { server, request, _ in server.images.list(request, &server.core) }
    case .nomaddDeleteImage:
      .leader { server, request, effects in try server.images.delete(request, &server.core, &effects) }
    case .nomaddResolveImage:
      .leader { server, request, effects in try ImageResolution.begin(request, &server.core, &effects) }
    case .clientImageWork: .client(as: .imageWork)

    // MARK: Usage
    case .nomaddJobUsage: .leader { server, request, effects in try UsageReads.job(request, &server.core, &effects) }
    case .nomaddNodeUsage: .leader { server, request, effects in try UsageReads.node(request, &server.core, &effects) }
    case .nomaddTaskUsage: .leader { server, request, effects in try UsageReads.tasks(request, &server.core, &effects) }

    // MARK: Other calls to nodes
    case .clientHostCall: .client(as: .hostCall)

    // MARK: Not served
    case .evalAcknowledge, .evalReject, .evalUpdate, .evalCreate, .evalReblock, .evalReap, .planSubmit, .deploymentReap,
      .jobBatchDeregister, .allocationUpdateDesiredTransition, .keyringUpdate, .agentProfile,
      .unrecognized:
      .nomad
    case .clientServersChanged, .allocationsChecks, .allocationsStats, .allocationsRestart, .allocationsSignal,
      .allocationsCollect, .allocationsCollectAll, .clientCheckCertificate, .hostVolumeWork, .imageWork, .hostCall:
      .nobody
    }
  }
}

extension UnsupportedTables {
  /// The tables that reads of secrets depend on. If they hold data that nomadd does not support, only Nomad servers may
  /// answer.
  static let secrets: UnsupportedTables = [.variables, .other]
}
