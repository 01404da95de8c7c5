import Base
import Crypto
import HTTP

/// Access checks that need no ACLs. They reject cross-origin browser requests and, while ACLs are disabled, changes by
/// callers who are not operators.
extension APISettings {
  /// Returns the error for a request that is refused on any path; always `nil` for non-browser clients.
  ///
  /// A web page can reach an agent through the browser of the person who opens it. Browsers reveal this in headers that
  /// scripts cannot remove; the `nomad` CLI, Go's client, Terraform and curl send none of them.
  func refusal(of request: HTTPRequest) -> APIFailure? {
    if unknownHost(of: request) != nil {
      let host = request.header("host") ?? ""
      return APIFailure(
        "browsers may not use the host \(host.quoted); use an IP address, or add the name to http_api_hosts",
        status: 403)
    }
    return request.method == .get || request.method == .head ? nil : crossOriginRefusal(of: request)
  }

  /// Returns the name in a browser's `Host` header if that name is not allowed, and nil otherwise.
  ///
  /// This prevents DNS rebinding, in which an attacker's name resolves to this agent and so makes the attacker's page
  /// "same-origin".
  func unknownHost(of request: HTTPRequest) -> String? {
    let host = request.header("host") ?? ""
    return isFromBrowser(request) && !isOwnHost(host) ? Self.hostName(host) : nil
  }

  /// Rejects cross-origin requests. A GET that changes state or reveals secrets needs this check, because any website
  /// can make an operator's browser send a GET.
  func rejectCrossOrigin(_ request: HTTPRequest) throws(APIFailure) {
    if let refusal = crossOriginRefusal(of: request) { throw refusal }
  }

  private func crossOriginRefusal(of request: HTTPRequest) -> APIFailure? {
    if let origin = request.header("origin") {
      return isTrustedOrigin(origin, for: request) ? nil : Self.crossOrigin
    }
    if let site = request.header("sec-fetch-site") {
      return site == "same-origin" || site == "none" ? nil : Self.crossOrigin
    }
    // Over plain HTTP, browsers send neither `Origin` nor `Sec-Fetch-Site` with a GET.
    return request.header("referer").map { isTrustedOrigin($0, for: request) } == false ? Self.crossOrigin : nil
  }

  /// Whether `url` is a trusted origin. The scheme matters as well as the host, because an on-path attacker can forge a
  /// plain HTTP page under any name.
  private func isTrustedOrigin(_ url: String, for request: HTTPRequest) -> Bool {
    let parts = url.utf8.split(separator: UInt8(ascii: "/"), maxSplits: 2).map { String(decoding: $0, as: UTF8.self) }
    guard parts.count > 1, ["http:", "https:"].contains(parts[0]) else { return false }
    let originHost = parts[1]
    let isOriginHTTPS = parts[0] == "https:"
    if isOriginHTTPS, isConfiguredHost(originHost) { return true }
    let isSameHost = originHost.equalsIgnoringCase(request.header("host") ?? "")
    // Non-browser WebSocket libraries derive `Origin` from the host, so its scheme is meaningless.
    if isSameHost, !isFromBrowser(request) { return true }
    // Prefer `Sec-Fetch-Site`: the browser knows the scheme of both page and request, even if a proxy terminates TLS.
    // WebSockets are excluded, because their scheme always differs from the page's.
    if isSameHost, request.header("sec-websocket-key") == nil, let site = request.header("sec-fetch-site") {
      return site == "same-origin"
    }
    return (isSameHost || isConfiguredHost(originHost)) && isOriginHTTPS == Self.hasBrowserUsedTLS(request)
  }

  /// A cross-origin page cannot add `X-Forwarded-Proto`. Some proxies write `wss` there for a WebSocket.
  private static func hasBrowserUsedTLS(_ request: HTTPRequest) -> Bool {
    guard let schemes = request.header("x-forwarded-proto") else { return request.isEncrypted }
    return ["https", "wss"].contains(schemes.prefix { $0 != "," }.lowercased())
  }

  private static let crossOrigin = APIFailure(
    "cross-origin requests cannot make changes or read secrets; add the page's host to http_api_hosts to allow it, "
      + "and have a proxy send X-Forwarded-Proto",
    status: 403)

  private func isFromBrowser(_ request: HTTPRequest) -> Bool {
    if request.header("sec-fetch-site") != nil { return true }
    // Node.js's `fetch` sends `Sec-Fetch-Mode` and `Accept-Language`. Browsers never send `Sec-Fetch-Mode` without
    // `Sec-Fetch-Site`.
    if request.header("sec-fetch-mode") != nil { return false }
    if request.header("accept-language") != nil { return true }
    // `Origin` marks a browser, except in a WebSocket handshake, where libraries send it too. There `User-Agent`
    // decides: a script can neither change the headers of a handshake nor add `Sec-WebSocket-Key` to another request.
    guard request.header("sec-websocket-key") != nil else { return request.header("origin") != nil }
    return request.header("user-agent")?.hasPrefix("Mozilla/") == true && request.header("origin") != nil
  }

  private func isOwnHost(_ host: String) -> Bool {
    let name = Self.hostName(host)
    return name.isEmpty || IPAddress(name) != nil || isConfiguredHost(host)
      || (ownNames + ["localhost"]).contains { name.equalsIgnoringCase($0) }
  }

  private func isConfiguredHost(_ host: String) -> Bool {
    let name = Self.hostName(host)
    return hosts.contains { name.equalsIgnoringCase($0) }
  }

  /// Removes the port and brackets.
  private static func hostName(_ host: String) -> String {
    let isBracketed = host.utf8.first == UInt8(ascii: "[")
    let end = UInt8(ascii: isBracketed ? "]" : ":")
    return String(decoding: host.utf8.dropFirst(isBracketed ? 1 : 0).prefix { $0 != end }, as: UTF8.self)
  }

  // MARK: Operators

  /// A human-readable description of the callers who may make changes.
  public func operatorsDescription(demandingCertificates: Bool) -> String {
    if hasACLs { return "callers whose ACL token allows them" }
    guard operatorToken.isEmpty else { return "callers with the operator_token" }
    if demandingCertificates { return "callers with a certificate" }
    return (["this host", "the cluster's servers"] + trustedNetworks.map(\.description)).joined(separator: ", ")
  }

  /// Whether the caller may make changes: with an `operator_token`, callers that know it; without one, callers with a
  /// certificate, on this host, on a server, or in `trusted_networks`.
  func isOperator(_ request: HTTPRequest, _ sender: Sender) -> Bool {
    guard operatorToken.isEmpty else {
      return Array(sender.token.utf8).isEqualInConstantTime(to: Array(operatorToken.utf8))
    }
    guard !sender.isTask else { return false }
    let host = request.remote.host
    return request.hasClientCertificate || isLocalAddress(host)
      || trustedNetworks.contains { $0.contains(host) } || sender.isServer
  }

  /// Whether the caller has a public address, and nothing speaks for it. The agent's own address does not tell, because
  /// a cloud's NAT delivers requests from the internet to a private one.
  func isFromInternet(_ request: HTTPRequest, _ sender: Sender) -> Bool {
    let host = request.remote.host
    return !host.isPrivate && !isLocalAddress(host) && !sender.isTask && !request.hasClientCertificate
      && !trustedNetworks.contains { $0.contains(host) }
  }

  func isLocalAddress(_ host: IPAddress) -> Bool { host.isLoopback || addresses.contains(host) }

  /// Anyone with a gossip key can join as a server, so without tokens keys are only shown to callers on this host.
  func mayShowKeys(_ request: HTTPRequest, _ sender: Sender) -> Bool {
    hasACLs || (operatorToken.isEmpty ? request.remote.host.isLoopback : isOperator(request, sender))
  }

  /// Throws if an operator-only route is requested cross-origin or, without ACLs, by a caller who is not an operator.
  func admit(_ request: HTTPRequest, from sender: Sender, to route: Route) throws(APIFailure) {
    guard route.isForOperators else { return }
    try rejectCrossOrigin(request)
    // These routes accept any HTTP method, and change state even for a GET. A link or a redirect must not trigger them.
    if case .rpc = route.responder, route.verbs == .any, request.method == .get || request.method == .head,
      isFromBrowser(request)
    {
      throw APIFailure("a browser's \(request.method.rawValue) cannot change anything; use POST", status: 403)
    }
    guard !hasACLs, !isOperator(request, sender) else { return }
    if sender.isTask {
      throw APIFailure("without ACLs, tasks may only read what anonymous callers can read", status: 403)
    }
    if operatorToken.isEmpty, let refusal = request.remote.host.localUserRefusal {
      throw APIFailure(refusal, status: 403)
    }
    throw APIFailure(
      operatorToken.isEmpty
        ? "not allowed from \(request.remote.host): run this on one of the servers, or set trusted_networks or "
          + "operator_token in the agent's configuration"
        : "this operation requires the agent's operator_token; pass it with -token or NOMAD_TOKEN",
      status: 403)
  }
}
