import Base
import RPC
import Testing
import Wire
import Workload

@testable import Client

extension World {
  var starts: Int { events.count { if case .task(.start) = $0 { true } else { false } } }

  /// The value of a field in each request of one kind, on all servers.
  func sent(_ field: StaticString, in method: RPCMethod) throws -> [DriverValue] {
    let requests = servers.values.flatMap(\.requests).filter { $0.method == method }.sorted { $0.at < $1.at }
    return try requests.map {
      var reader = MessagePackReader($0.body.bytes)
      return try DriverValue(&reader)["\(field)"]
    }
  }
}

extension LogLine {
  var whole: String { ([message] + fields.map(\.value)).joined(separator: " | ") }
}

/// How a client gets to its servers, and what it says when it cannot.
@Suite struct ReachTests {
  @Test(arguments: [true, false], [true, false])
  func `work comes through a tunnel when the advertised addresses fail`(isSilent: Bool, isRestarted: Bool) {
    var identity = World.identity
    if isRestarted { identity.servers = [2, 3, 4].map(World.address) }
    let world = World(World.configuration([1]), restoring: identity)
    let tunnel = world.addServer(1, list: [2, 3, 4])
    (tunnel.allocations, tunnel.allocationIndex) = ([TestAllocation()], 10)
    for number in 2...4 where isSilent { world.addServer(number, list: []).isUnreachable = true }
    world.run(.milliseconds(500))
    #expect(world.starts == 1 && tunnel.count(.nodeUpdateAllocation) == 1)
    world.run(.hours(1))
    _ = world.client.forward(
      "Node.List", body: [0x80], deadline: world.now + .seconds(5), at: world.now, effects: &world.clientEffects)
    world.run(.milliseconds(10))
    #expect(tunnel.count(.nodeList) == 1)
    let warnings = world.logs.filter { $0.level >= .warn }.map(\.whole)
    #expect(warnings.count == 3 && warnings.count { $0.contains("127.0.0.2:4647") } == 1, "\(warnings)")
  }

  @Test func `the tunnel is left when an advertised address begins to work`() {
    let world = World(World.configuration([1]))
    world.addServer(1, list: [2])
    world.run(.minutes(1))
    world.addServer(2, list: [2]).knowsNode = true
    world.run(.minutes(11))
    #expect(world.client.core.servers.first == World.address(2) && world.client.core.servers.unlistedServer == nil)
  }

  @Test func `a name is looked up again while its old addresses are silent`() {
    let world = World(World.configuration([], names: ["servers"]))
    for number in 1...3 { world.addServer(number, list: [1, 2, 3]).knowsNode = true }
    world.client.handleResolved("servers", [World.address(1)], at: world.now, effects: &world.clientEffects)
    world.run(.seconds(5))
    world.silence(1)
    for number in 2...3 { world.servers[World.address(number)]?.isUnreachable = true }
    let moved = world.addServer(7, list: [7])
    moved.knowsNode = true
    for _ in 0..<110 {
      world.events = []
      world.run(.milliseconds(100))
      guard world.events.contains(.resolve(["servers"])) else { continue }
      world.client.handleResolved("servers", [moved.address], at: world.now, effects: &world.clientEffects)
    }
    #expect(world.client.status.servers == [moved.address])
  }

  @Test(arguments: [RPCMethod.nodeGetClientAllocations, .allocationGetAllocations])
  func `a node that cannot fetch its work is not ready`(_ method: RPCMethod) throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    (server.allocations, server.allocationIndex) = ([TestAllocation()], 10)
    server.errors[method] = "no"
    world.run(.seconds(45))
    #expect(try world.sent("Status", in: .nodeUpdateStatus).last == .text("initializing"))
    server.errors = [:]
    world.run(.seconds(100))
    #expect(try world.sent("Status", in: .nodeUpdateStatus).last == .text("ready"))
    #expect(world.starts == 1)
  }

  @Test func `an outage of the servers leaves the node ready`() throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    for _ in 0..<5 {
      world.run(.seconds(30))
      world.kill(1)
      world.run(.seconds(30))
      server.isUp = true
    }
    #expect(try world.sent("Status", in: .nodeUpdateStatus).allSatisfy { $0 == .text("ready") })
  }

  @Test func `retry_max ends a client that has never found a server`() {
    var configuration = World.configuration([1])
    configuration.joinTimeMax = .seconds(2)
    let lost = World(configuration)
    lost.run(.seconds(2))
    #expect(
      lost.events.contains { if case .joinTimedOut(let text) = $0 { text.contains("127.0.0.1:4647") } else { false } })
    let waiting = World(configuration)
    waiting.addServer(1, list: [1]).errors[.nodeRegister] = "No cluster leader"
    waiting.run(.seconds(1))
    waiting.kill(1)
    waiting.run(.minutes(1))
    #expect(!waiting.events.contains { if case .joinTimedOut = $0 { true } else { false } })
  }

  @Test func `an error names address, cause and remedy`() {
    let world = World(World.configuration([1, 2]))
    world.addServer(2, list: [2]).errors[.nodeRegister] = "No path to region"
    world.run(.milliseconds(20))
    let line = world.logs.first { $0.message == "error registering" }?.whole ?? ""
    for part in ["127.0.0.1:4647: connection refused", "127.0.0.2:4647: No path", "has region = \"global\""] {
      #expect(line.contains(part), "\(line)")
    }
  }

  static let ports: [(answers: [[UInt8]], finding: PortProbes.ProbeResult)] = [
    ([Array("HTTP/1.0 200 OK\r\n\r\n{}".utf8)], .http),
    ([Array("HTTP/1.0 500 Error\r\n\r\nserver not enabled".utf8)], .client),
    ([Array("HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n".utf8)], .https),
    ([[], [9, 0x82]], .gossip), ([[10, 0, 0]], .gossip), ([[], [], [21, 3, 3]], .tls),
    ([Array("SSH-2.0".utf8)], .otherProtocol), ([[], [], []], .nothing),
  ]

  @Test(arguments: 0..<8) func `a wrong port is recognised by its answers`(_ row: Int) throws {
    var (probes, effects) = (PortProbes(), Effects(seed: 1))
    probes.examine(World.address(1), refuses: false, at: .start, effects: &effects)
    for answer in Self.ports[row].answers {
      let dialed = effects.outbox.directives.compactMap { if case .connect(let id, _, _) = $0 { id } else { nil } }
      let id = try #require(dialed.last)
      probes.handleConnected(id, effects: &effects)
      if !answer.isEmpty { probes.handleReceived(id, answer.bytes, at: .start, effects: &effects) }
      probes.handleDisconnected(id, at: .start, effects: &effects)
    }
    #expect(probes.results == [World.address(1): Self.ports[row].finding] && probes.deadline == nil)
  }

  @Test func `a server that does not compare clusters cannot take over a node with tasks`() {
    let world = World(World.configuration([1, 9]))
    let own = world.addServer(1, list: [1])
    (own.allocations, own.allocationIndex) = ([TestAllocation()], 10)
    let other = world.addServer(9, list: [9])
    (other.allocations, other.allocationIndex) = ([], 99)
    world.run(.seconds(5))
    world.kill(1)
    world.run(.minutes(30))
    #expect(other.requests.allSatisfy { $0.method == .nodeUpdateStatus } && !other.requests.isEmpty)
  }

  @Test func `a new address is registered over a new connection`() throws {
    let world = World(World.configuration([1]))
    world.addServer(1, list: [1])
    world.run(.seconds(1))
    var node = world.client.configuration.node
    node.httpAddress = "127.0.0.10:4646"
    world.client.setHost(node, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(try world.sent("Node", in: .nodeRegister).last?["HTTPAddr"] == .text(node.httpAddress))
    #expect(world.events.count { $0 == .connectedTo(World.address(1)) } == 2)
  }
}
