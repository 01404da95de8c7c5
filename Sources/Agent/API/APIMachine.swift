import ACL
import Base
import HTTP
import JobRules
import Wire
import Workload

/// The endpoints of the HTTP API. A request becomes an immediate answer or an `APICall` for the agent, whose answer
/// becomes JSON. Stateless; status codes and messages match Nomad's API.
///
/// Use: call `handle(request)`. On `.call`, carry out the call and pass its answer with the context to
/// `response(to:for:)`.
public struct APIMachine: Sendable {
  public let settings: APISettings

  public init(settings: APISettings) { self.settings = settings }

  /// Routes a request and runs the checks that need no server. The function is pure, so a large body can be parsed off
  /// the event loop.
  public func handle(_ request: HTTPRequest, from sender: Sender) -> APIOutcome {
    if request.wantsHTML, let name = settings.unknownHost(of: request) {
      return .respond(WebUISettings.refusal(ofHost: name))
    }
    if let refusal = settings.refusal(of: request) { return .respond(response(to: .failure(refusal), for: .plain)) }
    if sender.isTask, sender.caller == nil {
      return sender.token.isEmpty ? .respond(HTTPResponse(status: 401, text: "Unauthorized")) : .identify
    }
    if var redirect = redirect(request) {
      if request.method != .get, request.method != .head {
        redirect = HTTPResponse(status: redirect.status, headers: redirect.headers.filter { $0.name == "Location" })
      }
      return .respond(redirect)
    }
    if request.path.utf8.starts(with: "/ui/".utf8) {
      return settings.webUI.isEnabled ? .webUI : .respond(WebUISettings.disabled)
    }
    do throws(APIFailure) {
      guard let (route, captures) = try RouteTable.find(request) else { return .respond(Self.unknownPath) }
      if route.role == .server && !settings.isServer || route.role == .client && !settings.isClient { throw .wrongRole }
      let handler: Route.Handler
      switch route.responder {
      case .refusal(let failure): throw failure
      case .rpc(_, let function), .stream(_, let function), .agent(_, let function): handler = function
      case .upgrade(let method, let function):
        guard request.webSocketKey != nil else { throw APIFailure("websocket connection not found in context") }
        try settings.rejectCrossOrigin(request)
        // `alloc exec` expects a handshake message only with `ws_handshake=true`; nomadd's own WebSockets always do.
        let expectsHandshake =
          method != .allocationsExec || request.query.first("ws_handshake").flatMap(Bool.init(word:)) == true
        if expectsHandshake, !sender.hasSentHandshake { return .awaitHandshake }
        handler = function
      }
      try settings.admit(request, from: sender, to: route)
      // Local endpoints are authorized before the request is parsed. An RPC is authorized below, unless it is
      // forwarded.
      if route.responder.method == nil, try !isAllowed(route, request, sender) { return .identify }
      if case .rpc = route.responder, try !mayParseBody(request, from: sender) { return .identify }
      let routeAction = try handler(
        APIRequest(
          http: request, route: route, captures: captures, token: sender.token, settings: settings,
          ownNode: sender.ownNode))()
      let context = APIContext(
        projection: routeAction.projection, method: route.responder.method, isPretty: isPretty(request),
        mayShowKeys: settings.mayShowKeys(request, sender),
        host: request.remote.host, isOperator: settings.hasACLs || settings.isOperator(request, sender))
      if case .call(let call) = routeAction.action, call.isForwarded { return .call(call, context) }
      guard try isAllowed(route, request, sender) else { return .identify }
      switch routeAction.action {
      case .call(let call): return .call(call, context)
      case .answer(let answer): return .respond(response(to: answer, for: context))
      case .response(let response): return .respond(addingCommonHeaders(response))
      }
    } catch {
      return .respond(response(to: .failure(error), for: .plain))
    }
  }

  /// The allocation whose ephemeral disk a request for this path asks for; nil for any other path.
  public static func allocation(whoseDiskIsAt path: String) -> AllocationID? {
    let parts: [Substring] = path.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 6, parts[..<4] == ["", "v1", "client", "allocation"], parts[5] == "snapshot" else {
      return nil
    }
    return AllocationID(String(parts[4]))
  }

  /// The ACL check for all requests that this agent handles locally. Throws if the caller lacks the route's permission.
  /// Returns false if the token is not resolved yet.
  private func isAllowed(_ route: Route, _ request: HTTPRequest, _ sender: Sender) throws(APIFailure) -> Bool {
    var permission = route.responder.permission
    // The metrics name the jobs of all namespaces, which a task outside the operator's own must not learn.
    var isStranger = sender.isTask
    if case .workload(let task)? = sender.caller?.identity, task.namespace == "default" { isStranger = false }
    if let stricter = route.internetPermission, isStranger || settings.isFromInternet(request, sender) {
      permission = stricter
    }
    guard settings.hasACLs, permission != .anyone else { return true }
    if route.isOpenLocallyWithoutLeader, sender.isLeaderless, settings.isLocalAddress(request.remote.host) {
      return true
    }
    guard let caller = sender.caller else { return false }
    let target = Caller.Target(namespace: request.query.namespace)
    if caller.may(permission, on: target) { return true }
    let denial = caller.denial(lacking: permission, on: target)
    guard sender.isLeaderless, let remedy = route.remedyWithoutLeader else { throw .forbidden(denial) }
    throw .forbidden(
      Denial(reason: "\(denial.reason); a new cluster has no tokens until it has a leader, so \(remedy)"))
  }

  /// Parsing JSON takes twenty times its size in memory, so with ACLs a large body needs a token that this agent's
  /// region knows, or an anonymous policy that allows jobs. Throws if the caller has neither. Returns false if the
  /// token is not resolved yet.
  private func mayParseBody(_ request: HTTPRequest, from sender: Sender) throws(APIFailure) -> Bool {
    guard settings.hasACLs, Self.isTooLargeForAnonymous(request.body) else { return true }
    guard let caller = sender.caller else { return false }
    let jobSubmission = Permission.namespace([.submitJob, .registerJob, .planJob, .dispatchJob])
    guard caller.identity != .anonymous || caller.may(jobSubmission, on: Caller.Target(namespace: "*")) else {
      throw .forbidden(.missingToken)
    }
    return true
  }

  /// Objects count too, because defaults expand each `{}` in a job to a whole block.
  private static func isTooLargeForAnonymous(_ body: [UInt8]) -> Bool {
    body.count > anonymousBodyBytesMax || objectCount(in: body) > anonymousObjectsMax
  }

  /// Braces in strings do not count, because a job's templates and its source can have thousands.
  /// A `null` in a list counts, because it can be read as a record with all its defaults.
  private static func objectCount(in json: [UInt8]) -> Int {
    var count = 0
    var isInString = false
    var isEscaped = false
    var previous: UInt8 = 0
    for byte in json {
      if isEscaped {
        isEscaped = false
      } else if byte == UInt8(ascii: "\"") {
        isInString.toggle()
      } else if isInString {
        isEscaped = byte == UInt8(ascii: "\\")
      } else if byte == UInt8(ascii: "{") {
        count += 1
      } else if byte == UInt8(ascii: "n"), previous != UInt8(ascii: ":") {
        count += 1
      }
      if byte > UInt8(ascii: " ") { previous = byte }
    }
    return count
  }

  private static let anonymousBodyBytesMax = 512 << 10
  private static let anonymousObjectsMax = 2048

  /// Turns the agent's answer into HTTP.
  public func response(to answer: APIAnswer, for context: APIContext) -> HTTPResponse {
    do throws(APIFailure) {
      return addingCommonHeaders(try project(answer, context))
    } catch {
      let status = error.httpStatus
      return addingCommonHeaders(
        error.text.isEmpty ? HTTPResponse(status: status) : HTTPResponse(status: status, text: error.text))
    }
  }

  // MARK: Answers

  /// The answer for an unregistered path: no body, no content type.
  static let unknownPath = HTTPResponse(status: 404)

  private func addingCommonHeaders(_ response: HTTPResponse) -> HTTPResponse {
    var response = response
    response.headers += commonHeaders
    return response
  }

  /// The headers of every `/v1/...` answer, also of a streamed one.
  public var commonHeaders: [HTTPHeader] { [HTTPHeader("Vary", "Accept-Encoding")] + settings.responseHeaders }

  /// Builds the response for `answer` as `context.projection` describes it, without the common headers.
  private func project(_ answer: APIAnswer, _ context: APIContext) throws(APIFailure) -> HTTPResponse {
    switch answer {
    // `Alloc.GetAlloc` reports denied access as an unknown allocation, and Nomad does not answer that with 404. So the
    // status that `APIFailure` has derived from the text is dropped here.
    case .failure(let failure) where context.method == .allocationGetAllocation && failure.status == 404:
      throw APIFailure(failure.text)
    case .failure(let failure):
      guard case .variable = context.projection else { throw normalized(failure) }
      // Nomad keeps the `RPC Error:: 400,` prefix when it rejects a variable (Tests/Agent/API/Corpus/answers.jsonl).
      let text = failure.status == 400 ? CodedError(400, failure.text).text : failure.text
      var response = HTTPResponse(status: failure.httpStatus, text: text)
      response.headers.append(HTTPHeader("X-Nomad-Index", "0"))
      return response
    case .reply(let bytes):
      do throws(WireError) {
        return try projectReply(bytes, context)
      } catch {
        throw APIFailure("msgpack decode error: \(error)")
      }
    case .done: return HTTPResponse(status: 200)
    case .text(let bytes, let contentType):
      return HTTPResponse(status: 200, headers: [HTTPHeader("Content-Type", contentType)], body: bytes)
    case .health(var health):
      if case .health(let wantsServer, let wantsClient) = context.projection {
        if wantsServer, health.server == nil { health.server = .notEnabled("server") }
        if wantsClient, health.client == nil { health.client = .notEnabled("client") }
      }
      let isHealthy = health.server?.isHealthy != false && health.client?.isHealthy != false
      let body = json(health.json, context)
      return isHealthy ? jsonResponse(body) : HTTPResponse(status: 500, text: String(decoding: body, as: UTF8.self))
    case .agentSelf(let answer): return jsonResponse(json(try answer.json(), context))
    case .join(let answer): return jsonResponse(json(answer.json, context))
    case .keyring(let answer): return jsonResponse(json(answer.json, context))
    case .servers(let servers): return jsonResponse(json(.array(servers.sorted().map { .string($0) }), context))
    case .json(let value): return jsonResponse(json(value, context))
    case .parsedJob(let job): return jsonResponse(json(.object(try canonicalizedIfRequested(job, context)), context))
    }
  }

  private func canonicalizedIfRequested(_ job: JSONObject, _ context: APIContext) throws(APIFailure) -> JSONObject {
    guard case .parsedJob(isCanonical: true) = context.projection else { return job }
    do throws(JobShapeError) {
      return try Admission().canonical(job)
    } catch {
      throw APIFailure(error.text, status: 400)
    }
  }

  /// Gives the "ACL support disabled" error the status that is embedded in its text (`RPC Error:: 400,text`). Other
  /// failures are returned unchanged.
  private func normalized(_ failure: APIFailure) -> APIFailure {
    guard failure.status == nil, failure.code == .aclDisabled else { return failure }
    return APIFailure(rpcError: failure.text)
  }

  private func projectReply(_ bytes: [UInt8], _ context: APIContext) throws(WireError) -> HTTPResponse {
    let span = bytes.bytes
    var converter = ReplyConverter(pretty: context.isPretty, reserving: bytes.count * 3 + 64)
    switch context.projection {
    case .nothing(let headers):
      return HTTPResponse(status: 200, headers: try ReplyMeta(span, headers).headers)
    case .whole(let shape, let headers):
      try converter.convert(span, at: 0, as: shape)
      return jsonResponse(converter.finish(), try ReplyMeta(span, headers).headers)
    case .member(let name, let shape, let headers, let missing):
      guard let offset = try offset(of: name, in: span) else {
        let meta = try ReplyMeta(span, headers).headers
        if let missing { return notFound(missing, meta) }
        converter.writeZero(shape)
        return jsonResponse(converter.finish(), meta)
      }
      let end = try converter.convert(span, at: offset, as: shape)
      // Reading the metadata would have to skip over the member again. For a long member, it is cheaper to copy the
      // reply with an empty value (`Untyped()`) in its place.
      let replyForMetadata: [UInt8] =
        end - offset > 1024 ? span.copy(0..<offset) + Untyped().packed + Array(bytes[end...]) : bytes
      return jsonResponse(converter.finish(), try ReplyMeta(replyForMetadata.bytes, headers).headers)
    case .extracted(let shape, let headers, let missing, let pick):
      let meta = try ReplyMeta(span, headers).headers
      let value = try pick(span.copy())
      if value == nil, let missing { return notFound(missing, meta) }
      let bytes = value ?? Untyped().packed
      try converter.convert(bytes.bytes, at: 0, as: shape)
      return jsonResponse(converter.finish(), meta)
    case .wholeRequiring(let name, let shape, let headers, let missing):
      let meta = try ReplyMeta(span, headers).headers
      guard let offset = try offset(of: name, in: span), try !isEmptyList(span, at: offset) else {
        return notFound(missing, meta)
      }
      try converter.convert(span, at: 0, as: shape)
      return jsonResponse(converter.finish(), meta)
    case .variable(let isDeletion): return try variable(span, isDeletion: isDeletion, converter)
    case .wellKnown(let document):
      guard let content = try document.content(of: span) else {
        return notFound("OIDC Discovery endpoint disabled", [])
      }
      // A key can be rotated at any time, so the key set may be cached for only 15 minutes.
      let headers = try ReplyMeta(span, .all).headers + [HTTPHeader("Cache-Control", "max-age=900")]
      return jsonResponse(json(content, context), document == .keySet ? headers : [])
    case .serverHealth:
      try converter.convert(span, at: 0, as: ClusterHealthReply.shape)
      let isHealthy = try ClusterHealthReply(decoding: span).isHealthy
      var response = jsonResponse(converter.finish())
      if !isHealthy { response.status = 429 }
      return response
    case .local, .health, .parsedJob:
      throw .malformed
    }
  }

  /// A conflict returns 409 with the stored variable, so that the caller can resolve it.
  private func variable(
    _ reply: RawSpan, isDeletion: Bool, _ converter: consuming ReplyConverter
  ) throws(WireError) -> HTTPResponse {
    let meta = try ReplyMeta(reply, .index).headers
    let isConflict = try reply.field("Result", or: "").hasPrefix("conflict")
    if isDeletion, !isConflict { return HTTPResponse(status: 204, headers: meta) }
    if let offset = try offset(of: isConflict ? .conflict : .output, in: reply) {
      try converter.convert(reply, at: offset, as: Shapes.variable)
    } else {
      converter.writeZero(Shapes.variable)
    }
    guard isConflict else { return jsonResponse(converter.finish(), meta) }
    var response = HTTPResponse(status: 409, text: String(decoding: converter.finish(), as: UTF8.self))
    response.headers += meta
    return response
  }

  private func notFound(_ text: String, _ headers: [HTTPHeader]) -> HTTPResponse {
    var response = HTTPResponse(status: 404, text: text)
    response.headers += headers
    return response
  }

  private func jsonResponse(_ body: [UInt8], _ headers: [HTTPHeader] = []) -> HTTPResponse {
    HTTPResponse(status: 200, headers: [HTTPHeader("Content-Type", "application/json")] + headers, body: body)
  }

  private func json(_ value: JSONValue, _ context: APIContext) -> [UInt8] {
    var writer = JSONWriter(pretty: context.isPretty)
    writer.write(value)
    return writer.finish()
  }

  // MARK: Requests

  /// Any value of `?pretty` except `0` enables indentation.
  private func isPretty(_ request: HTTPRequest) -> Bool {
    request.query.first("pretty").map { $0 != "0" } ?? false
  }

  /// The redirect for a non-canonical path, which is sent before routing; nil if the path needs none.
  private func redirect(_ request: HTTPRequest) -> HTTPResponse? {
    var suffix: String { request.query.text.isEmpty ? "" : "?" + request.query.text }
    let cleaned = request.path.cleanedPath
    // The path as sent must be non-canonical too: percent-encoded dots and slashes belong to a name, such as a job ID.
    var escapedPath: String { String(request.target.prefix { $0 != "?" }) }
    if request.path != cleaned, escapedPath != escapedPath.cleanedPath, request.method != .connect, request.path != "*"
    {
      return Self.moved(to: cleaned.percentEncoded(isPath: true) + suffix)
    }
    switch request.path {
    // Browsers get a relative location, because a proxy may serve this agent under a path prefix.
    case "/", "/ui": return Self.moved(to: (request.wantsHTML ? "ui/" : "/ui/") + suffix)
    case "/v1/agent/keyring", "/v1/job": return Self.moved(to: request.path + "/" + suffix)
    default: return nil
    }
  }

  private static func moved(to location: String) -> HTTPResponse {
    HTTPResponse(
      status: 307,
      headers: [HTTPHeader("Content-Type", "text/html; charset=utf-8"), HTTPHeader("Location", location)],
      body: Array("<a href=\"\(location.htmlEscaped)\">Temporary Redirect</a>.\n\n".utf8))
  }
}

extension String {
  var htmlEscaped: String {
    var text = ""
    // A `Character` could hide a bracket or quote, by joining it with a combining mark.
    for scalar in unicodeScalars {
      switch scalar {
      case "<": text += "&lt;"
      case ">": text += "&gt;"
      case "&": text += "&amp;"
      case "\"": text += "&#34;"
      case "'": text += "&#39;"
      default: text.unicodeScalars.append(scalar)
      }
    }
    return text
  }
}

/// Returns the offset of a top-level member's value; `nil` when it is missing or nil.
private func offset(of field: ReplyField, in bytes: RawSpan) throws(WireError) -> Int? {
  var reader = MessagePackReader(bytes)
  guard try reader.peekKind() == .map else { return nil }
  for _ in 0..<(try reader.readMapHeader()) {
    if try reader.readRaw().equals(field.name) { return try reader.peekKind() == .nil ? nil : reader.offset }
    try reader.skip()
  }
  return nil
}

private func isEmptyList(_ bytes: RawSpan, at offset: Int) throws(WireError) -> Bool {
  var reader = MessagePackReader(bytes, at: offset)
  guard try reader.peekKind() == .array else { return false }
  return try reader.readArrayHeader() == 0
}

/// The query metadata of an answer as headers.
struct ReplyMeta {
  var headers: [HTTPHeader] = []

  init(_ bytes: RawSpan, _ kind: MetaHeaders) throws(WireError) {
    if case .none = kind { return }
    let meta = try MessagePackReader(bytes).peekKind() == .map ? QueryMeta(decoding: bytes) : QueryMeta()
    headers.append(HTTPHeader("X-Nomad-Index", String(meta.index)))
    guard case .all = kind else { return }
    headers.append(HTTPHeader("X-Nomad-KnownLeader", String(meta.knownLeader)))
    headers.append(HTTPHeader("X-Nomad-LastContact", String(meta.lastContact.nanoseconds / 1_000_000)))
    if !meta.nextToken.isEmpty { headers.append(HTTPHeader("X-Nomad-NextToken", meta.nextToken)) }
  }
}
