import APIClient
import HTTP

/// The catalog that Traefik's `nomad` provider reads in place of the cluster's.
///
/// Traefik decodes the tags of each instance separately, so a mistake in one affects no other. A mistake in a file of
/// its `file` provider would reject the whole file.
enum ProxyCatalog {
  static let challengePrefix = "/.well-known/acme-challenge/"
  /// A proxy answers this path once it has loaded its routes.
  static let readyPath = challengePrefix + "ingress.ready"
  /// The only path of Traefik's API that a proxy serves, and only with `IngressSettings.proxyToken`.
  static let routersPath = "/api/http/routers"
  /// The middleware that tries another instance when one does not accept the connection.
  static let retry = "retry"
  /// The priority of the redirect to HTTPS, which is below that of every other router.
  static let redirectPriority = 1

  /// A proxy answers this path once it sends challenges to the issuer in this allocation.
  static func readyPath(forIssuer allocation: String) -> String { readyPath + "." + allocation }

  /// The response for `/v1/services`. With a single service, Traefik gets all routes in one request.
  static let services: JSONValue = [
    ["Namespace": "default", "Services": [["ServiceName": "all", "Tags": ["traefik.enable=true"]]]]
  ]

  /// The response for `/v1/service/all`.
  static func instances(
    of routes: [NamespaceRoutes], issuers: [ServiceRegistrationView], _ settings: IngressSettings
  ) -> JSONValue {
    var all = routes.flatMap(\.backends) + [builtIn(settings, redirecting: redirectRule(routes))]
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

  /// Returns the rule of the redirect to HTTPS. It excludes the names that are served only over plain HTTP. Otherwise
  /// such a name would be redirected while its service is down, and browsers would cache that permanent redirect.
  private static func redirectRule(_ routes: [NamespaceRoutes]) -> String {
    let secure = routes.flatMap { $0.owners.names(of: .https) }
    let plain = Set(routes.flatMap { $0.owners.names(of: .http) }).subtracting(secure)
    return "PathPrefix(`/`)" + plain.filter(AllowedDomain.isHostName).sorted().map { " && !Host(`\($0)`)" }.joined()
  }

  private static func builtIn(_ settings: IngressSettings, redirecting rule: String) -> NamespaceRoutes.Backend {
    let router = [
      "rule": rule, "entrypoints": "web", "priority": "\(redirectPriority)", "middlewares": "redirect",
      "service": "noop@internal",
    ]
    let redirect = [
      "redirectscheme.scheme": "https", "redirectscheme.port": "\(settings.httpsPort)",
      "redirectscheme.permanent": "true",
    ]
    let api = [
      "rule": "Path(`\(routersPath)`) && Header(`X-Nomad-Token`, `\(settings.proxyToken)`)",
      "entrypoints": "websecure", "priority": "\(challengePriority)", "service": "api@internal",
    ]
    let tags = [
      TagSection.routers.tags("routers", api),
      TagSection.routers.tags("redirect", router), TagSection.middlewares.tags("redirect", redirect),
      TagSection.middlewares.tags(retry, ["retry.attempts": "3"]), ping("ready", at: readyPath),
    ]
    // Tags need an instance to carry them. No router leads to this one.
    let carrier = ServiceRegistrationView(json: ["Address": "127.0.0.1", "Port": 9])
    return NamespaceRoutes.Backend(name: "ingress", tags: Array(tags.joined()), instances: [carrier])
  }

  private static func challenges(to issuer: ServiceRegistrationView) -> NamespaceRoutes.Backend {
    let router = ["rule": "PathPrefix(`\(challengePrefix)`)", "entrypoints": "web", "priority": "\(challengePriority)"]
    let tags =
      TagSection.routers.tags("challenges", router) + ping("issuer", at: readyPath(forIssuer: issuer.allocID))
    return NamespaceRoutes.Backend(name: "challenges", tags: tags, instances: [issuer])
  }

  private static let challengePriority = 2 * TagRewriter.priorityMax

  private static func ping(_ name: String, at path: String) -> [String] {
    let router = [
      "rule": "Path(`\(path)`)", "entrypoints": "web", "priority": "\(challengePriority + 1)",
      "service": "ping@internal",
    ]
    return TagSection.routers.tags(name, router)
  }
}
