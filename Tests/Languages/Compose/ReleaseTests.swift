import Compose
import JSON
import Testing

@Suite struct ComposeRouteTests {
  @Test(arguments: [
    ("a: {image: a, ports: ['80:81', '443:443']}, b: {image: b, expose: [80]}", "a-81"),
    ("a: {image: a, ports: ['127.0.0.1:1:2368']}, db: {image: postgres, ports: [1]}", "a-2368"),
    ("a: {image: a, ports: [22, 3000, 9100, 80/udp]}", "a-3000"),
    ("a: {image: a, ports: [1]}, b: {image: b, ports: [2], depends_on: [a]}", "b-2"),
    ("a: {image: a, ports: [1]}, b: {image: b, x-host: 'old.example:7'}", "b-7"),
    ("a: {image: a, ports: ['127.0.0.1:1:1']}, b: {image: b, ports: [2]}", "b-2"),
    ("a: {image: a}, b: {image: caddy, ports: ['80:80', '443:443'], command: caddy reverse-proxy --to a:3}", "a-3"),
    ("a: {image: a, environment: [VIRTUAL_HOST=]}, b: {image: nginx-proxy, volumes: ['/docker.sock:/s']}", "a-80"),
  ])
  func `a bare name goes to the obvious port, and frees the host's`(services: String, router: String) throws {
    let converted = try Converted("services: {\(services)}", hosts: ["new.example"])
    #expect(converted.tags == ["traefik.enable=true", "traefik.http.routers.\(router).rule=Host(`new.example`)"])
    #expect(converted.result.routes.map(\.host) == ["new.example"] && !converted.text.contains("static"))
  }

  @Test(arguments: [
    ("x", "-host a:3000=x, or -host b:80=x"), ("c=x", "-host c:PORT=x"), ("d=x", "There are: a, b, c."),
    ("a:b=x", "Expected a port"), ("https://x", "Expected a host name"),
  ])
  func `an unclear name is refused with the choices`(host: String, advice: String) {
    let yaml = "services: {a: {image: a, ports: [3000]}, b: {image: b, ports: ['81:80']}, c: {image: c}}"
    let error = #expect(throws: ComposeError.self) { try Converted(yaml, hosts: [host]) }
    #expect(error?.description.contains(advice) == true)
  }

  @Test func `a proxy for TLS is passed by, unless it checks access`() throws {
    let yaml = "services: {a: {image: a}, b: {image: caddy, ports: ['80:80', '443:443'], volumes: ['./C:/C:ro']}}"
    func converted(_ text: String) throws -> Converted { try Converted(yaml, ["C": text], hosts: ["x"]) }
    #expect(try converted("x {\nreverse_proxy a:1\n}").groups[1]["Count"]?.integer == 0)
    #expect(try converted(":80 {\nreverse_proxy a:1\n}").result.routes.map(\.service) == ["b"])
    #expect(throws: ComposeError.self) { try converted("x {\nbasic_auth\nreverse_proxy a:1\n}") }
  }

  @Test func `a label admits other jobs`() throws {
    let converted = try Converted("services: {a: {image: a, container_name: bb, labels: ['nomadd.allow=x, y/*']}}")
    #expect(converted.tags == ["nomadd.allow=x", "nomadd.allow=y/*"])
    #expect(!converted.text.contains("labels"))
  }

  @Test func `a keeper of Docker's containers is left out with a note`() throws {
    let converted = try Converted("services: {a: {image: a}, b: {image: x/autoheal, volumes: ['/docker.sock:/s']}}")
    #expect(converted.groups.count == 1 && converted.result.notes.contains { $0.contains("b is left out") })
  }

  @Test func `each port has its names, and another is public only if the file says so`() throws {
    let converted = try Converted(
      service: "x-host: ['a:1', 'b:2', 'c:1']\n    ports: ['1:1', '0.0.0.0:22:22', '5678:5678']")
    #expect(!converted.text.contains("5678") && converted.result.notes.joined().contains("write 0.0.0.0:5678:5678."))
    #expect(converted.tags.contains("traefik.http.routers.web-1.rule=(Host(`a`) || Host(`c`))"))
    #expect(converted.tags.contains("traefik.http.routers.web-2.rule=Host(`b`)"))
    #expect(converted.text.contains("public_22") && !converted.text.contains("public_1"))
  }

  @Test(arguments: [([], []), (["a"], ["b"]), (["a", "b"], []), (["c"], ["a", "b"])] as [([String], [String])])
  func `a name of the file that an option replaces gets a note`(hosts: [String], dropped: [String]) throws {
    let notes = try Converted("services: {web: {image: a, x-host: ['a:1', 'b:1']}}", hosts: hosts).result.notes
    #expect(["a", "b"].filter { name in notes.contains { $0.contains(": \(name) is not served") } } == dropped)
  }

  @Test func `a name replaces that of the labels, and keeps their paths and access checks`() throws {
    let router = "traefik.http.routers.r"
    let converted = try Converted(
      """
      services:
        a: {image: a, labels: ['\(router).rule=Host(`old`)', \(router).middlewares=login, \(router).entrypoints=web]}
        b: {image: b, labels: ['\(router).rule=Host(`old`) && Path(`/b`)']}
      """, hosts: ["new"])
    let expected = ["rule=Host(`new`)", "middlewares=login", "rule=Host(`new`) && Path(`/b`)"]
    #expect(converted.tags.filter { $0.hasPrefix(router) } == expected.map { "\(router).\($0)" })
  }
}

@Suite struct ComposeReleaseTests {
  @Test func `conditions become the order of groups, and a step is tried once`() throws {
    let groups = try Converted(
      """
      services:
        web:
          image: a
          depends_on: {a: {condition: service_completed_successfully}, b: {condition: service_healthy},
            c: {condition: service_started}}
        a: {image: a}
        b: {image: a}
        c: {image: a}
      """
    ).groups
    #expect(groups[0]["Meta"]?["nomadd_after"] == "a:completed,b:healthy,c:started")
    #expect(groups.map { $0["RestartPolicy"]?["Attempts"]?.integer } == [5, 0, 3, 3])
    #expect(groups.allSatisfy { $0["Tasks"]?.array?.count == 1 })
  }

  @Test(arguments: [
    ("", true), ("restart: on-failure", true), ("restart: 'no'\n    expose: [1]", true), ("restart: always", false),
    ("image: postgres", false), ("image: postgres\n    command: psql", true),
    ("expose: [1]", false), ("healthcheck: {test: a}", false), ("restart: 'no'\n    x-host: a:1", false),
  ])
  func `the keys decide whether a service may end`(keys: String, ends: Bool) throws {
    #expect(try Converted(service: keys).text.contains("nomadd_ends") == ends)
  }

  @Test func `a slow check gets its time`() throws {
    let converted = try Converted(service: "healthcheck: {test: a, start_period: 10m, interval: 10s, retries: 6}")
    #expect(converted.groups[0]["Update"]?["HealthyDeadline"]?.integer == 720_000_000_000)
    #expect(converted.result.notes.isEmpty && converted.text.contains("nomadd_retries"))
  }

  @Test(arguments: [
    ("", true), ("volumes: ['site:/a']", true), ("volumes: ['own:/a:ro']", true), ("volumes: ['own:/a']", false),
    ("volumes: ['own:/a'], deploy: {update_config: {order: start-first}}", true), ("ports: ['0.0.0.0:1:1']", false),
    ("deploy: {update_config: {order: stop-first}}", false), ("volumes: [/app/node_modules]", true),
    ("volumes: ['./a.conf:/etc/php/a.conf']", true), ("volumes: [/app/uploads]", false),
  ])
  func `a backend has a canary unless it owns data or a port, and a worker has none`(keys: String, has: Bool) throws {
    let converted = try Converted(
      """
      services:
        front: {image: a, x-host: 'a:80', volumes: ['./a.conf:/a.conf:ro', 'site:/a:ro'], depends_on: [worker]}
        php: {image: a, \(keys)}
        worker: {image: a}
      volumes: {site: {}, own: {}}
      """, ["a.conf": "location / { fastcgi_pass php:9000; } # proxy_pass worker:1"]
    ) { $0.sender = NamingSender() }
    #expect(converted.groups.map { $0["Update"]?["Canary"]?.integer == 1 } == [true, has, false])
    #expect(converted.text.contains("private_9000"))
    let pauses = ["volumes: ['own:/a']", "volumes: [/app/uploads]"].contains(keys)
    #expect(converted.result.notes.contains { $0.contains("stops it first") } == pauses)
    #expect(!has || !converted.text.contains("single-writer"))
  }
}
