import APIClient
import Base
import HTTP
import IngressRecords

/// Keeps the routes of namespaces current. Each namespace has its own limits, and an error in reading one does not
/// affect the others.
struct CatalogReader {
  /// The limit for the services of one namespace that ask for routes.
  static let servicesMax = 500
  /// The limit for the registrations of those services, and for the list of the namespace's services.
  static let namespaceBytesMax = 4 << 20
  private static let serviceBytesMax = 2 << 20
  private static let nameBytesMax = 255
  /// How often a namespace is read even if the catalog's index is unchanged. A node's status decides which instances
  /// get requests, and may change without moving that index.
  private static let refreshSeconds: Int64 = 15
  /// A failed read is retried, so that one failure during a leader election does not leave a namespace without routes.
  private static let attemptsMax = 2

  struct Entry {
    /// The routes as they were last read.
    var routes: NamespaceRoutes
    /// Why the last read was incomplete.
    var failure: IngressProblem?
    fileprivate var names: (enabled: [String], disabled: Set<String>) = ([], [])
    fileprivate var index: UInt64?
    fileprivate var readAt: Int64 = 0
    /// A namespace beyond its limits is read only at each refresh, so that it does not keep the others waiting.
    fileprivate var isOversized = false
  }

  var client: IngressClient
  private(set) var entries: [String: Entry] = [:]
  /// The catalog's index before the last update.
  private(set) var index: UInt64 = 0
  /// The registrations of the proxies, to which no route may lead.
  var proxies: [ServiceRegistrationView] = []

  init(_ client: IngressClient) { self.client = client }

  /// Makes the next update read the namespace. A change of its owners does not move the catalog's index.
  mutating func invalidate(_ namespace: String) { entries[namespace]?.readAt = 0 }

  /// Reads the namespaces that may have changed. Throws only if the servers cannot be reached.
  mutating func update(_ namespaces: [String], _ settings: IngressSettings, at now: Int64) throws {
    index = try client.catalogIndex()
    entries = entries.filter { namespaces.contains($0.key) }
    for namespace in namespaces {
      var entry = entries[namespace] ?? Entry(routes: NamespaceRoutes([], settings))
      // Discard the routes when the settings change, so that a revoked domain is removed even if the read below fails.
      if entry.routes.settings != settings { entry = Entry(routes: NamespaceRoutes([], settings), names: entry.names) }
      if abs(now - entry.readAt) < Self.refreshSeconds, entry.index == index || entry.isOversized { continue }
      for _ in 0..<Self.attemptsMax {
        do {
          try read(namespace, into: &entry)
          entry.index = index
          entry.readAt = now
          break
        } catch {
          // If this request fails too, the servers are unreachable, so the whole update throws.
          _ = try client.catalogIndex()
          entry.failure = IngressProblem(
            "Its services cannot be read (\(FailureLog.text(of: error).clipped(to: 200))).",
            remedy: "If this lasts, run 'nomad service list -namespace \(namespace)'.")
        }
      }
      entries[namespace] = entry
    }
  }

  private func read(_ namespace: String, into entry: inout Entry) throws {
    let listed = try serviceNames(in: namespace)
    let names = listed ?? entry.names
    entry.names = names
    entry.isOversized = listed == nil
    entry.failure = listed == nil ? Self.oversizedList(of: namespace) : nil
    let settings = entry.routes.settings
    let hasDomain = settings.namespaces.contains(namespace)
    var instances: [ServiceRegistrationView] = []
    var passing: Set<String> = []
    var skipped: [NameClaim] = []
    var bytesLeft = Self.namespaceBytesMax
    for (position, name) in names.enabled.prefix(Self.servicesMax + 1).enumerated() {
      func skip(_ problem: IngressProblem) {
        let service = name.clipped(to: Self.nameBytesMax)
        skipped.append(NameClaim(namespace: namespace, job: "", service: service, decision: .refused(problem)))
      }
      if let problem = Self.problem(withName: name) {
        skip(problem)
        continue
      }
      guard position < Self.servicesMax, bytesLeft > 0 else {
        entry.isOversized = true
        skip(.namespaceFull)
        continue
      }
      let path = "/v1/service/" + name
      let query: [Parameter] = [("namespace", namespace)]
      let all = try client.api.get(path, query, bytesMax: Self.serviceBytesMax)
      bytesLeft -= min(all.bytes, Self.serviceBytesMax)
      guard let registrations = all.value?.list(of: ServiceRegistrationView.self) else {
        entry.isOversized = true
        skip(.namespaceFull)
        continue
      }
      instances += registrations.map(Self.withoutOtherTags)
      guard hasDomain else { continue }
      let healthy = try client.api.get(path, query + [("passing", "true")], bytesMax: Self.serviceBytesMax)
      passing.formUnion(healthy.value?.list(of: ServiceRegistrationView.self).map(\.id) ?? [])
    }
    let owners = RuleOwners(items: hasDomain ? try client.read(RuleOwners.path(of: namespace)).items : [:])
    entry.routes = NamespaceRoutes(
      instances, settings, passing: passing, owners: owners, disabled: names.disabled, proxies: proxies)
    let absent = entry.routes.absentClaims(in: namespace)
    entry.routes.claims += skipped + absent
  }

  private static func oversizedList(of namespace: String) -> IngressProblem {
    IngressProblem(
      "New services get no routes, because the names and tags in \(namespace) exceed \(namespaceBytesMax >> 20) MiB.",
      remedy: "Shorten them, or move some jobs to another namespace.")
  }

  private static func problem(withName name: String) -> IngressProblem? {
    if name.utf8.count <= nameBytesMax, name.isAlphanumeric(or: "-_") { return nil }
    return IngressProblem(
      "The service name has special characters, or is longer than \(nameBytesMax) bytes.",
      remedy: "Give it a short name of letters, digits and hyphens.")
  }

  /// The enabled services are sorted by the size of their tags, so that a limit affects the largest ones first.
  /// Returns `nil` if the list is too large.
  private func serviceNames(in namespace: String) throws -> (enabled: [String], disabled: Set<String>)? {
    let list = try client.api.get("/v1/services", [("namespace", namespace)], bytesMax: Self.namespaceBytesMax)
    guard let services = list.value?.list(of: ServiceListView.self).flatMap(\.services) else { return nil }
    // The list merges the tags of all instances, of which only some may be enabled.
    let enabled = services.filter { service in service.tags.contains { TraefikTags.asksForRoutes([$0]) } }
    let names = enabled.map { (bytes: $0.tags.byteCount, name: $0.serviceName) }.sorted(by: <).map(\.name)
    return (names, Set(services.map(\.serviceName)).subtracting(names))
  }

  private static func withoutOtherTags(_ instance: ServiceRegistrationView) -> ServiceRegistrationView {
    let own = [TraefikTags.optOutTag, AddressPolicy.routableTag]
    let tags = instance.tags.filter { TraefikTags.isForTraefik($0) || own.contains($0) }
    var object = instance.json.object ?? [:]
    object["Tags"] = .array(tags.map(JSONValue.string))
    object["Meta"] = nil
    return ServiceRegistrationView(json: .object(object))
  }
}
