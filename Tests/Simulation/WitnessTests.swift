import Base
import Server
import State
import Testing
import Wire

@testable import Simulator

/// Two full servers, and a witness at a third site.
@Suite struct WitnessTests {
  private func formed(seed: UInt64 = 1) throws -> (story: Story, witness: VirtualAgent) {
    let story = Story(seed: seed)
    let witness = story.servers[2]
    story.simulation.makeWitness(witness)
    story.addClient("c0", of: 0)
    try story.form()
    return (story, witness)
  }

  @Test(arguments: [UInt64(1), 2, 3])
  func `a witness is never advertised to clients and never stays leader`(_ seed: UInt64) throws {
    let (story, witness) = try formed(seed: seed)
    let client = try #require(story.clients.first)
    for turn in 0..<6 {
      try story.wait("a leader that is no witness") { story.leader.map { $0 !== witness } ?? false }
      story.run(.seconds(20))
      let leader = try #require(story.leader)
      #expect(leader !== witness, "turn \(turn)")
      let full = story.servers.filter { $0 !== witness }.map(\.plan.rpcAddress)
      #expect(Set(client.client?.status.servers ?? []) == Set(full))
      #expect(client.client?.status.isRegistered == true)
      story.simulation.crash(leader)
      try story.wait("the other one leads") {
        story.servers.contains { $0.isRunning && $0 !== witness && $0.server?.region.raft.role == .leader }
      }
      story.simulation.start(leader)
    }
    #expect(story.logs("this witness is leading").isEmpty)
  }

  /// The last full server is behind, and only the witness has what was acknowledged.
  @Test func `entries that only a witness has are not lost`() throws {
    let (story, witness) = try formed()
    let first = try #require(story.leader)
    let second = try #require(story.servers.first { $0 !== first && $0 !== witness })
    story.simulation.isolate([second.number])
    story.run(.seconds(5))
    let late = story.addClient("late", of: first.number)
    story.simulation.start(late)
    try story.wait("registered") { late.client?.status.isRegistered == true }
    story.simulation.crash(first, .power)
    story.simulation.heal()
    try story.wait("the server that was behind leads") { second.server?.region.raft.role == .leader }
    #expect(try second.server?.state.node(NodeID(late.nodeID))?.name == "late")
    #expect(!story.logs("this server is a witness, transferring leadership").isEmpty)
  }

  @Test(arguments: UInt64(1)...3)
  func `a leader that cannot replicate does not win again beside a witness`(_ seed: UInt64) throws {
    let (story, witness) = try formed(seed: seed)
    try story.wait("a leader that is no witness") { story.leader.map { $0 !== witness } ?? false }
    let faulty = try #require(story.leader)
    // With an odd seed the other full server lacks an entry, so that only the witness can win.
    let other = try #require(story.servers.first { $0 !== faulty && $0 !== witness })
    if !seed.isMultiple(of: 2) {
      story.simulation.isolate([other.number])
      try story.register(1, through: faulty)
    }
    try story.expectOneElection(afterLargePacketsOf: faulty)
  }

  @Test(arguments: UInt64(1)...3)
  func `a leader that cannot replicate does not win again beside one that has given way`(_ seed: UInt64) throws {
    let story = Story(seed: seed)
    try story.form()
    let first = try #require(story.leader)
    first.diskHangsUntil = story.simulation.now + .seconds(22)
    story.run(.seconds(25))
    try story.wait("another leader") { story.leader.map { $0 !== first } ?? false }
    try story.expectOneElection(afterLargePacketsOf: try #require(story.leader))
  }

  /// All three servers stand last here. If they drew their waits alike, the faulty one would win one time in three.
  @Test(arguments: UInt64(1)...8)
  func `a leader that cannot replicate does not win again beside both`(_ seed: UInt64) throws {
    let (story, witness) = try formed(seed: seed)
    try story.wait("a leader that is no witness") { story.leader.map { $0 !== witness } ?? false }
    let first = try #require(story.leader)
    first.diskHangsUntil = story.simulation.now + .seconds(22)
    story.run(.seconds(25))
    try story.wait("the other full server leads") { story.leader.map { $0 !== first && $0 !== witness } ?? false }
    try story.expectOneElection(afterLargePacketsOf: try #require(story.leader))
  }

  @Test func `a leaving server does not hand over to the witness`() throws {
    let (story, witness) = try formed()
    let fourth = story.addServer("s3", join: [story.servers[0]])
    story.simulation.start(fourth)
    try story.wait("four voters") { story.leader?.server?.region.raft.configuration.voterCount == 4 }
    let leader = try #require(story.leader)
    story.simulation.leave(leader)
    try story.wait("it has left") { leader.hasLeft == true }
    try story.wait("a full server leads") { story.leader.map { $0 !== witness } ?? false }
    #expect(story.logs("transferring leadership").isEmpty)
  }

  @Test func `a witness reports that it leads because no other server answers`() throws {
    let story = Story(servers: 2)
    let witness = story.servers[1]
    story.simulation.makeWitness(witness)
    try story.form()
    let leader = try #require(story.leader)
    #expect(leader !== witness)
    let other = story.addServer("w2", join: [leader])
    story.simulation.makeWitness(other)
    story.simulation.start(other)
    try story.wait("three voters") { story.leader?.server?.region.raft.configuration.voterCount == 3 }
    story.simulation.crash(leader)
    try story.wait("a witness leads", within: .seconds(60)) {
      [witness, other].contains { $0.server?.region.quorumReport.summary.contains("a witness, because") ?? false }
    }
    story.simulation.start(leader)
    try story.wait("it leads no longer") { leader.server?.region.raft.role == .leader }
  }
}

extension Story {
  /// The leader's link drops large packets while a large write waits, so its log is the longest of all.
  fileprivate func expectOneElection(afterLargePacketsOf faulty: VirtualAgent) throws {
    faulty.dropsLargePacketsUntil = simulation.now + .minutes(5)
    let namespace = #"{"Name": "large", "Meta": {"padding": "\#(String(repeating: "x", count: 5000))"}}"#
    _ = simulation.request(faulty, "PUT", "/v1/namespace", namespace)
    run(.milliseconds(100))
    simulation.heal()
    try wait("it gives way") { faulty.server?.region.raft.role != .leader }
    let leadsAgain = simulation.run(for: .seconds(20), step: .milliseconds(10)) {
      faulty.server?.region.raft.role == .leader
    }
    #expect(!leadsAgain)
    #expect(try request(#require(leader), "PUT", "/v1/namespace", namespace).status == 200)
  }
}
