import APIClient
import Base
import HTTP
import IngressRecords
import Testing

@testable import Ingress

@Suite struct IngressRouteTests {
  private let rule = "http.routers.web.rule=Host(`shop.example.com`)"
  private let settings: IngressSettings

  init() throws {
    let domains = try ["example.com", "team.example.com=team", "*.example.net"].map { try AllowedDomain($0) }
    settings = IngressSettings(domains: domains, acmeServer: "https://ca")
  }

  private func instance(
    _ tags: String..., of service: String = "web", job: String = "job", address: String = "10.0.0.1",
    index: Int64 = 1
  ) -> ServiceRegistrationView {
    ServiceRegistrationView(json: [
      "ServiceName": .string(service), "Namespace": "default", "JobID": .string(job),
      "ID": .string("\(index)"), "Address": .string(address), "Port": 80,
      "CreateIndex": .integer(index), "Tags": .array((["enable=true"] + tags).map { .string("traefik." + $0) }),
    ])
  }

  private func refusals(_ table: NamespaceRoutes) -> Int {
    table.claims.count { claim in if case .refused = claim.decision { true } else { false } }
  }

  @Test func `a name is routed only when every proxy has given up the former instance`() throws {
    let claim = try #require(NamespaceRoutes([instance(rule, address: "10.0.0.2")], settings).claims.first)
    func proxy(_ servers: String...) -> ProxyState {
      let routers = claim.routers.map { ($0, servers) }
      let known = Dictionary(uniqueKeysWithValues: routers)
      return ProxyState(routers: ["default": known.mapValues { _ in "" }], servers: ["default": known])
    }
    var machine = OutcomeMachine()
    func confirm(_ other: ProxyState, at now: Int64) -> NameStatus {
      machine.confirm([NameStatus(claim)], with: ["a": proxy("10.0.0.2:80"), "b": other], at: now)[0]
    }
    #expect(!confirm(proxy("10.0.0.1:80", "10.0.0.2:80"), at: 0).isRouted)
    #expect(
      confirm(proxy("10.0.0.1:80"), at: 5).problem?.cause == "The proxy at b does not serve the present instances.")
    #expect(confirm(proxy("10.0.0.2:80"), at: 6).isRouted)
  }

  @Test func `the most specific domain decides who may use a name`() {
    #expect(settings.domain(of: "a.b.example.com", in: "default") != nil)
    #expect(settings.domain(of: "a.team.example.com", in: "team") != nil)
    #expect(settings.domain(of: "a.example.net", in: "default")?.pattern == "*.example.net")
    for name in ["team.example.com", "badexample.com", "example.com.org", "example.net", "a.b.example.net"] {
      #expect(settings.domain(of: name, in: "default") == nil)
    }
  }

  @Test(arguments: ["", "=", "*", "*.", "a..b", "10.0.0.1", "https://a.b", "a.b=", "a.b=*", "a_b.c", "ä.de"])
  func `a malformed domain is refused`(text: String) {
    #expect(throws: IngressProblem.self) { try AllowedDomain(text) }
  }

  @Test func `the ingress routes only the names that a namespace was given`() throws {
    let table = NamespaceRoutes([instance(rule + " || Host(`team.example.com`) || PathPrefix(`/`)")], settings)
    let tag = try #require(table.backends.first?.tags.first { $0.contains(".rule=") })
    #expect(tag.hasSuffix("PathPrefix(`/`)) && (Host(`shop.example.com`))"))
    #expect(table.claims.first?.decision == .https(certificate: "shop.example.com"))
    #expect(refusals(table) == 1)
  }

  @Test func `a tenant's route leads only where the servers allow, and so does all else that a proxy dials`() {
    func routes(allPorts: Bool = false, _ tags: String...) -> NamespaceRoutes {
      var object = instance(rule).json.object ?? [:]
      object["Tags"] = .array((["enable=true", rule] + tags).map { .string("traefik." + $0) })
      object["Limits"] = ["AllPorts": .bool(allPorts), "Ports": [80]]
      return NamespaceRoutes([ServiceRegistrationView(json: .object(object))], settings)
    }
    let balancer = "http.services.s.loadbalancer."
    #expect(refusals(routes()) == 0)
    for option in ["server.port", "healthcheck.port"] {
      #expect(refusals(routes(balancer + option + "=80")) == 0)
      #expect(refusals(routes(balancer + option + "=8000")) == 1)
      #expect(refusals(routes(allPorts: true, balancer + option + "=8000")) == 0)
    }
    let auth = ["http.routers.web.middlewares=m", "http.middlewares.m.forwardAuth.address=http://a"]
    #expect(refusals(routes(allPorts: true, auth[0], auth[1])) == 1)
    #expect(refusals(NamespaceRoutes([instance(rule, auth[0], auth[1])], settings)) == 0)
    for option in ["path=/", "followRedirects=true"] {
      let tags = routes(balancer + "healthcheck." + option).backends.flatMap(\.tags).map(TraefikTags.split)
      #expect(tags.filter { $0.key.hasSuffix(".followredirects") }.map(\.value) == ["false"])
    }
  }

  @Test func `a path outranks its site, however many names that has`() {
    let site = rule + " || Host(`www.shop.example.com`) || Host(`store.example.com`)"
    let path = "http.routers.api.rule=Host(`shop.example.com`) && Path(`/a`)"
    let tags = NamespaceRoutes([instance(site, path)], settings).backends.flatMap(\.tags).map(TraefikTags.split)
    func priority(_ router: String) -> Int? {
      tags.filter { $0.key.contains("routers.\(router)-") && $0.key.hasSuffix(".priority") }.compactMap {
        Int($0.value)
      }.min()
    }
    #expect([priority("web"), priority("api")] == [25, 39])
  }

  @Test(arguments: [
    "http.routers.web.rule=PathPrefix(`/`)", "http.routers.web.rule=!Host(`shop.example.com`)",
    "http.routers.web.rule=Host(`shop.example.com`))", "http.routers.web.rule=Host(`a.example.com`, `b.example.com`)",
    "http.routers.web.rule=" + String(repeating: "(", count: 100), "http.routers.web.priority=2000000001",
    "http.routers.web.service=api@internal", "HTTP.Routers.web.Service=challenges", "http.routers.web.rulesyntax=v2",
    "http.routers.web.entrypoints=internal", "http.routers.web.middlewares=missing", "tcp.routers.web.tls=true",
    "tls.stores.default.defaultgeneratedcert.resolver=a", "http.services.web.loadbalancer.server.url=http://a",
    "http.middlewares.m.basicauth.usersfile=users", "http.middlewares.m.errors.service=other", "", "http....",
    "http.middlewares.m.headers.misspelt=1", "http.middlewares.m.headers.stsseconds=long",
    "http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8, office",
    "http.services.s.loadbalancer.server.scheme=ftp", "http.services.s.loadbalancer.healthcheck.scheme=ftp",
    "http.services.s.loadbalancer.healthcheck.path=health", "http.services.s.loadbalancer.healthcheck.interval=500ms",
    "http.services.s.loadbalancer.server.port=70000", "http.middlewares.m.retry.attempts=11",
    "consulcatalog.connect=true", "frontend.auth.basic=a:b",
  ])
  func `a tag that is not allowed costs only its own service the routes`(tag: String) {
    let table = NamespaceRoutes([instance(rule, tag), instance(rule, of: "other", index: 2)], settings)
    #expect(table.backends.map { $0.instances[0].serviceName } == ["other"])
    #expect(refusals(table) == 1)
  }

  @Test func `oversized tags are refused`() {
    let tag = "http.middlewares.m.addprefix.prefix=" + String(repeating: "a", count: TraefikTags.bytesMax)
    #expect(NamespaceRoutes([instance(rule, tag)], settings).claims.map(\.decision) == [.refused(ServiceTags.tooLarge)])
  }

  @Test(arguments: [
    "127.0.0.1", "0.0.0.0", "::1", "::ffff:127.0.0.1", "169.254.169.254", "localhost", "", "fd00:ec2::254",
    "fd20:ce::254", "100.100.100.200", "168.63.129.16", "fd00::1%2",
  ])
  func `no route leads to an address that is local to the proxy`(address: String) {
    #expect(NamespaceRoutes([instance(rule, address: address)], settings).backends.isEmpty)
  }

  @Test func `instances with changed tags get a rule only when the older ones are gone`() {
    let changed = instance(rule, "nomad.canary=true", index: 3)
    let table = NamespaceRoutes([changed, instance(rule), instance(rule, index: 2)], settings)
    #expect(table.backends.map { $0.instances.map(\.createIndex) } == [[1, 2]])
    #expect(refusals(table) == 0)
    #expect(NamespaceRoutes([changed], settings).backends.count == 1)
  }

  @Test func `the second service with a rule is refused`() {
    #expect(refusals(NamespaceRoutes([instance(rule), instance(rule, of: "other", index: 2)], settings)) == 1)
  }

  @Test func `a job keeps its rule through updates and failures, until it gives it up`() {
    let copy = instance(rule, of: "staging", job: "staging", index: 2)
    let owners = RuleOwners(items: NamespaceRoutes([instance(rule), copy], settings).owners.items)
    func served(_ own: [ServiceRegistrationView], passing: Set<String>? = nil) -> [String] {
      NamespaceRoutes(own + [copy], settings, passing: passing, owners: owners).backends.map { $0.instances[0].jobID }
    }
    #expect(served([instance(rule, index: 3)]) == ["job"])
    #expect(served([instance(rule, of: "renamed", index: 3)]) == ["job"])
    #expect(served([instance(rule)], passing: ["2"]).isEmpty)
    #expect(served([instance(rule, "misspelt")]).isEmpty)
    #expect(served([]).isEmpty)
    #expect(served([instance(rule + " && Path(`/a`)", "nomad.canary=true")]) == ["job"])
    #expect(served([instance(rule + " && Path(`/a`)")]) == ["job", "staging"])
  }

  @Test func `a failing service still defines its middlewares`() {
    let library = instance("http.middlewares.a.compress=true", of: "library")
    let user = instance(rule, "http.routers.web.middlewares=a", index: 2)
    #expect(NamespaceRoutes([library, user], settings, passing: ["2"]).backends.count == 1)
  }

  @Test func `instances that name different ports share the requests`() throws {
    let port = "http.services.s.loadbalancer.server.port="
    let table = NamespaceRoutes([instance(rule, port + "81"), instance(rule, port + "82", index: 2)], settings)
    let backend = try #require(table.backends.first)
    #expect(backend.instances.map { backend.tags(of: $0).last?.suffix(3) } == ["=81", "=82"])
  }

  @Test(arguments: ["consulcatalog.connect=false", "docker.network=web", "port=80", "expose=true"])
  func `a tag without effect is accepted`(tag: String) {
    #expect(NamespaceRoutes([instance(rule, tag)], settings).backends.count == 1)
  }

  @Test func `the last value of enable counts`() {
    #expect(NamespaceRoutes([instance(rule, "enable=false")], settings).claims.isEmpty)
  }

  @Test func `the routes of a namespace and the middlewares of a router are bounded`() {
    let wide = rule + (1..<TagRewriter.hostsMax).map { " || Host(`n\($0).example.org`)" }.joined()
    let table = NamespaceRoutes((0...20).map { instance(wide, of: "s\($0)", index: $0) }, settings)
    #expect(table.claims.filter { $0.decision == .refused(.namespaceFull) }.map(\.service) == ["s20"])
    let many = "http.routers.web.middlewares=a" + String(repeating: ",a", count: TagRewriter.middlewaresMax)
    #expect(refusals(NamespaceRoutes([instance(rule, many, "http.middlewares.a.compress=true")], settings)) == 1)
  }

  @Test func `middlewares that no router uses count against the limit of their namespace`() {
    let perService = 250
    let tags: [String] = ["traefik.enable=true"] + (0..<perService).map { "traefik.http.middlewares.m\($0).compress=1" }
    let definers = (1...NamespaceRoutes.definitionsMax / perService).map { (number: Int) in
      ServiceRegistrationView(json: [
        "ServiceName": .string("s\(number)"), "CreateIndex": 2, "Tags": .array(tags.map(JSONValue.string)),
      ])
    }
    let table = NamespaceRoutes([instance(rule)] + definers, settings)
    #expect(table.backends.count == 1)
    #expect(refusals(table) == 1)
    #expect(table.owners.byKey.count < NamespaceRoutes.definitionsMax)
  }

  @Test func `init gives away no name that is in use, even if no report lists it`() throws {
    let web = instance(rule)
    let api = APIClient(address: try Address("http://agent")) { request, sink throws(TransportError) in
      var value: JSONValue = [["Services": [web.json]]]
      if request.target.hasPrefix("/v1/service/") { value = [web.json] }
      sink?(Array(value.text().utf8))
      return HTTPResponse(status: 200, headers: [], body: Array("{}".utf8))
    }
    func add(_ domain: String) throws {
      var changed = settings
      changed.domains.append(try AllowedDomain(domain))
      try IngressInstaller.refuseTransfers(from: settings, to: changed, IngressClient(api), at: 100)
    }
    try add("blog.example.com=team")
    try add("shop.example.com")
    #expect(throws: IngressProblem.self) { try add("shop.example.com=team") }
    #expect(throws: IngressProblem.self) { try add("*.example.com=team") }
  }

  @Test func `the report says in which namespaces it leaves out a name without a route`() {
    var statuses: [NameStatus] = []
    for (namespace, count) in [("small", 1), ("routed", 300), ("unrouted", 300)] {
      for number in 0..<count {
        let claim = NameClaim(name: "n\(number)", namespace: namespace, job: "j", service: "s", decision: .plainHTTP)
        var status = NameStatus(claim)
        status.isRouted = namespace == "routed"
        statuses.append(status)
      }
    }
    let report = NameStatus.report(of: statuses)
    #expect(report.omitsUnroutedNames(of: "unrouted"))
    #expect(!report.omitsUnroutedNames(of: "routed"))
    #expect(!report.omitsUnroutedNames(of: "small"))
  }

  @Test func `a job without a deployment is not confirmed before its tags are registered`() {
    let tags: JSONValue = ["traefik.enable=true", .string("traefik." + rule)]
    let group: JSONValue = ["Services": [["Name": "web", "Tags": tags]]]
    let job = JobView(json: ["Update": ["MaxParallel": 0], "TaskGroups": [group]])
    let former = [instance(), instance(rule, "http.routers.web.priority=1")]
    #expect(JobRoutes.unregisteredServices(of: job, among: former) == ["web"])
    #expect(JobRoutes.unregisteredServices(of: job, among: [instance(rule)]).isEmpty)
    let deployed = JobView(json: ["TaskGroups": [group]])
    #expect(JobRoutes.unregisteredServices(of: deployed, among: []).isEmpty)
  }

  @Test func `a namespace that cannot be read affects no other, and an unchanged one is not read again`() throws {
    let web = instance(rule)
    let long = instance(rule, of: String(repeating: "a", count: 70_000))
    var reads = 0
    let api = APIClient(address: try Address("http://agent")) { request, sink throws(TransportError) in
      if request.target.contains("namespace=broken") { throw TransportError(text: "EOF") }
      var value: JSONValue = [["Services": [web.json, long.json]]]
      if request.target.hasPrefix("/v1/service/") {
        reads += 1
        value = [web.json]
      }
      if request.target.contains("namespace=huge") { sink?(.init(repeating: 32, count: 5 << 20)) }
      sink?(Array(value.text().utf8))
      return HTTPResponse(status: 200, headers: [], body: Array("{}".utf8))
    }
    var reader = CatalogReader(IngressClient(api))
    for now: Int64 in [100, 102] { try reader.update(["broken", "huge", "default"], settings, at: now) }
    #expect(reader.entries.filter { $0.value.failure != nil }.keys.sorted() == ["broken", "huge"])
    let routes = try #require(reader.entries["default"]?.routes)
    #expect(routes.backends.count == 1)
    #expect(refusals(routes) == 1)
    #expect(reads == 2)
  }

  @Test func `a name is valid only while every proxy has its router and its certificate`() throws {
    var status = NameStatus(try #require(NamespaceRoutes([instance(rule)], settings).claims.first))
    let probe = ProxyState.Probe(host: "shop.example.com", certificate: [1])
    status.probe = probe
    let router = try #require(status.claim.routers.first)
    let good = ProxyState(handshakes: [probe: (true, 0)], routers: ["default": [router: ""]])
    func states(beside other: ProxyState?) -> [IngressReport.State] {
      var machine = OutcomeMachine()
      let proxies = other.map { ["a": good, "b": $0] } ?? [:]
      return [0, OutcomeMachine.loadingSeconds].map { machine.confirm([status], with: proxies, at: $0)[0].state }
    }
    #expect(states(beside: good) == [.valid, .valid])
    let outdated = ProxyState(handshakes: [probe: (false, 0)], routers: good.routers)
    for other in [nil, outdated, ProxyState(handshakes: good.handshakes), ProxyState(failure: "timeout")] {
      #expect(states(beside: other) == [.pending, .unreachable])
    }
    #expect(states(beside: ProxyState(routers: good.routers)) == [.pending, .pending])
    #expect(states(beside: ProxyState(routers: ["default": [router: "bad"]])) == [.refused, .refused])
  }

  @Test func `handshakes are bounded and repeated, and one that fails affects no other name`() {
    let statuses = (0...ProxyReader.handshakesMax).map { number in
      var status = NameStatus(NameClaim(namespace: "default", job: "job", service: "web", decision: .plainHTTP))
      status.probe = ProxyState.Probe(host: "n\(number)", certificate: [1])
      return status
    }
    var isDown = false
    var reader = ProxyReader(transport: exchangeOverTCP) { request throws(TransportError) in
      if isDown { throw TransportError(text: "connection refused") }
      if request.tls.serverName == "n0" { throw TransportError(.hungUp) }
      return request.tls.serverName == "n1" ? [2] : [1]
    }
    func update(at now: Int64) -> ProxyState {
      reader.update(
        [instance()], of: [instance(), instance(address: "10.0.0.2")], expecting: statuses, settings, at: now)
      return reader.states["10.0.0.1"] ?? ProxyState()
    }
    #expect(update(at: 100).handshakes.count == ProxyReader.handshakesMax)
    let handshakes = update(at: 102).handshakes
    #expect(handshakes.count == statuses.count)
    #expect(handshakes.filter { !$0.value.isServed }.keys.map(\.host).sorted() == ["n0", "n1"])
    #expect(reader.states["10.0.0.2"]?.failure != nil)
    isDown = true
    #expect(update(at: 200).failure == "connection refused")
    isDown = false
    #expect(update(at: 300).failure == nil)
  }

  @Test(arguments: ["172.26.64.5", "172.17.0.2", "172.31.0.2", "10.88.0.2"])
  func `an address in a bridge is refused, unless the hosts are in that network or a tag vouches for it`(
    address: String
  ) throws {
    let web = instance(rule, address: address)
    #expect(
      NamespaceRoutes([web], settings, proxies: [instance()]).claims.map(\.decision) == [.refused(.bridgeAddress)])
    #expect(NamespaceRoutes([web], settings, proxies: [instance(address: address + "0")]).backends.count == 1)
    var object = try #require(web.json.object)
    object["Tags"] = .array((web.tags + [AddressPolicy.routableTag]).map(JSONValue.string))
    let routable = ServiceRegistrationView(json: .object(object))
    #expect(NamespaceRoutes([routable], settings, proxies: [instance()]).backends.count == 1)
  }

  @Test(arguments: ["bridge", "cni/overlay"])
  func `a job file is warned of a bridge address and of a proxy's port`(mode: String) {
    let tags: JSONValue = ["traefik.enable=true", .string("traefik." + rule)]
    let network: JSONValue = ["Mode": .string(mode), "ReservedPorts": [["Value": 80], ["Value": 81]]]
    let service: JSONValue = ["Name": "web", "AddressMode": "alloc", "Tags": tags]
    let job = JobView(json: ["TaskGroups": [["Networks": [network], "Services": [service]]]])
    #expect(JobRoutes.refusals(of: job, in: "default", settings).count == (mode == "bridge" ? 1 : 0))
    #expect(JobRoutes.portWarnings(about: job, in: "default", settings).count == 1)
    #expect(JobRoutes.portWarnings(about: job, in: "ingress", settings).isEmpty)
  }

  @Test(arguments: [",a", ",,"]) func `a long shared chain that contains itself is refused`(item: String) {
    let chain = "http.middlewares.a.chain.middlewares=a" + String(repeating: item, count: 8000)
    let users = (0..<50).map { instance(rule, "http.routers.web.middlewares=a", of: "web\($0)") }
    #expect(refusals(NamespaceRoutes([instance(chain, of: "library")] + users, settings)) == 50)
  }

  @Test func `a chain of middlewares is copied from another service of the namespace`() throws {
    let library = instance("http.middlewares.a.chain.middlewares=b", "http.middlewares.b.compress=true", of: "library")
    let table = NamespaceRoutes([library, instance(rule, "http.routers.web.middlewares=a@nomad")], settings)
    let backend = try #require(table.backends.first)
    let suffix = backend.name.dropFirst("web".count)
    #expect(backend.tags.contains("traefik.http.middlewares.a\(suffix).chain.middlewares=b\(suffix)"))
    #expect(backend.tags.contains("traefik.http.middlewares.b\(suffix).compress=true"))
    #expect(refusals(table) == 0)
  }
}

/// Definitions that conflict, and services that leave the catalog.
extension IngressRouteTests {
  private func remembering(_ instances: ServiceRegistrationView...) -> RuleOwners {
    RuleOwners(items: NamespaceRoutes(instances, settings).owners.items)
  }

  @Test(arguments: ["tls=true", "middlewares=auth@file"])
  func `two routers of a service do not compete for the same requests`(option: String) {
    let second = "http.routers.z.rule=Host(`shop.example.com`)"
    let table = NamespaceRoutes([instance(rule, second, "http.routers.z." + option)], settings)
    #expect(table.backends.isEmpty)
    #expect(refusals(table) == 1)
    let separated = instance(rule, "http.routers.web.entrypoints=web", second, "http.routers.z." + option)
    #expect(NamespaceRoutes([separated], settings).claims.map(\.routers.count) == [2])
  }

  @Test(arguments: [
    #"Host("shop.example.com")"#, "( Host( `Shop.example.com` ) )", "PathPrefix(`/`) && Host(`shop.example.com`)",
    "Host(`a.example.com`) || Host(`shop.example.com`)",
  ])
  func `another spelling does not take a rule`(text: String) {
    let copy = instance("http.routers.web.rule=" + text, of: "copy", job: "copy", index: 2)
    let table = NamespaceRoutes([instance(rule), copy], settings)
    #expect(refusals(table) == 1)
    #expect(table.backends.flatMap(\.tags).count { $0.hasSuffix("Host(`shop.example.com`))") } == 1)
  }

  @Test func `a service that loses one rule for a name gets no other`() {
    let admin = "http.routers.admin.rule=Host(`shop.example.com`) && PathPrefix(`/admin`)"
    let table = NamespaceRoutes([instance(admin), instance(rule, admin, of: "copy", index: 2)], settings)
    #expect(table.backends.count == 1)
  }

  @Test func `a middleware with two definitions is not lent, even while one of them is away`() {
    let range = "http.middlewares.lan.ipallowlist.sourcerange="
    let strict = instance(range + "192.168.7.0/24", of: "guard", job: "guard")
    let loose = instance(range + "10.0.0.0/8", of: "wiki", job: "wiki", index: 2)
    let user = instance(rule, "http.routers.web.middlewares=lan", index: 3)
    #expect(refusals(NamespaceRoutes([strict, loose, user], settings)) == 1)
    #expect(refusals(NamespaceRoutes([loose, user], settings, owners: remembering(strict, user))) == 1)
    let updated = instance(range + "10.0.0.0/8", of: "guard", job: "guard", index: 4)
    #expect(refusals(NamespaceRoutes([strict, updated, user], settings)) == 0)
  }

  @Test func `one different definition among many equal ones is a conflict`() {
    let tag = "http.middlewares.a.compress="
    let equal = (1...200).map { instance(tag + "true", of: "library\($0)", index: Int64($0)) }
    let user = instance(rule, "http.routers.web.middlewares=a", index: 300)
    let different = instance(tag + "false", of: "other", index: 100)
    #expect(refusals(NamespaceRoutes(equal + [user], settings)) == 0)
    #expect(refusals(NamespaceRoutes(equal + [user, different], settings)) == 1)
  }

  @Test func `no middleware silently replaces another`() {
    let uses = "http.routers.web.middlewares="
    let own = "http.middlewares.b.compress=false"
    let library = instance("http.middlewares.a.chain.middlewares=b", "http.middlewares.b.compress=true", of: "library")
    let users = [
      instance(rule, uses + "a", own), instance(rule, uses + "a", uses + "b"),
      instance(rule, uses + "b,B", "http.middlewares.B.compress=false"),
    ]
    for user in users { #expect(refusals(NamespaceRoutes([library, user], settings)) == 1) }
    #expect(throws: IngressProblem.self) { try ServiceTags([" Traefik.frontend.auth.basic=a:b"]) }
  }

  @Test func `a service that leaves the catalog keeps its name and its rule`() {
    let copy = instance(rule, of: "copy", job: "copy", index: 2)
    let table = NamespaceRoutes([copy], settings, owners: remembering(instance(rule)))
    #expect(table.backends.isEmpty)
    #expect(table.absentClaims(in: "default").map(\.decision) == [.https(certificate: "shop.example.com")])
  }

  @Test func `an absent owner is released when its job stops, or runs a version without it`() throws {
    func job(changedAt index: Int64, starting: Int64 = 0) -> JobView {
      let summary: JSONValue = ["Summary": ["main": ["Running": 1, "Starting": .integer(starting)]]]
      return JobView(json: ["Status": "running", "JobModifyIndex": .integer(index), "JobSummary": summary])
    }
    let owner = try #require(remembering(instance(rule, index: 5)).byKey.values.first)
    #expect(!owner.hasLeft(job(changedAt: 4)) { JobView(json: [:]) })
    #expect(!owner.hasLeft(job(changedAt: 6, starting: 1)) { JobView(json: [:]) })
    #expect(
      !owner.hasLeft(JobView(json: ["Status": "dead", "Type": "service", "JobModifyIndex": 6])) { JobView(json: [:]) })
    #expect(owner.hasLeft(job(changedAt: 6)) { JobView(json: [:]) })
    #expect(owner.hasLeft(JobView(json: ["Stop": true])) { JobView(json: [:]) })
    for (name, isKept) in [(owner.service, true), ("${NOMAD_JOB_NAME}", true), ("renamed", false)] {
      let service: JSONValue = ["Name": .string(name), "Tags": ["traefik.enable=true"]]
      let scaled = JobView(json: ["TaskGroups": [["Count": 0, "Services": [service]]]])
      let hasLeft = owner.hasLeft(job(changedAt: 6)) { scaled }
      #expect(hasLeft != isKept)
    }
    #expect(owner.hasLeft(nil) { JobView(json: [:]) })
  }

  @Test func `a copied job gets none of the original's requests, even while that has no instance`() {
    let copy = instance(rule, job: "copy", index: 2)
    let table = NamespaceRoutes([instance(rule), copy], settings)
    #expect(table.backends.flatMap(\.instances).map(\.jobID) == ["job"])
    #expect(refusals(table) == 1)
    #expect(NamespaceRoutes([copy], settings, owners: remembering(instance(rule), copy)).backends.isEmpty)
    let renamed = instance("http.routers.web.rule=Host(`copy.example.com`)", job: "copy", index: 2)
    #expect(NamespaceRoutes([instance(rule), renamed], settings).backends.map(\.instances.count) == [1, 1])
  }

  @Test func `the status names a copy that has another rule for the same host name`() {
    let copy = instance(rule + " && Path(`/a`)", job: "copy", index: 2)
    var statuses = NamespaceRoutes([instance(rule), copy], settings).claims.map(NameStatus.init)
    for position in statuses.indices { statuses[position].isRouted = true }
    let names = NameStatus.report(of: statuses).names
    let notes = IngressStatus.sharingNotes(on: names) { $0.job == "copy" }
    #expect(notes.map { $0.hasPrefix("The jobs copy, job each") } == [true])
  }

  @Test(arguments: [80, 443, 8080])
  func `no route leads back to a proxy`(port: Int) {
    let web = instance(rule, "http.services.s.loadbalancer.server.port=\(port)")
    #expect(refusals(NamespaceRoutes([web], settings, proxies: [instance()])) == (port == 8080 ? 0 : 1))
    let mapped = instance(rule, address: "::ffff:10.0.0.1")
    #expect(refusals(NamespaceRoutes([mapped], settings, proxies: [instance()])) == 1)
    #expect(refusals(NamespaceRoutes([web], settings, proxies: [instance(address: "10.0.0.2")])) == 0)
  }

  @Test(arguments: ["web", "web,websecure"])
  func `a name that has only plain HTTP is not redirected during an outage`(entryPoints: String) {
    let owners = remembering(instance(rule, "http.routers.web.entrypoints=" + entryPoints))
    let catalog = ProxyCatalog.instances(of: [NamespaceRoutes([], settings, owners: owners)], issuers: [], settings)
    #expect(catalog.text().contains("!Host(`shop.example.com`)") == (entryPoints == "web"))
  }

  @Test func `a name has an outage while one of its rules has no healthy instance`() {
    func names(_ routes: NamespaceRoutes) -> [String] { routes.outages.names(of: .https) }
    #expect(names(NamespaceRoutes([instance(rule)], settings)).isEmpty)
    #expect(names(NamespaceRoutes([instance(rule)], settings, passing: [])) == ["shop.example.com"])
    #expect(names(NamespaceRoutes([], settings, owners: remembering(instance(rule)))) == ["shop.example.com"])
  }

  @Test func `copies of a job with their own host names lead to their own instances`() {
    let port = "http.services.web.loadbalancer.server.port=3000"
    let copy = instance(rule.replacing("shop", with: "blog"), port, job: "blog", address: "10.0.0.2", index: 2)
    let table = NamespaceRoutes([instance(rule, port), copy], settings)
    #expect(table.claims.map { $0.targets.map { "\($0.address)" } } == [["10.0.0.1:3000"], ["10.0.0.2:3000"]])
    let keys = table.backends.flatMap { $0.tags(of: $0.instances[0]) }.map { TraefikTags.split($0).key }
    #expect(Set(keys).count == keys.count)
    #expect(
      NamespaceRoutes([instance(rule, "http.routers.web.service=noop@internal")], settings).claims[0].targets == [])
  }

  @Test func `the private network is routable in any range, and a proxy's public port is not`() {
    var settings = settings
    #expect(!IngressJob.ingress.file(IngressOptions(settings)).contains("host_network"))
    settings.privateRange = "172.28.0.0/14"
    #expect(IngressJob.ingress.file(IngressOptions(settings)).contains("host_network"))
    let proxy = ServiceRegistrationView(json: [
      "Address": "172.28.0.1", "Port": 80, "Tags": ["public_address=10.0.0.1"],
    ])
    #expect(refusals(NamespaceRoutes([instance(rule, address: "172.29.1.2")], settings, proxies: [proxy])) == 0)
    #expect(refusals(NamespaceRoutes([instance(rule)], settings, proxies: [proxy])) == 1)
  }

  @Test(
    arguments: [
      ("birch", nil, "from 10.0.0.9 to any port 80"), ("birch", "10.0.0.0/14", "ufw allow 4647/udp"),
      ("ash", "10.0.0.0/14", "listens on port 80"),
    ] as [(String, String?, String)])
  func `an instance that a proxy cannot reach is named with its hosts and a rule`(
    source: String, range: String?, remedy: String
  ) throws {
    var claim = try #require(NamespaceRoutes([instance(rule)], settings).claims.first)
    claim.targets[0].nodeID = "ash"
    let proxies = ["ash", "birch"].map { name in
      ServiceRegistrationView(json: [
        "Address": "10.0.0.9", "AllocID": .string(name), "NodeID": .string(name), "Tags": [.string("node=" + name)],
      ])
    }
    let address = claim.targets[0].address
    var probes = InstanceProbes()
    var machine = OutcomeMachine()
    func status(at now: Int64, isBlocked: Bool = true) -> NameStatus {
      probes.update([address], at: now) { _ in isBlocked ? [address: 110] : [:] }
      let paths = Reachability(proxies: proxies, failures: [source: probes.items], privateRange: range)
      let states = ["a": ProxyState(routers: ["default": [claim.routers[0]: ""]])]
      return machine.confirm([NameStatus(claim)], with: states, paths, at: now)[0]
    }
    #expect([0, 2, 4, 34].map { status(at: $0).state } == [.valid, .valid, .pending, .unreachable])
    let problem = try #require(status(at: 36).problem)
    #expect(problem.cause.hasPrefix("The proxy on \(source) cannot reach the instance at 10.0.0.1:80 on ash"))
    #expect(problem.remedy.contains(remedy))
    #expect(status(at: 38, isBlocked: false).state == .valid)
  }

  @Test func `an update gives the file that init would write, and keeps edits`() throws {
    var options = IngressOptions(settings)
    options.traefikImage = "traefik:1"
    let file = IngressJob.ingress.file(options)
    options.traefikImage = "traefik:2"
    #expect(IngressJob.replacing("traefik:1", with: "traefik:2", in: file) == IngressJob.ingress.file(options))
    let edited = try #require(IngressJob.replacing("traefik:1", with: "traefik:2", in: file + "# mine"))
    #expect(edited.hasSuffix("# mine") && !IngressJob.isUnchanged(edited))
    #expect(IngressJob.replacing("traefik:0", with: "traefik:2", in: file) == nil)
  }

  @Test func `the report says since when a name is pending`() {
    let statuses = NamespaceRoutes([instance(rule)], settings).claims.map(NameStatus.init)
    var machine = OutcomeMachine()
    for now: Int64 in [100, 130] {
      let report = NameStatus.report(of: machine.confirm(statuses, with: [:], at: now))
      #expect(report.names.map { $0.pendingSince } == [100])
    }
  }

  @Test func `a run that removes the last Traefik tags is checked`() throws {
    let settings = IngressSettings(domains: self.settings.domains, acmeServer: "https://ca", proxyToken: "token")
    let items = JSONObject(members: settings.items.map { name, value in .init(name: name, value: .string(value)) })
    let body = Array(JSONValue.object(["Items": .object(items)]).text().utf8)
    let api = APIClient(address: try Address("http://agent")) { _, _ throws(TransportError) in
      HTTPResponse(status: 200, headers: [], body: body)
    }
    let bare = JobView(json: ["ID": "guard"])
    let tagged = JobView(json: ["TaskGroups": [["Services": [["Tags": ["traefik.enable=true"]]]]]])
    #expect(JobRoutes(bare, replacing: tagged, api) != nil)
    #expect(JobRoutes(bare, replacing: bare, api) == nil)
  }
}
