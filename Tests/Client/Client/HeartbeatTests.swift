import Base
import Client
import Testing
import Wire
import Workload

@Suite struct HeartbeatTests {
  @Test func `heartbeats follow the interval set by the server`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.ttl = .seconds(15)
    world.run(.minutes(10))
    #expect((39...42).contains(server.count(.nodeUpdateStatus)), "\(server.count(.nodeUpdateStatus))")
    #expect(server.count(.nodeRegister) == 1)
  }

  @Test(arguments: [Int64(0), -1, 1, .max, .min])
  func `the heartbeat interval is bounded`(_ nanoseconds: Int64) {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.ttl = Interval(nanoseconds: nanoseconds)
    world.run(.minutes(1))
    #expect((1...62).contains(server.count(.nodeUpdateStatus)))
  }

  @Test func `survives the loss of its server`() {
    let world = World(World.configuration([1, 2, 3]))
    for number in 1...3 { world.addServer(number, list: [1, 2, 3]).knowsNode = true }
    world.run(.seconds(1))
    let first = world.client.status.servers[0]
    world.kill(Int(truncatingIfNeeded: first.host.networkBytes[3]))
    let before = world.count(.nodeUpdateStatus)
    world.run(.seconds(1))
    #expect(world.count(.nodeUpdateStatus) == before + 1)
    #expect(world.client.status.servers.count == 3)
    #expect(world.count(.nodeRegister) == 1)
    #expect(world.client.status.lastHeartbeat.map { world.now - $0 < .seconds(1) } == true)
  }

  @Test func `survives a server that goes silent`() {
    let world = World(World.configuration([1, 2]))
    for number in 1...2 { world.addServer(number, list: [1, 2]).knowsNode = true }
    world.run(.seconds(1))
    let beforeSilence = world.client.status.lastHeartbeat
    world.silence(1)
    world.run(.seconds(11))
    #expect(world.servers[World.address(2)]?.count(.nodeUpdateStatus) == 1)
    #expect(world.client.status.lastHeartbeat != beforeSilence)
  }

  @Test func `backs off while the region has no leader`() {
    let world = World(World.configuration([1, 2, 3]))
    for number in 1...3 {
      let server = world.addServer(number, list: [1, 2, 3])
      server.knowsNode = true
    }
    world.run(.seconds(1))
    for server in world.servers.values { server.errors[.nodeUpdateStatus] = "No cluster leader" }
    world.run(.minutes(10))
    let count = world.count(.nodeUpdateStatus)
    #expect(count < 300, "\(count) heartbeats in ten minutes without leader")
    for server in world.servers.values { server.errors = [:] }
    world.run(.seconds(24))
    #expect(world.client.status.lastHeartbeat.map { world.now - $0 < .seconds(24) } == true)
    #expect(world.count(.nodeRegister) == 1)
  }

  @Test func `falls back to the configured server when all servers move`() {
    let world = World(World.configuration([1]))
    world.addServer(1, list: [2])
    world.addServer(2, list: [2]).knowsNode = true
    world.run(.seconds(1))
    #expect(world.client.persisted.servers == [World.address(2)])
    world.run(.seconds(30))
    world.kill(2)
    world.servers[World.address(1)]?.list = [1, 3]
    world.run(.seconds(5))
    #expect(Set(world.client.status.servers) == [World.address(1), World.address(3)])
  }

  @Test func `a response without valid servers keeps the list`() {
    let world = World(World.configuration([1]))
    world.addServer(1, list: [])
    world.run(.seconds(60))
    #expect(world.client.status.servers == [World.address(1)])
    #expect(world.logs.contains { $0.message == "heartbeat response returned no valid servers" })
    #expect(world.count(.nodeUpdateStatus) < 10)
  }

  @Test func `a response with an index is logged as a missed heartbeat`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    world.run(.seconds(1))
    server.updateIndex = 7
    world.run(.seconds(10))
    #expect(world.logs.contains { $0.message == "missed heartbeat" })
  }

  @Test func `a pushed list is applied immediately and acknowledged`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    world.addServer(2, list: [1, 2])
    world.run(.seconds(1))
    world.events = []
    server.push([1, 2], index: 5, at: world.now)
    world.run(.milliseconds(5))
    #expect(world.events == [.serversChanged([World.address(1), World.address(2)])])
    #expect(world.client.status.leaderAddress == "127.0.0.2:4647")
    #expect(server.pushAnswers == 1)
    // An older list that arrives later changes nothing.
    server.push([1], index: 4, at: world.now)
    world.run(.milliseconds(5))
    #expect(server.pushAnswers == 2)
    #expect(world.client.status.servers.count == 2)
  }

  @Test func `a server removed from the list is dropped before the next heartbeat is due`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1, 2])
    for number in 2...3 { world.addServer(number, list: [2, 3]).knowsNode = true }
    world.run(.seconds(1))
    let before = world.count(.nodeUpdateStatus)
    server.push([2, 3], index: 5, at: world.now)
    world.run(.milliseconds(700))
    #expect(world.count(.nodeUpdateStatus) == before + 1)
    // The first server of the list has a session with the client, over which it can push.
    guard let first = world.client.status.servers.first, let next = world.servers[first] else {
      Issue.record("no server left")
      return
    }
    #expect(next !== server)
    next.push([1, 2, 3], index: 6, at: world.now)
    world.run(.milliseconds(5))
    #expect(next.pushAnswers == 1)
  }

  @Test func `the allocation poll blocks and never spins`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    world.run(.minutes(4))
    #expect(server.count(.nodeGetClientAllocations) == 2)
    server.answersPollsAtOnce = true
    server.allocationIndex = 9
    world.run(.minutes(10))
    #expect(server.count(.nodeGetClientAllocations) < 610)
  }

  @Test func `a poll that fails on the secret triggers a new registration`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.errors[.nodeGetClientAllocations] = "node secret ID does not match"
    world.run(.seconds(2))
    #expect(server.count(.nodeRegister) >= 2)
    let before = server.requests.count
    world.run(.minutes(5))
    #expect(server.requests.count - before < 120, "\(server.requests.count - before)")
  }

  @Test func `the client opens only one session`() {
    let world = World(World.configuration([1, 2, 3]))
    for number in 1...3 { world.addServer(number, list: [1, 2, 3]).knowsNode = true }
    world.run(.minutes(4))
    let connected = world.events.count { if case .connectedTo = $0 { true } else { false } }
    #expect(connected == 1)
  }

  @Test func `rebalancing eventually moves to other servers`() {
    let world = World(World.configuration([1, 2, 3]))
    for number in 1...3 { world.addServer(number, list: [1, 2, 3]).knowsNode = true }
    world.run(.hours(2))
    for number in 1...3 { #expect(world.servers[World.address(number)]?.count(.nodeUpdateStatus) ?? 0 > 0) }
    #expect(world.count(.nodeRegister) == 1)
  }

  @Test(arguments: UInt64(1)...5)
  func `a client leaves a far server, and returns only while the near ones are gone`(seed: UInt64) {
    let world = World(World.configuration([3, 1, 2]), seed: seed)
    let servers = (1...3).map { world.addServer($0, list: [1, 2, 3]) }
    for server in servers { server.knowsNode = true }
    servers[2].distance = .milliseconds(100)
    world.run(.seconds(30))
    let before = servers[2].count(.nodeUpdateStatus)
    world.run(.hours(2))
    #expect(servers[2].count(.nodeUpdateStatus) == before)
    #expect(servers.prefix(2).allSatisfy { $0.count(.nodeUpdateStatus) > 0 })
    for number in 1...2 { world.kill(number) }
    world.run(.seconds(5))
    #expect(servers[2].count(.nodeUpdateStatus) > before)
  }

  @Test func `an agent that is a server stays with itself`() {
    var configuration = World.configuration([2, 1, 3])
    configuration.isAlsoServer = true
    let world = World(configuration)
    for number in 1...3 { world.addServer(number, list: [1, 2, 3]).knowsNode = true }
    world.run(.hours(2))
    #expect(world.servers[World.address(2)]?.count(.nodeUpdateStatus) == world.count(.nodeUpdateStatus))
  }

  @Test func `a forwarded request goes to a reachable server`() {
    let world = World(World.configuration([1, 2]))
    world.addServer(1, list: [1, 2])
    world.addServer(2, list: [1, 2]).isUp = false
    world.run(.seconds(1))
    world.kill(1)
    world.run(.milliseconds(2))
    world.servers[World.address(2)]?.isUp = true
    world.servers[World.address(2)]?.errors[.nodeList] = "No path to region"
    let id = world.client.forward(
      "Node.List", body: [0x80], deadline: world.now + .seconds(5), at: world.now, effects: &world.clientEffects)
    world.run(.milliseconds(20))
    #expect(world.events.contains(.answered(id, .error("rpc error: No path to region"))))
  }

  @Test func `a stopped client sends nothing`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    world.run(.seconds(1))
    world.client.stop(at: world.now, effects: &world.clientEffects)
    world.events = []
    let before = server.requests.count
    world.run(.minutes(10))
    #expect(server.requests.count == before)
    #expect(world.events.isEmpty)
  }

  @Test func `the same seed produces the same history`() {
    func history() -> [String] {
      let world = World(World.configuration([1, 2, 3]), seed: 42)
      for number in 1...3 { world.addServer(number, list: [3, 2, 1]).knowsNode = true }
      world.run(.minutes(20))
      world.kill(2)
      world.run(.minutes(20))
      return world.events.map { "\($0)" }
        + (1...3).map { "\(world.servers[World.address($0)]?.requests.map { "\($0.method) \($0.at)" } ?? [])" }
    }
    #expect(history() == history())
  }
}

/// The token for servers from 1.6 on, which refuse heartbeats and allocation queries without one.
@Suite struct ClientTokenTests {
  private func tokens(_ server: FakeServer) throws -> [String] {
    try server.requests.map { request in
      var reader = MessagePackReader(request.body.bytes)
      return try QueryOptions(&reader).authToken
    }
  }

  @Test func `everything after the first registration carries the secret`() throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    world.run(.milliseconds(10))
    #expect(try tokens(server) == ["", World.identity.secretID, World.identity.secretID])
  }

  @Test func `the signed identity is stored and presented`() throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.signedIdentity = "signed"
    world.run(.milliseconds(10))
    #expect(try tokens(server) == ["", "signed", "signed"])
    #expect(world.events.contains(.persistedStateChanged))
    let restored = try ClientPersistedState(decoding: world.client.persisted.packed.bytes)
    #expect(restored.signedIdentity == "signed")
  }

  @Test func `a change is registered again if a slow server might undo it`() {
    let world = World(World.configuration([1, 2]))
    let servers = [1, 2].map { world.addServer($0, list: [1, 2]) }
    for server in servers { server.holds = [.nodeRegister] }
    world.run(.milliseconds(500))
    for server in servers { server.holds = [] }
    for server in servers { server.knowsNode = true }
    world.client.setDrivers([NodeDriver("docker")], at: world.now, effects: &world.clientEffects)
    world.run(.seconds(6))
    #expect(world.count(.nodeRegister) == 3)
    world.run(.seconds(60))
    #expect(world.count(.nodeRegister) == 4)
  }

  @Test func `a node without an identity says so, and asks for one until it has it`() {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    func forced() -> Int {
      server.requests.count { String(decoding: $0.body, as: UTF8.self).contains("ForceIdentity") }
    }
    world.run(.seconds(1))
    server.call(.nodeIdentityGet, at: world.now)
    world.run(.seconds(1))
    #expect(server.answers.first?.contains("has no identity") == true && forced() == 0)
    server.call(.nodeIdentityRenew, at: world.now)
    world.run(.seconds(1))
    #expect(forced() == 1)
    server.signedIdentity = "signed"
    world.run(.seconds(60))
    #expect(forced() == 2 && world.client.persisted.signedIdentity == "signed")
  }

  /// The token may have expired, and a node that is known needs none.
  @Test func `a refused registration is tried with and without the introduction token`() throws {
    var configuration = World.configuration([1])
    configuration.introductionToken = "introduced"
    let world = World(configuration)
    let server = world.addServer(1, list: [1])
    server.errors[.nodeRegister] = "Permission denied"
    world.run(.seconds(5))
    #expect(try tokens(server).prefix(3) == ["introduced", "", "introduced"])
  }

  /// The record was purged, or the signed identity has expired.
  @Test func `a denied heartbeat triggers a registration without a token`() throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.signedIdentity = "signed"
    world.run(.seconds(1))
    server.signedIdentity = ""
    server.errors[.nodeUpdateStatus] = "rpc error: Permission denied"
    world.run(.seconds(10))
    server.errors[.nodeUpdateStatus] = nil
    world.run(.seconds(30))
    let again = try #require(server.requests.lastIndex { $0.method == .nodeRegister })
    #expect(again > 0)
    #expect(try tokens(server)[again] == "")
    #expect(world.client.status.isRegistered && world.client.persisted.signedIdentity.isEmpty)
  }
}
