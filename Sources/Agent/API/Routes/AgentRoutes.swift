import ACL
import Base
import HTTP
import Wire
import Workload

/// Endpoints about the receiving agent. Most of them work without a leader.
extension APIRequest {
  static let agentRoutes: [Route] = [
    Route(.get, "/v1/agent/self", .agent(.agentRead, agentSelf), "Shows the configuration and statistics."),
    Route(
      .get, "/v1/agent/health", .agent(.anyone, health),
      "Answers 500 if the client is unhealthy, or if the server lacks a leader or its vote."),
    Route(
      .get, "/v1/metrics", .agent(.anyone, metrics),
      "Shows the metrics, as JSON or for Prometheus. Callers with a public address need agent:read.",
      fromInternet: .agentRead),
    Route(.get, "/v1/agent/host", .rpc(.agentHost, host), "Describes the host of an agent."),
    Route(.get, "/v1/agent/monitor", .stream(.agentMonitor, monitor), "Follows the log of an agent."),
    Route(.get, "/v1/agent/members", .rpc(.statusMembers, members), "Lists the servers of all regions."),
    Route(.write, "/v1/agent/reload", .agent(.agentWrite, reload), "Reads the configuration again, like SIGHUP."),
    Route(.write, "/v1/agent/leave", .agent(.agentWrite, leave), "Leaves the cluster and stops (nomadd only)."),
    Route(
      .write, "/v1/agent/join", .agent(.agentWrite, join), "Joins the servers at `address`.", on: .server,
      remedyWithoutLeader: "list its servers in retry_join and restart this one"),
    Route(
      .write, "/v1/agent/force-leave", .agent(.agentWrite, forceLeave), "Marks a failed server as left.", on: .server),
    Route(
      .write, "/v1/agent/bootstrap", .agent(.agentWrite, bootstrap),
      "Forms the first quorum without the servers that do not answer (nomadd only).", on: .server,
      remedyWithoutLeader: "start the missing servers, or remove them from retry_join and restart the others"),
    Route(
      .write, "/v1/agent/detach", .agent(.agentWrite, detach), "Detaches this region from another one (nomadd only).",
      on: .server),
    Route(
      .write, "/v1/agent/test-alert", .agent(.agentWrite, testAlert),
      "Makes a server send a test notification, and answers with the outcome (nomadd only)."),
    Route(.get, "/v1/agent/servers", .agent(.agentRead, servers), "Lists the servers of a client.", on: .client),
    Route(.write, "/v1/agent/servers", .agent(.agentWrite, setServers), "Replaces that list.", on: .client),
    Route(
      [.get, .write], "/v1/agent/keyring/list", .agent(.agentWrite, listKeys), "Lists the gossip keys.", on: .server,
      audience: .anyone),
    Route(.write, "/v1/agent/keyring/install", .agent(.agentWrite, installKey), "Adds a gossip key.", on: .server),
    Route(.write, "/v1/agent/keyring/use", .agent(.agentWrite, useKey), "Encrypts with a gossip key.", on: .server),
    Route(.write, "/v1/agent/keyring/remove", .agent(.agentWrite, removeKey), "Removes a gossip key.", on: .server),
    Route(refusing: "/v1/agent/keyring/*rest", with: .notFound),
    Route(
      .get, "/v1/agent/schedulers/config", .agent(.agentRead, schedulers),
      "Shows the scheduler workers' settings, which are fixed.", on: .server),
    Route(
      .write, "/v1/agent/schedulers/config", .agent(.agentWrite, refuseWorkerRequest),
      "Answers 501: these settings cannot be changed.", on: .server),
    Route(
      .get, "/v1/agent/schedulers", .agent(.agentRead, refuseWorkerRequest), "Fails: there are no workers.", on: .server
    ),
    Route(refusing: "/v1/agent/pprof/", with: .invalidPath),
    Route(.any, "/v1/agent/pprof/:name", .agent(.agentWrite, profile), "Answers 404: there are no Go profiles."),
  ]
}

extension Permission {
  static let agentRead = Permission.level(.read, on: .agent)
  static let agentWrite = Permission.level(.write, on: .agent)
}

extension APIRequest {
  private func agentSelf() throws(APIFailure) -> RouteAction { .call(.agentSelf) }
  private func reload() throws(APIFailure) -> RouteAction { .call(.reload) }
  private func testAlert() throws(APIFailure) -> RouteAction { .call(.testAlert) }
  private func bootstrap() throws(APIFailure) -> RouteAction { .call(.bootstrap) }
  private func servers() throws(APIFailure) -> RouteAction { .call(.servers) }
  private func members() throws(APIFailure) -> RouteAction { try read(.whole(MemberList.shape, .none)) }

  private func leave() throws(APIFailure) -> RouteAction {
    .call(.leave(isForced: try booleanOption("force", "force"), isDryRun: try booleanOption("dry_run", "dry_run")))
  }

  private func join() throws(APIFailure) -> RouteAction {
    let addresses = query.all("address")
    if addresses.isEmpty { throw APIFailure("missing address to join", status: 400) }
    // An address that fails is logged, and a join token is a secret.
    if addresses.contains(where: { $0.hasPrefix("nj1.") }) {
      throw APIFailure("this is a join token, not an address; run `nomadd join` with it on the new host", status: 400)
    }
    return .call(.join(addresses))
  }

  private func detach() throws(APIFailure) -> RouteAction {
    if text("from").isEmpty { throw APIFailure("missing region to detach from: ?from=<name>", status: 400) }
    return .call(.detach(region: text("from"), undo: try booleanOption("undo", "undo")))
  }

  private func schedulers() throws(APIFailure) -> RouteAction {
    .json([
      "enabled_schedulers": ["service", "batch", "system", "sysbatch", "_core"], "num_schedulers": 1,
      "server_id": .string("\(settings.name).\(settings.region)"),
    ])
  }

  private func refuseWorkerRequest() throws(APIFailure) -> RouteAction {
    throw APIFailure(
      "nomadd runs a single planner on the leader and has no scheduler workers to list or change", status: 501)
  }

  private func forceLeave() throws(APIFailure) -> RouteAction {
    guard let node = query.first("node"), !node.isEmpty else {
      throw APIFailure("missing node to force leave", status: 400)
    }
    var prune = false
    if let text = query.first("prune") {
      guard let flag = text.isEmpty ? true : Bool(word: text) else {
        throw APIFailure("invalid prune value", status: 400)
      }
      prune = flag
    }
    return .call(.forceLeave(node: node, prune: prune))
  }

  private func setServers() throws(APIFailure) -> RouteAction {
    let addresses = query.all("address")
    if addresses.isEmpty { throw APIFailure("missing server address", status: 400) }
    return .call(.setServers(addresses))
  }

  private func metrics() throws(APIFailure) -> RouteAction {
    let isPrometheus = query.first("format") == "prometheus"
    if isPrometheus, !settings.prometheus { throw APIFailure("Prometheus is not enabled", status: 415) }
    return .call(.metrics(prometheus: isPrometheus))
  }

  private func health() throws(APIFailure) -> RouteAction {
    let parameters = try parameters()
    let types = query.all("type")
    let wantsServer = types.isEmpty ? settings.isServer : types.contains("server")
    let wantsClient = types.isEmpty ? settings.isClient : types.contains("client")
    let isForAutoscaling = !query.all("autoscaling").isEmpty
    let checks = APIHealthQuery(
      server: wantsServer && settings.isServer, client: wantsClient && settings.isClient,
      region: parameters.region, allowStale: parameters.allowStale || isForAutoscaling,
      isForAutoscaling: isForAutoscaling)
    let projection = Projection.health(server: wantsServer, client: wantsClient)
    // Checks for roles that this agent does not have need no call.
    guard checks.server || checks.client else {
      return RouteAction(action: .answer(.health(HealthAnswer())), projection: projection)
    }
    return .call(.health(checks), projection)
  }

  private func host() throws(APIFailure) -> RouteAction {
    try requireDebugging()
    try settings.rejectCrossOrigin(http)
    var request = AgentRequest()
    request.nodeID = text("node_id")
    request.serverID = text("server_id")
    if request.nodeID.isEmpty, request.serverID.isEmpty { return .call(.host, .whole(.any, .none)) }
    guard request.nodeID.isEmpty || request.serverID.isEmpty else {
      throw APIFailure("Can only forward to either client node or server", status: 400)
    }
    return try read(.whole(.any, .none), request, ofNode: request.nodeID.isEmpty ? nil : request.nodeID)
  }

  private func monitor() throws(APIFailure) -> RouteAction {
    var request = MonitorRequest()
    request.logLevel = text("log_level").isEmpty ? "info" : text("log_level")
    guard request.level != nil else { throw APIFailure("Unknown log level: \(request.logLevel)", status: 400) }
    request.isJSON = try booleanOption("log_json", "log json")
    request.isPlain = try booleanOption("plain", "plain")
    request.nodeID = text("node_id")
    request.serverID = text("server_id")
    guard request.nodeID.isEmpty || request.serverID.isEmpty else {
      throw APIFailure("Cannot target node and server simultaneously", status: 400)
    }
    var parameters = try parameters()
    if request.nodeID.isEmpty, request.serverID.isEmpty {
      parameters.region = settings.region
      if !settings.isServer { request.nodeID = ownNode ?? "" }
    }
    let headers = [HTTPHeader("Content-Type", request.isPlain ? "text/plain" : "application/json")]
    return try stream(.body(headers, .verbatim), request, with: parameters)
  }

  /// Requires `enable_debug`, unless ACLs are enabled and the caller's token decides.
  private func requireDebugging() throws(APIFailure) {
    guard settings.enableDebug || settings.hasACLs else { throw .forbidden(.unexplained) }
  }

  private func booleanOption(_ parameter: String, _ name: String) throws(APIFailure) -> Bool {
    try flag(parameter, "Unknown option for \(name)", status: 400)
  }

  // MARK: Keyring, profiles

  private func listKeys() throws(APIFailure) -> RouteAction {
    try settings.rejectCrossOrigin(http)
    return .call(.keyring(.list))
  }

  private func installKey() throws(APIFailure) -> RouteAction { .call(.keyring(.install(try postedKey()))) }
  private func useKey() throws(APIFailure) -> RouteAction { .call(.keyring(.use(try postedKey()))) }
  private func removeKey() throws(APIFailure) -> RouteAction { .call(.keyring(.remove(try postedKey()))) }

  private struct KeyringRequest: Record {
    var key: [UInt8] = []

    mutating func declare(_ field: inout Fields) { field("Key", &key) }
  }

  private func postedKey() throws(APIFailure) -> [UInt8] {
    do { return try posted(KeyringRequest.self).key } catch { throw APIFailure(error.text, status: 500) }
  }

  /// There are no Go profiles here; `operator debug` records the failure and continues.
  private func profile() throws(APIFailure) -> RouteAction {
    try requireDebugging()
    throw APIFailure("Pprof profile not found profile: \(self["name"])", status: 404)
  }
}
