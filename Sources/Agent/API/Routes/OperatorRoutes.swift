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
    let configuration: JSONValue
    do throws(APIFailure) {
      let body = try RequestBody(http.body, type: "")
      configuration = [
        "CleanupDeadServers": .bool(try body.bool("CleanupDeadServers")),
        "LastContactThreshold": .integer(try body.duration("LastContactThreshold").nanoseconds),
        "ServerStabilizationTime": .integer(try body.duration("ServerStabilizationTime").nanoseconds),
        "MaxTrailingLogs": .unsigned(try body.unsigned("MaxTrailingLogs")),
        "MinQuorum": .unsigned(try body.unsigned("MinQuorum", goType: "uint")),
        "EnableRedundancyZones": .bool(try body.bool("EnableRedundancyZones")),
        "DisableUpgradeMigration": .bool(try body.bool("DisableUpgradeMigration")),
        "EnableCustomUpgrades": .bool(try body.bool("EnableCustomUpgrades")),
        "CreateIndex": .unsigned(try body.unsigned("CreateIndex")), "ModifyIndex": .unsigned(check ?? 0),
      ]
    } catch {
      throw APIFailure("Error parsing autopilot config: " + error.text, status: 400)
    }
    return try write(.whole(.bool, .none)) {
      $0.add("Datacenter", "")
      $0.add("CAS", check != nil)
      $0.add("Config", configuration)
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

  // MARK: Scheduler configuration

  private func scheduler() throws(APIFailure) -> RouteAction { try read(.whole(Shapes.scheduler, .all)) }

  private func setScheduler() throws(APIFailure) -> RouteAction {
    let check = try checkAndSet()
    let algorithm: String
    let configuration: JSONValue
    do throws(APIFailure) {
      let body = try RequestBody(http.body, type: "SchedulerConfiguration")
      algorithm = try body.string("SchedulerAlgorithm")
      let memory = try body.bool("MemoryOversubscriptionEnabled")
      let preemption = try body.structure(
        "PreemptionConfig", type: "SchedulerConfiguration.PreemptionConfig", goType: "api.PreemptionConfig")
      var flags = JSONObject()
      for name in ["SystemSchedulerEnabled", "BatchSchedulerEnabled", "ServiceSchedulerEnabled"] {
        flags[name] = .bool(try preemption?.bool(name) ?? false)
      }
      configuration = body.addingSimpleMembers(
        to: [
          "SchedulerAlgorithm": .string(algorithm), "MemoryOversubscriptionEnabled": .bool(memory),
          "PreemptionConfig": preemption?.addingSimpleMembers(to: flags, spellings: ["SysBatchSchedulerEnabled"])
            ?? .object(flags),
          "CreateIndex": 0, "ModifyIndex": .unsigned(check ?? 0),
        ], spellings: ["NodeLimitForFeasibilityChecks", "PauseEvalBroker", "RejectJobRegistration"])
    } catch {
      throw APIFailure("Error parsing scheduler config: " + error.text, status: 400)
    }
    guard ["", "binpack", "spread"].contains(algorithm) else {
      throw APIFailure("invalid scheduler algorithm: \(algorithm)", status: 400)
    }
    return try write(.whole(Shapes.schedulerChange, .index)) {
      $0.add("CAS", check != nil)
      $0.add("Config", configuration)
    }
  }

  // MARK: Snapshot

  private func saveSnapshot() throws(APIFailure) -> RouteAction { try stream(.snapshot) }

  private func restoreSnapshot() throws(APIFailure) -> RouteAction {
    let request = try writeRequest { _ in }
    var input: [UInt8] = []
    StreamPiece.encode(whole: http.body, into: &input)
    return .call(.stream(APIStream(method: method, request: request, input: input, form: .acknowledgement)))
  }
}
