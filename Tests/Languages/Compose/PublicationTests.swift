import Compose
import JSON
import Testing

/// Nothing is more public than its source, and a copy takes nothing from its original.
@Suite struct PublicationTests {
  private func convert(proxy: String, mounts: String = "", backend: String = "") throws -> Converted {
    let yaml = """
      volumes: {store: {}}
      services:
        web: {image: a, x-host: 'a.test:80', \(backend)}
        proxy: {\(proxy), volumes: ['/var/run/docker.sock:/s', \(mounts)]}
      """
    return try Converted(yaml, ["users/a.test": "a:b", "certs/a.crt": "c", "clients/a.test.ca.crt": "c"])
  }

  @Test(arguments: [
    ("image: traefik, command: ['--entrypoints.websecure.http.middlewares=login@docker']", ""),
    ("image: traefik, command: '--log --entryPoints.a.http.tls.options=mutual@file'", ""),
    ("image: traefik, command: ['--entrypoints.web.address=127.0.0.1:80']", ""),
    ("image: traefik, command: ['--providers.docker.constraints=Label(`a`,`b`)']", ""),
    ("image: traefik, environment: {TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES: login}", ""),
    ("image: traefik, ports: ['10.8.0.1:80:80']", ""), ("image: traefik, build: .", ""),
    ("image: traefik", "'./t.yml:/traefik.yml'"), ("image: traefik", "'./users:/etc/traefik'"),
    ("image: nginx-proxy", "'./users:/etc/nginx/htpasswd:ro'"), ("image: nginx-proxy", "'store:/etc/nginx/htpasswd'"),
    ("image: nginx-proxy", "'./users:/etc/nginx/vhost.d'"), ("image: nginx-proxy", "'./clients:/etc/nginx/certs'"),
    ("image: caddy-docker-proxy, ports: ['80:80', '443:443']", ""),
  ])
  func `a proxy with a setting that may keep visitors out is refused`(proxy: String, mounts: String) {
    let error = #expect(throws: ComposeError.self) { try convert(proxy: proxy, mounts: mounts) }
    #expect(error?.description.hasPrefix("compose.yaml:4: The ingress would take the place of proxy") == true)
  }

  @Test(arguments: [
    ("image: traefik, command: ['--api.insecure', '--entrypoints.web.http.redirections.entrypoint.to=a']", ""),
    ("image: traefik, command: '--providers.docker --entrypoints.a.address=:443'", "'store:/letsencrypt'"),
    ("image: traefik, environment: {TRAEFIK_LOG_LEVEL: DEBUG, CF_API_EMAIL: a}", ""),
    (
      "image: nginx-proxy, environment: {ENABLE_IPV6: 'true'}", "'./certs:/etc/nginx/certs', 'store:/etc/nginx/vhost.d'"
    ),
  ])
  func `a proxy that only routes is replaced`(proxy: String, mounts: String) throws {
    #expect(try convert(proxy: proxy, mounts: mounts).groups.count == 1)
  }

  @Test func `a site that nginx-proxy keeps internal is refused`() {
    #expect(throws: ComposeError.self) {
      try convert(proxy: "image: nginx-proxy", backend: "environment: {NETWORK_ACCESS: internal}")
    }
  }

  @Test func `only the named protocol is published`() throws {
    let converted = try Converted(service: "ports: ['1:1', '2:2/udp', '3:3', '3:3/udp']")
    #expect(converted.task?["Meta"]?["nomadd_protocols"] == "public_1/tcp\npublic_2/udp")
    #expect(converted.task?["Config"]?["ports"] == ["public_1", "public_2", "public_3"])
  }

  @Test func `a build has its application's name, and so has a service that runs it`() throws {
    let yaml = "services: {a: {image: 'r.test/shop'}, b: {image: 'r.test/shop:latest', build: .}, c: {image: other}}"
    let converted = try Converted(yaml, name: "pr-7")
    #expect(
      converted.groups.map { $0["Tasks"]?.array?.first?["Config"]?["image"] } == ["pr-7-b:1", "pr-7-b:1", "other"])
    #expect(converted.result.builds.map(\.image) == ["pr-7-b:1"])
  }

  @Test func `all routes of a site move to a copy's name`() throws {
    let yaml = """
      services:
        web: {image: a, x-host: 'example.com:80'}
        api: {image: a, expose: [80], labels: ['traefik.http.routers.api.rule=Host(`example.com`) && PathPrefix(`/a`)']}
      """
    #expect(try Converted(yaml, hosts: ["pr.test"]).result.routes.map(\.host) == ["pr.test", "pr.test"])
    #expect(try Converted(yaml).result.routes.map(\.host) == ["example.com", "example.com"])
  }

  @Test func `a copy inherits the checks of its source, also for a new service, and keeps them`() throws {
    let source = [
      "routers.web.rule=Host(`staging.test`)", "routers.web.middlewares=zip,both", "middlewares.zip.compress=true",
      "middlewares.both.chain.middlewares=login,office", "middlewares.login.basicauth.users=a:$apr1$b",
      "middlewares.office.ipallowlist.sourcerange=203.0.113.7",
    ].map { "traefik.http." + $0 }
    func tags(inheriting checks: AccessChecks) throws -> [String] {
      try Converted("services: {web: {image: a, x-host: 'pr.test:80'}, new: {image: a, x-host: 'n.test:80'}}") {
        $0.inheritedChecks = checks
      }.tags
    }
    let first = try tags(inheriting: AccessChecks(tags: ["web": source]))
    for router in ["web-80", "new-80"] {
      let wanted = [
        "routers.\(router).middlewares=inherited-\(router)-basicauth,inherited-\(router)-ipallowlist",
        "middlewares.inherited-\(router)-basicauth.basicauth.users=a:$apr1$b",
        "middlewares.inherited-\(router)-ipallowlist.ipallowlist.sourcerange=203.0.113.7",
      ]
      #expect(wanted.allSatisfy { first.contains("traefik.http." + $0) })
    }
    #expect(try tags(inheriting: AccessChecks(tags: ["web": first, "new": first], onlyInherited: true)) == first)
    #expect(try tags(inheriting: AccessChecks(tags: ["web": source], onlyInherited: true)).count == 4)
  }

  @Test(arguments: [("0 9 * * *", true), ("0 9 * * * Asia/Tokyo", false)])
  func `a schedule says that it ignores TZ`(schedule: String, isNoted: Bool) throws {
    let converted = try Converted(service: "x-schedule: '\(schedule)'\n    environment: {TZ: Asia/Tokyo}")
    #expect(converted.result.notes.contains { $0.contains("TZ does not apply") } == isNoted)
  }
}
