import HTTP
import Wire

/// How an endpoint handles one request.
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
  static let unsupported = APIFailure("not supported by nomadd; use a HashiCorp Nomad server", status: 501)
  static let permissionDenied = APIFailure("Permission denied", status: 403)
}

/// One request with its path split at the slashes.
struct Route {
  let request: HTTPRequest
  /// The segments after `/v1/`: `node`, `<id>`, `drain`. A trailing slash leaves an empty last segment.
  let segments: [String]
  let settings: APISettings

  init(_ request: HTTPRequest, _ settings: APISettings) {
    self.request = request
    self.settings = settings
    segments = request.path.split(separator: "/", omittingEmptySubsequences: false).dropFirst(2).map(String.init)
  }

  /// Throws 405 unless the request has one of these methods.
  func require(_ methods: HTTPMethod...) throws(APIFailure) {
    guard methods.contains(request.method) else { throw .invalidMethod }
  }

  func requireWrite() throws(APIFailure) { try require(.put, .post) }

  /// A boolean parameter; missing or empty is false.
  func flag(_ name: String) throws(APIFailure) -> Bool { try optionalFlag(name) ?? false }

  func optionalFlag(_ name: String) throws(APIFailure) -> Bool? {
    guard let text = request.query.first(name), !text.isEmpty else { return nil }
    guard let value = Bool(word: text) else { throw parseFailure(name, text, "bool", "ParseBool") }
    return value
  }

  func parseFailure(_ name: String, _ text: String, _ type: String, _ function: String) -> APIFailure {
    APIFailure(
      "Failed to parse value of \(name.goQuoted) (\(text)) as a \(type): "
        + "strconv.\(function): parsing \(text.goQuoted): invalid syntax")
  }

  func parameters() throws(APIFailure) -> QueryParameters { try QueryParameters(request, settings) }

  /// Plans a read RPC. `add` writes the fields other than the query options.
  func read(
    _ method: String, _ projection: Projection, _ add: (inout RPCBody) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    let parameters = try parameters()
    var body = RPCBody()
    add(&body)
    body.addQuery(parameters)
    return .call(
      .rpc(
        APIRPC(
          method: method, body: body.bytes, region: parameters.region, allowStale: parameters.allowStale)),
      projection)
  }

  /// Plans an RPC that returns one list of the reply.
  func list(
    _ method: String, _ member: StaticString, of shape: Shape = .any, _ add: (inout RPCBody) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    try require(.get)
    return try read(method, .member(member, .rows(shape), .all, missing: nil), add)
  }

  /// Plans a write RPC. `given` replaces the parameters of the request.
  func write(
    _ method: String, _ projection: Projection, with given: QueryParameters? = nil,
    _ add: (inout RPCBody) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    let parameters = if let given { given } else { try parameters() }
    var body = RPCBody()
    add(&body)
    body.addWrite(parameters)
    return .call(
      .rpc(APIRPC(method: method, body: body.bytes, region: parameters.region, allowStale: false)), projection)
  }
}

extension APIMachine {
  /// Returns `nil` for a path without an endpoint.
  func route(_ request: HTTPRequest) throws(APIFailure) -> RouteAction? {
    let route = Route(request, settings)
    guard request.path.hasPrefix("/v1/") else { return try route.wellKnown() }
    guard let first = route.segments.first else { return nil }
    let isLeaf = route.segments.count == 1
    switch first {
    case "status": return try route.status()
    case "regions" where isLeaf: return try route.regions()
    case "agent": return try route.agent()
    case "nodes" where isLeaf: return try route.nodes()
    case "node" where !isLeaf: return try route.node()
    case "operator": return try route.operatorEndpoints()
    case "system": return try route.system()
    case "search": return try route.search()
    case "metrics" where isLeaf: return try route.metrics()
    case "client" where !isLeaf: return try route.client()
    case "event" where route.segments == ["event", "stream"]: return try route.eventStream()
    default: return try route.scheduling(first)
    }
  }
}
