import Base
import RPC
import Testing
import Wire

@testable import Client

/// Server 1 is recovered alone, while servers 2 and 3 keep the cluster's former Raft ID.
@Suite struct RecoveryTests {
  private let world = World(World.configuration([2, 3, 1]))
  private let recovered: FakeServer
  private let others: [FakeServer]

  init() {
    recovered = world.addServer(1, list: [1, 2, 3])
    others = [world.addServer(2, list: [1, 2, 3]), world.addServer(3, list: [1, 2, 3])]
    for server in world.servers.values {
      server.raftCluster = "first"
      server.knowsNode = true
    }
    world.run(.seconds(5))
    recovered.raftCluster = "second"
    recovered.list = [1]
    for server in others { server.list = [2, 3] }
  }

  private func loseMajority() {
    for server in others { world.kill(server.number) }
    world.run(.seconds(15))
    #expect(world.client.persisted.raftCluster == "second")
    for server in others { server.isUp = true }
  }

  @Test func `a client does not return to the lost servers while the recovered one is away`() {
    loseMajority()
    // Machines that were suspended still list server 1, although it does not follow them.
    for server in others {
      server.list = [1, 2, 3]
      server.absent = [1]
    }
    let polls = others.map { $0.count(.nodeGetClientAllocations) }
    world.kill(1)
    world.run(.minutes(30))
    #expect(world.client.persisted.raftCluster == "second" && world.client.persisted.servers == [recovered.address])
    #expect(others.map { $0.count(.nodeGetClientAllocations) } == polls)
  }

  @Test func `it remembers that after a restart`() throws {
    loseMajority()
    let stored = try ClientPersistedState(decoding: world.client.persisted.packed.bytes)
    let next = World(World.configuration([2, 3, 1]), restoring: stored)
    next.addServer(2, list: [2, 3]).raftCluster = "first"
    next.run(.minutes(30))
    #expect(!next.client.status.isRegistered && next.count(.nodeGetClientAllocations) == 0)
  }

  @Test func `a client that is younger than the recovery does not go to the founding servers`() {
    let young = World(World.configuration([1, 2]))
    young.addServer(1, list: [1]).raftCluster = "second"
    young.run(.seconds(5))
    young.addServer(2, list: [2, 3]).raftCluster = "state"
    young.kill(1)
    young.run(.minutes(30))
    #expect(young.client.persisted.raftCluster == "second")
  }

  @Test(arguments: [("lost.100", "own.200"), ("lost", "own.200"), ("recovered.300", "recovered.300")])
  func `a client that has seen no other cluster follows only to a later generation`(other: String, chosen: String) {
    let young = World(World.configuration([1, 2]))
    young.addServer(1, list: [1]).raftCluster = "own.200"
    young.run(.seconds(5))
    young.addServer(2, list: [2, 3]).raftCluster = other
    young.kill(1)
    young.run(.minutes(30))
    #expect(young.client.persisted.raftCluster == chosen)
  }

  @Test func `a generation is above the former one, whatever the clock says`() {
    let now = WallTime(unixNanoseconds: 500_000_000_000)
    #expect(RecoveryGeneration.raftCluster("new", succeeding: "founders", at: now) == "new.500")
    #expect(RecoveryGeneration.raftCluster("new", succeeding: "old.900", at: now) == "new.901")
    #expect(RecoveryGeneration.raftCluster("new", succeeding: "old.7", at: nil) == "new.8")
    #expect(RecoveryGeneration.raftCluster("new", succeeding: "old.\(Int64.max)", at: now) == "new.\(Int64.max)")
  }

  @Test func `it returns once the recovered server has joined them`() {
    loseMajority()
    recovered.raftCluster = "first"
    for server in world.servers.values { server.list = [1, 2, 3] }
    world.run(.minutes(1))
    #expect(world.client.persisted.raftCluster == "first" && world.client.persisted.servers.count == 3)
  }

  @Test func `it returns also where it reaches that server at another address than the advertised one`() {
    let tunnelled = World(World.configuration([9]))
    let server = tunnelled.addServer(9, list: [1])
    server.raftCluster = "second"
    tunnelled.run(.seconds(5))
    server.raftCluster = "state"
    server.list = [1, 2, 3]
    tunnelled.run(.minutes(1))
    #expect(tunnelled.client.persisted.raftCluster == "state")
  }

  @Test(arguments: [([1], "second"), ([], "state")])
  func `behind a load balancer it returns only if the recovered server follows the former ones`(
    absent: [Int], cluster: String
  ) {
    let balanced = World(World.configuration([9]))
    let balancer = balanced.addServer(9, list: [1])
    balancer.raftCluster = "second"
    balanced.run(.seconds(5))
    balancer.raftCluster = "state"
    balancer.list = [1, 2, 3]
    balancer.absent = absent
    balanced.run(.minutes(5))
    #expect(balanced.client.persisted.raftCluster == cluster)
  }

  @Test func `it returns through any server once their leader says that the recovered one follows it`() {
    loseMajority()
    world.kill(1)
    for server in others { server.list = [1, 2, 3] }
    world.run(.minutes(5))
    #expect(world.client.persisted.raftCluster == "first")
  }

  @Test(arguments: [(14, "first"), (50, "second")])
  func `it waits for an election, but not for servers that never get a leader`(seconds: Int64, cluster: String) {
    for server in others {
      server.errors = [.nodeUpdateStatus: "No cluster leader", .nodeRegister: "No cluster leader"]
    }
    world.run(.seconds(seconds))
    #expect(world.client.persisted.raftCluster == cluster)
  }

  @Test func `silent machines do not keep it from the recovered server`() {
    for server in others {
      world.silence(server.number)
      server.isUnreachable = true
    }
    world.run(.seconds(45))
    #expect(world.client.persisted.raftCluster == "second")
  }
}
