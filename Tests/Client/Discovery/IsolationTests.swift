import Base
import Testing
import Workload

@testable import Discovery

/// What one job, node or caller can do to the lookups of others.
@Suite struct IsolationTests {
  private let db = Driver.instance("db", 1)

  @Test func `no name of a service goes to the host's name servers`() {
    var driver = Driver([db])
    for name in ["web.service.consul", "web.service.consul.example.org", "_web._tcp.service.shop.nomad.example.org"] {
      driver.ask(name)
      #expect(driver.status == .noSuchName)
    }
    for name in ["nomad.example.org", "ui.consul.example.org", "web.service.consul.example.net"] {
      driver.ask(name)
      #expect(driver.forwardedTo == Driver.upstreams[0])
    }
    driver = Driver(nil)
    var host = driver.machine.host
    host.consulDNS = SocketAddress(.loopback, port: 8600)
    driver.machine.setHost(host, at: driver.now)
    driver.ask("db.service.consul")
    #expect(driver.forwardedTo == host.consulDNS)
    driver.wait(NameServer.lastServerTimeout)
    #expect(driver.status == .failure && driver.forwardedTo == nil)
    var resolver = ResolverSettings()
    resolver.servers = ["192.0.2.1"]
    #expect(
      !resolver.taskFile(nameServer: .loopback, job: JobKey(namespace: "default", id: "web")).contains("192.0.2.1"))
  }

  @Test func `the catalog lists each key of a large meta once`() {
    var large = db
    for number in 10_000..<12_000 { large.registration.meta["\(number)"] = "" }
    large.registration.meta["external-source"] = "other"
    var driver = Driver([large])
    let words = driver.request("GET /v1/catalog/service/db").split { $0 == "\"" }
    let sources = words.filter { $0 == "external-source" }
    #expect(words.contains("11999") && words.contains("other"))
    #expect(sources.count == 1)
  }

  @Test func `a slow name does not change the order of the host's name servers`() {
    var driver = Driver(nil)
    driver.ask("slow.test")
    driver.wait(NameServer.nextServerDelay)
    var response = Driver.query("slow.test")
    response[2] |= 0x80
    driver.machine.handleForwarded(1, response, from: Driver.upstreams[1], at: driver.now, effects: &driver.effects)
    driver.ask("nas.lan")
    #expect(driver.forwardedTo == Driver.upstreams[0])
    driver.wait(NameServer.overtakenServerDelay)
    #expect(driver.forwardedTo == Driver.upstreams[1])
  }

  @Test(arguments: ["127.0.0.1", "localhost", "172.17.0.9", "169.254.169.254"])
  func `an address that every host has is given out only on its own node`(address: String) {
    var local = db
    local.registration.address = address
    for node in ["here", "elsewhere"] {
      local.host.id = node
      var driver = Driver([local])
      #expect(driver.ask("db.service.nomad", from: .loopback).isEmpty == (node != "here"))
      #expect(driver.request("GET /v1/health/service/db", from: .loopback).contains(address) == (node == "here"))
      #expect(driver.ask("db.service.nomad").isEmpty == (node != "here" || local.address == .loopback))
    }
  }

  @Test func `the node's neighbours are no tasks, even if a bridge has their subnet`() {
    var neighbour = db
    neighbour.registration.address = "172.17.0.9"
    var driver = Driver([neighbour])
    var host = driver.machine.host
    host.nodeAddresses = [.v4(0xAC11_0008)]
    driver.machine.setHost(host, at: driver.now)
    #expect(driver.ask("db.service.nomad") == [9])
    #expect(driver.request("GET /v1/catalog/services").hasPrefix("HTTP/1.1 403"))
  }

  @Test(arguments: ["10.0.0.9", "127.0.0.9", "169.254.0.9"])
  func `the name of another node never leads to this host`(address: String) {
    var driver = Driver([db])
    var node = CatalogShard.Host()
    node.id = "there"
    node.name = "far"
    node.address = address
    var shard = CatalogShard()
    shard.number = Int64(CatalogShard.number(of: node.name))
    shard.hosts = [node]
    driver.machine.restore([shard], at: driver.now)
    let isAnswered = driver.ask("far.node.nomad") == [9]
    #expect(isAnswered == (address == "10.0.0.9"))
  }

  @Test func `a service that may have been left out is a failure, in its own namespace only`() {
    var driver = Driver([db])
    var shard = CatalogShard()
    shard.number = Int64(CatalogShard.number(of: "web"))
    shard.instances = [Driver.instance("", 1)]
    driver.machine.restore([shard], at: driver.now)
    driver.ask("web.service.nomad")
    #expect(driver.status == .failure && driver.effects.log.lines.count == 1)
    #expect(driver.request("GET /v1/health/service/web").hasPrefix("HTTP/1.1 500"))
    driver.ask("web.service.shop.nomad")
    #expect(driver.status == .noSuchName)
  }

  @Test func `no query waits while large shards are fetched`() {
    var driver = Driver([db])
    driver.reply([db], index: 11, hasMore: true)
    #expect(driver.call?.index == 0)
    #expect(driver.ask("db.service.nomad") == [1])
  }

  @Test(arguments: ["catalog/services", "health/service/db", "health/service/cart"])
  func `a namespace that the catalog does not show wakes none of its callers`(path: String) {
    var driver = Driver([db])
    #expect(driver.request("GET /v1/\(path)?index=\(driver.machine.revision)").isEmpty)
    driver.reply([db, Driver.instance("db", 2, in: "shop"), Driver.instance("cart", 3, in: "shop")], index: 11)
    #expect(driver.streamText.isEmpty)
    driver.reply([Driver.instance("cart", 3)], index: 12)
    #expect(driver.streamText.hasPrefix("HTTP/1.1 200"))
  }

  @Test func `strangers hold no connection to the catalog, and all loopback addresses have one share`() {
    var driver = Driver([db])
    let share = CatalogServer.exchangesMax / 2
    let stranger = IPAddress.v4(0x0A00_0001)
    let aliases = (0...UInt32(share)).map { number in IPAddress.v4(0x7F00_0001 + number) }
    var held: [IPAddress] = []
    for host in [stranger] + aliases + [Driver.task] {
      let id = driver.effects.outbox.makeConnectionID()
      let peer = SocketAddress(host, port: 999)
      driver.machine.handleAccepted(id, from: peer, on: .catalog, at: driver.now, effects: &driver.effects)
      if driver.machine.owns(id) { held.append(host) }
    }
    #expect(held.count == share + 1 && held.first == .loopback && held.last == Driver.task)
  }

  @Test func `the catalog refuses long requests, and host names that a job controls`() {
    var driver = Driver([db])
    let line = "GET /v1/health/service/db"
    for rest in [String(repeating: "b", count: 2048), "?" + String(repeating: "tag=a&", count: 33)] {
      #expect(driver.request(line + rest).hasPrefix("HTTP/1.1 414"))
    }
    #expect(driver.request(line, headers: "Host: db.service.consul:8500").hasPrefix("HTTP/1.1 403"))
    #expect(driver.request(line, headers: "Host: consul.service.consul:8500").hasPrefix("HTTP/1.1 200"))
  }

  @Test func `a DNS connection gets a limited number of bytes, and no zone transfer is forwarded`() {
    var driver = Driver((1...200).map { number in Driver.instance("db", number) })
    let id = driver.effects.outbox.makeConnectionID()
    let peer = SocketAddress(Driver.task, port: 999)
    let bytes = (0..<100).flatMap { _ in DNSStream.frame(Driver.query("db.service.nomad")) }
    driver.machine.handleAccepted(id, from: peer, on: .taskDNS, at: driver.now, effects: &driver.effects)
    driver.machine.handleReceived(id, bytes.bytes, at: driver.now, effects: &driver.effects)
    #expect(!driver.machine.owns(id))
    #expect(driver.effects.outbox.arena.count < NameServer.responseBytesPerConnectionMax + 4096)
    var transfer = Driver.query("example.org")
    transfer[transfer.count - 3] = 252
    driver.send(transfer)
    #expect(driver.status == .refused)
  }
}
