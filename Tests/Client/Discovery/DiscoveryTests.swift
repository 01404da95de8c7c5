import Base
import Testing
import Workload

@testable import Discovery

@Suite struct DiscoveryTests {
  private let db = Driver.instance("db", 1)

  @Test func `a job captures no name of another namespace, of the agents or of the outside`() {
    let rivals = [("db", "Default"), ("db", "shop"), ("org", "default"), ("nomad", "default"), ("consul", "default")]
    var driver = Driver([db] + rivals.map { name, namespace in Driver.instance(name, 2, in: namespace) })
    let search = SearchDomain.name(for: JobKey(namespace: "default", id: "web"))
    for name in ["db.\(search)", "db.service.nomad", "DB.service.consul"] { #expect(driver.ask(name) == [1]) }
    #expect(driver.ask("db." + SearchDomain.name(for: JobKey(namespace: "Default", id: "web"))) == [2])
    for name in ["example.org.\(search)", "nomad.\(search)", "nomad.service.consul", "consul.service.consul"] {
      driver.ask(name)
      #expect(driver.status == .noSuchName)
    }
  }

  @Test(arguments: ["shop", "Blog", "blog/periodic-1800000000"])
  func `a plain name never leads from a job's own service to that of another`(id: String) {
    let job = JobKey(namespace: "default", id: id)
    let name = "db." + SearchDomain.name(for: job)
    var (own, other) = (db, Driver.instance("db", 2))
    (own.registration.jobID, other.registration.jobID) = (id, "blog")
    var driver = Driver([own, other])
    #expect(driver.ask(name) == [1])
    #expect(driver.ask("db.service.nomad") == [1, 2])
    own.isFailing = true
    driver.reply([own, other], index: 11)
    #expect(driver.ask(name) == [])
    driver.reply([other], index: 12)
    #expect(driver.ask(name) == [2])
    driver.machine.declaredServices[SearchDomain.label(for: job)] = ["db"]
    #expect(driver.ask(name) == [])
  }

  @Test func `a query of the host's resolver is not sent back to it`() {
    var driver = Driver([db])
    var host = driver.machine.host
    host.upstreams = [SocketAddress(.v4(0x7F00_0035), port: 53)]
    driver.machine.setHost(host, at: driver.now)
    driver.machine.handleDatagram(
      Driver.query("example.org"), from: SocketAddress(.loopback, port: 999), to: SocketAddress(.loopback, port: 4653),
      on: .dns, at: driver.now, effects: &driver.effects)
    driver.wait(.zero)
    #expect(driver.status == .refused && driver.forwardedTo == nil)
    driver.ask("example.org", from: .loopback)
    #expect(driver.forwardedTo == host.upstreams[0])
  }

  @Test func `an instance on a silent node is the last resort, and a failing one is none`() {
    var silent = Driver.instance("db", 2)
    silent.host.isReachable = false
    var failing = Driver.instance("db", 3)
    failing.isFailing = true
    var driver = Driver([db, silent, failing])
    #expect(driver.ask("db.service.nomad") == [1])
    driver.reply([silent, failing], index: 11)
    #expect(driver.ask("db.service.nomad") == [2])
    driver.reply([failing], index: 12)
    #expect(driver.ask("db.service.nomad") == [])
  }

  @Test func `a truncated response keeps the answers that fit`() throws {
    var driver = Driver((1...200).map { number in Driver.instance("db", number) })
    #expect(driver.ask("db.service.nomad").count == 29)
    let response = try #require(driver.response)
    #expect(response.count <= 512 && response[2] & 2 != 0)
  }

  @Test func `only the leader can take the catalog back`() {
    var driver = Driver([db])
    driver.reply([], index: 5)
    #expect(driver.call?.allowsStale == false)
    #expect(driver.machine.shards?.flatMap(\.instances) == [db])
    driver.reply([], index: 5)
    #expect(driver.machine.shards?.flatMap(\.instances) == [])
  }

  @Test func `an edit that does not fit the copy changes nothing, and all shards are asked for again`() throws {
    var driver = Driver([db])
    func send(offset: Int64) throws -> CatalogChangesQuery {
      var edit = CatalogEdit()
      edit.number = Int64(CatalogShard.number(of: "db"))
      edit.checksum = 7
      edit.offset = offset
      edit.row = Encoded(bytes: Driver.instance("db", 2).packed)
      var changes = CatalogChanges()
      changes.isSupported = true
      changes.edits = [Encoded(edit)]
      driver.reply(changes, index: 11)
      if driver.call == nil { driver.wait(.seconds(1)) }
      let body = try #require(driver.call).fields.packed
      return try CatalogChangesQuery(decoding: body.bytes)
    }
    #expect(try send(offset: 1).checksums.isEmpty)
    #expect(try Set(send(offset: 3).checksums) == [1])
    #expect(driver.ask("db.service.nomad") == [1, 2])
  }

  @Test func `the catalog is followed only while it is used, and outlasts the servers`() {
    #expect(Driver(nil).machine.deadline == nil)
    var driver = Driver([db])
    driver.wait(CatalogFollower.idleTime)
    driver.wait(.seconds(1))
    #expect(driver.machine.deadline == nil)
    driver.ask("db.service.nomad")
    #expect(driver.call != nil && driver.response == nil)
    driver.wait(NameServer.refreshTimeout)
    #expect(driver.status == .success)
  }

  @Test func `running tasks keep the catalog followed, and an expired one leaves other names working`() {
    var driver = Driver([db])
    for _ in 0..<3 {
      driver.machine.keepFollowing(at: driver.now)
      driver.wait(.minutes(9))
    }
    #expect(driver.machine.shards != nil)
    driver.machine.expireCatalog()
    driver.ask("db.service.nomad")
    driver.wait(NameServer.catalogTimeout)
    #expect(driver.status == .failure)
    driver.ask("example.org")
    #expect(driver.forwardedTo != nil)
  }

  @Test func `a catalog that was never read is not an empty one`() {
    var driver = Driver(nil)
    driver.ask("db.service.nomad")
    #expect(driver.request("GET /v1/catalog/services").isEmpty)
    driver.wait(NameServer.catalogTimeout)
    #expect(driver.status == .failure && driver.streamText.hasPrefix("HTTP/1.1 500"))
  }

  @Test func `a forwarded query moves on to the next server, and takes only its own response`() {
    var driver = Driver(nil)
    driver.ask("example.org")
    driver.wait(NameServer.nextServerDelay)
    #expect(
      driver.directives == [.forward(id: 1, Driver.query("example.org"), to: Driver.upstreams[1], overTCP: false)])
    for name in ["example.net", "example.org"] {
      var response = Driver.query(name)
      response[2] |= 0x80
      driver.machine.handleForwarded(1, response, from: Driver.upstreams[1], at: driver.now, effects: &driver.effects)
      driver.wait(.zero)
      #expect(driver.response == (name == "example.org" ? response : nil))
    }
  }

  @Test func `a flood leaves room for other callers, and strangers are refused`() {
    var driver = Driver(nil)
    for _ in 0..<NameServer.pendingMax { driver.ask("example.org") }
    #expect(driver.status == .failure)
    driver.ask("example.org", from: .loopback)
    #expect(driver.status == nil && driver.directives.count == 1)
    driver.ask("example.org", from: .v4(0x0A00_0001))
    #expect(driver.status == .refused)
  }

  @Test func `all loopback addresses have one share`() {
    var driver = Driver(nil)
    for number in 0..<UInt32(NameServer.pendingMax) { driver.ask("example.org", from: .v4(0x7F00_0001 + number)) }
    // The oldest query has failed, and the newest was forwarded in its place.
    #expect(driver.status == .failure && driver.directives.contains(.endForward(id: 512)))
    driver.ask("example.org")
    #expect(driver.status == nil && driver.directives.count == 1)
  }

  @Test func `a caller that keeps asking for a large service is limited, and no other caller or namespace`() {
    var driver = Driver([db] + (1...2000).map { number in Driver.instance("db", number, in: "shop") })
    for _ in 0...NameServer.instancesPerSecondMax / 2000 { driver.ask("absent.db.service.shop.nomad") }
    #expect(driver.status == .failure)
    #expect(driver.ask("db.service.nomad") == [1])
    driver.ask("absent.db.service.shop.nomad", from: .loopback)
    #expect(driver.status == .noSuchName)
  }

  @Test func `a short catalog response that took much work delays the next`() {
    var tagged = db
    tagged.registration.tags = Array(repeating: "tag", count: 50_000)
    var driver = Driver([tagged])
    #expect(driver.request("GET /v1/health/service/db?tag=absent").hasPrefix("HTTP/1.1 200"))
    #expect(driver.request("GET /v1/health/service/db?tag=absent").isEmpty)
    driver.wait(.seconds(1))
    #expect(driver.streamText.hasPrefix("HTTP/1.1 200"))
  }

  @Test func `damaged messages cause no trap`() throws {
    var driver = Driver([db])
    for name in ["example.db.service.dc1.consul", "_db._tcp.nomad", "0a000001.addr.nomad"] {
      driver.ask(name)
      let query = try #require(DNSQuery(Driver.query(name)))
      for whole in [query.bytes, try #require(driver.response)] {
        for index in whole.indices {
          let head = Array(whole[..<index])
          let values: [UInt8] = [0, 1, 63, 0xC0, 255]
          for bytes in [head] + values.map({ value in head + [value] + whole.dropFirst(index + 1) }) {
            driver.send(bytes)
            if query.isAnswered(by: bytes) { #expect(query.addresses(in: bytes).count <= 1) }
          }
        }
      }
    }
  }

  @Test func `a blocking query wakes for its own service only`() {
    var driver = Driver([db])
    let line = "GET /v1/health/service/db?index=\(driver.machine.revision)"
    #expect(driver.request(line).isEmpty)
    driver.reply([db, Driver.instance("web", 2)], index: 11)
    #expect(driver.streamText.isEmpty)
    driver.reply([], index: 12)
    #expect(driver.streamText.hasPrefix("HTTP/1.1 200") && !driver.streamText.contains("10.0.0.1"))
  }

  @Test func `the Consul-compatible catalog refuses strangers, web pages and what it does not serve`() {
    var settings = DiscoverySettings()
    settings.allowed = [.tasks]
    var driver = Driver([db], settings: settings)
    let list = "GET /v1/catalog/services"
    #expect(driver.request(list).hasPrefix("HTTP/1.1 200"))
    for peer in [IPAddress.loopback, .v4(0xAC11_0001), .v4(0x0A00_0001)] {
      #expect(driver.request(list, from: peer).hasPrefix("HTTP/1.1 403"))
    }
    let marks = [
      "Origin: http://example.org", "Sec-Fetch-Site: cross-site", "X-Forwarded-For: 192.0.2.1", "Via: 1.1 proxy",
      "X-Real-IP: 192.0.2.1", "X-Forwarded-Host: example.org", "X-Forwarded-Proto: https",
    ]
    for headers in ["Host: example.org:8500"] + marks.map({ mark in "Host: localhost\r\n" + mark }) {
      #expect(driver.request(list, headers: headers).hasPrefix("HTTP/1.1 403"))
    }
    for (line, status) in [(list + "?filter=x", 400), ("PUT /v1/kv/a", 405), ("GET /v1/kv/a", 501)] {
      let before = driver.effects.log.lines.count
      for _ in 0..<2 { #expect(driver.request(line).hasPrefix("HTTP/1.1 \(status)")) }
      #expect(driver.effects.log.lines.count == before + 1)
    }
  }
}
