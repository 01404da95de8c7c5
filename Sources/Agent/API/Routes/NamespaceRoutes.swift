import Base
import HTTP
import Wire
import Workload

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

  private func namespaces() throws(APIFailure) -> RouteAction { try list(.namespaces, of: Shapes.namespace) }

  private func showNamespace() throws(APIFailure) -> RouteAction {
    try read(.member(.namespace, Shapes.namespace, .all, missing: "Namespace not found"), EncodedFields(.name, name))
  }

  private func deleteNamespace() throws(APIFailure) -> RouteAction {
    try write(.nothing(.index), EncodedFields(.namespaceNames, [name]))
  }

  private func setNamespace() throws(APIFailure) -> RouteAction {
    var namespace: Namespace = try postedKeepingUnknown()
    if namespace.name.isEmpty { namespace.name = name }
    guard name.isEmpty || namespace.name == name else {
      throw APIFailure("Namespace name does not match request path", status: 400)
    }
    return try write(.nothing(.index), EncodedFields(.namespaces, [namespace]))
  }

  // MARK: Node pools

  private func nodePools() throws(APIFailure) -> RouteAction { try list(.nodePools, of: Shapes.nodePool) }

  private func nodePool() throws(APIFailure) -> RouteAction {
    try read(.member(.nodePool, Shapes.nodePool, .all, missing: "node pool not found"), EncodedFields(.name, name))
  }

  private func deleteNodePool() throws(APIFailure) -> RouteAction {
    try write(.nothing(.index), EncodedFields(.poolNames, [name]))
  }

  private func refusePrefix() throws(APIFailure) {
    guard try parameters().prefix.isEmpty else { throw APIFailure("prefix argument not allowed", status: 400) }
  }

  private func poolNodes() throws(APIFailure) -> RouteAction {
    try refusePrefix()
    return try nodes()
  }

  private func poolJobs() throws(APIFailure) -> RouteAction {
    try refusePrefix()
    return try jobs()
  }

  private func setNodePool() throws(APIFailure) -> RouteAction {
    // The CLI sends this TTL as a duration string, whereas responses have nanoseconds.
    let pool: NodePool = try postedKeepingUnknown(shape: Shapes.nodePool.with("NodeIdentityTTL", .duration))
    if !name.isEmpty, pool.name != name { throw APIFailure("Node pool name does not match request path", status: 400) }
    return try write(.nothing(.index), EncodedFields(.pools, [pool]))
  }
}
