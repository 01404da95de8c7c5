import Base
import HTTP
import Wire

extension Route {
  // MARK: Status, regions, system, search, metrics

  func status() throws(APIFailure) -> RouteAction? {
    switch segments.dropFirst().first {
    case "leader" where segments.count == 2:
      try require(.get)
      return try read("Status.Leader", .whole(.string, .none))
    case "peers" where segments.count == 2:
      try require(.get)
      return try read("Status.Peers", .whole(Shapes.texts, .none))
    default: return nil
    }
  }

  func regions() throws(APIFailure) -> RouteAction {
    try require(.get)
    // Any server of any region answers this from gossip: never forwarded.
    var body = RPCBody()
    var parameters = try parameters()
    parameters.region = settings.region
    parameters.allowStale = true
    body.addQuery(parameters)
    return .call(
      .rpc(APIRPC(method: "Region.List", body: body.bytes, region: settings.region, allowStale: true)),
      .whole(Shapes.texts, .none))
  }

  func system() throws(APIFailure) -> RouteAction? {
    switch segments {
    case ["system", "gc"]:
      try require(.put)
      return try read("System.GarbageCollect", .nothing(.none))
    case ["system", "reconcile", "summaries"]:
      try require(.put)
      return try read("System.ReconcileJobSummaries", .nothing(.none))
    default: return nil
    }
  }

  func search() throws(APIFailure) -> RouteAction? {
    let isFuzzy = segments == ["search", "fuzzy"]
    guard isFuzzy || segments == ["search"] else { return nil }
    try requireWrite()
    let body = try RequestBody(request.body, type: isFuzzy ? "FuzzySearchRequest" : "SearchRequest")
    let context = try body.string("Context")
    let text = try body.string(isFuzzy ? "Text" : "Prefix")
    var parameters = try parameters()
    var rpc = RPCBody()
    if isFuzzy { rpc.add("Text", text) } else { parameters.prefix = text }
    rpc.add("Context", context)
    rpc.addQuery(parameters)
    return .call(
      .rpc(
        APIRPC(
          method: isFuzzy ? "Search.FuzzySearch" : "Search.PrefixSearch", body: rpc.bytes,
          region: parameters.region, allowStale: parameters.allowStale)),
      .whole(Shapes.search, .all))
  }

  func metrics() throws(APIFailure) -> RouteAction {
    try require(.get)
    let isPrometheus = request.query.first("format") == "prometheus"
    if isPrometheus, !settings.prometheus { throw APIFailure("Prometheus is not enabled", status: 415) }
    return .call(.metrics(prometheus: isPrometheus))
  }

  func eventStream() throws(APIFailure) -> RouteAction {
    try require(.get)
    var index: UInt64 = 0
    if let text = request.query.first("index"), !text.isEmpty {
      guard let value = UInt64(text) else {
        throw APIFailure(
          "Unable to parse index: strconv.Atoi: parsing \(text.goQuoted): invalid syntax", status: 400)
      }
      index = value
    }
    var topics: [APIEventStream.Topic] = []
    for text in request.query.all("topic") {
      let parts = text.split(separator: ":", omittingEmptySubsequences: false)
      guard parts.count <= 2 else {
        throw APIFailure(
          "Invalid topic query: error parsing topics: Invalid key value pair for topic, topic: \(text)", status: 400)
      }
      topics.append(APIEventStream.Topic(name: String(parts[0]), key: parts.count == 2 ? String(parts[1]) : "*"))
    }
    if topics.isEmpty { topics = [APIEventStream.Topic(name: "*", key: "*")] }
    let region = request.query.first("region") ?? ""
    return .call(
      .eventStream(
        APIEventStream(
          topics: topics, index: index, namespace: request.query.first("namespace") ?? "default",
          region: region.isEmpty ? settings.region : region, token: QueryParameters.token(of: request))))
  }

  // MARK: Nodes

  func nodes(inPool pool: String? = nil) throws(APIFailure) -> RouteAction {
    try require(.get)
    let resources: Bool
    let system: Bool
    do throws(APIFailure) {
      resources = try flag("resources")
      system = try flag("os")
    } catch {
      throw APIFailure("Failed to parse node list fields: " + error.text, status: 400)
    }
    return try list(pool == nil ? "Node.List" : "NodePool.ListNodes", "Nodes", of: Shapes.nodeStub) {
      if let pool { $0.add("Name", pool) }
      guard resources || system else { return }
      $0.add("Fields") {
        $0.packMapHeader(system ? 2 : 1)
        $0.pack("Resources" as StaticString)
        $0.pack(resources)
        if system {
          $0.pack("OS" as StaticString)
          $0.pack(true)
        }
      }
    }
  }

  func node() throws(APIFailure) -> RouteAction {
    if segments[1] == "pools" || segments[1] == "pool", let plan = try nodePool() { return plan }
    // The operation is taken from the end, as in Nomad, so that an ID may contain anything.
    let id = segments.dropFirst().dropLast(segments.count > 2 ? 1 : 0).joined(separator: "/")
    switch segments.count > 2 ? segments.last : nil {
    case "evaluate": return try nodeWrite("Node.Evaluate", id)
    case "purge": return try nodeWrite("Node.Deregister", id)
    case "eligibility": return try eligibility(id)
    case "drain": return try drain(id)
    case "allocations":
      try require(.get)
      return try read("Node.GetAllocs", .member("Allocs", .rows(Shapes.embeddedAllocation), .all, missing: nil)) {
        $0.add("NodeID", id)
        $0.add("SecretID", "")
      }
    default:
      try require(.get)
      let id = segments.dropFirst().joined(separator: "/")
      if id.isEmpty { throw APIFailure("missing node ID") }
      return try read("Node.GetNode", .member("Node", Shapes.node, .all, missing: "node not found")) {
        $0.add("NodeID", id)
        $0.add("SecretID", "")
      }
    }
  }

  private func nodeWrite(_ method: String, _ id: String) throws(APIFailure) -> RouteAction {
    try requireWrite()
    return try write(method, .whole(Shapes.nodeUpdate, .index)) { $0.add("NodeID", id) }
  }

  private func eligibility(_ id: String) throws(APIFailure) -> RouteAction {
    try requireWrite()
    let body = try RequestBody(request.body, type: "NodeUpdateEligibilityRequest")
    let eligibility = try body.string("Eligibility")
    let named = try body.string("NodeID")
    return try write("Node.UpdateEligibility", .whole(Shapes.nodeChange, .index)) {
      $0.add("NodeID", named.isEmpty ? id : named)
      $0.add("Eligibility", eligibility)
      $0.addNil("NodeEvent")
      $0.add("UpdatedAt") { $0.pack(signed: 0) }
    }
  }

  private func drain(_ id: String) throws(APIFailure) -> RouteAction {
    try requireWrite()
    let body = try RequestBody(request.body, type: "NodeUpdateDrainRequest")
    let specification = try body.structure("DrainSpec", type: "DrainSpec.DrainSpec", goType: "api.DrainSpec")
    let deadline = try specification?.integer("Deadline", goType: "time.Duration") ?? 0
    let ignoresSystemJobs = try specification?.bool("IgnoreSystemJobs") ?? false
    let marksEligible = try body.bool("MarkEligible")
    let meta = try body.strings("Meta")
    let named = try body.string("NodeID")
    return try write("Node.UpdateDrain", .whole(Shapes.nodeChange, .index)) {
      $0.add("NodeID", named.isEmpty ? id : named)
      $0.add("DrainStrategy") {
        guard specification != nil else { return $0.packNil() }
        $0.packMapHeader(4)
        $0.pack("Deadline" as StaticString)
        $0.pack(signed: deadline)
        $0.pack("ForceDeadline" as StaticString)
        $0.pack(GoTime.zero)
        $0.pack("IgnoreSystemJobs" as StaticString)
        $0.pack(ignoresSystemJobs)
        $0.pack("StartedAt" as StaticString)
        $0.pack(GoTime.zero)
      }
      $0.add("MarkEligible", marksEligible)
      $0.addNil("NodeEvent")
      $0.add("UpdatedAt") { $0.pack(signed: 0) }
      $0.add("Meta") {
        guard let meta else { return $0.packNil() }
        $0.packMapHeader(meta.count)
        for entry in meta {
          $0.pack(entry.key)
          $0.pack(entry.value)
        }
      }
    }
  }
}
