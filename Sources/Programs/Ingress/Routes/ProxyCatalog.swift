import APIClient
import Base
import HTTP

/// The catalog that Traefik's `nomad` provider reads in place of the cluster's.
///
/// Traefik decodes the tags of each instance separately, so a mistake in one affects no other. A mistake in a file of
/// its `file` provider would reject the whole file.
enum ProxyCatalog {
  static let challengePrefix = "/.well-known/acme-challenge/"
  /// A proxy answers this path once it has loaded its routes.
  static let readyPath = challengePrefix + "ingress.ready"
  /// The only paths of Traefik's API that a proxy serves, and only with `IngressSettings.proxyToken`.
  static let routersPath = "/api/http/routers", servicesPath = "/api/http/services"
  /// Traefik's metrics, which need the same token.
  static let metricsPath = "/metrics"
  /// Starts the names of the routers that answer for a job without a healthy instance.
  static let outagePrefix = "nomadd-outage-"
  /// The middleware that tries another instance when one does not accept the connection.
  static let retry = "retry"
  /// The service without servers in the proxy's files.
  static let unavailable = "unavailable"
  /// The priority of the redirect to HTTPS and of the answer during an outage, which is below that of other routers.
  static let redirectPriority = 1

  /// A proxy answers this path once it sends challenges to the issuer in this allocation.
  static func readyPath(forIssuer allocation: String) -> String { readyPath + "." + allocation }

  /// The response for `/v1/services`. With a single service, Traefik gets all routes in one request.
  static let services: JSONValue = [
    ["Namespace": "default", "Services": [["ServiceName": "all", "Tags": ["traefik.enable=true"]]]]
  ]

  /// The response for `/v1/service/all`.
  static func instances(
    of routes: [NamespaceRoutes], issuers: [ServiceRegistrationView], _ settings: IngressSettings,
    avoiding unreached: Set<SocketAddress> = []
  ) -> JSONValue {
    var all = routes.flatMap(\.backends).map { $0.avoiding(unreached) } + [builtIn(for: routes, settings)]
    // An issuer on a lost host may still be registered beside its successor.
    let issuer = issuers.max { left, right in left.createIndex < right.createIndex }
    if let issuer, !settings.usesDNSChallenge { all.append(challenges(to: issuer)) }
    return .array(all.flatMap(registrations))
  }

  private static func registrations(of backend: NamespaceRoutes.Backend) -> [JSONValue] {
    backend.instances.enumerated().map { position, instance in
      let tags = JSONValue.array((["traefik.enable=true"] + backend.tags(of: instance)).map(JSONValue.string))
      return [
        "ID": .string("\(position)"), "ServiceName": .string(backend.name), "Tags": tags,
        "Address": .string(instance.address), "Port": .integer(instance.port),
      ]
    }
  }

  /// Returns the tags of a router. Behind a proxy that ends TLS, a router for HTTPS gets a twin on the HTTP port, which
  /// goes before all routers for plain HTTP.
  static func router(_ name: String, _ options: ServiceTags.Options, _ settings: IngressSettings) -> [String] {
    let tags = TagSection.routers.tags(name, options)
    guard !settings.trustedProxies.isEmpty, options["entrypoints"] == "websecure", let rule = options["rule"],
      let priority = Int(options["priority", default: ""])
    else { return tags }
    var twin = options
    twin["entrypoints"] = "web"
    twin["rule"] = "(\(rule)) && \(wasSecure)"
    twin["priority"] = "\(priority + TagRewriter.priorityMax + redirectPriority)"
    return tags + TagSection.routers.tags(name + "-forwarded", twin)
  }

  /// Traefik overwrites this header before it routes a request, unless it trusts the sender.
  private static let wasSecure = "HeaderRegexp(`X-Forwarded-Proto`, `^(https|wss)$`)"

  private static func matchers(of names: Set<String>) -> [String] {
    names.filter(AllowedDomain.isHostName).sorted().map { "Host(`\($0)`)" }
  }

  /// Answers 503 for these names where no other router matches, because crawlers take a 404 to mean "gone".
  private static func outage(of names: Set<String>, at entryPoint: String, label: String, _ settings: IngressSettings)
    -> [String]
  {
    let rule = matchers(of: names).joined(separator: " || ")
    let options = [
      "rule": rule, "entrypoints": entryPoint, "priority": "\(redirectPriority)", "service": unavailable + "@file",
    ]
    return rule.isEmpty ? [] : router("\(outagePrefix)\(entryPoint)-\(label)", options, settings)
  }

  /// Each job has routers of its own for an outage, so that their responses count as its errors.
  private static func outages(in routes: NamespaceRoutes, plain: Set<String>, _ settings: IngressSettings) -> [String] {
    // Without a claim, the namespace may no longer use any of the names.
    guard let namespace = routes.claims.first?.namespace else { return [] }
    return Dictionary(grouping: routes.outages.byKey.values, by: \.job).sortedByKey.flatMap { job, owners in
      func names(_ kind: RuleOwners.Kind) -> Set<String> { Set(owners.filter { $0.kind == kind }.map(\.name)) }
      let label = settings.label(ofJob: job, in: namespace)
      return outage(of: names(.https), at: "websecure", label: label, settings)
        + outage(of: plain.intersection(names(.http)), at: "web", label: label, settings)
    }
  }

  private static func builtIn(for routes: [NamespaceRoutes], _ settings: IngressSettings) -> NamespaceRoutes.Backend {
    // A name that has only plain HTTP is not redirected while its service is down, since browsers would cache that.
    let secure = routes.flatMap { $0.owners.names(of: .https) }
    let plain = Set(routes.flatMap { $0.owners.names(of: .http) }).subtracting(secure)
    let rule = (["PathPrefix(`/`)", wasSecure] + matchers(of: plain)).joined(separator: " && !")
    let router = [
      "rule": rule, "entrypoints": "web", "priority": "\(redirectPriority)", "middlewares": "redirect",
      "service": "noop@internal",
    ]
    let redirect = [
      "redirectscheme.scheme": "https", "redirectscheme.port": "\(settings.httpsPort)",
      "redirectscheme.permanent": "true",
    ]
    func guarded(_ path: String, _ service: String) -> ServiceTags.Options {
      [
        "rule": "Path(`\(path)`) && Header(`X-Nomad-Token`, `\(settings.proxyToken)`)",
        "entrypoints": "websecure", "priority": "\(challengePriority)", "service": service,
      ]
    }
    let tags = [
      TagSection.routers.tags("routers", guarded(routersPath, "api@internal")),
      TagSection.routers.tags("services", guarded(servicesPath, "api@internal")),
      TagSection.routers.tags("metrics", guarded(metricsPath, "prometheus@internal")),
      routes.flatMap { outages(in: $0, plain: plain, settings) },
      TagSection.routers.tags("redirect", router), TagSection.middlewares.tags("redirect", redirect),
      TagSection.middlewares.tags(retry, ["retry.attempts": "3"]), ping("ready", at: readyPath),
    ]
    // Tags need an instance to carry them. No router leads to this one.
    let carrier = ServiceRegistrationView(json: ["Address": "127.0.0.1", "Port": 9])
    return NamespaceRoutes.Backend(name: "ingress", tags: Array(tags.joined()), instances: [carrier])
  }

  private static func challenges(to issuer: ServiceRegistrationView) -> NamespaceRoutes.Backend {
    var tags = ping("issuer", at: readyPath(forIssuer: issuer.allocID))
    // A proxy in front may redirect the CA to HTTPS.
    for port in ["web", "websecure"] {
      let router = [
        "rule": "PathPrefix(`\(challengePrefix)`)", "entrypoints": port, "priority": "\(challengePriority)",
      ]
      tags += TagSection.routers.tags("challenges-" + port, router)
    }
    return NamespaceRoutes.Backend(name: "challenges", tags: tags, instances: [issuer])
  }

  private static let challengePriority = 2 * (TagRewriter.priorityMax + redirectPriority) + 1

  private static func ping(_ name: String, at path: String) -> [String] {
    let router = [
      "rule": "Path(`\(path)`)", "entrypoints": "web", "priority": "\(challengePriority + 1)",
      "service": "ping@internal",
    ]
    return TagSection.routers.tags(name, router)
  }
}
