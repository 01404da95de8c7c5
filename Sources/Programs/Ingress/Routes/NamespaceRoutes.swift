import APIClient
import Base
import IngressRecords

/// A service's request for a host name, and the decision about it.
struct NameClaim: Equatable {
  enum Decision: Equatable {
    /// The name is served with the certificate of this name, which may be a wildcard.
    case https(certificate: String)
    case plainHTTP
    case refused(IngressProblem)
  }

  /// A port of an instance, to which the proxies send requests.
  struct Target: Equatable {
    var address: SocketAddress
    var nodeID: String
    /// Tells an instance from an earlier one at the same address.
    var createIndex: Int64 = 0
  }

  /// Empty if the tags of the service are refused as a whole.
  var name = ""
  var namespace: String
  var job: String
  var service: String
  var decision: Decision
  /// The routers that Traefik should have for the name; empty without a healthy instance.
  var routers: [String] = []
  /// Where those routers lead.
  var targets: [Target] = []
}

/// The routes of one namespace. The proxies and the issuer both use it, so routes and certificates follow one policy.
struct NamespaceRoutes {
  /// The limit for the routers of a namespace, each counted once for each of its names.
  static let routesMax = 2000
  /// The limit for the tags that Traefik gets for the instances of a namespace.
  static let bytesMax = 4 << 20
  /// The limit for the routers, services and middlewares that the tags of a namespace define, used or not. Each takes
  /// about a kilobyte of memory, however short its tag is.
  static let definitionsMax = 5000

  /// The instances of a job's service that have the same Traefik tags. They share no object with any other backend, as
  /// Traefik drops an object that has two definitions, and merges the servers of services that have one name.
  struct Backend {
    var name: String
    var tags: [String]
    var instances: [ServiceRegistrationView]
    var suffix = ""

    /// Ports are the only tags in which the instances differ.
    func tags(of instance: ServiceRegistrationView) -> [String] {
      tags
        + instance.tags.compactMap(ServiceTags.port).flatMap { service, port in
          TagSection.services.tags(service + suffix, [ServiceTags.portOption: port])
        }
    }

    fileprivate func targets(of router: TagRewriter.Router) -> [NameClaim.Target] {
      guard router.service != "noop@internal" else { return [] }
      return instances.compactMap { instance in
        let ports = instance.tags.compactMap(ServiceTags.port)
        let tagged = ports.last { router.service == nil || router.service == $0.service + suffix }
        guard let host = IPAddress(instance.address), let port = UInt16(tagged?.port ?? "\(instance.port)") else {
          return nil
        }
        return NameClaim.Target(
          address: SocketAddress(host, port: port), nodeID: instance.nodeID, createIndex: instance.createIndex)
      }
    }
  }

  /// A backend with acceptable tags, before it is known which of its rules it gets.
  private struct Candidate {
    var backend: Backend
    var routers: [TagRewriter.Router]
    /// All instances, the oldest first. The backend has only the healthy ones.
    var group: [ServiceRegistrationView]

    var service: String { group[0].serviceName }
    var job: String { group[0].jobID }

    func owner(of match: TagRewriter.Match) -> RuleOwners.Owner {
      RuleOwners.Owner(
        kind: match.isSecure ? .https : .http, name: match.host, index: group.last?.createIndex ?? 0, service: service,
        job: job)
    }
  }

  let settings: IngressSettings
  private(set) var backends: [Backend] = []
  var claims: [NameClaim] = []
  /// The owners to be stored.
  private(set) var owners = RuleOwners()
  /// The owners of the rules that have no healthy instance.
  private(set) var outages = RuleOwners()
  /// The targets of each router that is in use, by its name.
  private(set) var targets: [String: [NameClaim.Target]] = [:]
  /// The owners as they were read.
  let storedOwners: RuleOwners
  /// The jobs that have registered each service. Canaries are left out, because they need not have all its rules.
  private let registered: [String: Set<String>]
  /// The jobs in which the tags of each service are refused.
  private var refused: [String: Set<String>] = [:]
  /// The keys of the rules that an instance of their owner asks for.
  private var keysInUse: Set<String> = []
  private let disabled: Set<String>
  private let addresses: AddressPolicy
  private var routesLeft = routesMax
  private var bytesLeft = bytesMax

  /// Health decides only which instances get requests, and neither who owns a rule nor which middlewares exist.
  ///
  /// - Parameters:
  ///   - instances: The registrations of the namespace, healthy or not.
  ///   - settings: The settings of the ingress.
  ///   - passing: The IDs of the healthy instances; `nil` if all are.
  ///   - stored: The owners that the issuer has stored.
  ///   - disabled: The registered services that ask for no route.
  ///   - proxies: The registrations of the proxies.
  init(
    _ instances: [ServiceRegistrationView], _ settings: IngressSettings, passing: Set<String>? = nil,
    owners stored: RuleOwners = RuleOwners(), disabled: Set<String> = [], proxies: [ServiceRegistrationView] = []
  ) {
    self.settings = settings
    self.disabled = disabled
    storedOwners = stored
    let promoted = instances.filter { !ServiceTags.marksCanary($0.tags) }
    registered = Dictionary(grouping: promoted, by: \.serviceName).mapValues { Set($0.map(\.jobID)) }
    addresses = AddressPolicy(proxies: proxies, settings)
    let candidates = candidates(among: instances, passing: passing)
    assignRules(among: candidates)
    // The oldest healthy backend of the owner gets a rule, so a canary with other tags cannot take over a name.
    var active: [TagRewriter.Match: String] = [:]
    for candidate in candidates where !candidate.backend.instances.isEmpty {
      var backend = candidate.backend
      let conflicts = conflicts(of: candidate)
      for router in candidate.routers {
        let matches = router.matches.filter { active[$0] == nil && conflicts[$0.host] == nil }
        let (name, tags) = router.limited(to: matches, settings)
        if !matches.isEmpty { targets[name] = backend.targets(of: router) }
        for match in matches { active[match] = name }
        backend.tags += tags
      }
      // Traefik would make up a router for a backend that has none.
      if backend.tags.count > candidate.backend.tags.count { backends.append(backend) }
    }
    for candidate in candidates { recordNames(of: candidate, active: active) }
    outages = owners
    for match in active.keys { outages.byKey[match.key] = nil }
  }

  /// The owners whose services are not registered now, by key.
  var absentOwners: [String: RuleOwners.Owner] {
    owners.byKey.filter { key, owner in !isRegistered(owner) && !keysInUse.contains(key) }
  }

  /// Returns the claims of the absent owners, whose names stay in the status and have their certificates renewed.
  func absentClaims(in namespace: String) -> [NameClaim] {
    let secure = Set(owners.names(of: .https))
    return absentOwners.sortedByKey.compactMap { _, owner in
      guard owner.kind != .middleware, settings.refusal(of: owner.name, in: namespace) == nil else { return nil }
      return NameClaim(
        name: owner.name, namespace: namespace, job: owner.job, service: owner.service,
        decision: decision(for: owner.name, isSecure: secure.contains(owner.name)))
    }
  }

  private func isRegistered(_ owner: RuleOwners.Owner) -> Bool {
    registered[owner.service]?.contains(owner.job) == true || disabled.contains(owner.service)
  }

  /// Whether the owner's service is unregistered or refused, so that the rules it wants are unknown.
  private func isAway(_ owner: RuleOwners.Owner) -> Bool {
    !isRegistered(owner) || refused[owner.service]?.contains(owner.job) == true
  }

  /// Returns the candidates, the oldest first, and records the refusal of all other services.
  private mutating func candidates(among instances: [ServiceRegistrationView], passing: Set<String>?) -> [Candidate] {
    let enabled = instances.filter { TraefikTags.asksForRoutes($0.tags) }
    let groups = Dictionary(grouping: enabled.sorted(by: Self.isOlder), by: Self.identity).values
    var middlewares = SharedMiddlewares()
    var parsed: [(tags: ServiceTags, instances: [ServiceRegistrationView])] = []
    var definitionsLeft = Self.definitionsMax
    for group in groups.sorted(by: { left, right in Self.isOlder(left[0], right[0]) }) {
      do throws(IngressProblem) {
        let tags = try ServiceTags(group[0].tags)
        let count = tags.routers.count + tags.services.count + tags.middlewares.count
        guard count <= definitionsLeft else { throw IngressProblem.namespaceFull }
        definitionsLeft -= count
        middlewares.add(tags, of: group)
        parsed.append((tags, group))
      } catch {
        refuse(group, error)
      }
    }
    for (_, owner) in storedOwners.byKey.sortedByKey where owner.kind == .middleware && isAway(owner) {
      middlewares.remember(owner)
    }
    owners.byKey = middlewares.owners
    var candidates: [Candidate] = []
    for (tags, group) in parsed where !tags.onlyDefinesMiddlewares {
      do throws(IngressProblem) {
        var candidate = try candidate(tags, group, middlewares)
        candidate.backend.instances.removeAll { passing?.contains($0.id) == false }
        candidates.append(candidate)
      } catch {
        refuse(group, error)
      }
    }
    return candidates
  }

  private mutating func candidate(
    _ tags: ServiceTags, _ group: [ServiceRegistrationView], _ middlewares: SharedMiddlewares
  ) throws(IngressProblem) -> Candidate {
    guard routesLeft > 0 else { throw .namespaceFull }
    let namespace = group[0].namespace
    let suffix = "-" + settings.label(ofJob: group[0].jobID, in: namespace) + Self.identity(group[0]).prefix(12)
    let rewriter = TagRewriter(
      source: tags, serviceName: group[0].serviceName, suffix: suffix, sharedMiddlewares: middlewares,
      isAllowed: { [settings] host in settings.refusal(of: host, in: namespace) == nil })
    let definitions = try AddressPolicy.confining(rewriter.definitions(), of: group)
    let routers = try rewriter.routers(using: definitions)
    let reachable = try addresses.routable(group, tags)
    let routes = routers.flatMap(\.hosts).count
    let routerTags = routers.flatMap { router in router.limited(to: router.matches, settings).tags }
    let bytes = (definitions + routerTags).byteCount * reachable.count
    guard routes <= routesLeft, bytes <= bytesLeft else { throw .namespaceFull }
    routesLeft -= routes
    bytesLeft -= bytes
    let backend = Backend(name: group[0].serviceName + suffix, tags: definitions, instances: reachable, suffix: suffix)
    return Candidate(backend: backend, routers: routers, group: group)
  }

  /// Decides which service owns each rule. The stored owner keeps a rule until it is registered without that rule. A
  /// rule that has no owner goes to the oldest candidate that asks for it.
  private mutating func assignRules(among candidates: [Candidate]) {
    for (key, owner) in storedOwners.byKey where owner.kind != .middleware && isAway(owner) {
      owners.byKey[key] = owner
    }
    var rivals: [TagRewriter.Match: [Candidate]] = [:]
    for candidate in candidates {
      for match in candidate.routers.flatMap(\.matches) { rivals[match, default: []].append(candidate) }
    }
    for (match, asking) in rivals {
      let key = match.key
      var owner = owners.byKey[key] ?? asking[0].owner(of: match)
      if let former = storedOwners.byKey[key], let heir = Self.heir(of: former, among: asking) {
        owner = heir.owner(of: match)
        owner.index = max(owner.index, former.index)
      }
      let isContested = asking.contains { Self.conflict(of: $0, with: owner) != nil }
      owner.isContested = isContested
      if asking.contains(where: { Self.conflict(of: $0, with: owner) == nil }) { keysInUse.insert(key) }
      owners.byKey[key] = owner
    }
  }

  /// Returns the candidate that continues as a rule's owner: the same service, or else another service of the same job,
  /// so that renaming a service does not lose the rule.
  private static func heir(of former: RuleOwners.Owner, among asking: [Candidate]) -> Candidate? {
    let own = asking.filter { $0.job == former.job }
    return own.first { $0.service == former.service } ?? own.first
  }

  private static func conflict(of candidate: Candidate, with owner: RuleOwners.Owner?) -> IngressProblem? {
    guard let owner, owner.service != candidate.service || owner.job != candidate.job else { return nil }
    return IngressProblem(
      "The service \(owner.service) of the job \(owner.job.clipped(to: 128)) has the same rule.",
      remedy: "Change one of the two rules, or stop one of the jobs.")
  }

  /// Returns the conflicts by host name. A service that loses one rule gets none for that name, because its other
  /// routers could let in the requests that the lost one would have checked.
  private func conflicts(of candidate: Candidate) -> [String: IngressProblem] {
    var conflicts: [String: IngressProblem] = [:]
    for match in candidate.routers.flatMap(\.matches) where conflicts[match.host] == nil {
      conflicts[match.host] = Self.conflict(of: candidate, with: owners.byKey[match.key])
    }
    return conflicts
  }

  private mutating func recordNames(of candidate: Candidate, active: [TagRewriter.Match: String]) {
    let group = candidate.group
    let conflicts = conflicts(of: candidate)
    let matchesByHost = Dictionary(grouping: candidate.routers.flatMap(\.matches), by: \.host)
    for host in Set(candidate.routers.flatMap(\.hosts)).sorted() {
      if let problem = settings.refusal(of: host, in: group[0].namespace) ?? conflicts[host] {
        record(.refused(problem), for: host, of: group)
        continue
      }
      let matches = matchesByHost[host, default: []]
      let decision = decision(for: host, isSecure: matches.contains(where: \.isSecure))
      record(decision, for: host, of: group, routers: matches.compactMap { active[$0] })
    }
  }

  private func decision(for host: String, isSecure: Bool) -> NameClaim.Decision {
    isSecure ? .https(certificate: settings.certificateName(of: host)) : .plainHTTP
  }

  private mutating func refuse(_ group: [ServiceRegistrationView], _ problem: IngressProblem) {
    refused[group[0].serviceName, default: []].insert(group[0].jobID)
    record(.refused(problem), for: "", of: group)
  }

  private mutating func record(
    _ decision: NameClaim.Decision, for host: String, of group: [ServiceRegistrationView], routers: [String] = []
  ) {
    claims.append(
      NameClaim(
        name: host, namespace: group[0].namespace, job: group[0].jobID, service: group[0].serviceName,
        decision: decision, routers: routers, targets: routers.flatMap { targets[$0, default: []] }))
  }

  /// Returns a digest that is equal for the instances of one backend. It leaves out port numbers, because those differ
  /// among instances with dynamic ports.
  private static func identity(_ instance: ServiceRegistrationView) -> String {
    let tags = instance.tags.filter(TraefikTags.isForTraefik).map { ServiceTags.port(in: $0)?.service ?? $0 }
    let parts = [instance.namespace, instance.jobID, instance.serviceName] + tags
    return parts.map { "\($0.utf8.count):\($0)" }.joined().sha256
  }

  private static func isOlder(_ left: ServiceRegistrationView, _ right: ServiceRegistrationView) -> Bool {
    (left.createIndex, left.id) < (right.createIndex, right.id)
  }
}

extension IngressProblem {
  static let namespaceFull = Self(
    "The service does not fit into its namespace's limits for services, routes and the size of registrations.",
    remedy: "Shorten its tags, or move it to another namespace; docs/reference/ingress.md lists the limits.")
}
