import Base
import HTTP
import Reactor
import Synchronization

extension HTTPRequestFailure {
  /// The same request may succeed in a moment.
  var isTransient: Bool { isUnanswered || engineCode == .upstreamFailure || engineCode == .unsupportedVersion }

  /// The errors of a container engine that the HTTP status does not tell apart.
  enum EngineCode {
    /// A request of the engine's own, such as one to a registry, was cut off or hit an internal error.
    case upstreamFailure
    case duplicateMountPoint
    /// Docker cannot map a port, because the firewall has lost its chains.
    case missingFirewallChain
    /// The engine has been replaced by one of another version.
    case unsupportedVersion
    case other
  }

  /// Classifies the error. Docker and Podman send no codes, so this is the one place that searches their errors.
  var engineCode: EngineCode {
    if text.contains("EOF") || text.contains("API error (500)") { return .upstreamFailure }
    if status == 400, text.contains("client version") { return .unsupportedVersion }
    if text.contains("iptables: No chain/target/match") { return .missingFirewallChain }
    return text.contains("Duplicate mount point") ? .duplicateMountPoint : .other
  }
}

/// The Docker engine's HTTP API on its Unix socket. Each request has its own connection, so that slow ones do not block
/// others.
final class DockerEngine {
  let loop: Loop
  let socket: String

  init(on loop: Loop, socket: String) {
    self.loop = loop
    self.socket = socket
  }

  /// Podman 4.3.1 and 5.8.2 put their version into this header of every response.
  static let podmanHeader = "libpod-api-version"

  /// The default timeout, for requests that wait for neither a container nor a registry.
  static let limit = Interval.minutes(5)

  private var connectionErrorPrefix: String { "the container engine does not answer at \(socket): " }

  /// Sends a request. `stream` receives parts of the body as they arrive. A nil `limit` means no timeout.
  @discardableResult func sendRequest(
    _ method: String, _ path: String, _ body: JSONValue? = nil, archive: [UInt8] = [], headers: [HTTPHeader] = [],
    within limit: Interval? = DockerEngine.limit, stream: (([UInt8]) -> Void)? = nil,
    completion: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void
  ) -> EndpointRequest {
    var headers = [HTTPHeader("Connection", "close")] + headers
    var content = archive
    if !archive.isEmpty { headers.append(HTTPHeader("Content-Type", "application/x-tar")) }
    if let body {
      content = body.serialized
      headers.append(HTTPHeader("Content-Type", "application/json"))
    }
    return makeRequest(within: limit ?? Self.limit, stream: stream, completion: completion) {
      [socket] request, prefix in
      request.expectsOnlyHead = method == "HEAD"
      request.begin(
        socket, HTTPClient.request(method, prefix + path, host: "docker", headers: headers, body: content),
        within: limit)
    }
  }

  /// Calls `begin` with `EngineVersion.prefix`. If that is not known, the engine is first asked for it within `limit`.
  private func makeRequest(
    within limit: Interval, stream: (([UInt8]) -> Void)?,
    completion: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void,
    begin: @escaping (EndpointRequest, _ prefix: String) -> Void
  ) -> EndpointRequest {
    let socket: String = socket
    let request: EndpointRequest = EndpointRequest(on: loop, stream: stream) { result in
      EngineVersion.known.withLock { if $0[socket]?.isOutdated(by: result) == true { $0[socket] = nil } }
      completion(result)
    }
    request.connectionErrorPrefix = connectionErrorPrefix
    if let version: EngineVersion = EngineVersion.known.withLock({ $0[socket] }) {
      begin(request, version.prefix)
      return request
    }
    let probe: EndpointRequest = EndpointRequest(on: loop, stream: nil) { result in
      guard case .success(let answer) = result else { return request.finish(result) }
      let version: EngineVersion = EngineVersion(answer: answer)
      EngineVersion.known.withLock { $0[socket] = version }
      begin(request, version.prefix)
    }
    probe.connectionErrorPrefix = connectionErrorPrefix
    probe.acceptsAnyStatus = true
    request.preliminary = probe
    let headers: [HTTPHeader] = [HTTPHeader("Connection", "close")]
    probe.begin(
      socket, HTTPClient.request("GET", EngineVersion.probePath, host: "docker", headers: headers), within: limit)
    return request
  }

  /// Throws only `CancellationError`.
  func response(_ method: String, _ path: String) async throws -> Result<HTTPResponse, HTTPRequestFailure> {
    try await callback { sendRequest(method, path, completion: $0).cancel }
  }

  /// Removes a container, whether or not it runs, together with its anonymous volumes.
  @discardableResult func remove(
    container: String, within limit: Interval = DockerEngine.limit,
    completion: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void
  ) -> EndpointRequest {
    sendRequest("DELETE", "/containers/\(container)?force=1&v=1", within: limit, completion: completion)
  }

  /// Sends a tar file of any size, which is read in chunks on another thread.
  func upload(
    _ parts: [UploadPart], to path: String, method: String = "POST",
    completion: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void
  ) -> EndpointRequest {
    let size = parts.reduce(Int64(0)) { $0 + Int64($1.bytes.count) + ($1.file?.size ?? 0) }
    let headers = ["Host: docker", "Connection: close", "Content-Type: application/x-tar", "Content-Length: \(size)"]
    return makeRequest(within: Self.limit, stream: nil, completion: completion) { [socket] request, prefix in
      let head = (["\(method) \(prefix)\(path) HTTP/1.1"] + headers + ["", ""]).joined(separator: "\r\n")
      // A timeout of one second per megabyte is enough even for an SD card.
      request.begin(socket, Array(head.utf8), within: Self.limit + .seconds(min(size >> 20, 86_400)))
      request.send(parts[...])
    }
  }
}

extension JSONValue {
  /// The failure in a line of an engine's stream. Docker has deprecated `error` since API 1.48.
  var streamError: String? { self["errorDetail"]?["message"]?.string ?? self["error"]?.string }
}
