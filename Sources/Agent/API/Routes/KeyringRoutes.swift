import Base
import HTTP
import Wire

/// The root keys, and the public documents used to verify workload identities.
extension APIRequest {
  static let keyringRoutes: [Route] = [
    Route(.get, "/v1/operator/keyring/keys", .rpc(.keyringList, rootKeys), "Lists the root keys, without secrets."),
    Route(.write, "/v1/operator/keyring/rotate", .rpc(.keyringRotate, rotate), "Makes a new root key."),
    Route(.delete, "/v1/operator/keyring/key/:id", .rpc(.keyringDelete, deleteKey), "Deletes an unused one."),
    Route(refusing: "/v1/operator/keyring/*rest", with: .invalidMethod),
    Route(.get, "/.well-known/jwks.json", .rpc(.keyringListPublic, keySet), "Lists the keys that sign identities."),
    Route(
      .get, "/.well-known/openid-configuration", .rpc(.keyringGetConfiguration, discovery),
      "Describes the issuer of identities."),
  ]

  private func rootKeys() throws(APIFailure) -> RouteAction { try list("Keys") }
  private func keySet() throws(APIFailure) -> RouteAction { try read(.wellKnown(.keySet)) }
  private func discovery() throws(APIFailure) -> RouteAction { try read(.wellKnown(.discovery)) }

  private func rotate() throws(APIFailure) -> RouteAction {
    let text = query.first("publish_time") ?? ""
    guard let time = text.isEmpty ? 0 : Int64(text) else {
      throw APIFailure("invalid publish_time \(text.quoted): expected Unix nanoseconds", status: 400)
    }
    return try write(.whole(.any, .index)) {
      $0.add("Algorithm", query.first("algo") ?? "")
      $0.add("Full", query.first("full") != nil)
      $0.add("PublishTime", time)
    }
  }

  private func deleteKey() throws(APIFailure) -> RouteAction {
    let isForced = try flag("force")
    return try write(.whole(Shapes.index, .index)) {
      $0.add("KeyID", id)
      $0.add("Force", isForced)
    }
  }
}
