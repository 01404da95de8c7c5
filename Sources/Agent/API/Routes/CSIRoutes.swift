import ACL
import Base
import CSI
import HTTP
import Wire
import Workload

/// CSI volumes and plugins.
struct CSIRoutes {
  private let request: APIRequest

  static let all: [Route] = [
    route(.get, "/v1/plugins?type=csi", .csiPluginList, plugins, "Lists CSI plugins."),
    route(.get, "/v1/plugin/csi/:id", .csiPluginGet, plugin, "Shows one."),
    route(.get, "/v1/volumes?type=csi", .csiVolumeList, volumes, "Lists CSI volumes."),
    route(.get, "/v1/volume/csi/:id", .csiVolumeGet, volume, "Shows one, without its secrets."),
    route(.write, "/v1/volume/csi/:id", .csiVolumeRegister, store, "Registers one that exists."),
    route(.write, "/v1/volumes", .csiVolumeRegister, store, "The same."),
    route(.write, "/v1/volume/csi/:id/create", .csiVolumeCreate, store, "Creates one with its plugin."),
    route(.delete, "/v1/volume/csi/:id", .csiVolumeDeregister, remove, "Forgets it, and keeps its data."),
    route(.delete, "/v1/volume/csi/:id/delete", .csiVolumeDelete, remove, "Deletes it with its data."),
    route(.delete, "/v1/volume/csi/:id/detach", .csiVolumeUnpublish, detach, "Takes it from the node `node`."),
    Route(refusing: "/v1/volumes/external", with: APIFailure("nomadd does not list external volumes", status: 501)),
    Route(refusing: "/v1/volumes/snapshot", with: APIFailure("nomadd does not support CSI snapshots", status: 501)),
  ]

  private static func route(
    _ verbs: Route.Verbs, _ path: String, _ method: RPCMethod,
    _ handler: @escaping @Sendable (Self) -> () throws(APIFailure) -> RouteAction, _ summary: String
  ) -> Route {
    Route(verbs, path, .rpc(method, { handler(Self(request: $0)) }), summary)
  }

  private func plugins() throws(APIFailure) -> RouteAction { try request.list(.plugins, of: CSIPluginStub.shape) }

  private func plugin() throws(APIFailure) -> RouteAction {
    try request.read(
      .member(.plugin, CSIPlugin.shape, .all, missing: "plugin not found"), EncodedFields(.id, request.id))
  }

  private func volumes() throws(APIFailure) -> RouteAction {
    var selection = CSIRequest()
    selection.nodeID = request.text("node_id")
    selection.pluginID = request.text("plugin_id")
    return try request.list(.volumes, of: CSIVolumeStub.shape, selection)
  }

  /// Volumes are redacted here too, because the reply may come from a Nomad server.
  private func volume() throws(APIFailure) -> RouteAction {
    let projection = Projection.extracted(CSIVolume.shape, .all, missing: "volume not found") {
      reply throws(WireError) in try reply.bytes.field(.volume, or: CSIVolume?.none)?.redacted.packed
    }
    return try request.read(projection, EncodedFields(.id, request.id))
  }

  private func store() throws(APIFailure) -> RouteAction {
    // Go's clients repeat the options of a write in the body.
    let body = Shape.fields([
      "Volumes": .list(CSIVolume.shape.with("Allocations", .any).with("ExtraKeysHCL", .any)), "PolicyOverride": .bool,
      "Namespace": .string, "Region": .string, "SecretID": .string,
    ])
    let posted: CSIRequest = try request.postedStrictly(shape: body)
    let shape = Shape.fields(["Volumes": .list(CSIVolume.shape), "Warnings": .string])
    let projection = Projection.extracted(shape, .index, missing: nil) { reply throws(WireError) in
      var stored = try CSIRequest(decoding: reply.bytes)
      stored.volumes = stored.volumes.map { $0.redacted }
      return stored.packed
    }
    return try request.write(projection, posted)
  }

  private func remove() throws(APIFailure) -> RouteAction {
    var body = CSIRequest()
    body.volumeIDs = [request.id]
    body.isForced = try request.flag("force")
    for pair in request.http.header("x-nomad-csi-secrets")?.split(separator: ",") ?? [] {
      guard let sign = pair.firstIndex(of: "=") else {
        throw APIFailure("X-Nomad-CSI-Secrets must have the form key=value,key=value", status: 400)
      }
      body.secrets[String(pair[..<sign])] = String(pair[sign...].dropFirst())
    }
    return try request.write(.nothing(.index), body)
  }

  private func detach() throws(APIFailure) -> RouteAction {
    guard !request.text("node").isEmpty else { throw APIFailure("detach requires node ID", status: 400) }
    var body = CSIRequest()
    body.volumeID = request.id
    body.claim = CSIClaim()
    body.claim?.nodeID = request.text("node")
    return try request.write(.nothing(.index), body)
  }
}
