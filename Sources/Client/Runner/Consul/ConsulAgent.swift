import Base
import Client
import Discovery
import HTTP
import Metrics
import Reactor
import Wire
import Workload

/// Sends the requests of a `ConsulMachine`, and the queries of templates, to the local Consul agent.
public final class ConsulAgent {
  private let loop: Loop
  private let settings: ConsulSettings
  private let endpoint: HTTPEndpoint
  let reader: ConsulReader
  private var machine: ConsulMachine
  private let notify: (ConsulMachine.Event) -> Void
  private var registeredServices = Series()
  private var registeredChecks = Series()
  private var currentToken = ""
  private var timer: DelayedCall?

  /// Makes the first request in the next turn of the loop. Throws if the address, or a file that the settings name, is
  /// unusable.
  public init(
    _ settings: ConsulSettings, on loop: Loop, notify: @escaping (ConsulMachine.Event) -> Void
  ) throws(TaskFailure) {
    guard let address = settings.address else { throw TaskFailure(.setup, "consul.address is not an address") }
    self.loop = loop
    self.settings = settings
    self.notify = notify
    endpoint = HTTPEndpoint(address, settings.tls, block: "consul", answerBytesMax: 64 << 20, on: loop)
    endpoint.proxies = settings.proxies
    reader = ConsulReader(endpoint, on: loop)
    machine = ConsulMachine(isNamed: settings.isConfigured)
    try readFiles()
    advance(after: .zero)
  }

  /// Reloads the token file and the certificates for future requests. On an error, the old ones stay in use.
  public func readFiles() throws(TaskFailure) {
    var token = settings.token
    if token.isEmpty, !settings.tokenFile.isEmpty {
      guard let text = FileBytes.read(settings.tokenFile, maximum: 64 << 10) else {
        throw TaskFailure(
          .setup, "consul.token_file \(settings.tokenFile.quoted) cannot be read; name a file that holds the token")
      }
      token = text.split(whereSeparator: \.isWhitespace).joined()
    }
    try endpoint.readCertificates()
    if token != currentToken {
      currentToken = token
      machine.handleNewToken()
      advance(after: .zero)
    }
    endpoint.headers = token.isEmpty ? [] : [HTTPHeader("X-Consul-Token", token)]
    // Marks the request as an agent's, in case the address leads to nomadd's own Consul-compatible API.
    endpoint.headers.append(HTTPHeader(DiscoveryMachine.agentHeader, "true"))
    guard !settings.credentials.isEmpty else { return }
    let pair = Array((settings.credentials + (settings.credentials.contains(":") ? "" : ":")).utf8)
    endpoint.headers.append(HTTPHeader("Authorization", "Basic " + Base64.encode(pair.bytes)))
  }

  /// Adds the numbers of services and checks.
  public func report(into metrics: inout Metrics) {
    let counts = machine.registeredCounts
    metrics.gauge("nomad.client.consul.services", counts.services)
    metrics.gauge("nomad.client.consul.checks", counts.checks)
    metrics.counter("nomad.client.consul.service_registrations", registeredServices)
    metrics.counter("nomad.client.consul.check_registrations", registeredChecks)
  }

  /// Sets the services and checks that should be registered in Consul.
  func announce(_ wanted: ConsulAnnouncement) {
    machine.announce(wanted, at: loop.now)
    // Deferred to the next turn: the client is calling us, and `notify` must not reenter it.
    advance(after: .zero)
  }

  func close() {
    reader.close()
    endpoint.close()
    timer?.cancel()
  }

  private func advance(after delay: Interval) {
    timer?.cancel()
    timer = DelayedCall(on: loop, after: delay) { [weak self] in self?.advance() }
  }

  private func advance() {
    if let path = machine.nextCatalogPath(at: loop.now) {
      endpoint.send("GET", "/v1/catalog/" + path, body: [], within: settings.timeout) { [self] result in
        machine.handleCatalog(Self.reply(result), at: loop.now)
        advance(after: .zero)
      }
    }
    let call = machine.nextCall(at: loop.now)
    if let due = machine.deadline { advance(after: max(.zero, due - loop.now)) }
    for event in machine.takeEvents() {
      if case .registered(let services, let checks) = event {
        registeredServices.add(Double(services), at: loop.now)
        registeredChecks.add(Double(checks), at: loop.now)
      }
      notify(event)
    }
    guard let call else { return }
    // A call without a body is a GET. A JSON null stands for a PUT with an empty body.
    let body = call.body.map { $0.isNull ? [] : $0.serialized }
    endpoint.send(body == nil ? "GET" : "PUT", "/v1/agent/" + call.path, body: body ?? [], within: settings.timeout) {
      [self] result in
      machine.handle(Self.reply(result), at: loop.now)
      advance(after: .zero)
    }
  }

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
