import Base

/// What the issuer has observed of one proxy.
struct ProxyState {
  /// A host name, and the certificate in DER that a handshake for it should present.
  struct Probe: Hashable {
    var host: String
    var certificate: [UInt8]
  }

  /// The result of the last handshake for each probe.
  var handshakes: [Probe: (isServed: Bool, time: Int64)] = [:]
  /// The routers by namespace, and by name in lower case. The value is Traefik's error, and empty if the router works.
  var routers: [String: [String: String]] = [:]
  /// Where each router sends requests, by namespace and name.
  var servers: [String: [String: [String]]] = [:]
  /// By namespace, the claims that the proxy was last seen to serve.
  var served: [String: [NameClaim]] = [:]
  /// Why nothing could be observed.
  var failure: String?
  var refreshedAt: Int64 = 0

  /// Whether a router of the claim leads to an instance that should get no requests any more.
  func lags(behind claim: NameClaim) -> Bool {
    let wanted = Set(claim.targets.map(\.address.description))
    return claim.routers.contains { !wanted.isSuperset(of: servers[claim.namespace]?[$0] ?? []) }
  }
}

/// Compares the routers and the certificate that each host name should have with those that the proxies serve, without
/// I/O. A name is reported as valid only if the two agree.
struct OutcomeMachine {
  /// The time after which a proxy that does not serve a name is no longer taken to be loading or restarting.
  static let loadingSeconds: Int64 = 60
  /// The time after which an instance that a proxy cannot reach is no longer taken to be starting or stopping.
  static let connectingSeconds: Int64 = 30
  /// The time after which a proxy that still uses former instances is no longer taken to be switching.
  static let switchingSeconds: Int64 = 5
  /// The time after which a name that waits for its order counts as failed.
  static let orderingSeconds: Int64 = 600

  /// When each wait for a router, a certificate or an order has begun.
  private var waitingSince: [String: Int64] = [:]

  /// `proxies` are all registered ones, by address.
  mutating func confirm(
    _ statuses: [NameStatus], with proxies: [String: ProxyState], _ paths: Reachability = Reachability(), at now: Int64
  ) -> [NameStatus] {
    let earlier = waitingSince
    var waiting: [String: Int64] = [:]
    func start(of subject: String) -> Int64 {
      waiting[subject] = earlier[subject] ?? now
      return earlier[subject] ?? now
    }
    let confirmed = statuses.map { intended in
      var status = Self.confirm(intended, with: proxies, paths) { subject in now - start(of: subject) }
      if status.state == .pending { status.pendingSince = start(of: "pending " + status.claim.name) }
      return status
    }
    waitingSince = waiting
    return confirmed
  }

  private static func confirm(
    _ intended: NameStatus, with proxies: [String: ProxyState], _ paths: Reachability, secondsWaited: (String) -> Int64
  ) -> NameStatus {
    guard intended.state != .refused else { return intended }
    var status = intended
    let claim = status.claim
    if status.state == .pending, secondsWaited(claim.name) >= orderingSeconds {
      status = status.with(.failed, status.problem ?? .slowOrder)
    }
    guard !claim.routers.isEmpty else { return status.state == .valid ? status.with(.pending, .noInstance) : status }
    var gaps: [(problem: IngressProblem, seconds: Int64)] = proxies.isEmpty ? [(.noProxy, secondsWaited(""))] : []
    // A host that is down must not fail every deployment, so the other proxies decide whether the name is routed.
    status.isRouted = proxies.values.contains { $0.failure == nil }
    for (address, proxy) in proxies.sortedByKey {
      if let failure = proxy.failure {
        gaps.append((paths.problem(withProxyAt: address, failure), secondsWaited(address)))
        continue
      }
      for router in claim.routers {
        if let error = proxy.routers[claim.namespace]?[router] {
          if !error.isEmpty { return status.with(.refused, .rejectedRouter(error)) }
          continue
        }
        status.isRouted = false
        let seconds = secondsWaited(address + router)
        // A router that is still missing on every proxy counts as refused, because Traefik drops tags that it cannot
        // decode without listing a router for them.
        if seconds >= loadingSeconds, proxies.values.allSatisfy({ $0.routers[claim.namespace]?[router] == nil }) {
          return status.with(.refused, .notServed("route", at: address))
        }
        gaps.append((.notServed("route", at: address), seconds))
      }
      if proxy.lags(behind: claim) {
        status.isRouted = false
        let seconds = secondsWaited(address + " instances of " + claim.name)
        if seconds >= switchingSeconds { gaps.append((.notServed("present instances", at: address), seconds)) }
      }
      guard let probe = status.probe, proxy.handshakes[probe]?.isServed != true else { continue }
      if proxy.handshakes[probe] == nil {
        gaps.append((.notProbed, 0))
      } else {
        gaps.append((.notServed("stored certificate", at: address), secondsWaited(address + " " + probe.host)))
      }
    }
    for target in claim.targets {
      guard let problem = paths.problem(with: target) else { continue }
      let seconds = secondsWaited("\(target.address)")
      // The same firewall may be what keeps the challenges from the issuer, so this goes before a failed order.
      if seconds >= connectingSeconds { return status.with(.unreachable, problem) }
      gaps.append((problem, seconds))
    }
    guard status.state == .valid, let longest = gaps.max(by: { left, right in left.seconds < right.seconds }) else {
      return status
    }
    return status.with(longest.seconds >= loadingSeconds ? .unreachable : .pending, longest.problem)
  }
}

extension IngressProblem {
  fileprivate static let slowOrder = Self(
    "The order has not finished within \(OutcomeMachine.orderingSeconds / 60) minutes.",
    forOperator: "Read 'nomad logs -namespace ingress certificates'.")

  fileprivate static let noInstance = Self(
    "The service has no healthy instance.", remedy: "Run 'nomad status' to see which check fails.")

  fileprivate static let noProxy = Self(
    "No proxy is running.", forOperator: "If this lasts, repeat 'nomad ingress init'.")

  fileprivate static let notProbed = Self("The issuer has not tried every proxy yet.", remedy: "Ask again soon.")

  fileprivate static func notServed(_ object: String, at address: String) -> Self {
    Self(
      "The proxy at \(address) does not serve the \(object).",
      forOperator: "If this lasts, read 'nomad logs -namespace ingress ingress'.")
  }

  fileprivate static func rejectedRouter(_ error: String) -> Self {
    Self("Traefik rejects the router (\(error)).", remedy: "Correct the tags of the service, or of its middlewares.")
  }
}
