import Audit
import Base
import HTTP
import Wire

extension APIMachine {
  /// The audit log's entry for a request, without its actor and its outcome; nil if the request changes nothing.
  ///
  /// `call` is the call that `handle` returned, or nil if `handle` rejected the request. The entry never contains the
  /// raw query or body.
  public func auditEntry(for request: HTTPRequest, from sender: Sender, call: APICall?, at time: WallTime)
    -> AuditEntry?
  {
    func entry(_ action: String, _ method: RPCMethod?) -> AuditEntry {
      AuditEntry(
        action: action, method: method, token: sender.token, from: request.remote.host,
        over: sender.isTask ? .taskSocket : .http, at: time)
    }
    if let (method, body) = call?.request {
      guard method.isAudited else { return nil }
      var entry = entry(method.name, method)
      entry.describe(request: body.bytes, ownRegion: settings.region)
      return entry
    }
    guard let (route, captures) = try? RouteTable.find(request), route.isAudited(for: request.method) else {
      return nil
    }
    let method = route.responder.method
    var routeEntry = entry(method?.name ?? "\(request.method.rawValue) \(route.path.text)", method)
    let isAboutToken = method == .aclUpsertTokens || method == .aclDeleteTokens
    // The ID in a token's path is labelled as an accessor, so that the audit log shortens it if the request fails.
    for (name, value) in captures { routeEntry.setObjectField(isAboutToken ? AuditEntry.accessorLabel : name, value) }
    routeEntry.setObjectField("namespace", request.query.first("namespace") ?? "")
    guard method == nil else { return routeEntry }
    routeEntry.setObjectField("agent", settings.name)
    routeEntry.setObjectField("member", request.query.first("node") ?? "")
    // An address with `=`, such as `exec=...`, can hold credentials, and one with `@` may be a join token.
    let addresses = request.query.all("address").prefix(8).filter { !$0.contains("=") && !$0.contains("@") }
    routeEntry.setObjectField("servers", addresses.joined(separator: ","))
    if case .detach(let region, _)? = call { routeEntry.setObjectField("region", region) }
    return routeEntry
  }
}

extension APICall {
  /// The RPC that executes this call; nil if the call is not an RPC.
  fileprivate var request: (method: RPCMethod, body: [UInt8])? {
    switch self {
    case .rpc(let rpc), .ownClient(let rpc): (rpc.method, rpc.body)
    case .stream(let stream): (stream.method, stream.request)
    default: nil
    }
  }
}

extension Route {
  /// Whether a request with this verb gets a line in the audit log.
  func isAudited(for verb: HTTPMethod) -> Bool {
    responder.method?.isAudited ?? (isForOperators && verb != .get && verb != .head)
  }
}
