import ACL
import Base
import JSON
import Wire

extension RPCMethod {
  /// Whether requests for this method are written to the audit log. Every method that needs more than read access is
  /// audited unless it is listed here, so a new write cannot be forgotten. Agents' status reports are not audited.
  public var isAudited: Bool {
    switch self {
    case .nodeUpdateStatus, .statusPing: false
    case .aclBootstrap, .aclLogin, .aclOIDCCompleteAuth, .aclUpsertOneTimeToken, .aclExchangeOneTimeToken: true
    // These methods are privileged, but change nothing. A renewal only keeps a lock whose acquisition is recorded.
    case .jobPlan, .variablesList, .variablesRead, .variablesRenewLock, .namespaceGetNamespaces, .agentProfile,
      .operatorRaftGetConfiguration, .operatorSnapshotSave, .aclListTokens, .aclGetTokens, .aclGetAuthMethod,
      .aclGetAuthMethods, .aclListBindingRules, .aclGetBindingRule, .aclGetBindingRules, .nomaddRebootStatus:
      false
    // The push is recorded, and fixes the content of its chunks.
    case .nomaddUploadImage: false
    case .csiVolumeUnpublish: true
    default: permission.audience != .anyone
    }
  }

  /// Whether a method that nomadd does not know, and forwards to a Nomad leader, may be a user's write.
  public static func isAudited(unrecognized name: String) -> Bool {
    RPCService(ofMethod: name).hasUserWrites && !name.contains(".Get") && !name.contains(".List")
  }

  /// Maps each label of `AuditEntry.object` to the dotted path of its value in the request. The paths are those that
  /// the handler reads, so that a caller cannot have one object logged while changing another. If a label appears
  /// twice, the later path wins where it has a value.
  fileprivate var auditedFields: KeyValuePairs<String, String> {
    switch self {
    case .jobRegister: ["namespace": "Job.Namespace", "job": "Job.ID"]
    case .jobDeregister: ["namespace": "Namespace", "job": "JobID", "purge": "Purge"]
    case .jobRevert, .jobStable: ["namespace": "Namespace", "job": "JobID", "version": "JobVersion"]
    case .jobTagVersion: ["namespace": "Namespace", "job": "JobID", "tag": "Name"]
    case .jobScale: ["namespace": "Namespace", "job": "JobID", "group": "Target.Group", "count": "Count"]
    case .jobEvaluate, .jobDispatch, .periodicForce, .nomaddRestartJob: ["namespace": "Namespace", "job": "JobID"]
    case .evalDelete: ["evaluation": "EvalIDs"]
    case .deploymentPause: ["deployment": "DeploymentID", "pause": "Pause"]
    case .deploymentPromote, .deploymentUnblock, .deploymentFail, .deploymentSetAllocationHealth:
      ["deployment": "DeploymentID"]
    case .allocationStop, .clientAllocationsCollect, .allocationsCollect: ["allocation": "AllocID"]
    case .clientAllocationsRestart, .allocationsRestart: ["allocation": "AllocID", "task": "TaskName"]
    case .clientAllocationsSignal, .allocationsSignal: ["allocation": "AllocID", "task": "Task", "signal": "Signal"]
    case .allocationsExec: ["allocation": "AllocID", "task": "Task", "job_action": "Action"]
    case .nodeUpdateEligibility: ["node": "NodeID", "eligibility": "Eligibility"]
    case .nodeUpdateDrain: ["node": "NodeID", "deadline": "DrainStrategy.Deadline"]
    case .nodeEvaluate, .nodeDeregister, .nodeMetaApply, .nodeIdentityRenew: ["node": "NodeID"]
    case .clientAllocationsCollectAll, .allocationsCollectAll: ["node": "NodeID", "copy": "NomaddFormerCopy"]
    case .nomaddReboot: ["node": "NodeID", "all": "All", "dry_run": "DryRun", "cancel": "Cancel"]
    case .nomaddSpreadJob: ["namespace": "Namespace", "job": "JobID"]
    case .nodeBatchDeregister: ["node": "NodeIDs"]
    case .nodePoolUpsertNodePools: ["node_pool": "NodePools.Name"]
    case .nodePoolDeleteNodePools: ["node_pool": "Names"]
    case .namespaceUpsertNamespaces: ["namespace": "Namespaces.Name"]
    case .namespaceDeleteNamespaces: ["namespace": "Namespaces"]
    case .serviceRegistrationDeleteByID: ["namespace": "Namespace", "service": "ID"]
    case .variablesApply:
      ["namespace": "Namespace", "namespace": "Var.Namespace", "variable": "Var.Path", "operation": "Op"]
    case .hostVolumeCreate, .hostVolumeRegister:
      ["namespace": "Namespace", "namespace": "Volume.Namespace", "volume": "Volume.ID", "name": "Volume.Name"]
    case .hostVolumeDelete: ["namespace": "Namespace", "volume": "VolumeID"]
    case .csiVolumeCreate, .csiVolumeRegister:
      ["namespace": "Namespace", "namespace": "Volumes.Namespace", "volume": "Volumes.ID"]
    case .csiVolumeDelete, .csiVolumeDeregister: ["namespace": "Namespace", "volume": "VolumeIDs"]
    case .csiVolumeUnpublish: ["namespace": "Namespace", "volume": "VolumeID", "node": "Claim.NodeID"]
    case .nomaddChangeVolume:
      ["namespace": "Namespace", "volume": "VolumeID", "operation": "Action", "node": "NodeID", "name": "Name"]
    case .nomaddResolveImage: ["namespace": "Namespace", "image": "Image"]
    case .nomaddPushImage, .nomaddDeleteImage: ["namespace": "Namespace", "image": "Name"]
    case .volumeClaimDelete: ["namespace": "Namespace", "claim": "ClaimID"]
    case .operatorRaftRemovePeerByAddress, .operatorRaftRemovePeerByID, .operatorTransferLeadershipToPeer:
      ["server": "ID", "server_address": "Address"]
    case .operatorAutopilotSetConfiguration, .operatorSchedulerSetConfiguration: ["cas": "CAS"]
    case .keyringDelete: ["key": "KeyID"]
    case .aclUpsertTokens: ["token": "Tokens.Name", "accessor": "Tokens.AccessorID"]
    case .aclDeleteTokens: ["accessor": "AccessorIDs"]
    case .aclUpsertPolicies: ["policy": "Policies.Name"]
    case .aclDeletePolicies: ["policy": "Names"]
    case .aclUpsertRoles: ["role": "ACLRoles.Name"]
    case .aclDeleteRolesByID: ["role": "ACLRoleIDs"]
    case .aclUpsertAuthMethods: ["auth_method": "AuthMethods.Name"]
    case .aclDeleteAuthMethods: ["auth_method": "Names"]
    case .aclUpsertBindingRules: ["auth_method": "ACLBindingRules.AuthMethod"]
    case .aclDeleteBindingRules: ["binding_rule": "ACLBindingRuleIDs"]
    case .aclLogin, .aclOIDCCompleteAuth: ["auth_method": "AuthMethodName"]
    case .aclCreateClientIntroductionToken: ["node_name": "NodeName", "node_pool": "NodePool"]
    default: [:]
    }
  }

  /// Like `auditedFields`, for values that only the reply has, such as the IDs of created objects.
  var auditedResults: KeyValuePairs<String, String> {
    switch self {
    case .jobDispatch: ["dispatched": "DispatchedJobID"]
    case .hostVolumeCreate, .hostVolumeRegister: ["volume": "Volume.ID"]
    case .aclBootstrap, .aclUpsertTokens:
      [
        "accessor": "Tokens.AccessorID", "type": "Tokens.Type", "policies": "Tokens.Policies",
        "roles": "Tokens.Roles.Name",
      ]
    case .aclLogin, .aclOIDCCompleteAuth: ["token": "ACLToken.Name", "accessor": "ACLToken.AccessorID"]
    case .aclExchangeOneTimeToken: ["token": "Token.Name", "accessor": "Token.AccessorID"]
    case .aclUpsertBindingRules: ["binding_rule": "ACLBindingRules.ID"]
    default: [:]
    }
  }
}

extension AuditEntry {
  /// Fills `object` from the encoded request. The region is recorded too if it differs from `ownRegion`.
  public mutating func describe(request body: RawSpan, ownRegion: String) {
    guard let method else { return }
    for (label, path) in method.auditedFields {
      let values = body.values(at: path)
      setObjectField(label, values: values.isEmpty && path == "Namespace" ? ["default"] : values)
    }
    // A job's action runs the command that the job defines, whatever else the request names.
    let runsCommand = object["job_action"].map { BuiltInAction(name: $0.string ?? "")?.isCopy == true } ?? true
    if method == .allocationsExec, runsCommand, let word = body.values(at: "Cmd").first?.string {
      // Arguments can be passwords, even when they were joined to the program's name, or a URL took its place.
      setObjectField("program", String(word.prefix(256).prefix { !$0.isWhitespace && $0 != "=" && $0 != ":" }))
    }
    if let region = body.values(at: "Region").first?.string, region != ownRegion { setObjectField("region", region) }
  }
}

extension RawSpan {
  /// The maximum number of list elements that an entry records.
  private static var listedMax: Int { 16 }
  /// How much of a string is decoded, which is more than an entry records.
  private static var textBytesMax: Int { 32 << 10 }

  /// The strings, numbers and booleans at a dotted path in this MessagePack value, without empty strings. Where the
  /// path crosses a list, it is followed into the first `listedMax` elements. An empty path selects the value itself.
  /// Decoding errors are ignored, since the handler will reject such a request.
  func values(at path: String) -> [JSONValue] {
    var found: [JSONValue] = []
    try? collect(path.split(separator: ".")[...], at: 0, isElement: false, isInJob: false, into: &found)
    return found
  }

  private func collect(
    _ path: ArraySlice<Substring>, at offset: Int, isElement: Bool, isInJob: Bool, into found: inout [JSONValue]
  ) throws(WireError) {
    var reader = MessagePackReader(self, at: offset)
    switch try reader.peekKind() {
    case .array:
      guard !isElement else { return }
      let count = try reader.readArrayHeader()
      for _ in 0..<Swift.min(count, Self.listedMax) where found.count < Self.listedMax {
        try collect(path, at: reader.offset, isElement: true, isInJob: isInJob, into: &found)
        try reader.skip()
      }
      if count > Self.listedMax { found.append(.string("and \(count - Self.listedMax) more")) }
    case .map:
      guard let key = path.first, let start = try offsetOfMember(String(key), at: offset, ignoresCase: isInJob) else {
        return
      }
      try collect(path.dropFirst(), at: start, isElement: false, isInJob: isInJob || key == "Job", into: &found)
    default:
      if path.isEmpty, let value = scalar(at: offset), value != "" { found.append(value) }
    }
  }

  /// Finds a key as the request decoders do: the last duplicate wins. Only within a job does a key match
  /// case-insensitively, and only if there is no exact match.
  private func offsetOfMember(_ name: String, at offset: Int, ignoresCase: Bool) throws(WireError) -> Int? {
    var reader = MessagePackReader(self, at: offset)
    var exact: Int?
    var similar: Int?
    for _ in 0..<(try reader.readMapHeader()) {
      let bytes = try reader.readRaw()
      let start = reader.offset
      if try reader.readNil() { continue }
      try reader.skip()
      guard bytes.byteCount == name.utf8.count else { continue }
      let key = bytes.text()
      if key == name { exact = start } else if ignoresCase, key.equalsIgnoringCase(name) { similar = start }
    }
    return exact ?? similar
  }

  private func scalar(at offset: Int) -> JSONValue? {
    var reader = MessagePackReader(self, at: offset)
    switch try? reader.peekKind() {
    case .raw?:
      guard let length = try? reader.readRawHeader(), length <= reader.remaining else { return nil }
      return .string(extracting(reader.offset..<reader.offset + Swift.min(length, Self.textBytesMax)).text())
    case .bool?: return (try? reader.readBool()).map(JSONValue.bool)
    case .integer?: return (try? reader.readInt64()).map(JSONValue.integer)
    default: return nil
    }
  }
}
