import APIClient
import Base

/// The sections below `traefik.http`, and the options that a service's tags may set in each.
enum TagSection: String {
  case routers, services, middlewares

  /// The type of an option. Checking it here puts a mistake into the status, and not only into Traefik's log.
  enum ValueType: String {
    case text = "a text"
    case bool = "true or false"
    case integer = "a whole number"
    case duration = "a duration such as 10s"
    case networks = "IP addresses or networks, separated by commas"
    /// Traefik builds URLs from schemes, ports and paths, so free text in them could name another host.
    case scheme = "http, https or h2c"
    case port = "a port from 1 to 65535"
    case path = "a path that starts with one slash"
    /// Intervals and attempts are limited, because health checks and retries take the proxies' processor time, which
    /// all namespaces share.
    case interval = "a duration of at least 1s"
    case attempts = "a number from 1 to 10"

    func accepts(_ value: String) -> Bool {
      switch self {
      case .text: true
      case .scheme: ["http", "https", "h2c"].contains(value)
      case .port: UInt16(value).map { port in port > 0 && "\(port)" == value } == true
      case .path: value.utf8.starts(with: "/".utf8) && !value.utf8.starts(with: "//".utf8)
      case .interval: Int32(value) ?? 0 >= 1 || GoDuration.parse(value) ?? .zero >= .seconds(1)
      case .attempts: (1...10).contains(Int(value) ?? 0)
      case .bool: Bool(word: value) != nil
      case .integer: Int(value) != nil
      case .duration: Int(value) != nil || GoDuration.parse(value) != nil
      case .networks: ServiceTags.list(value).allSatisfy { IPNetwork($0) != nil || IPAddress($0) != nil }
      }
    }
  }

  /// Returns the type of an option in lower case; `nil` if the option is not allowed.
  func type(of option: String) -> ValueType? {
    let path = rawValue + "." + option
    if let prefix = Self.headerPrefixes.first(where: { path.hasPrefix($0) }) {
      let header = String(path.dropFirst(prefix.count))
      return !header.isEmpty && header.isAlphanumeric(or: "-_") ? .text : nil
    }
    let isDomain = { path.wholeMatch(of: /routers\.tls\.domains\[\d{1,3}\]\.(?:main|sans(?:\[\d{1,3}\])?)/) != nil }
    return Self.types[path] ?? (isDomain() ? .text : nil)
  }

  /// Returns the tags that define one object of this section.
  func tags(_ name: String, _ options: ServiceTags.Options) -> [String] {
    options.sortedByKey.map { key, value in "traefik.http.\(rawValue).\(name).\(key)=\(value)" }
  }

  /// The options whose keys end in the name of a header.
  private static let headerPrefixes = [
    "services.loadbalancer.healthcheck.headers.", "middlewares.headers.customrequestheaders.",
    "middlewares.headers.customresponseheaders.", "middlewares.headers.sslproxyheaders.",
  ]

  private static let types: [String: ValueType] = {
    var types: [String: ValueType] = [:]
    func allow(_ prefix: String, _ type: ValueType, _ names: String...) {
      for name in names { types[prefix + "." + name.lowercased()] = type }
    }
    allow("routers", .text, "rule", "entryPoints", "middlewares", "service", "priority", "tls", "tls.certResolver")

    let balancer = "services.loadbalancer"
    allow(balancer, .scheme, "server.scheme", "healthCheck.scheme")
    allow(balancer, .port, "server.port", "healthCheck.port")
    allow(balancer, .path, "healthCheck.path")
    allow(balancer, .interval, "healthCheck.interval")
    allow(balancer, .text, "strategy", "serversTransport")
    allow(balancer, .bool, "passHostHeader", "sticky", "sticky.cookie", "healthCheck.followRedirects")
    allow(balancer, .integer, "sticky.cookie.maxAge", "healthCheck.status")
    allow(balancer, .duration, "responseForwarding.flushInterval", "healthCheck.timeout")
    allow(balancer + ".sticky.cookie", .text, "name", "sameSite", "path", "domain")
    allow(balancer + ".sticky.cookie", .bool, "secure", "httpOnly")
    allow(balancer + ".healthcheck", .text, "mode", "method", "hostname")

    allow("middlewares", .text, "addPrefix.prefix", "stripPrefix.prefixes", "stripPrefixRegex.regex")
    allow("middlewares", .text, "replacePath.path", "replacePathRegex.regex", "replacePathRegex.replacement")
    allow("middlewares", .text, "redirectRegex.regex", "redirectRegex.replacement", "redirectScheme.scheme")
    allow("middlewares", .text, "chain.middlewares", "circuitBreaker.expression")
    allow("middlewares", .bool, "compress", "redirectRegex.permanent", "redirectScheme.permanent")
    allow("middlewares", .bool, "basicAuth.removeHeader", "forwardAuth.trustForwardHeader", "stripPrefix.forceSlash")
    allow("middlewares", .integer, "redirectScheme.port", "rateLimit.average", "rateLimit.burst")
    allow("middlewares", .integer, "buffering.maxRequestBodyBytes", "compress.minResponseBodyBytes")
    allow("middlewares", .integer, "inFlightReq.amount", "forwardAuth.maxResponseBodySize")
    allow("middlewares", .attempts, "retry.attempts")
    allow("middlewares", .duration, "retry.initialInterval", "rateLimit.period")
    allow("middlewares", .networks, "ipAllowList.sourceRange", "ipWhiteList.sourceRange")
    allow("middlewares.basicauth", .text, "users", "realm", "headerField")
    allow("middlewares.compress", .text, "encodings", "excludedContentTypes", "includedContentTypes")
    allow("middlewares.forwardauth", .text, "address", "authRequestHeaders")
    allow("middlewares.forwardauth", .text, "authResponseHeaders", "authResponseHeadersRegex")
    for owner in ["ipallowlist", "ipwhitelist", "ratelimit.sourcecriterion", "inflightreq.sourcecriterion"] {
      allow("middlewares." + owner, .integer, "ipStrategy.depth")
      allow("middlewares." + owner, .networks, "ipStrategy.excludedIPs")
    }

    let headers = "middlewares.headers"
    allow(headers, .text, "accessControlAllowHeaders", "accessControlAllowMethods", "accessControlExposeHeaders")
    allow(headers, .text, "accessControlAllowOriginList", "accessControlAllowOriginListRegex", "allowedHosts")
    allow(headers, .text, "contentSecurityPolicy", "contentSecurityPolicyReportOnly", "customFrameOptionsValue")
    allow(headers, .text, "customBrowserXSSValue", "hostsProxyHeaders", "permissionsPolicy", "referrerPolicy")
    allow(headers, .bool, "accessControlAllowCredentials", "addVaryHeader", "browserXSSFilter", "contentTypeNosniff")
    allow(headers, .bool, "forceSTSHeader", "frameDeny", "stsIncludeSubdomains", "stsPreload")
    allow(headers, .integer, "accessControlMaxAge", "stsSeconds")
    return types
  }()
}
