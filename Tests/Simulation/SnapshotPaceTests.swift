import Base
import RPC
import Simulator
import Testing

/// `raft_snapshot_threshold` and `raft_snapshot_interval`.
@Suite struct SnapshotPaceTests {
  @Test func `snapshots keep their interval unless the log grows to four times the threshold`() throws {
    let story = Story(servers: 1) {
      $0.limits.snapshotThreshold = 8
      $0.snapshotInterval = .minutes(5)
    }
    let client = story.addClient()
    try story.form()
    let server = story.servers[0]
    func write(_ count: Int) throws {
      for number in 0..<count {
        let answer = try story.ask(
          server, .nodeUpdateEligibility, ("NodeID", client.nodeID),
          ("Eligibility", number.isMultiple(of: 2) ? "ineligible" : "eligible"))
        #expect(answer.errorText == nil)
      }
    }
    func snapshot() throws -> UInt64 { try #require(server.server).region.raft.snapshotIndex.value }

    // The first is due as soon as there are enough entries.
    try write(12)
    try story.wait("a first snapshot") { (try? snapshot()) ?? 0 > 0 }
    let first = try snapshot()
    // Enough entries for a second one, but the interval has not passed.
    try write(16)
    story.run(.seconds(30))
    #expect(try snapshot() == first)
    // The interval has passed, so the next entries trigger it.
    story.run(.minutes(5))
    try write(4)
    try story.wait("a second snapshot") { ((try? snapshot()) ?? 0) > first }
    let second = try snapshot()
    // Enough entries to override the interval.
    try write(40)
    try story.wait("a third snapshot", within: .seconds(5)) { ((try? snapshot()) ?? 0) > second }
  }
}
