import Base
import MessagePack
import RaftSimulator
import Testing

@testable import Raft

/// Messages that no honest server sends, and messages from unknown senders.
@Suite struct StrangerTests {
  private func address(_ text: String) throws -> SocketAddress { try #require(SocketAddress(text)) }

  /// 180 bytes that used to stop a server.
  @Test func `an unknown sender that contradicts committed entries is always rejected`() throws {
    var node = try MachineFixture(voters: 3, log: [.command(2, 1)])
    _ = node.append(1, after: 2, 1, commit: 2)
    #expect(node.machine.commitIndex == 2)
    for _ in 0..<100 {
      _ = node.append(1000, from: 9, after: 1, 999)
      #expect(node.sync().allSatisfy { $0.response.map { !Self.isSuccess($0) } ?? true })
    }
    #expect(!node.machine.isHalted)
  }

  private static func isSuccess(_ response: RaftResponse) -> Bool {
    if case .appendEntries(let answer) = response { answer.success } else { false }
  }

  @Test func `a term far ahead is not adopted`() throws {
    var node = try MachineFixture(voters: 3)
    let before = node.machine.term
    #expect(node.heartbeat(Term(.max)) == nil)
    #expect(node.append(Term(1 << 33), after: 1, 1) == nil)
    #expect(node.vote(Term(1 << 40), for: 2, last: 9, 9) == nil)
    #expect(node.machine.term == before)
    // Not from an answer either.
    node.machine.becomeFollower(term: Term(.max), at: node.now, effects: &node.effects)
    #expect(node.machine.term == before)
    #expect(node.heartbeat(Term(1 << 20))?.success == true)
  }

  @Test func `no server votes twice in the last term`() throws {
    var node = try MachineFixture(voters: 3, log: [.command(2, 1)], term: Term(.max))
    #expect(node.vote(Term(.max), for: 2, last: 9, 9)?.granted == true)
    let vote = node.machine.hardState
    for _ in 0..<4 {
      node.timeout(after: .seconds(5))
      node.answerVotes()
      node.sync()
    }
    #expect(node.machine.role != .leader && node.machine.hardState == vote)
  }

  @Test func `an unreadable snapshot replaces nothing`() throws {
    var node = try MachineFixture(voters: 3, log: [.command(2, 1)])
    node.defectOfSnapshots = "truncated"
    let request = InstallSnapshotRequest(
      header: MachineFixture.header(2), term: 1, leader: MachineFixture.address(2), lastIndex: 50, lastTerm: 1,
      configuration: RaftConfiguration((1...3).map(MachineFixture.server)), configurationIndex: 1, state: [1, 2, 3])
    let reply = node.request(.installSnapshot(request))
    #expect(reply?.error == "failed to create snapshot: truncated")
    node.sync()
    #expect(node.disk.durable.snapshot == nil && node.disk.durable.entries.count == 2)
    // The next one is checked again.
    node.defectOfSnapshots = nil
    #expect(node.request(.installSnapshot(request)) == nil)
    node.sync()
    #expect(node.disk.durable.snapshot?.index == 50)
  }

  @Test func `a snapshot that cannot be written is retried later`() throws {
    var limits = RaftLimits()
    limits.snapshotThreshold = 4
    var node = try MachineFixture(voters: 1, limits: limits)
    node.lead()
    node.sync()
    func write(_ count: Int, _ node: inout MachineFixture) throws {
      for _ in 0..<count { _ = try node.machine.propose(.command, [7], at: node.now, effects: &node.effects) }
      node.sync()
    }
    try write(4, &node)
    node.machine.provideSnapshot([1], at: node.machine.deliveredIndex, now: node.now, effects: &node.effects)
    node.sync(.failed("too many open files"))
    #expect(!node.machine.isHalted && node.machine.hasFailedSnapshot && node.machine.log.firstIndex == 1)
    node.machine.events = []
    // It is asked for again both while the log is idle and when the log has grown.
    node.machine.probeIdleDisk(at: node.now + node.machine.timings.stallTimeout)
    #expect(node.machine.events.contains(.snapshotWanted))
    node.machine.events = []
    try write(4, &node)
    #expect(node.machine.events.contains(.snapshotWanted))
    node.machine.provideSnapshot([1], at: node.machine.deliveredIndex, now: node.now, effects: &node.effects)
    node.sync()
    #expect(!node.machine.hasFailedSnapshot && node.machine.log.snapshotIndex > 0)
  }

  @Test func `only server hosts are admitted`() throws {
    let fixture = try MachineFixture(voters: 3)
    var effects = Effects(seed: 1)
    var node = try RaftNode(
      configuration: RaftNodeConfiguration(id: "n1", address: "10.0.0.1:4647"), restoring: fixture.disk.restored,
      reader: fixture.disk, at: .start, effects: &effects)
    let stranger = try address("10.0.0.66:1").host
    #expect(node.admits(stranger))
    node.members = []
    #expect(!node.admits(stranger))
    // In the configuration, under any loopback address; this server's own host; and one known from gossip.
    for known in ["127.0.0.2:1", "127.9.9.9:1", "10.0.0.1:1"] {
      let host = try address(known).host
      #expect(node.admits(host))
    }
    node.members = [try address("10.0.0.66:4647")]
    #expect(node.admits(stranger))
  }

  /// From an admitted host, but not in the name of a known server.
  @Test func `senders outside the region are rejected`() throws {
    let fixture = try MachineFixture(voters: 3)
    var effects = Effects(seed: 1)
    var node = try RaftNode(
      configuration: RaftNodeConfiguration(id: "n1", address: MachineFixture.address(1)),
      restoring: fixture.disk.restored, reader: fixture.disk, at: .start, effects: &effects)
    node.members = []
    let before = node.term
    func send(_ number: Int, _ sender: String) throws {
      let id = ConnectionID(number: UInt64(number))
      node.handleAccepted(id, from: try address("127.0.0.1:9999"), at: .start, effects: &effects)
      var bytes: [UInt8] = []
      RaftRequest.appendEntries(
        AppendEntriesRequest(
          header: RaftHeader(protocolVersion: 3), term: 1000, leader: sender, previousIndex: 1, previousTerm: 999)
      ).encode(into: &bytes)
      node.handleReceived(id, bytes.bytes, at: .start, effects: &effects)
    }
    for (number, sender) in ["", "127.0.0.66:4647", MachineFixture.address(1), "nonsense"].enumerated() {
      try send(number + 1, sender)
      #expect(node.term == before && !node.owns(ConnectionID(number: UInt64(number + 1))))
    }
    try send(9, MachineFixture.address(2))
    #expect(node.term == 1000)
  }
}
