import Base
import HTTP
import Wire

/// Namespaces and node pools.
extension APIRequest {
  static let namespaceRoutes: [Route] = [
    Route(.get, "/v1/namespaces", .rpc(.namespaceListNamespaces, namespaces), "Lists namespaces."),
    Route(.write, "/v1/namespace", .rpc(.namespaceUpsertNamespaces, setNamespace), "Creates or changes a namespace."),
    Route(refusing: "/v1/namespace/", with: APIFailure("Missing Namespace Name", status: 400)),
    Route(.get, "/v1/namespace/:name", .rpc(.namespaceGetNamespace, showNamespace), "Shows a namespace."),
    Route(.write, "/v1/namespace/:name", .rpc(.namespaceUpsertNamespaces, setNamespace), "Creates or changes it."),
    Route(.delete, "/v1/namespace/:name", .rpc(.namespaceDeleteNamespaces, deleteNamespace), "Deletes it."),
  ]

  static let nodePoolRoutes: [Route] = [
    Route(.get, "/v1/node/pools", .rpc(.nodePoolList, nodePools), "Lists node pools."),
    Route(.write, "/v1/node/pools", .rpc(.nodePoolUpsertNodePools, setNodePool), "Creates or changes a pool."),
    Route(.get, "/v1/node/pool/:name", .rpc(.nodePoolGetNodePool, nodePool), "Shows a pool."),
    Route(.write, "/v1/node/pool/:name", .rpc(.nodePoolUpsertNodePools, setNodePool), "Creates or changes it."),
    Route(.delete, "/v1/node/pool/:name", .rpc(.nodePoolDeleteNodePools, deleteNodePool), "Deletes it."),
    Route(.get, "/v1/node/pool/:name/nodes", .rpc(.nodePoolListNodes, poolNodes), "Lists its nodes."),
    Route(.get, "/v1/node/pool/:name/jobs", .rpc(.nodePoolListJobs, poolJobs), "Lists its jobs."),
    Route(refusing: "/v1/node/pool/*rest", with: APIFailure("node pool not found", status: 404)),
  ]

  private var name: String { self["name"] }

  private func namespaces() throws(APIFailure) -> RouteAction { try list("Namespaces", of: Shapes.namespace) }

  private func showNamespace() throws(APIFailure) -> RouteAction {
    try read(.member("Namespace", Shapes.namespace, .all, missing: "Namespace not found")) { $0.add("Name", name) }
  }

  private func deleteNamespace() throws(APIFailure) -> RouteAction {
    try write(.nothing(.index)) { $0.add("Namespaces", [name]) }
  }

  private func setNamespace() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "Namespace")
    let named = try body.string("Name")
    if !name.isEmpty, !named.isEmpty, named != name {
      throw APIFailure("Namespace name does not match request path", status: 400)
    }
    let namespace = try Self.namespace(name.isEmpty ? named : name, body)
    return try write(.nothing(.index)) { $0.add("Namespaces", [namespace]) }
  }

  private static func namespace(_ name: String, _ body: RequestBody) throws(APIFailure) -> JSONValue {
    let choice: RequestBody.Layout = ["Allowed": .texts, "Default": .text, "Denied": .texts]
    let capabilities: RequestBody.Layout = [
      "DisabledNetworkModes": .texts, "DisabledTaskDrivers": .texts, "EnabledNetworkModes": .texts,
      "EnabledTaskDrivers": .texts,
    ]
    return try body.completed(
      [
        "Capabilities": try body.record("Capabilities", capabilities),
        "ConsulConfiguration": try body.record("ConsulConfiguration", choice), "CreateIndex": 0,
        "Description": .string(try body.string("Description")), "Hash": nil,
        "Meta": JSONValue(map: try body.strings("Meta")), "ModifyIndex": 0, "Name": .string(name),
        "NodePoolConfiguration": try body.record("NodePoolConfiguration", choice),
        "Quota": .string(try body.string("Quota")), "VaultConfiguration": try body.record("VaultConfiguration", choice),
      ], optional: ["OptionalExtraClaims": .map, "RequiredExtraClaims": .map])
  }

  // MARK: Node pools

  private func nodePools() throws(APIFailure) -> RouteAction { try list("NodePools", of: Shapes.nodePool) }

  private func nodePool() throws(APIFailure) -> RouteAction {
    try read(.member("NodePool", Shapes.nodePool, .all, missing: "node pool not found")) { $0.add("Name", name) }
  }

  private func deleteNodePool() throws(APIFailure) -> RouteAction {
    try write(.nothing(.index)) { $0.add("Names", [name]) }
  }

  private func refusePrefix() throws(APIFailure) {
    guard try parameters().prefix.isEmpty else { throw APIFailure("prefix argument not allowed", status: 400) }
  }

  private func poolNodes() throws(APIFailure) -> RouteAction {
    try refusePrefix()
    return try nodes(inPool: name)
  }

  private func poolJobs() throws(APIFailure) -> RouteAction {
    try refusePrefix()
    let hasMeta = try flag("meta")
    return try list("Jobs", of: Shapes.jobStub) {
      $0.add("Name", name)
      $0.add("Fields", ["Meta": .bool(hasMeta)] as JSONValue)
    }
  }

  private func setNodePool() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "NodePool")
    let named = try body.string("Name")
    if !name.isEmpty, named != name { throw APIFailure("Node pool name does not match request path", status: 400) }
    // The CLI sends a duration string and responses use nanoseconds, so accept both.
    var lifetime = body.any("NodeIdentityTTL").integer
    if lifetime == nil { lifetime = try body.duration("NodeIdentityTTL").nanoseconds }
    let scheduler = try body.record(
      "SchedulerConfiguration", ["MemoryOversubscriptionEnabled": .flag, "SchedulerAlgorithm": .text])
    let pool = try body.completed([
      "CreateIndex": 0, "Description": .string(try body.string("Description")), "Hash": nil,
      "Meta": JSONValue(map: try body.strings("Meta")), "ModifyIndex": 0, "Name": .string(named),
      "NodeIdentityTTL": .integer(lifetime ?? 0), "SchedulerConfiguration": scheduler,
    ])
    return try write(.nothing(.index)) { $0.add("NodePools", [pool]) }
  }
}
