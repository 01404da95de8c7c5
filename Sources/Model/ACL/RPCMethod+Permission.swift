import Wire

extension RPCMethod {
  /// The permission that this method requires. A method without one does not compile. Servers check it before any
  /// handler runs; `docs/reference/rpc.md` lists it.
  public var permission: Permission {
    switch self {
    case .statusPing, .statusLeader, .statusPeers, .statusRaftStats, .statusHasNodeConnection, .statusVersion,
      .regionList, .keyringListPublic, .keyringGetConfiguration:
      .anyone

    // Between servers, and from servers to clients.
    case .evalDequeue, .evalAcknowledge, .evalReject, .evalUpdate, .evalCreate, .evalReblock, .evalReap, .planSubmit,
      .deploymentReap, .keyringGet, .nomaddBootstrap, .nomaddCheckState, .nomaddUseJoinToken, .clientServersChanged,
      .clientHostVolumeCreate, .clientHostVolumeRegister, .clientHostVolumeDelete, .clientCheckCertificate,
      .hostVolumeWork, .clientHostVolumeWork, .imageWork, .clientImageWork, .hostCall, .clientHostCall, .unrecognized:
      .server
    case .csiCreate, .csiValidate, .csiAttach, .csiDetach, .csiDelete, .csiUnmount,
      .clientCSICreate, .clientCSIValidate, .clientCSIAttach, .clientCSIDetach, .clientCSIDelete, .clientCSIUnmount:
      .server

    // From clients.
    case .nodeRegister: .registration
    case .nodeUpdateStatus, .nodeGetClientAllocations, .nodeUpdateAllocation, .nodeEmitEvents, .nodeDeriveVaultToken,
      .nodeDeriveSIToken, .allocationGetAllocations, .allocationSignIdentities, .serviceRegistrationUpsert:
      .node

    // Nodes and agents.
    case .statusMembers, .nodeList, .nodeGetAllocations, .nodeMetaRead, .nodeIdentityGet, .clientStatsStats:
      .level(.read, on: .node)
    // A client monitors its own drain, and looks up the address of the node from which a disk migrates.
    case .nodeGetNode, .nomaddNetworkMembers: .anyOf([.level(.read, on: .node), .node])
    case .nodeUpdateEligibility, .nodeEvaluate, .nodeDeregister, .nodeBatchDeregister, .nodeMetaApply,
      .nodeIdentityRenew, .clientAllocationsCollectAll, .allocationsCollectAll, .aclCreateClientIntroductionToken:
      .level(.write, on: .node)
    case .nodeUpdateDrain: .anyOf([.level(.write, on: .node), .ownNode(.node)])
    case .agentHost, .agentMonitor: .level(.read, on: .agent)
    case .agentProfile: .level(.write, on: .agent)
    case .nodePoolList: .filtered
    case .nodePoolGetNodePool, .nodePoolListJobs: .nodePool(.read)
    case .nodePoolListNodes: .allOf([.nodePool(.read), .level(.read, on: .node)])
    case .nodePoolUpsertNodePools: .nodePool(.write, of: .content)
    case .nodePoolDeleteNodePools: .nodePool(.delete, of: .content)

    // Operators.
    case .operatorAutopilotGetConfiguration, .operatorSchedulerGetConfiguration, .operatorServerHealth,
      .operatorUpgradeCheckVault:
      .level(.read, on: .operator)
    case .operatorAutopilotSetConfiguration, .operatorSchedulerSetConfiguration: .level(.write, on: .operator)
    case .operatorSnapshotSave: .operation(.snapshotSave)
    case .keyringList: .operation(.keyringRead)
    case .keyringRotate: .operation(.keyringRotate)
    case .keyringDelete: .operation(.keyringDelete)
    case .operatorRaftGetConfiguration, .operatorRaftRemovePeerByAddress, .operatorRaftRemovePeerByID,
      .operatorTransferLeadershipToPeer, .operatorSnapshotRestore, .systemGarbageCollect, .systemReconcileJobSummaries,
      .keyringUpdate, .namespaceGetNamespaces, .namespaceUpsertNamespaces, .namespaceDeleteNamespaces, .evalDelete,
      .jobBatchDeregister, .allocationUpdateDesiredTransition:
      .management
    case .namespaceListNamespaces, .searchPrefixSearch, .searchFuzzySearch, .eventStream, .hostVolumeList: .filtered
    case .nomaddOverview: .filtered
    case .nomaddTimeline: .filtered
    case .nomaddShareTimeline: .server
    // Taking a backup can delete the oldest one, so the right to save snapshots is not enough.
    case .nomaddBackup, .nomaddConfigureBackups: .management
    // A reboot pauses jobs of all namespaces, and its record names them.
    case .nomaddReboot, .nomaddRebootStatus: .management
    case .nomaddBackupStatus: .server
    case .namespaceGetNamespace: .namespace(.all, of: .namespace)

    // Jobs.
    case .jobList: .namespace([.listJobs])
    case .jobGetJob, .jobGetJobVersions, .jobGetJobSubmission, .jobSummary, .jobStatuses,
      .jobGetActions, .jobEvaluations, .jobDeployments, .jobLatestDeployment, .jobGetServiceRegistrations,
      .allocationList, .evalList, .evalCount, .deploymentList:
      .namespace([.readJob])
    case .jobAllocations: .anyOf([.namespace([.readJob]), .node])
    case .jobValidate: .namespace([.readJob], of: .content)
    case .jobRegister: .namespace([.submitJob, .registerJob], of: .content)
    case .jobPlan: .namespace([.submitJob, .planJob], of: .content)
    case .jobDeregister: .namespace([.submitJob, .deregisterJob, .purgeJob])
    case .jobEvaluate: .namespace([.submitJob, .evaluateJob])
    case .jobRevert: .namespace([.submitJob, .revertJob])
    case .jobStable: .namespace([.submitJob, .stableJob])
    case .jobTagVersion: .namespace([.submitJob, .tagJobVersion])
    case .jobDispatch: .namespace([.dispatchJob])
    case .periodicForce: .namespace([.submitJob, .dispatchJob, .forcePeriodicJob])
    case .jobScale: .namespace([.submitJob, .scaleJob])
    case .nomaddPlanRestart, .nomaddJobRisks: .namespace([.readJob])
    // With these rights, `job restart -reschedule` replaces the same allocations one by one.
    case .nomaddRestartJob, .nomaddSpreadJob: .allOf([.namespace([.allocLifecycle]), .namespace([.readJob])])
    case .jobScaleStatus: .namespace([.readJob, .readJobScaling])
    case .scalingListPolicies:
      .anyOf([.namespace([.listScalingPolicies]), .allOf([.namespace([.listJobs]), .namespace([.readJob])])])
    case .scalingGetPolicy:
      .anyOf([.namespace([.readScalingPolicy]), .allOf([.namespace([.listJobs]), .namespace([.readJob])])])

    // Pushed images.
    case .nomaddPushImage, .nomaddUploadImage, .nomaddResolveImage: .namespace([.submitJob, .registerJob])
    case .nomaddListImages: .namespace([.readJob, .submitJob, .registerJob])
    case .nomaddDeleteImage: .namespace([.submitJob])
    case .nomaddReadImage: .node

    // Evaluations and deployments.
    case .evalGetEval, .evalAllocations: .namespace([.readJob], of: .evaluation)
    case .deploymentGetDeployment, .deploymentAllocations: .namespace([.readJob], of: .deployment)
    case .deploymentPromote: .namespace([.submitJob, .promoteDeployment], of: .deployment)
    case .deploymentPause: .namespace([.submitJob, .pauseDeployment], of: .deployment)
    case .deploymentUnblock: .namespace([.submitJob, .unblockDeployment], of: .deployment)
    case .deploymentFail: .namespace([.submitJob, .failDeployment], of: .deployment)
    case .deploymentSetAllocationHealth: .namespace([.submitJob, .setAllocHealthDeployment], of: .deployment)

    // Allocations.
    case .allocationGetAllocation: .anyOf([.namespace([.readJob], of: .allocation), .node])
    case .nomaddJobUsage, .nomaddTaskUsage: .namespace([.readJob])
    case .nomaddNodeUsage: .level(.read, on: .node)
    case .allocationGetServiceRegistrations, .clientAllocationsChecks, .allocationsChecks, .clientAllocationsStats,
      .allocationsStats:
      .namespace([.readJob], of: .allocation)
    case .allocationStop, .clientAllocationsRestart, .allocationsRestart, .clientAllocationsSignal, .allocationsSignal:
      .namespace([.allocLifecycle], of: .allocation)
    case .clientAllocationsCollect, .allocationsCollect: .namespace([.submitJob, .gcAllocation], of: .allocation)
    case .fileSystemList, .fileSystemStat, .fileSystemStream: .namespace([.readFs], of: .allocation)
    case .fileSystemLogs: .namespace([.readLogs, .readFs], of: .allocation)
    case .nomaddSearchLogs: .namespace([.readLogs, .readFs])
    case .allocationsExec: .namespace([.allocExec], of: .allocation)

    // Services, variables and volumes.
    case .serviceRegistrationList, .serviceRegistrationGetService:
      .anyOf([.namespace([.readJob]), .signedIdentity, .allNamespaces])
    case .serviceRegistrationDeleteByID:
      .anyOf([.namespace([.submitJob, .deleteServiceRegistration]), .ownNode(.service)])
    case .variablesList, .variablesRead, .variablesApply, .variablesRenewLock: .variables
    case .hostVolumeGet, .volumeClaimList, .nomaddVolumeBackups: .namespace([.hostVolumeRead])
    // Some actions need more, which the handler checks.
    case .nomaddChangeVolume: .namespace([.hostVolumeCreate])
    case .hostVolumeCreate: .namespace([.hostVolumeCreate], of: .content)
    case .hostVolumeRegister: .namespace([.hostVolumeRegister], of: .content)
    case .hostVolumeDelete, .volumeClaimDelete: .namespace([.hostVolumeDelete])
    case .csiVolumeList: .namespace([.listJobs, .csiListVolume, .csiReadVolume, .csiMountVolume])
    case .csiVolumeGet: .namespace([.readJob, .csiReadVolume, .csiMountVolume])
    case .csiVolumeCreate, .csiVolumeRegister:
      .allOf([.namespace([.csiWriteVolume], of: .content), .level(.read, on: .plugin)])
    case .csiVolumeDelete: .allOf([.namespace([.csiWriteVolume]), .level(.read, on: .plugin)])
    case .csiVolumeDeregister: .namespace([.csiWriteVolume])
    case .csiVolumeClaim: .node
    // The handler lets a node release only its own claims.
    case .csiVolumeUnpublish: .anyOf([Self.csiVolumeDelete.permission, .node])
    case .csiPluginGet: .level(.read, on: .plugin)
    case .csiPluginList: .level(.list, on: .plugin)

    // ACLs.
    case .aclBootstrap, .aclResolveToken, .aclLogin, .aclExchangeOneTimeToken, .aclListAuthMethods: .anyone
    case .aclOIDCAuthURL, .aclOIDCCompleteAuth: .anyone
    case .aclWhoAmI, .aclListPolicies, .aclGetPolicy, .aclGetPolicies, .aclGetClaimPolicies, .aclGetToken,
      .aclUpsertOneTimeToken, .aclListRoles, .aclGetRoleByID, .aclGetRoleByName, .aclGetRolesByID:
      .filtered
    case .aclUpsertPolicies, .aclDeletePolicies, .aclUpsertTokens, .aclDeleteTokens, .aclListTokens, .aclGetTokens,
      .aclExpireOneTimeTokens, .aclUpsertRoles, .aclDeleteRolesByID, .aclUpsertAuthMethods, .aclDeleteAuthMethods,
      .aclGetAuthMethod, .aclGetAuthMethods, .aclUpsertBindingRules, .aclDeleteBindingRules, .aclListBindingRules,
      .aclGetBindingRule, .aclGetBindingRules:
      .management
    }
  }

  /// Who may call this method while ACLs are off.
  public var audience: Audience {
    switch self {
    // No token guards these calls between servers, which reveal keys, make tokens or change a client's disk.
    case .keyringGet, .nomaddUseJoinToken, .clientHostVolumeCreate, .clientHostVolumeRegister, .clientHostVolumeDelete,
      .clientHostVolumeWork, .clientImageWork, .clientHostCall:
      .servers
    case .clientCSICreate, .clientCSIValidate, .clientCSIAttach, .clientCSIDetach, .clientCSIDelete, .clientCSIUnmount:
      .servers
    case .nomaddReadImage, .csiVolumeUnpublish: .members
    case .operatorRaftGetConfiguration: .anyone
    // The ACL management methods only respond that ACLs are disabled, so anyone may call them.
    default: permission == .management && service == .acl ? .anyone : permission.audience
    }
  }
}
