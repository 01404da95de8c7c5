import Base
import HTTP

/// Namespaces and node pools.
extension Route {
  func namespace() throws(APIFailure) -> RouteAction? {
    guard segments.count <= 2 else { return nil }
    let name = segments.count == 2 ? segments[1] : nil
    if name?.isEmpty == true { throw APIFailure("Missing Namespace Name", status: 400) }
    switch request.method {
    case .get:
      guard let name else { throw .invalidMethod }
      return try read(
        "Namespace.GetNamespace", .member("Namespace", Shapes.namespace, .all, missing: "Namespace not found")
      ) { $0.add("Name", name) }
    case .delete:
      guard let name else { throw .invalidMethod }
      return try write("Namespace.DeleteNamespaces", .nothing(.index)) { $0.add("Namespaces") { $0.pack([name]) } }
    case .put, .post:
      let body = try RequestBody(request.body, type: "Namespace")
      let named = try body.string("Name")
      if let name, !named.isEmpty, named != name {
        throw APIFailure("Namespace name does not match request path", status: 400)
      }
      let namespace = try Self.namespace(name ?? named, body)
      return try write("Namespace.UpsertNamespaces", .nothing(.index)) { $0.add("Namespaces", [namespace]) }
    default: throw .invalidMethod
    }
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

  /// `/v1/node/pools` and `/v1/node/pool/:name`; `nil` for the ID of a node.
  func nodePool() throws(APIFailure) -> RouteAction? {
    if segments == ["node", "pools"] {
      switch request.method {
      case .get: return try list("NodePool.List", "NodePools", of: Shapes.nodePool)
      case .put, .post: return try setNodePool(named: "")
      default: throw .invalidMethod
      }
    }
    guard segments[1] == "pool", segments.count > 2 else { return nil }
    guard segments.count == 3 else { return try contents(ofPool: segments[2]) }
    let name = segments[2]
    switch request.method {
    case .get:
      return try read(
        "NodePool.GetNodePool", .member("NodePool", Shapes.nodePool, .all, missing: "node pool not found")
      ) { $0.add("Name", name) }
    case .put, .post: return try setNodePool(named: name)
    case .delete: return try write("NodePool.DeleteNodePools", .nothing(.index)) { $0.add("Names") { $0.pack([name]) } }
    default: throw .invalidMethod
    }
  }

  private func contents(ofPool name: String) throws(APIFailure) -> RouteAction {
    guard segments.count == 4, ["nodes", "jobs"].contains(segments[3]) else {
      throw APIFailure("node pool not found", status: 404)
    }
    guard try parameters().prefix.isEmpty else { throw APIFailure("prefix argument not allowed", status: 400) }
    if segments[3] == "nodes" { return try nodes(inPool: name) }
    let hasMeta = try flag("meta")
    return try list("NodePool.ListJobs", "Jobs", of: Shapes.jobStub) {
      $0.add("Name", name)
      $0.add("Fields", ["Meta": .bool(hasMeta)] as JSONValue)
    }
  }

  private func setNodePool(named name: String) throws(APIFailure) -> RouteAction {
    let body = try RequestBody(request.body, type: "NodePool")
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
    return try write("NodePool.UpsertNodePools", .nothing(.index)) { $0.add("NodePools", [pool]) }
  }
}
