import Base
import Client
import Discovery
import HTTP
import JSON
import Reactor

/// The local Consul agent's HTTP API, with the agent's token and certificates.
public final class ConsulConnection {
  let settings: ConsulSettings
  let endpoint: HTTPEndpoint
  private(set) var token = ""

  /// Throws if the address, or a file that the settings name, is unusable.
  public init(_ settings: ConsulSettings, on loop: Loop) throws(TaskFailure) {
    guard let address = settings.address else { throw TaskFailure(.setup, "consul.address is not an address") }
    guard settings.grpcAddress(defaultPort: 8502) != nil else {
      throw TaskFailure(.setup, "consul.grpc_address is not an address; write it as host:port or unix:///path")
    }
    self.settings = settings
    endpoint = HTTPEndpoint(address, settings.tls, block: "consul", answerBytesMax: 64 << 20, on: loop)
    endpoint.proxies = settings.proxies
    _ = try readFiles()
  }

  /// Reloads the token file and the certificates for future requests, and returns whether the token has changed. On an
  /// error, the old ones stay in use.
  public func readFiles() throws(TaskFailure) -> Bool {
    var fresh = settings.token
    if fresh.isEmpty, !settings.tokenFile.isEmpty {
      guard let text = FileBytes.read(settings.tokenFile, maximum: 64 << 10) else {
        throw TaskFailure(
          .setup, "consul.token_file \(settings.tokenFile.quoted) cannot be read; name a file that holds the token")
      }
      fresh = text.split(whereSeparator: \.isWhitespace).joined()
    }
    try endpoint.readCertificates()
    // Marks the request as an agent's, in case the address leads to nomadd's own Consul-compatible API.
    endpoint.headers = [HTTPHeader(DiscoveryMachine.agentHeader, "true")]
    if !settings.credentials.isEmpty {
      let pair = Array((settings.credentials + (settings.credentials.contains(":") ? "" : ":")).utf8)
      endpoint.headers.append(HTTPHeader("Authorization", "Basic " + Base64.encode(pair.bytes)))
    }
    defer { token = fresh }
    return fresh != token
  }

  /// Requests a percent-encoded path below `/v1/`: with GET if there is no body, and otherwise with `method`. JSON
  /// null stands for an empty body. `token` is nil for the agent's, and empty for none. The completion may be called at
  /// once.
  public func send(
    _ path: String, body: JSONValue? = .none, method: String = "PUT", token: String? = nil,
    completion: @escaping (ConsulMachine.Reply) -> Void
  ) {
    let bytes = body.map { $0.isNull ? [] : $0.serialized }
    endpoint.send(
      bytes == nil ? "GET" : method, "/v1/" + path, headers: headers(for: token), body: bytes ?? [],
      within: settings.timeout
    ) { completion(Self.reply($0)) }
  }

  func headers(for own: String?) -> [HTTPHeader] {
    (own ?? token).isEmpty ? [] : [HTTPHeader("X-Consul-Token", own ?? token)]
  }

  /// Cancels all requests without calling their completion handlers.
  public func close() { endpoint.close() }

  private static func reply(_ result: Result<HTTPResponse, HTTPRequestFailure>) -> ConsulMachine.Reply {
    switch result {
    case .failure(let failure): return .failure(status: 0, failure.text)
    case .success(let response) where response.status == 200: return .success(result.json ?? .null)
    case .success(let response) where response.status / 100 == 3:
      // The body is left out because it echoes the path in another encoding, and the path may contain a secret.
      return .failure(status: response.status, "a redirect, which is not followed")
    case .success(let response):
      let words = String(decoding: response.body.prefix(300), as: UTF8.self).split(whereSeparator: \.isWhitespace)
      return .failure(status: response.status, words.joined(separator: " "))
    }
  }
}
