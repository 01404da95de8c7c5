import Base
import HTTP
import SavedText

/// One query parameter.
package typealias Parameter = (name: String, value: String)

/// A client of the HTTP API.
package struct APIClient {
  package var address: Address
  package var region = ""
  package var namespace = ""
  package var token: String
  /// `user:password` for basic authentication.
  package var credentials = ""
  package var transport: Transport
  package var timeouts = RequestTimeouts()
  package var tls: CommandTLS
  package var tunnel: (any Tunnel)?
  private var nextTargets: [String] = []

  package init(address: Address, token: String = "", transport: @escaping Transport, tls: CommandTLS = CommandTLS()) {
    self.address = address
    self.token = token
    self.transport = transport
    self.tls = tls
  }

  /// A copy of this client for optional requests, which must not keep the user waiting.
  package var withShortTimeouts: APIClient {
    var client = self
    client.timeouts = RequestTimeouts(connect: 2, read: 2)
    return client
  }

  /// A client whose next read takes these along, so that they cost no round trip of their own when they are made.
  /// `maker` is the client that will make them, if that is another.
  package func expecting(_ reads: [(path: String, query: [Parameter])], of maker: APIClient? = nil) -> APIClient {
    var client = self
    client.nextTargets += reads.map { (maker ?? self).request("GET", $0.path, $0.query).target }
    return client
  }

  /// A client with short timeouts and no credentials, which reaches another address in the way of this one.
  package func probe(at address: Address) -> APIClient {
    var client = APIClient(address: address, transport: transport, tls: tls)
    client.tunnel = tunnel
    return client.withShortTimeouts
  }

  package func get(_ path: String, _ query: [Parameter] = []) throws(ClientError) -> JSONValue {
    try json(send("GET", path, query))
  }

  package func get<View: APIView>(_ path: String, _ query: [Parameter] = [], as type: View.Type) throws(ClientError)
    -> View
  {
    try get(path, query).as(type)
  }

  package func list<View: APIView>(_ path: String, _ query: [Parameter] = [], of type: View.Type) throws(ClientError)
    -> [View]
  {
    try get(path, query).list(of: type)
  }

  /// Returns the value and its `X-Nomad-Index`.
  package func getIndexed(_ path: String, _ query: [Parameter] = []) throws(ClientError) -> (
    value: JSONValue, index: UInt64
  ) {
    let response = try send("GET", path, query)
    return (try json(response), index(response))
  }

  @discardableResult
  package func put(_ path: String, _ query: [Parameter] = []) throws(ClientError) -> HTTPResponse {
    try send("PUT", path, query)
  }

  @discardableResult
  package func put(
    _ path: String, _ query: [Parameter], _ body: RequestBody<some BodyField>
  ) throws(ClientError) -> HTTPResponse {
    try send("PUT", path, query, body: body.bytes)
  }

  package func delete(_ path: String, _ query: [Parameter]) throws(ClientError) { _ = try send("DELETE", path, query) }

  /// Throws for every status but 200. `upload` is streamed as the request body, and `sink` receives the response body
  /// in chunks as they arrive.
  package func send(
    _ method: String, _ path: String, _ query: [Parameter] = [], body: [UInt8]? = nil,
    upload: Spool? = nil, sink: (([UInt8]) -> Void)? = nil
  ) throws(ClientError) -> HTTPResponse {
    let response = try sendUnchecked(method, path, query, body: body, upload: upload, sink: sink)
    guard response.status == 200 else { throw ClientError(response) }
    return response
  }

  /// Returns the response regardless of its status.
  package func sendUnchecked(
    _ method: String, _ path: String, _ query: [Parameter] = [], headers: [HTTPHeader] = [], body: [UInt8]? = nil,
    upload: Spool? = nil, sink: (([UInt8]) -> Void)? = nil
  ) throws(ClientError) -> HTTPResponse {
    guard token.withoutPadding.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
      throw ClientError(
        text: "the token has a line break or another character that no token has; check NOMAD_TOKEN and -token")
    }
    // An agent answers such a path with a redirection, and without a reason.
    guard !path.hasPrefix("/v1/var/") || !path.contains("//") else {
      throw ClientError(text: "the path of a variable cannot begin with a slash, or have two in a row")
    }
    var request = request(method, path, query, headers: headers, body: body)
    request.upload = upload
    do throws(TransportError) {
      return try transport(request, sink)
    } catch {
      let verb = method.prefix(1) + method.dropFirst().lowercased()
      let way = tunnel.map { " through " + $0.name } ?? ""
      throw ClientError(text: "\(verb) \"\(address.text)\(request.target)\"\(way): \(error.text)", code: error.code)
    }
  }

  package func request(
    _ method: String, _ path: String, _ query: [Parameter], headers: [HTTPHeader] = [], body: [UInt8]? = nil
  ) -> OutgoingRequest {
    var parameters = query
    for (name, value) in [("namespace", namespace), ("region", region)] where !value.isEmpty {
      if !parameters.contains(where: { $0.name == name }) { parameters.append((name, value)) }
    }
    // Sort by name and keep the order of equal names, as Go's `url.Values.Encode` does.
    let sorted = parameters.enumerated().sorted { ($0.element.name, $0.offset) < ($1.element.name, $1.offset) }
    let text = sorted.map { $0.element.name.percentEncoded() + "=" + queryEncoded($0.element.value) }
      .joined(separator: "&")
    let target = path + (text.isEmpty ? "" : (path.contains("?") ? "&" : "?") + text)
    var request = OutgoingRequest(method: method, address: address, target: target, headers: headers, body: body)
    request.timeouts = timeouts
    request.tls = tls
    request.tunnel = tunnel
    request.nextTargets = nextTargets
    let token = token.withoutPadding
    if !token.isEmpty { request.headers.append(HTTPHeader("X-Nomad-Token", token)) }
    let basic = address.userInfo ?? credentials
    if !basic.isEmpty {
      let encoded = Base64.encode(Array((basic.contains(":") ? basic : basic + ":").utf8).bytes)
      request.headers.append(HTTPHeader("Authorization", "Basic " + encoded))
    }
    return request
  }

  /// Encodes a space as a plus sign, as Go does.
  private func queryEncoded(_ text: String) -> String { text.percentEncoded().replacing("%20", with: "+") }

  package func json(_ response: HTTPResponse) throws(ClientError) -> JSONValue {
    do throws(JSONError) {
      return try JSONValue(parsing: response.body)
    } catch {
      throw ClientError(text: "the response is not JSON: \(error.text)")
    }
  }

  /// The response's `X-Nomad-Index`, or 0 if it has none.
  package func index(_ response: HTTPResponse) -> UInt64 {
    response.headers.first(named: "x-nomad-index").flatMap { UInt64($0) } ?? 0
  }
}
