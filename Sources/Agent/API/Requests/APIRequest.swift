import HTTP
import Wire

/// How a route handles one request.
struct RouteAction {
  enum Action {
    case call(APICall)
    case answer(APIAnswer)
    case response(HTTPResponse)
  }

  var action: Action
  var projection: Projection

  static func call(_ call: APICall, _ projection: Projection = .local) -> RouteAction {
    RouteAction(action: .call(call), projection: projection)
  }

  /// Answers with a JSON value that is already known.
  static func json(_ value: JSONValue) -> RouteAction { RouteAction(action: .answer(.json(value)), projection: .local) }

  static func response(_ response: HTTPResponse) -> RouteAction {
    RouteAction(action: .response(response), projection: .local)
  }
}

extension APIFailure {
  static let invalidMethod = APIFailure("Invalid method", status: 405)
  /// For a server-only endpoint on a client agent, or the reverse.
  static let wrongRole = APIFailure("Invalid method", status: 501)
  static let enterprise = APIFailure("Nomad Enterprise only endpoint", status: 501)
  static let notFound = APIFailure("resource not found", status: 404)
  /// Some of Nomad's endpoints say this of an unknown path, and of a wrong verb.
  static let invalidPath = APIFailure("Invalid method", status: 404)
  static let permissionDenied = APIFailure("Permission denied", status: 403)
}

/// A request that has found its route. The routes' functions are its methods.
struct APIRequest: Sendable {
  let http: HTTPRequest
  let route: Route
  /// What the names in the route's path stand for.
  let captures: [(name: String, value: String)]
  /// The caller's secret; empty for none.
  let token: String
  let settings: APISettings
  /// The ID of this agent's node; nil without a client.
  let ownNode: String?

  var query: HTTPQuery { http.query }
  var method: RPCMethod { route.answerer.method ?? .unrecognized }

  /// What `:name` or `*name` matched; empty if the route has no such name.
  subscript(name: String) -> String { captures.first { $0.name == name }?.value ?? "" }

  var id: String { self["id"] }

  /// Whether a `node_id` means this agent; an empty one does.
  func isOwn(node: String) -> Bool { node.isEmpty || node == ownNode }

  /// A boolean parameter; missing or empty is false.
  func flag(_ name: String) throws(APIFailure) -> Bool { try optionalFlag(name) ?? false }

  func optionalFlag(_ name: String) throws(APIFailure) -> Bool? {
    guard let text = query.first(name), !text.isEmpty else { return nil }
    guard let value = Bool(word: text) else { throw parseFailure(name, text, "bool", "ParseBool") }
    return value
  }

  func parseFailure(_ name: String, _ text: String, _ type: String, _ function: String) -> APIFailure {
    APIFailure(
      "Failed to parse value of \(name.goQuoted) (\(text)) as a \(type): "
        + "strconv.\(function): parsing \(text.goQuoted): invalid syntax")
  }

  func parameters() throws(APIFailure) -> QueryOptions {
    try QueryOptions(query, token: token, region: settings.region)
  }

  /// Plans the route's RPC as a read. `add` writes the fields other than the query options, and `given` replaces the
  /// parameters of the request. If `node` is this agent's own, its client answers without a server.
  func read(
    _ projection: Projection, with given: QueryOptions? = nil, ofNode node: String? = nil,
    _ add: (inout Fields) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    let rpc = APIRPC(method: method, body: try readRequest(with: given, add))
    return .call(node.map(isOwn) == true ? .ownClient(rpc) : .rpc(rpc), projection)
  }

  /// Plans a read that returns one list of the reply.
  func list(
    _ member: StaticString, of shape: Shape = .any, _ add: (inout Fields) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    try read(.member(member, .rows(shape), .all, missing: nil), add)
  }

  /// Plans the route's RPC as a write. `given` replaces the parameters of the request.
  func write(
    _ projection: Projection, with given: QueryOptions? = nil, _ add: (inout Fields) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    .call(.rpc(APIRPC(method: method, body: try writeRequest(with: given, add))), projection)
  }

  /// Plans the route's streaming RPC. `given` replaces the parameters of the request.
  func stream(_ form: APIStream.Form, with given: QueryOptions? = nil, _ add: (inout Fields) -> Void = { _ in })
    throws(APIFailure) -> RouteAction
  {
    .call(.stream(APIStream(method: method, request: try readRequest(with: given, add), form: form)))
  }

  /// The fields of `add`, and those that every read carries.
  func readRequest(with given: QueryOptions? = nil, _ add: (inout Fields) -> Void) throws(APIFailure) -> [UInt8] {
    var options = if let given { given } else { try parameters() }
    return Fields.packed {
      add(&$0)
      $0.embed(&options)
    }
  }

  /// The fields of `add`, and those that every write carries.
  func writeRequest(with given: QueryOptions? = nil, _ add: (inout Fields) -> Void) throws(APIFailure) -> [UInt8] {
    let shared = if let given { given } else { try parameters() }
    var options = WriteRequest(region: shared.region)
    (options.namespace, options.authToken) = (shared.namespace, token)
    options.idempotencyToken = query.first("idempotency_token") ?? ""
    return Fields.packed {
      add(&$0)
      $0.embed(&options)
    }
  }
}
