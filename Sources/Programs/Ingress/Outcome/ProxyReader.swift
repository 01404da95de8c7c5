import APIClient
import Base
import HTTP

/// Finds out what each proxy serves: the certificates by TLS handshakes, and the routers from Traefik's API.
struct ProxyReader {
  /// Makes a TLS handshake, and returns the peer's certificate in DER.
  typealias Handshake = (OutgoingRequest) throws(TransportError) -> [UInt8]?

  /// How long a successful check of a proxy's routers and certificates is trusted before it is repeated.
  static let refreshSeconds: Int64 = 30
  /// The proxies share this many handshakes in each update, so that many names do not hold up the orders.
  static let handshakesMax = 256
  /// A proxy on a lost host costs a timeout, so it is not asked in every update.
  private static let retrySeconds: Int64 = 10
  private static let responseBytesMax = 8 << 20

  private let transport: Transport
  private let handshake: Handshake
  /// The proxies by address.
  private(set) var states: [String: ProxyState] = [:]

  init(transport: @escaping Transport, handshake: @escaping Handshake = ProxyReader.handshakeOverTCP) {
    self.transport = transport
    self.handshake = handshake
  }

  static func handshakeOverTCP(_ request: OutgoingRequest) throws(TransportError) -> [UInt8]? {
    try AgentConnection(for: request).presentedCertificate
  }

  /// Only the healthy ones among the `registered` proxies are asked, as another program may have the others' ports.
  mutating func update(
    _ healthy: [ServiceRegistrationView], of registered: [ServiceRegistrationView], expecting statuses: [NameStatus],
    _ settings: IngressSettings, at now: Int64
  ) {
    let earlier = states
    states = [:]
    for proxy in registered { states[proxy.address] = ProxyState(failure: "it does not pass its check") }
    let probes = Set(statuses.compactMap(\.probe))
    for proxy in healthy {
      var state = earlier[proxy.address] ?? ProxyState()
      if abs(now - state.refreshedAt) >= (state.failure == nil ? Self.refreshSeconds : Self.retrySeconds) {
        state = ProxyState(handshakes: state.handshakes, refreshedAt: now)
      }
      if state.failure == nil {
        do {
          let api = try client(for: proxy, settings)
          try send(probes, atMost: max(Self.handshakesMax / healthy.count, 1), with: api, into: &state, at: now)
          try readRouters(of: statuses.map(\.claim), with: api, settings, into: &state)
        } catch {
          state = ProxyState(failure: Self.reason(for: error), refreshedAt: now)
        }
      }
      states[proxy.address] = state
    }
  }

  /// Returns nil for a proxy that has failed the last update.
  func metrics(of proxy: ServiceRegistrationView, _ settings: IngressSettings) throws -> ProxyMetrics? {
    guard let state = states[proxy.address], state.failure == nil else { return nil }
    var api = try client(for: proxy, settings)
    api.tls.serverName = state.serverName
    var metrics = ProxyMetrics()
    _ = try api.send("GET", ProxyCatalog.metricsPath) { metrics.read($0) }
    guard metrics.startedAt != nil, !metrics.isTruncated else {
      throw ClientError(text: "the proxy at \(proxy.address) has no metrics, or too many")
    }
    return metrics
  }

  private func client(for proxy: ServiceRegistrationView, _ settings: IngressSettings) throws -> APIClient {
    let address = try Address("https://\(proxy.urlHost):\(proxy.httpsPort ?? settings.httpsPort)")
    var api = APIClient(address: address, token: settings.proxyToken, transport: transport)
    api.timeouts = RequestTimeouts(connect: 3, read: 10)
    // The certificate is not verified, because the issuer may not have the CA's root certificate, and a proxy may have
    // no certificate yet.
    api.tls.verifies = false
    return api
  }

  private func send(
    _ probes: Set<ProxyState.Probe>, atMost limit: Int, with api: APIClient, into state: inout ProxyState, at now: Int64
  ) throws(TransportError) {
    let known = state.handshakes.filter { probes.contains($0.key) }
    state.handshakes = known
    let due = probes.filter { probe in
      guard let last = known[probe], last.isServed else { return true }
      return abs(now - last.time) >= Self.refreshSeconds
    }
    func rank(_ probe: ProxyState.Probe) -> (Int64, String) { (known[probe]?.time ?? .min, probe.host) }
    for probe in due.sorted(by: { left, right in rank(left) < rank(right) }).prefix(limit) {
      var request = OutgoingRequest(method: "", address: api.address, target: "")
      request.timeouts = api.timeouts
      request.tls = api.tls
      request.tls.serverName = probe.host
      do throws(TransportError) {
        let presented = try handshake(request)
        state.handshakes[probe] = (presented == probe.certificate, now)
      } catch {
        // A certificate that Traefik cannot use fails only the handshakes for its own name.
        guard let failure = error.tls, failure != .timedOut else { throw error }
        state.handshakes[probe] = (false, now)
      }
    }
  }

  private func readRouters(
    of claims: [NameClaim], with api: APIClient, _ settings: IngressSettings, into state: inout ProxyState
  ) throws {
    var api = api
    api.tls.serverName = state.serverName
    for (namespace, own) in Dictionary(grouping: claims, by: \.namespace).sortedByKey {
      guard own != state.served[namespace], own.contains(where: { !$0.routers.isEmpty }) else { continue }
      let query: [Parameter] = [("search", settings.label(of: namespace)), ("per_page", "100000")]
      let response = try api.get(ProxyCatalog.routersPath, query, bytesMax: Self.responseBytesMax)
      let found = response.value?.list(of: TraefikRouterView.self) ?? []
      state.routers[namespace] = Dictionary(found.map { ($0.name.lowercased(), Self.error(of: $0)) }) { first, _ in
        first
      }
      state.servers[namespace] = try servers(matching: query, with: api)
      let isServed = own.allSatisfy { claim in
        !state.lags(behind: claim) && claim.routers.allSatisfy { state.routers[namespace]?[$0] != nil }
      }
      state.served[namespace] = isServed ? own : nil
    }
  }

  private func servers(matching query: [Parameter], with api: APIClient) throws -> [String: [String]] {
    do {
      let response = try api.get(ProxyCatalog.servicesPath, query, bytesMax: Self.responseBytesMax)
      let found = response.value?.list(of: TraefikServiceView.self) ?? []
      return Dictionary(found.flatMap { service in service.routers.map { ($0, service.servers) } }) { $0 + $1 }
    } catch let error as ClientError where error.status == 404 {
      // A proxy keeps running through an upgrade, and may lack this route until `nomad ingress update`.
      return [:]
    }
  }

  /// Returns a reason that is safe to show to every namespace. The text of an HTTP error is not used, because it would
  /// quote the request, which contains the secret label of one namespace.
  private static func reason(for error: any Error) -> String {
    (error as? TransportError)?.text ?? "it does not list its routers"
  }

  /// Returns why Traefik has disabled the router, or an empty string if it works. Only the end of Traefik's message is
  /// kept, which has the reason. The message about a malformed user is replaced, because it quotes the password.
  private static func error(of router: TraefikRouterView) -> String {
    guard router.isDisabled else { return "" }
    let text = router.errors.first ?? "it gives no reason"
    return text.contains("BasicUser") ? "a user of basicauth is not written as NAME:HASH" : String(text.suffix(200))
  }
}

extension ProxyState {
  /// A server name (SNI) whose handshake has succeeded. Without one the proxy presents its first certificate, which may
  /// be one that it cannot use.
  fileprivate var serverName: String { handshakes.filter { $0.value.isServed }.keys.map(\.host).min() ?? "" }
}

extension ServiceRegistrationView {
  var urlHost: String { address.contains(":") ? "[\(address)]" : address }

  /// The port on which a proxy listens for HTTPS.
  var httpsPort: Int? { tag(IngressJob.httpsPortTag).flatMap { Int($0) } }

  /// Returns the rest of the first tag with this prefix.
  func tag(_ prefix: String) -> String? { tags.first { $0.hasPrefix(prefix) }.map { "\($0.trimmingPrefix(prefix))" } }
}
