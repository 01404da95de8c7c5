import Base
import HTTP
import Wire

/// The root keys, and the public documents used to verify workload identities.
extension Route {
  func rootKeyring() throws(APIFailure) -> RouteAction {
    switch segments[2] {
    case "keys": return try list("Keyring.List", "Keys")
    case "rotate":
      try requireWrite()
      let text = request.query.first("publish_time") ?? ""
      guard let time = text.isEmpty ? 0 : Int64(text) else {
        throw APIFailure("invalid publish_time \(text.quoted): expected Unix nanoseconds", status: 400)
      }
      return try write("Keyring.Rotate", .whole(.any, .index)) {
        $0.add("Algorithm", request.query.first("algo") ?? "")
        $0.add("Full", request.query.first("full") != nil)
        $0.add("PublishTime") { $0.pack(signed: time) }
      }
    case "key" where segments.count == 4:
      try require(.delete)
      let isForced = try flag("force")
      return try write("Keyring.Delete", .whole(Shapes.index, .index)) {
        $0.add("KeyID", segments[3])
        $0.add("Force", isForced)
      }
    default: throw .invalidMethod
    }
  }

  func wellKnown() throws(APIFailure) -> RouteAction? {
    guard let document = WellKnownDocument(rawValue: request.path) else { return nil }
    try require(.get)
    return try read(document == .keySet ? "Keyring.ListPublic" : "Keyring.GetConfig", .wellKnown(document))
  }
}
