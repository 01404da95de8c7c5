import Base
import Server
import Simulator
import State
import Testing
import Wire
import Workload

/// Regions in which Nomad servers have written data that we do not model.
@Suite struct UnsupportedDataTests {
  /// Allocations as very old servers wrote them; only the type matters here.
  static let unknownWork: [UInt8] = [8, 0x80]

  private func expectRefusals(_ story: Story, at server: VirtualAgent) throws {
    let client = try #require(story.clients.first)
    let identity = [("NodeID", client.nodeID), ("SecretID", try #require(client.client?.persisted.secretID))]
    let answers = [
      try story.ask(server, .nodeGetClientAllocations, identity[0], identity[1]),
      try story.ask(server, .nodeGetAllocations, identity[0]), try story.ask(server, .allocationGetAllocations),
      try story.ask(server, .jobList), try story.ask(server, .evalGetEval),
    ]
    for answer in answers { #expect(answer.errorText?.contains("501,this region holds data") == true, "\(answer)") }
  }

  @Test func `allocations look empty until there is unknown work, and return an error afterwards`() throws {
    let story = Story(servers: 3) { $0.limits.snapshotThreshold = 20 }
    story.addClient()
    try story.form()
    for server in story.servers { #expect(try story.ask(server, .allocationGetAllocations).bytes != nil) }
    story.simulation.write(Self.unknownWork, at: try #require(story.leader))
    try story.wait("everybody has it") { story.servers.allSatisfy { $0.server?.state.hasUnsupportedData == true } }
    for server in story.servers { try expectRefusals(story, at: server) }
    // The same when the state is loaded from disk.
    for server in story.servers { story.simulation.crash(server, .power) }
    for server in story.servers { story.simulation.start(server) }
    try story.wait("a leader") { story.leader != nil }
    for server in story.servers { try expectRefusals(story, at: server) }
  }

  /// A follower that has just started has not applied its log, and must not mistake that for an empty region.
  @Test func `a lagging follower does not return an empty answer`() throws {
    let story = Story(servers: 3)
    story.addClient()
    try story.form()
    story.simulation.write(Self.unknownWork, at: try #require(story.leader))
    story.run(.seconds(1))
    let follower = try #require(story.followers.first)
    story.simulation.crash(follower)
    story.simulation.loseCommitMark(of: follower)
    story.simulation.start(follower)
    #expect(follower.server?.state.hasUnsupportedData == false)
    let client = try #require(story.clients.first)
    let id = story.simulation.call(follower, .nodeGetClientAllocations) { out in
      let options = QueryOptions(region: "global", allowStale: true)
      NodeRequest(client.nodeID, secretID: client.client?.persisted.secretID ?? "").pack(with: options, into: &out)
    }
    try story.wait("an answer") { follower.answers[id] != nil }
    #expect(follower.answers[id]?.errorText?.contains("501,") == true)
  }

  @Test func `an unreadable plan is not mistaken for an empty one`() throws {
    let story = Story(servers: 1)
    story.addClient()
    try story.form()
    story.simulation.write([MessageType.plan.rawValue, 0x81], at: story.servers[0])
    story.run(.seconds(1))
    try expectRefusals(story, at: story.servers[0])
  }

  // MARK: Beside Nomad servers

  private func mixed(originals: Int, seed: UInt64 = 1) throws -> Story {
    // The first one writes the first configuration, as Nomad does, and admits the others.
    var expect = 1
    let story = Story(seed: seed) {
      $0.bootstrapExpect = expect
      expect = 0
    }
    for server in story.servers.prefix(originals) { story.simulation.makeNomadServer(server, build: "2.0.5") }
    try story.form()
    try story.wait("three voters") { story.leader?.server?.region.raft.configuration.voterCount == 3 }
    return story
  }

  @Test(arguments: [UInt64(1), 2, 3, 4]) func `a Nomad server leads whenever one can`(seed: UInt64) throws {
    let story = try mixed(originals: 2, seed: seed)
    let ours = story.servers[2]
    for _ in 0..<4 {
      try story.wait("a leader that knows jobs") { story.leader.map { $0 !== ours } ?? false }
      story.run(.seconds(20))
      let leader = try #require(story.leader)
      #expect(leader !== ours)
      story.simulation.crash(leader)
      try story.wait("the other one leads", within: .seconds(10)) {
        story.servers.contains { $0.isRunning && $0 !== ours && $0.server?.region.raft.role == .leader }
      }
      story.simulation.start(leader)
    }
  }

  @Test(arguments: [("1.6.3", false), ("1.7.0", true)])
  func `locks need servers that support them`(build: String, isGranted: Bool) throws {
    let story = try mixed(originals: 0)
    // Creates the root key, which needs even newer servers.
    #expect(try story.request(story.servers[1], "PUT", "/v1/var/v", #"{"Items": {"a": "b"}}"#).status == 200)
    let old = story.addServer("old", join: story.servers)
    story.simulation.makeNomadServer(old, build: build)
    story.simulation.start(old)
    story.run(.seconds(2))
    let body = #"{"Items": {"a": "b"}, "Lock": {"TTL": "1h", "LockDelay": "10s"}}"#
    let response = try story.request(story.servers[1], "PUT", "/v1/var/l?lock-acquire", body)
    #expect(isGranted ? response.status == 200 : response.text.contains("1.7.0"), "\(response.text)")
  }

  @Test func `nomadd leads when no Nomad server can, reports it and hands over later`() throws {
    let story = try mixed(originals: 1)
    let original = story.servers[0]
    try story.wait("the Nomad server leads") { story.leader === original }
    story.simulation.write(Self.unknownWork, at: original)
    story.run(.seconds(1))
    story.simulation.crash(original)
    let died = story.simulation.now
    try story.wait("one of ours leads") { story.servers[1...].contains { $0.server?.region.raft.role == .leader } }
    // No server waits for the dead one.
    #expect(story.simulation.now - died < .seconds(4))
    #expect(try story.ask(story.servers[1], .jobDeregister, ("JobID", "web")).errorText?.contains("501,") == true)
    let sentence = "with data that nomadd does not model"
    try story.wait("it says what is missing") { !story.logs(sentence).isEmpty }
    story.run(.minutes(1))
    #expect(story.logs(sentence).count == 1)
    story.simulation.start(original)
    try story.wait("the Nomad server leads again") { story.leader === original }
  }

  /// Nomad's features are off while any server has a lower build.
  @Test func `nomadd announces the build of the Nomad servers`() throws {
    let story = try mixed(originals: 2)
    let ours = story.servers[2]
    func builds(seenBy agent: VirtualAgent) -> [String?] {
      story.servers.map { agent.server?.region.directory["\($0.plan.name).\($0.plan.region)"]?.build }
    }
    try story.wait("one build", within: .seconds(2)) {
      story.servers.allSatisfy { builds(seenBy: $0) == ["2.0.5", "2.0.5", "2.0.5"] }
    }
    #expect(ours.server?.region.build == "2.0.5")
    // A region of our own that shares the pool.
    let west = story.addServer("west", region: "west", expect: 1, join: [story.servers[0]])
    story.simulation.start(west)
    try story.wait("known everywhere") {
      story.servers.allSatisfy { $0.server?.region.directory["west.west"]?.build == "2.0.5" }
    }
  }

  @Test func `without Nomad servers nomadd announces its own build`() throws {
    let story = Story()
    try story.form()
    #expect(story.servers.allSatisfy { $0.server?.region.build == "1.1.2" })
  }
}
