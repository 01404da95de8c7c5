import Base

/// What a service does for the others as their web server or keeper.
extension ComposeService {
  private var mountsSocket: Bool {
    (value["volumes"]?.elements ?? []).contains { ($0["source"] ?? $0).text?.contains("docker.sock") == true }
  }

  /// Whether it finds containers through Docker to route requests to them, which is the work of the ingress.
  var isProxy: Bool {
    if repository.lastComponent == "traefik" {
      return mountsSocket || (value["command"]?.texts ?? []).contains { $0.contains("providers.docker") }
    }
    return mountsSocket && (publishes(80) && publishes(443) || repository.lastComponent == "nginx-proxy")
  }

  /// Whether it only looks after Docker's containers. Without the socket it would crash, and fail every release.
  var managesContainers: Bool {
    let images = "watchtower autoheal diun docker-gen acme-companion letsencrypt-nginx-proxy-companion"
    return mountsSocket && repository.lastComponent.isOne(of: images)
  }

  private func publishes(_ port: Int) -> Bool { bindings.contains { $0.published == [port] } }

  /// The lines of its command and its mounted files, without comments.
  private var configuration: [Substring] {
    Self.lines(of: [(value["command"]?.texts ?? []).joined(separator: " ")] + mountedTexts)
  }

  private static let forwardingWords: String =
    "proxy_pass fastcgi_pass uwsgi_pass grpc_pass server reverse_proxy reverse-proxy php_fastcgi"
  private static let otherWords: String = """
    root alias file_server fastcgi_pass php_fastcgi uwsgi_pass grpc_pass basicauth basic_auth forward_auth client_auth
    auth_basic auth_request ssl_verify_client deny internal respond abort remote_ip client_ip 401 403 404 444
    """
  private static let rulesBytesMax: Int = 4096

  /// The lines of these files on which the answers below depend; nil if they pass on no request, or are too many.
  static func proxyRules(in texts: [String]) -> String? {
    guard !forwardedPorts(in: lines(of: texts)).isEmpty else { return nil }
    let rules = lines(of: texts).filter { line in
      line.hasPrefix(":80 ") || line.hasPrefix("http://") || line.contains("return 30")
        || words(of: line).contains { $0.isOne(of: forwardingWords) || $0.isOne(of: otherWords) }
    }.distinct.joined(separator: "\n")
    return rules.utf8.count <= rulesBytesMax ? rules : nil
  }

  private static func lines(of texts: [String]) -> [Substring] {
    texts.flatMap { $0.utf8.split { $0 == .ascii("\n") || $0 == .ascii("\r") } }
      .map { Substring($0.prefix { $0 != .ascii("#") }) }
  }

  private static func words(of line: Substring) -> [String] {
    line.split { !$0.isOfName && !"-.:".contains($0) }.map(String.init)
  }

  /// Whether it answers plain HTTP with a redirect to HTTPS, which behind the ingress would never end.
  var insistsOnTLS: Bool {
    guard publishes(443) else { return false }
    if repository == "caddy" { return !configuration.contains { $0.hasPrefix(":80 ") || $0.hasPrefix("http://") } }
    return configuration.contains { $0.contains("return 30") && $0.contains("https://") }
  }

  /// Whether its configuration neither serves files, nor translates to another protocol, nor checks access.
  var onlyForwards: Bool {
    Set(configuration.flatMap(Self.words)).allSatisfy { !$0.isOne(of: Self.otherWords) }
  }

  /// The port to which it passes requests, as in `fastcgi_pass php:9000;`.
  func forwardedPort(to backend: ComposeService) -> Int? { forwardedPorts[backend.name] }

  func findForwardedPorts() -> [String: Int] { Self.forwardedPorts(in: configuration) }

  private static func forwardedPorts(in configuration: [Substring]) -> [String: Int] {
    let lines = configuration.filter { $0.utf8.contains(.ascii(":")) }
    let addresses = lines.flatMap { words(of: $0).drop { !$0.isOne(of: forwardingWords) } }.map { $0.cut(at: ":") }
    let ports = addresses.compactMap { host, port in UInt16(port ?? "").map { (host, Int($0)) } }
    return Dictionary(ports.filter { $0.1 > 0 }) { first, _ in first }
  }
}
