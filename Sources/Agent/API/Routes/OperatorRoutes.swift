import ACL
import Base
import HTTP
import Wire

/// What operators ask of the servers: Raft, autopilot, the scheduler's settings and snapshots.
extension APIRequest {
  static let operatorRoutes: [Route] = [
    Route(
      .get, "/v1/operator/quorum", .agent(.agentRead, quorum),
      "Says why there is a leader or none, from this agent's own knowledge (nomadd only)."),
    Route(
      .get, "/v1/operator/raft/configuration", .rpc(.operatorRaftGetConfiguration, raftConfiguration),
      "Shows Raft's configuration.", otherVerbs: APIFailure("", status: 405)),
    Route(
      .delete, "/v1/operator/raft/peer?address", .rpc(.operatorRaftRemovePeerByAddress, removeAddress),
      "Removes the server at an address from it.", otherVerbs: .invalidPath),
    Route(
      .delete, "/v1/operator/raft/peer", .rpc(.operatorRaftRemovePeerByID, removePeer),
      "Removes the server with this `id`."),
    Route(
      .write, "/v1/operator/raft/transfer-leadership", .rpc(.operatorTransferLeadershipToPeer, transferLeadership),
      "Makes another server the leader."),
    Route(refusing: "/v1/operator/raft/*rest", with: .invalidPath),
    Route(
      .get, "/v1/operator/autopilot/health", .rpc(.operatorServerHealth, serverHealth),
      "Shows the health of the servers; 429 if one is unwell.", otherVerbs: .invalidPath),
    Route(
      .get, "/v1/operator/autopilot/configuration", .rpc(.operatorAutopilotGetConfiguration, autopilot),
      "Shows autopilot's settings.", otherVerbs: .invalidPath),
    Route(
      .put, "/v1/operator/autopilot/configuration", .rpc(.operatorAutopilotSetConfiguration, setAutopilot),
      "Changes them."),
    Route(
      .get, "/v1/operator/scheduler/configuration", .rpc(.operatorSchedulerGetConfiguration, scheduler),
      "Shows the scheduler's settings."),
    Route(
      .write, "/v1/operator/scheduler/configuration", .rpc(.operatorSchedulerSetConfiguration, setScheduler),
      "Changes them."),
    Route(.get, "/v1/operator/snapshot", .stream(.operatorSnapshotSave, saveSnapshot), "Sends the whole state."),
    Route(.write, "/v1/operator/snapshot", .stream(.operatorSnapshotRestore, restoreSnapshot), "Replaces it."),
    Route(.get, "/v1/operator/license", .agent(.anyone, license), "Answers 204: no license is needed."),
    Route(refusing: "/v1/operator/license", .put, with: .enterprise),
    Route(refusing: "/v1/operator/utilization", .post, with: .enterprise),
  ]

  private func quorum() throws(APIFailure) -> RouteAction { .call(.quorumReport) }
  private func license() throws(APIFailure) -> RouteAction { .response(HTTPResponse(status: 204)) }

  // MARK: Raft

  private func raftConfiguration() throws(APIFailure) -> RouteAction {
    try read(.whole(Shapes.raftConfiguration, .none))
  }

  private func removeAddress() throws(APIFailure) -> RouteAction {
    guard query.first("id") == nil else { throw APIFailure("Must specify only one of ?id or ?address", status: 400) }
    return try write(.nothing(.none)) { $0.add("Address", query.first("address") ?? "") }
  }

  private func removePeer() throws(APIFailure) -> RouteAction {
    guard let id = query.first("id") else {
      throw APIFailure(
        "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove", status: 400)
    }
    return try write(.nothing(.none)) { $0.add("ID", id) }
  }

  private func transferLeadership() throws(APIFailure) -> RouteAction {
    let ids = query.all("id")
    let addresses = query.all("address")
    if ids.isEmpty, addresses.isEmpty { throw APIFailure("must specify id or address", status: 400) }
    if !ids.isEmpty, !addresses.isEmpty { throw APIFailure("must specify either id or address", status: 400) }
    for (name, values) in [("id", ids), ("address", addresses)] where !values.isEmpty {
      if values.count > 1 { throw APIFailure("must specify only one \(name)", status: 400) }
      if values[0].isEmpty { throw APIFailure("\(name) must be non-empty", status: 400) }
    }
    return try write(.whole(Shapes.transfer, .none)) {
      $0.add("ID", ids.first ?? "")
      $0.add("Address", addresses.first ?? "")
    }
  }

  // MARK: Autopilot

  private func serverHealth() throws(APIFailure) -> RouteAction { try read(.serverHealth) }
  private func autopilot() throws(APIFailure) -> RouteAction { try read(.whole(Shapes.autopilot, .none)) }

  private func setAutopilot() throws(APIFailure) -> RouteAction {
    let check = try checkAndSet()
    let settings: AutopilotSettings
    do throws(APIFailure) {
      settings = try AutopilotSettings(RequestBody(http.body, type: ""))
    } catch {
      throw APIFailure("Error parsing autopilot config: " + error.text, status: 400)
    }
    return try write(.whole(.bool, .none)) {
      $0.add("Datacenter", "")
      $0.add("CAS", check != nil)
      $0.add("Config") { settings.pack(into: &$0, modifyIndex: check ?? 0) }
    }
  }

  /// Returns the value of `cas`; `nil` when the write is unconditional.
  private func checkAndSet() throws(APIFailure) -> UInt64? {
    guard let text = query.first("cas"), !text.isEmpty else { return nil }
    guard let index = UInt64(text) else {
      throw APIFailure(
        "Error parsing cas value: strconv.ParseUint: parsing \(text.goQuoted): invalid syntax", status: 400)
    }
    return index
  }

  private struct AutopilotSettings {
    var cleanup: Bool
    var lastContact: Interval
    var stabilization: Interval
    var maxTrailingLogs: UInt64
    var minQuorum: UInt64
    var zones: Bool
    var noMigration: Bool
    var customUpgrades: Bool
    var createIndex: UInt64

    init(_ body: RequestBody) throws(APIFailure) {
      cleanup = try body.bool("CleanupDeadServers")
      lastContact = try body.duration("LastContactThreshold")
      stabilization = try body.duration("ServerStabilizationTime")
      maxTrailingLogs = try body.unsigned("MaxTrailingLogs")
      minQuorum = try body.unsigned("MinQuorum", goType: "uint")
      zones = try body.bool("EnableRedundancyZones")
      noMigration = try body.bool("DisableUpgradeMigration")
      customUpgrades = try body.bool("EnableCustomUpgrades")
      createIndex = try body.unsigned("CreateIndex")
    }

    func pack(into bytes: inout [UInt8], modifyIndex: UInt64) {
      var map = RPCBody()
      map.add("CleanupDeadServers", cleanup)
      map.add("CreateIndex") { $0.pack(unsigned: createIndex) }
      map.add("DisableUpgradeMigration", noMigration)
      map.add("EnableCustomUpgrades", customUpgrades)
      map.add("EnableRedundancyZones", zones)
      map.add("LastContactThreshold") { $0.pack(lastContact) }
      map.add("MaxTrailingLogs") { $0.pack(unsigned: maxTrailingLogs) }
      map.add("MinQuorum") { $0.pack(unsigned: minQuorum) }
      map.add("ModifyIndex") { $0.pack(unsigned: modifyIndex) }
      map.add("ServerStabilizationTime") { $0.pack(stabilization) }
      bytes.append(contentsOf: map.bytes)
    }
  }

  // MARK: Scheduler configuration

  private func scheduler() throws(APIFailure) -> RouteAction { try read(.whole(Shapes.scheduler, .all)) }

  private func setScheduler() throws(APIFailure) -> RouteAction {
    let check = try checkAndSet()
    let algorithm: String
    let memory: Bool
    let preemption: RequestBody?
    let flags: [(StaticString, Bool)]
    let body: RequestBody
    do throws(APIFailure) {
      body = try RequestBody(http.body, type: "SchedulerConfiguration")
      algorithm = try body.string("SchedulerAlgorithm")
      memory = try body.bool("MemoryOversubscriptionEnabled")
      preemption = try body.structure(
        "PreemptionConfig", type: "SchedulerConfiguration.PreemptionConfig", goType: "api.PreemptionConfig")
      flags = [
        ("SystemSchedulerEnabled", try preemption?.bool("SystemSchedulerEnabled") ?? false),
        ("BatchSchedulerEnabled", try preemption?.bool("BatchSchedulerEnabled") ?? false),
        ("ServiceSchedulerEnabled", try preemption?.bool("ServiceSchedulerEnabled") ?? false),
      ]
    } catch {
      throw APIFailure("Error parsing scheduler config: " + error.text, status: 400)
    }
    guard ["", "binpack", "spread"].contains(algorithm) else {
      throw APIFailure("invalid scheduler algorithm: \(algorithm)", status: 400)
    }
    return try write(.whole(Shapes.schedulerChange, .index)) {
      $0.add("CAS", check != nil)
      $0.add("Config") { bytes in
        var map = RPCBody()
        map.add("SchedulerAlgorithm", algorithm)
        map.add("MemoryOversubscriptionEnabled", memory)
        map.add("PreemptionConfig") {
          var inner = RPCBody()
          for (name, value) in flags { inner.add(name, value) }
          preemption?.addOthers(than: flags.map(\.0.description), spellings: ["SysBatchSchedulerEnabled"], to: &inner)
          $0.append(contentsOf: inner.bytes)
        }
        body.addOthers(
          than: [
            "SchedulerAlgorithm", "MemoryOversubscriptionEnabled", "PreemptionConfig", "CreateIndex", "ModifyIndex",
          ], spellings: ["NodeLimitForFeasibilityChecks", "PauseEvalBroker", "RejectJobRegistration"], to: &map)
        map.add("CreateIndex") { $0.pack(unsigned: 0) }
        map.add("ModifyIndex") { $0.pack(unsigned: check ?? 0) }
        bytes.append(contentsOf: map.bytes)
      }
    }
  }

  // MARK: Snapshot

  private func saveSnapshot() throws(APIFailure) -> RouteAction { try stream(.snapshot) }

  private func restoreSnapshot() throws(APIFailure) -> RouteAction {
    var body = RPCBody()
    body.addWrite(try parameters())
    var input: [UInt8] = []
    StreamPiece.encode(whole: http.body, into: &input)
    return .call(.stream(APIStream(method: method, request: body.bytes, input: input, form: .acknowledgement)))
  }
}
