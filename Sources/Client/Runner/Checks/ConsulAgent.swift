import Base
import Client
import HTTP
import Metrics
import Reactor
import Wire
import Workload

/// Keeps the services of the local Consul agent, if one answers, in sync with the client's.
public final class ConsulAgent {
  private let loop: Loop
  private let address: SocketAddress
  private let headers: [HTTPHeader]
  let reader: ConsulReader
  private let nodeID: String
  private let found: ([NodeAttribute]) -> Void
  private let warn: (String) -> Void
  private var wanted: NameMap<ConsulService> = [:]
  /// What was last sent; null for services that an earlier run of the client registered.
  private var registrations: NameMap<JSONValue> = [:]
  private var refused: Set<String> = []
  private var results: NameMap<JSONValue> = [:]
  private var isPresent = false
  private var isSyncDue = true
  private var registeredServices = Series()
  private var registeredChecks = Series()
  /// One at a time, so that a deregistration cannot overtake its registration.
  private var request: EngineRequest?
  private var timer: DelayedCall?

  /// Well within the TTL of a script check's result.
  private static let interval = Interval.seconds(15)

  /// Servers place services without a `provider` only on nodes with this version of Consul. The client can stand in for
  /// Consul, because it runs their checks and lists them in the native catalogue.
  public static let substitute = NodeAttribute("consul.version", "1.8.0+nomadd")

  /// Schedules the first sync in 100 ms. `token` is Consul's ACL token, empty for none. `found` receives the node
  /// attributes that describe the Consul agent, and `warn` lines for the log.
  public init(
    at address: SocketAddress, token: String, nodeID: String, on loop: Loop,
    found: @escaping ([NodeAttribute]) -> Void, warn: @escaping (String) -> Void
  ) {
    self.loop = loop
    self.address = address
    headers = [HTTPHeader("Connection", "close")] + (token.isEmpty ? [] : [HTTPHeader("X-Consul-Token", token)])
    reader = ConsulReader(at: address, headers: headers, on: loop)
    self.nodeID = nodeID
    self.found = found
    self.warn = warn
    // By then the client has announced the services that it has restored.
    scheduleSync(after: .milliseconds(100))
  }

  func announce(_ services: [ConsulService]) {
    wanted = NameMap(services.map { (name: $0.id, value: $0) })
    advance()
  }

  func close() {
    reader.close()
    timer?.cancel()
    request?.cancel()
  }

  private func scheduleSync(after delay: Interval) {
    isSyncDue = false
    timer = DelayedCall(on: loop, after: delay) { [weak self] in
      self?.isSyncDue = true
      self?.advance()
    }
  }

  /// Sends the most urgent change. Failures are detected and retried at the next sync.
  private func advance() {
    guard request == nil else { return }
    if isSyncDue { return compare() }
    guard isPresent else { return }
    if let id = registrations.names.first(where: { wanted[$0] == nil }) {
      registrations[id] = .none
      ask("PUT", "service/deregister/\(id.percentEncoded())")
    } else if let service = wanted.values.first(where: { registrations[$0.id] != $0.registration }) {
      registrations[service.id] = service.registration
      for id in service.results.names { results[id] = .none }
      ask("PUT", "service/register?replace-existing-checks=true", service.registration.serialized) { [self] in
        if $0.failure != nil {
          refused.insert(service.id)
        } else {
          registeredServices.add(at: loop.now)
          registeredChecks.add(Double(Self.checkCount(service.registration)), at: loop.now)
        }
      }
    } else if let (id, result) = wanted.values.flatMap(\.results).first(where: { results[$0.name] != $0.value }) {
      results[id] = result
      ask("PUT", "check/update/\(id)", result.serialized)
    }
  }

  private func compare() {
    scheduleSync(after: Self.interval)
    ask("GET", "services") { [self] result in
      let services = result.json?.object
      let isNew = !isPresent
      isPresent = services != nil
      guard let services else { return }
      let ours = services.members.filter { $0.value["Meta"]?[ConsulService.ownerKey]?.string == nodeID }.map(\.name)
      registrations = NameMap(
        ours.map { (name: $0, value: refused.contains($0) ? .null : registrations[$0, default: .null]) })
      (results, refused) = ([:], [])
      if isNew { ask("GET", "self") { [self] in describe($0.json?["Config"]) } }
    }
  }

  /// Nothing counts as registered while Consul does not answer.
  public func report(into metrics: inout Metrics) {
    let current = registrations.filter { isPresent && !refused.contains($0.name) }
    metrics.gauge("nomad.client.consul.services", current.count)
    metrics.gauge("nomad.client.consul.checks", current.reduce(0) { $0 + Self.checkCount($1.value) })
    metrics.counter("nomad.client.consul.service_registrations", registeredServices)
    metrics.counter("nomad.client.consul.check_registrations", registeredChecks)
  }

  private static func checkCount(_ registration: JSONValue) -> Int { registration["Checks"]?.array?.count ?? 0 }

  private func describe(_ config: JSONValue?) {
    guard let version = config?["Version"]?.string else { return }
    let isOld = version.split(separator: ".").compactMap { Int($0) }.lexicographicallyPrecedes([1, 8])
    found([
      isOld ? Self.substitute : NodeAttribute("consul.version", version),
      NodeAttribute("consul.datacenter", config?["Datacenter"]?.string ?? ""),
      NodeAttribute("consul.server", "\(config?["Server"]?.bool ?? false)"),
      NodeAttribute("unique.consul.name", config?["NodeName"]?.string ?? ""),
    ])
  }

  private func ask(
    _ method: String, _ path: String, _ body: [UInt8] = [],
    then next: @escaping (Result<HTTPResponse, EngineFailure>) -> Void = { _ in }
  ) {
    let request = EngineRequest(on: loop, stream: nil) { [self] result in
      self.request = nil
      if let failure = result.failure {
        if isPresent || (!failure.isUnanswered && !wanted.isEmpty) {
          warn("\(path): \(failure.text.trimmingPrefix("Error response from daemon: "))")
        }
        if failure.isUnanswered { isPresent = false }
      }
      next(result)
      advance()
    }
    self.request = request
    let bytes = HTTPClient.request(method, "/v1/agent/" + path, host: "\(address)", headers: headers, body: body)
    request.begin("\(address)", bytes, within: .seconds(5))
  }
}
