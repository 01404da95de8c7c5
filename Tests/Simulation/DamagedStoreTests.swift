import Base
import Simulator
import Testing

/// Servers that find their store damaged set it aside, and return under a new ID.
@Suite struct DamagedStoreTests {
  private func isWhole(_ story: Story) -> Bool {
    let voters = story.leader?.server?.region.raft.configuration.servers.filter(\.isVoter).map(\.id)
    return voters?.sorted() == story.servers.map(\.serverID).sorted()
  }

  /// Each round writes, damages any one server, and crashes any server while that one returns.
  @Test(arguments: UInt64(1)...6) func `no acknowledged write is lost, and three voters stay three`(seed: UInt64) throws
  {
    let story = Story(seed: seed) { $0.limits.snapshotThreshold = 20 }
    var random = RandomSource(seed: seed)
    try story.form()
    for round in 1...3 {
      try story.register(8)
      let victim = story.servers[random.below(3)]
      story.simulation.crash(victim, random.chance(0.5) ? .kill : .power)
      story.simulation.damageStore(of: victim)
      story.simulation.start(victim)
      story.run(random.interval(.zero, .seconds(4)))
      let other = story.servers[random.below(3)]
      story.simulation.crash(other)
      story.simulation.start(other)
      try story.wait("three voters", within: .seconds(120)) {
        isWhole(story) && story.servers.allSatisfy { $0.server?.state.nodeCount == 8 * round }
      }
    }
  }

  @Test(arguments: [1, 3]) func `servers that are all damaged do not found an empty cluster`(count: Int) throws {
    let story = Story(servers: count)
    try story.form()
    for server in story.servers { story.simulation.crash(server) }
    for server in story.servers { story.simulation.damageStore(of: server) }
    for server in story.servers { story.simulation.start(server) }
    story.run(.minutes(1))
    #expect(story.servers.allSatisfy { $0.server?.region.raft.configuration.isEmpty == true })
  }
}
