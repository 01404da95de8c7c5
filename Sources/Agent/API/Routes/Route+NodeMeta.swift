import Base
import HTTP
import Wire

/// `/v1/client/metadata`: the metadata of a node, which operators can change while it runs.
extension Route {
  func nodeMeta() throws(APIFailure) -> RouteAction {
    var node = request.query.first("node_id") ?? ""
    var changes: [JSONObject.Member] = []
    if request.method != .get {
      guard request.method == .post else { throw APIFailure("Invalid method", status: 405) }
      do throws(APIFailure) {
        guard !request.body.isEmpty else { throw APIFailure("Request body is empty") }
        let body = try RequestBody(request.body, type: "NodeMetaApplyRequest")
        if node.isEmpty { node = try body.string("NodeID") }
        changes = try body.object("Meta", goType: "map[string]*string")?.members ?? []
        guard changes.allSatisfy({ $0.value.isNull || $0.value.string != nil }) else {
          throw APIFailure("the values of Meta must be strings or null")
        }
      } catch {
        throw APIFailure(error.text, status: 400)
      }
    }
    if node.isEmpty, !settings.isClient { throw Self.noNode }
    return try read(request.method == .get ? "NodeMeta.Read" : "NodeMeta.Apply", .whole(.any, .none)) {
      $0.add("NodeID", node)
      guard !changes.isEmpty else { return }
      $0.add("Meta") { bytes in
        bytes.packMapHeader(changes.count)
        for change in changes {
          bytes.pack(change.name)
          if let text = change.value.string { bytes.pack(text) } else { bytes.packNil() }
        }
      }
    }
  }
}
