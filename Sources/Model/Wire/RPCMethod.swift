import Base

/// Every RPC this project serves, calls or relays, with its `Service.Method` text. Anything else becomes
/// `unrecognized`; the name in the request is then kept as the bytes the peer sent.
public enum RPCMethod: String, CaseIterable, Sendable {
  case unrecognized = ""

  case statusPing = "Status.Ping"
  case statusLeader = "Status.Leader"
  case statusPeers = "Status.Peers"
  case statusRaftStats = "Status.RaftStats"
  case statusMembers = "Status.Members"
  case statusHasNodeConnection = "Status.HasNodeConn"
  case statusVersion = "Status.Version"

  case nodeRegister = "Node.Register"
  case nodeUpdateStatus = "Node.UpdateStatus"
  case nodeGetClientAllocations = "Node.GetClientAllocs"
  case nodeGetNode = "Node.GetNode"
  case nodeGetAllocations = "Node.GetAllocs"
  case nodeList = "Node.List"
  case nodeUpdateDrain = "Node.UpdateDrain"
  case nodeUpdateEligibility = "Node.UpdateEligibility"
  case nodeEvaluate = "Node.Evaluate"
  case nodeDeregister = "Node.Deregister"
  case nodeBatchDeregister = "Node.BatchDeregister"
  case nodeUpdateAllocation = "Node.UpdateAlloc"
  case nodeEmitEvents = "Node.EmitEvents"
  case nodeDeriveVaultToken = "Node.DeriveVaultToken"
  case nodeDeriveSIToken = "Node.DeriveSIToken"

  case evalDequeue = "Eval.Dequeue"
  case evalAcknowledge = "Eval.Ack"
  case evalReject = "Eval.Nack"
  case evalUpdate = "Eval.Update"
  case evalCreate = "Eval.Create"
  case evalReblock = "Eval.Reblock"
  case evalReap = "Eval.Reap"
  case evalList = "Eval.List"
  case evalCount = "Eval.Count"
  case evalDelete = "Eval.Delete"
  case evalGetEval = "Eval.GetEval"
  case evalAllocations = "Eval.Allocations"
  case planSubmit = "Plan.Submit"

  case regionList = "Region.List"
  case operatorRaftGetConfiguration = "Operator.RaftGetConfiguration"
  case operatorRaftRemovePeerByAddress = "Operator.RaftRemovePeerByAddress"
  case operatorRaftRemovePeerByID = "Operator.RaftRemovePeerByID"
  case operatorAutopilotGetConfiguration = "Operator.AutopilotGetConfiguration"
  case operatorAutopilotSetConfiguration = "Operator.AutopilotSetConfiguration"
  case operatorServerHealth = "Operator.ServerHealth"
  case operatorSchedulerGetConfiguration = "Operator.SchedulerGetConfiguration"
  case operatorSchedulerSetConfiguration = "Operator.SchedulerSetConfiguration"
  case operatorTransferLeadershipToPeer = "Operator.TransferLeadershipToPeer"
  case operatorUpgradeCheckVault = "Operator.UpgradeCheckVaultWorkloadIdentity"
  case systemGarbageCollect = "System.GarbageCollect"
  case systemReconcileJobSummaries = "System.ReconcileJobSummaries"

  case namespaceListNamespaces = "Namespace.ListNamespaces"
  case namespaceGetNamespace = "Namespace.GetNamespace"
  case namespaceGetNamespaces = "Namespace.GetNamespaces"
  case namespaceUpsertNamespaces = "Namespace.UpsertNamespaces"
  case namespaceDeleteNamespaces = "Namespace.DeleteNamespaces"
  case nodePoolList = "NodePool.List"
  case nodePoolListNodes = "NodePool.ListNodes"
  case nodePoolListJobs = "NodePool.ListJobs"
  case nodePoolGetNodePool = "NodePool.GetNodePool"
  case nodePoolUpsertNodePools = "NodePool.UpsertNodePools"
  case nodePoolDeleteNodePools = "NodePool.DeleteNodePools"
  case searchPrefixSearch = "Search.PrefixSearch"
  case searchFuzzySearch = "Search.FuzzySearch"
  case jobList = "Job.List"
  case jobGetJob = "Job.GetJob"
  case jobGetJobVersions = "Job.GetJobVersions"
  case jobGetJobSubmission = "Job.GetJobSubmission"
  case jobTagVersion = "Job.TagVersion"
  case jobRegister = "Job.Register"
  case jobValidate = "Job.Validate"
  case jobPlan = "Job.Plan"
  case jobDeregister = "Job.Deregister"
  case jobEvaluate = "Job.Evaluate"
  case jobRevert = "Job.Revert"
  case jobScale = "Job.Scale"
  case jobScaleStatus = "Job.ScaleStatus"
  case jobStable = "Job.Stable"
  case jobDispatch = "Job.Dispatch"
  case jobSummary = "Job.Summary"
  case jobAllocations = "Job.Allocations"
  case jobStatuses = "Job.Statuses"
  case jobGetActions = "Job.GetActions"
  case jobEvaluations = "Job.Evaluations"
  case jobDeployments = "Job.Deployments"
  case jobLatestDeployment = "Job.LatestDeployment"
  case jobBatchDeregister = "Job.BatchDeregister"
  case jobGetServiceRegistrations = "Job.GetServiceRegistrations"
  case periodicForce = "Periodic.Force"
  case allocationList = "Alloc.List"
  case allocationGetAllocation = "Alloc.GetAlloc"
  case allocationGetAllocations = "Alloc.GetAllocs"
  case allocationStop = "Alloc.Stop"
  case allocationUpdateDesiredTransition = "Alloc.UpdateDesiredTransition"
  case allocationSignIdentities = "Alloc.SignIdentities"
  case allocationGetServiceRegistrations = "Alloc.GetServiceRegistrations"
  case deploymentList = "Deployment.List"
  case deploymentGetDeployment = "Deployment.GetDeployment"
  case deploymentAllocations = "Deployment.Allocations"
  case deploymentPromote = "Deployment.Promote"
  case deploymentPause = "Deployment.Pause"
  case deploymentUnblock = "Deployment.Unblock"
  case deploymentFail = "Deployment.Fail"
  case deploymentSetAllocationHealth = "Deployment.SetAllocHealth"
  case deploymentReap = "Deployment.Reap"
  case scalingListPolicies = "Scaling.ListPolicies"
  case scalingGetPolicy = "Scaling.GetPolicy"
  case serviceRegistrationUpsert = "ServiceRegistration.Upsert"
  case serviceRegistrationDeleteByID = "ServiceRegistration.DeleteByID"
  case serviceRegistrationList = "ServiceRegistration.List"
  case serviceRegistrationGetService = "ServiceRegistration.GetService"
  case variablesList = "Variables.List"
  case variablesRead = "Variables.Read"
  case variablesApply = "Variables.Apply"
  case variablesRenewLock = "Variables.RenewLock"
  case csiVolumeList = "CSIVolume.List"
  case csiVolumeGet = "CSIVolume.Get"
  case csiVolumeCreate = "CSIVolume.Create"
  case csiVolumeRegister = "CSIVolume.Register"
  case csiVolumeDelete = "CSIVolume.Delete"
  case csiVolumeDeregister = "CSIVolume.Deregister"
  case csiVolumeClaim = "CSIVolume.Claim"
  case csiVolumeUnpublish = "CSIVolume.Unpublish"
  case csiPluginList = "CSIPlugin.List"
  case csiPluginGet = "CSIPlugin.Get"
  case clientCSICreate = "ClientCSI.ControllerCreateVolume"
  case clientCSIValidate = "ClientCSI.ControllerValidateVolume"
  case clientCSIAttach = "ClientCSI.ControllerAttachVolume"
  case clientCSIDetach = "ClientCSI.ControllerDetachVolume"
  case clientCSIDelete = "ClientCSI.ControllerDeleteVolume"
  case clientCSIUnmount = "ClientCSI.NodeDetachVolume"
  case csiCreate = "CSI.ControllerCreateVolume"
  case csiValidate = "CSI.ControllerValidateVolume"
  case csiAttach = "CSI.ControllerAttachVolume"
  case csiDetach = "CSI.ControllerDetachVolume"
  case csiDelete = "CSI.ControllerDeleteVolume"
  case csiUnmount = "CSI.NodeDetachVolume"
  case hostVolumeList = "HostVolume.List"
  case hostVolumeGet = "HostVolume.Get"
  case hostVolumeCreate = "HostVolume.Create"
  case hostVolumeRegister = "HostVolume.Register"
  case hostVolumeDelete = "HostVolume.Delete"
  case clientHostVolumeCreate = "ClientHostVolume.Create"
  case clientHostVolumeRegister = "ClientHostVolume.Register"
  case clientHostVolumeDelete = "ClientHostVolume.Delete"
  case volumeClaimList = "TaskGroupHostVolumeClaim.List"
  case volumeClaimDelete = "TaskGroupHostVolumeClaim.Delete"

  case aclBootstrap = "ACL.Bootstrap"
  case aclResolveToken = "ACL.ResolveToken"
  case aclWhoAmI = "ACL.WhoAmI"
  case aclLogin = "ACL.Login"
  case aclOIDCAuthURL = "ACL.OIDCAuthURL"
  case aclOIDCCompleteAuth = "ACL.OIDCCompleteAuth"
  case aclCreateClientIntroductionToken = "ACL.CreateClientIntroductionToken"
  case aclUpsertPolicies = "ACL.UpsertPolicies"
  case aclDeletePolicies = "ACL.DeletePolicies"
  case aclListPolicies = "ACL.ListPolicies"
  case aclGetPolicy = "ACL.GetPolicy"
  case aclGetPolicies = "ACL.GetPolicies"
  case aclGetClaimPolicies = "ACL.GetClaimPolicies"
  case aclUpsertTokens = "ACL.UpsertTokens"
  case aclDeleteTokens = "ACL.DeleteTokens"
  case aclListTokens = "ACL.ListTokens"
  case aclGetToken = "ACL.GetToken"
  case aclGetTokens = "ACL.GetTokens"
  case aclUpsertOneTimeToken = "ACL.UpsertOneTimeToken"
  case aclExchangeOneTimeToken = "ACL.ExchangeOneTimeToken"
  case aclExpireOneTimeTokens = "ACL.ExpireOneTimeTokens"
  case aclUpsertRoles = "ACL.UpsertRoles"
  case aclDeleteRolesByID = "ACL.DeleteRolesByID"
  case aclListRoles = "ACL.ListRoles"
  case aclGetRoleByID = "ACL.GetRoleByID"
  case aclGetRoleByName = "ACL.GetRoleByName"
  case aclGetRolesByID = "ACL.GetRolesByID"
  case aclUpsertAuthMethods = "ACL.UpsertAuthMethods"
  case aclDeleteAuthMethods = "ACL.DeleteAuthMethods"
  case aclListAuthMethods = "ACL.ListAuthMethods"
  case aclGetAuthMethod = "ACL.GetAuthMethod"
  case aclGetAuthMethods = "ACL.GetAuthMethods"
  case aclUpsertBindingRules = "ACL.UpsertBindingRules"
  case aclDeleteBindingRules = "ACL.DeleteBindingRules"
  case aclListBindingRules = "ACL.ListBindingRules"
  case aclGetBindingRule = "ACL.GetBindingRule"
  case aclGetBindingRules = "ACL.GetBindingRules"

  case keyringGet = "Keyring.Get"
  case keyringList = "Keyring.List"
  case keyringListPublic = "Keyring.ListPublic"
  case keyringGetConfiguration = "Keyring.GetConfig"
  case keyringRotate = "Keyring.Rotate"
  case keyringUpdate = "Keyring.Update"
  case keyringDelete = "Keyring.Delete"
  case nodeIdentityGet = "NodeIdentity.Get"
  case nodeIdentityRenew = "NodeIdentity.Renew"

  case agentHost = "Agent.Host"
  case agentProfile = "Agent.Profile"
  case agentMonitor = "Agent.Monitor"
  case clientStatsStats = "ClientStats.Stats"
  case nodeMetaRead = "NodeMeta.Read"
  case nodeMetaApply = "NodeMeta.Apply"
  case clientAllocationsCollect = "ClientAllocations.GarbageCollect"
  case clientAllocationsCollectAll = "ClientAllocations.GarbageCollectAll"
  case allocationsCollect = "Allocations.GarbageCollect"
  case allocationsCollectAll = "Allocations.GarbageCollectAll"
  case fileSystemLogs = "FileSystem.Logs"
  case fileSystemStream = "FileSystem.Stream"
  case fileSystemList = "FileSystem.List"
  case fileSystemStat = "FileSystem.Stat"
  case clientAllocationsChecks = "ClientAllocations.Checks"
  case clientAllocationsStats = "ClientAllocations.Stats"
  case clientAllocationsRestart = "ClientAllocations.Restart"
  case clientAllocationsSignal = "ClientAllocations.Signal"
  /// The methods that a server calls on a client to serve the `ClientAllocations` methods above.
  case allocationsChecks = "Allocations.Checks"
  case allocationsStats = "Allocations.Stats"
  case allocationsRestart = "Allocations.Restart"
  case allocationsSignal = "Allocations.Signal"
  case allocationsExec = "Allocations.Exec"
  case eventStream = "Event.Stream"
  case operatorSnapshotSave = "Operator.SnapshotSave"
  case operatorSnapshotRestore = "Operator.SnapshotRestore"

  /// A nomadd extension: a server notifies a nomadd client, over the client's own session, that the server list has
  /// changed.
  case clientServersChanged = "Client.ServersChanged"
  /// A nomadd extension: a server asks a client, over the client's own session, to check whether the cluster's CA has
  /// changed.
  case clientCheckCertificate = "Client.CheckCertificate"

  /// A nomadd extension: nomadd servers agree on the first Raft configuration.
  case nomaddBootstrap = "Nomadd.Bootstrap"
  case nomaddCheckState = "Nomadd.CheckState"
  case nomaddUseJoinToken = "Nomadd.UseJoinToken"
  /// A nomadd extension: what needs attention in the region.
  case nomaddOverview = "Nomadd.Overview"
  /// A nomadd extension: a page of a search in a job's present and past logs.
  case nomaddSearchLogs = "Nomadd.SearchLogs"
  /// A nomadd extension: what has happened in the region, and the exchange of that between servers.
  case nomaddTimeline = "Nomadd.Timeline"
  case nomaddShareTimeline = "Nomadd.ShareTimeline"
  /// A nomadd extension: an operator requests a backup, and servers exchange their backup status.
  case nomaddBackup = "Nomadd.Backup"
  case nomaddBackupStatus = "Nomadd.BackupStatus"
  /// A nomadd extension: the dry run of a job's rolling restart, and the restart itself.
  case nomaddPlanRestart = "Nomadd.PlanRestart"
  case nomaddRestartJob = "Nomadd.RestartJob"
  /// A nomadd extension: what a revert or a scaling of a job would endanger.
  case nomaddJobRisks = "Nomadd.JobRisks"
  /// A nomadd extension: reboots of hosts, and one step in moving a job's instances apart.
  case nomaddReboot = "Nomadd.Reboot"
  case nomaddRebootStatus = "Nomadd.RebootStatus"
  case nomaddSpreadJob = "Nomadd.SpreadJob"
  /// A nomadd extension: the nodes of the private network.
  case nomaddNetworkMembers = "Nomadd.NetworkMembers"
  /// A nomadd extension: backups, moves and restores of volumes, and the leader's calls to clients for them.
  case nomaddConfigureBackups = "Nomadd.ConfigureBackups"
  case nomaddVolumeBackups = "Nomadd.VolumeBackups"
  case nomaddChangeVolume = "Nomadd.ChangeVolume"
  case hostVolumeWork = "HostVolume.Work"
  case clientHostVolumeWork = "ClientHostVolume.Work"
  /// A nomadd extension: pushed images, and the leader's calls to clients for them.
  case nomaddPushImage = "Nomadd.PushImage"
  case nomaddUploadImage = "Nomadd.UploadImage"
  case nomaddReadImage = "Nomadd.ReadImage"
  case nomaddListImages = "Nomadd.ListImages"
  case nomaddDeleteImage = "Nomadd.DeleteImage"
  case nomaddResolveImage = "Nomadd.ResolveImage"
  case imageWork = "Image.Work"
  case clientImageWork = "ClientImage.Work"
  /// A nomadd extension: every `NodeCall` that has no method of its own.
  case hostCall = "Host.Call"
  case clientHostCall = "ClientHost.Call"
  /// A nomadd extension: the usage that nodes have recorded of a job and of themselves, and their tasks' latest sample.
  case nomaddJobUsage = "Nomadd.JobUsage"
  case nomaddNodeUsage = "Nomadd.NodeUsage"
  case nomaddTaskUsage = "Nomadd.TaskUsage"

  /// The `Service.Method` text.
  public var name: String { rawValue }

  /// Looks up a name by its bytes; `.unrecognized` if it is not in the list.
  public init(_ name: RawSpan) {
    self = RPCMethodTable.shared.find(name)
  }

  /// True if the list contains a method of this service. Selects between Go's two error texts for unknown names.
  public static func hasService(_ service: RawSpan) -> Bool {
    for method in allCases {
      let name = method.name.utf8
      guard name.count > service.byteCount, service.byteCount > 0 else { continue }
      let prefix = Array(name.prefix(service.byteCount + 1))
      if prefix.last == UInt8(ascii: "."), prefix.bytes(0..<service.byteCount).equals(service) { return true }
    }
    return false
  }
}

/// An open-addressed table over the method names, so that dispatch costs one hash and one comparison.
private struct RPCMethodTable: Sendable {
  static let shared = RPCMethodTable()
  private static let slotCount = 512

  /// Indexes into `methods`. Index 0 is `unrecognized`, and marks an empty slot.
  private var slots = [UInt16](repeating: 0, count: Self.slotCount)
  private var names: [[UInt8]] = []
  private let methods = RPCMethod.allCases

  init() {
    for (index, method) in methods.enumerated() {
      let name = Array(method.name.utf8)
      names.append(name)
      guard index > 0 else { continue }
      var slot = Self.hash(name.bytes)
      while slots[slot] != 0 { slot = (slot + 1) % Self.slotCount }
      slots[slot] = UInt16(index)
    }
  }

  func find(_ name: RawSpan) -> RPCMethod {
    var slot = Self.hash(name)
    while slots[slot] != 0 {
      let index = Int(slots[slot])
      let candidate = names[index]
      if candidate.bytes.equals(name) { return methods[index] }
      slot = (slot + 1) % Self.slotCount
    }
    return .unrecognized
  }

  /// The first slot to probe: the 32-bit FNV-1a hash of up to 64 bytes, folded to the table's size.
  private static func hash(_ bytes: RawSpan) -> Int {
    var value: UInt32 = 2_166_136_261
    for offset in 0..<min(bytes.byteCount, 64) { value = (value ^ UInt32(bytes.byte(at: offset))) &* 16_777_619 }
    return Int((value ^ value >> 16) % UInt32(slotCount))
  }
}
