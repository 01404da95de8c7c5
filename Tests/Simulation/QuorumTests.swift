import Base
import Server
import Simulator
import Testing
import Wire

/// What the quorum report knows and how soon, and which servers may leave.
@Suite struct QuorumTests {
  @Test func `the report names dead voters long before gossip does`() throws {
    let story = Story()
    try story.form()
    let left = story.servers[0]
    for server in story.servers[1...] { story.simulation.crash(server) }
    let died = story.simulation.now
    let missing = story.servers[1...].map { "\($0.plan.rpcAddress)" }
    try story.wait("the report tells the truth", within: .seconds(6)) {
      let summary = left.server?.region.quorumReport.summary ?? ""
      return summary.hasPrefix("There is no quorum: 1 of 3 voters are reachable, 2 are needed; missing: ")
        && missing.allSatisfy { summary.contains($0) }
    }
    #expect(story.simulation.now - died < .seconds(5))
    // Gossip still shows them alive.
    #expect(left.server?.region.directory.localAlive.count == 3)
    #expect(left.server?.region.quorumReport.servers.last?.note.contains("does not answer over Raft") == true)
    #expect(left.server?.region.statusText == left.server?.region.quorumReport.summary)
  }

  @Test(arguments: 1...5 as ClosedRange<UInt64>)
  func `servers that are far apart wait for the votes of their first election`(seed: UInt64) throws {
    let story = Story(seed: seed)
    story.simulation.conditions.latencyMin = .milliseconds(125)
    story.simulation.conditions.latencyMax = .milliseconds(130)
    try story.form()
    #expect(try #require(story.leader?.server?.region.raft.term) <= 3)
  }

  @Test func `a failing join does not flood the log`() throws {
    let story = Story(servers: 3)
    story.simulation.start(story.servers[0])
    story.run(.seconds(60))
    #expect((1...8).contains(story.logs("join failed").count), "\(story.logs("join failed").count) lines a minute")
  }

  @Test func `a server that the others need may not leave`() throws {
    let story = Story()
    try story.form()
    #expect(story.servers.allSatisfy { $0.server?.region.reasonNotToLeave == nil })
    let dead = try #require(story.followers.first)
    story.simulation.crash(dead)
    try story.wait("gossip knows", within: .seconds(60)) {
      story.leader?.server?.region.directory.localAlive.count == 2
    }
    for server in story.servers where server.isRunning {
      let obstacle = server.server?.region.reasonNotToLeave ?? ""
      #expect(obstacle.hasPrefix("of the 2 voters that would remain, 1 are alive and 2 are needed"), "\(obstacle)")
    }
  }

  @Test func `the last server may leave, but one without a leader may not`() throws {
    let story = Story(servers: 1)
    try story.form()
    #expect(story.servers[0].server?.region.reasonNotToLeave == nil)
    let three = Story()
    try three.form()
    for server in three.servers[1...] { three.simulation.crash(server) }
    three.run(.seconds(10))
    let obstacle = three.servers[0].server?.region.reasonNotToLeave ?? ""
    #expect(obstacle.hasPrefix("there is no leader that could remove this server"), "\(obstacle)")
  }

  @Test func `a region answers even though one of its servers is gone`() throws {
    let story = Story(servers: 1)
    let west = [story.addServer("w0", region: "west", expect: 1, join: [story.servers[0]])]
    let second = story.addServer("w1", region: "west", join: west)
    for server in story.servers { story.simulation.start(server) }
    try story.wait("two regions") {
      story.servers[0].server?.region.directory.alive(inRegion: "west").count == 2
        && west[0].server?.region.raft.configuration.voterCount == 2
    }
    // The other region's follower dies: gossip still lists it for half a minute.
    story.simulation.crash(second)
    for _ in 0..<10 {
      let options = QueryOptions(region: "west", allowStale: true)
      let id = story.simulation.call(story.servers[0], .nodeList) { options.pack(into: &$0) }
      try story.wait("an answer of west") { story.servers[0].answers[id] != nil }
      #expect(story.servers[0].answers[id]?.errorText == nil)
    }
  }
}
