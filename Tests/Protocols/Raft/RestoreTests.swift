import Base
import MessagePack
import Testing

@testable import Raft

/// An operator restores a snapshot.
@Suite struct RestoreTests {
  private static let state: Spool = [1, 2, 3]

  private func single() throws -> MachineFixture {
    var node = try MachineFixture(voters: 1)
    node.lead()
    node.sync()
    for _ in 0..<3 { _ = try node.machine.propose(.command, [7], at: node.now, effects: &node.effects) }
    node.sync()
    return node
  }

  /// A leader of a cluster of three whose own entries are committed.
  private func leader() throws -> MachineFixture {
    var node = try MachineFixture(voters: 3)
    node.lead()
    node.sync()
    node.confirm(2)
    #expect(node.machine.role == .leader && node.machine.commitIndex == node.machine.log.lastIndex)
    node.machine.events = []
    return node
  }

  private func restore(_ node: inout MachineFixture, above floor: LogIndex = 0) throws -> LogIndex {
    try node.machine.restore(Self.state, above: floor, at: node.now, effects: &node.effects)
  }

  @Test func `the state is placed above the log and the log continues`() throws {
    var node = try single()
    let last = node.machine.log.lastIndex
    let confirmed = try restore(&node)
    #expect(confirmed == last + 2)
    node.sync()
    #expect(node.machine.log.snapshotIndex == last + 1 && node.machine.commitIndex == confirmed)
    let restored = node.machine.events.compactMap { event -> LogIndex? in
      guard case .restoreSnapshot(let metadata, Self.state) = event else { return nil }
      return metadata.index
    }
    #expect(restored == [last + 1])

    // The same after a restart: the snapshot, then the entries after it.
    let disk = node.disk.restored
    #expect(disk.snapshot?.index == last + 1 && disk.bounds == confirmed...confirmed)
    #expect(node.disk.durable.state == Self.state.inMemory)
    let again = try MachineFixture(voters: 1, disk: node.disk)
    #expect(again.machine.log.lastIndex == confirmed && again.machine.configurationHistory.latest.servers.count == 1)
  }

  @Test func `the index is also above that of the archive`() throws {
    var node = try single()
    #expect(try restore(&node, above: 1_000_000) == 1_000_002)
    node.sync()
    #expect(node.machine.commitIndex == 1_000_002)
  }

  @Test func `followers receive the state only once it is durable on the leader`() throws {
    var node = try leader()
    let confirmed = try restore(&node)
    node.timeout(after: .milliseconds(60))
    #expect(!node.machine.events.contains(.snapshotWanted))
    node.sync()
    #expect(node.machine.events.contains(.snapshotWanted))
    #expect(node.machine.commitIndex == confirmed.previous)
    _ = node.takeRequests()
    node.machine.provideSnapshot(Self.state, at: confirmed.previous, now: node.now, effects: &node.effects)
    var sent: [(InstallSnapshotRequest, String, RaftExchange)] = []
    for (request, id, exchange) in node.takeRequests() {
      if case .installSnapshot(let install) = request { sent.append((install, id, exchange)) }
    }
    // The other peer has not answered anything yet.
    #expect(sent.map(\.1) == ["n2"])
    #expect(sent.allSatisfy { $0.0.lastIndex == confirmed.previous && $0.0.state == Self.state })

    // One follower accepts it, and then the entry after it: a majority has the new state.
    let (_, id, exchange) = try #require(sent.first)
    let reply = RaftReply(.installSnapshot(InstallSnapshotResponse(term: node.machine.term, success: true)))
    node.machine.handleReply(reply, from: id, to: exchange, at: node.now, effects: &node.effects)
    node.confirm(2)
    #expect(node.machine.commitIndex == confirmed)
  }

  @Test func `uncommitted proposals fail`() throws {
    var node = try leader()
    let lost = try node.machine.propose(.command, [1], at: node.now, effects: &node.effects)
    let confirmed = try restore(&node)
    #expect(confirmed == lost + 2)
    #expect(node.machine.events.first == .proposalsFailed(lost...lost))
  }

  @Test func `a restore is rejected when it would be unsafe`() throws {
    var follower = try MachineFixture(voters: 3)
    #expect(throws: RaftError.notLeader) { try restore(&follower) }
    var node = try leader()
    _ = try node.machine.changeConfiguration(
      .addNonvoter(MachineFixture.server(4)), at: node.now, effects: &node.effects)
    #expect(throws: RaftError.configurationChangeInProgress) { try restore(&node) }
    var twice = try leader()
    _ = try restore(&twice)
    #expect(throws: RaftError.busy) { try restore(&twice) }
  }

  @Test func `a failed disk write stops the server`() throws {
    var node = try leader()
    _ = try restore(&node)
    node.sync(.failed("no space"))
    #expect(node.machine.isHalted && !node.machine.hasLogConflict)
  }

  /// A former leader whose restored state at index 101 reached nobody, after the leader of term 9 has rolled it back to
  /// index 2. The disk has not been told anything of that yet.
  private func rolledBack() throws -> MachineFixture {
    var node = try leader()
    _ = try restore(&node, above: 100)
    node.sync()
    _ = node.append(9, after: 3, 9)
    let refusal = node.sync().last?.response
    guard case .appendEntries(let response)? = refusal else { throw RaftError.notLeader }
    #expect(!response.success && response.needsSnapshot)
    let request = InstallSnapshotRequest(
      header: MachineFixture.header(2), term: 9, leader: MachineFixture.address(2), lastIndex: 2, lastTerm: 2,
      configuration: node.machine.configurationHistory.latest, configurationIndex: 1, state: [4])
    _ = node.request(.installSnapshot(request))
    return node
  }

  private func grantsPreVote(_ node: inout MachineFixture, lastTerm: Term) -> Bool {
    let request = RequestPreVoteRequest(header: MachineFixture.header(3), term: 20, lastIndex: 3, lastTerm: lastTerm)
    guard case .requestPreVote(let response)? = node.request(.requestPreVote(request))?.response else { return false }
    return response.granted
  }

  @Test func `a restored state that the others went on without is rolled back`() throws {
    var node = try rolledBack()
    node.sync()
    #expect(node.machine.commitIndex == 2 && node.machine.log.lastIndex == 2 && node.disk.durable.state == [4])
    _ = node.append(9, after: 2, 2, [.command(3, 9)], commit: 3)
    node.sync()
    #expect(node.machine.commitIndex == 3 && !node.machine.isHalted)
  }

  /// It has dropped entries that it had acknowledged, so its own log no longer shows what a leader must have.
  @Test(arguments: [false, true])
  func `after a rollback and a crash a server votes only for logs of the new term`(_ isLogDropped: Bool) throws {
    var node = try rolledBack()
    if isLogDropped {
      node.sync()
    } else {
      node.disk.start(node.machine.storage)
      _ = node.disk.complete()
    }
    var again = try MachineFixture(voters: 3, disk: node.disk)
    #expect(again.machine.log.lastIndex == 2 && !again.machine.mayCampaign)
    #expect(!grantsPreVote(&again, lastTerm: 2))
    #expect(grantsPreVote(&again, lastTerm: 9))
  }

  @Test func `what a server has seen committed since its start is never rolled back`() throws {
    var node = try MachineFixture(voters: 3, log: [.command(2, 1), .command(3, 1)])
    _ = node.append(1, after: 3, 1, commit: 3)
    _ = node.append(9, after: 3, 9)
    node.sync()
    #expect(node.append(9, after: 3, 9)?.needsSnapshot == false)
  }

  /// Nomad's servers and earlier versions do not know the request for a snapshot. A single message proves nothing.
  @Test func `a server stops when its leader keeps contradicting it and sends no snapshot`() throws {
    var node = try leader()
    let confirmed = try restore(&node)
    node.sync()
    let term: Term = 9
    let next = LogEntry(index: confirmed, term: term, kind: .noop, data: [])
    for _ in 1..<LogConflicts.limit { _ = node.append(term, after: confirmed.previous, term, [next]) }
    #expect(!node.machine.isHalted)
    _ = node.append(term, after: confirmed.previous, term, [next])
    #expect(node.machine.isHalted && node.machine.hasLogConflict)
    var other = try leader()
    _ = try restore(&other)
    other.sync()
    let entries = [LogEntry(index: confirmed.previous, term: term, kind: .noop, data: [])]
    for _ in 0..<LogConflicts.limit { _ = other.append(term, after: confirmed.previous.previous, 1, entries) }
    #expect(other.machine.isHalted && other.machine.hasLogConflict)
  }

  @Test func `a state without a majority cannot be read`() throws {
    var node = try MachineFixture(voters: 3)
    node.lead()
    node.sync()
    node.agree()
    node.timeout(after: .milliseconds(210))
    node.agree()
    #expect(node.machine.readReadiness(at: node.now, since: node.now) == .ready)
    _ = try restore(&node)
    #expect(node.machine.readReadiness(at: node.now, since: node.now) == .unconfirmed)
  }

  /// A new leader without the restored state must not count entries that this server dropped for it.
  @Test func `entries replaced by a restored state are not confirmed`() throws {
    var node = try leader()
    _ = try restore(&node, above: 100)
    node.sync()
    // The new term is on disk before anything is answered in it.
    _ = node.append(9, after: node.machine.log.snapshotIndex, node.machine.log.snapshotTerm)
    node.sync()
    for _ in 0..<15 {
      #expect(node.append(9, after: 1, 1, [.command(2, 9)])?.success == false)
    }
    #expect(!node.machine.isHalted)
    // Once a request shows that the leader has it, all is well.
    #expect(node.append(9, after: node.machine.log.snapshotIndex, node.machine.log.snapshotTerm)?.success == true)
    for _ in 0..<16 { _ = node.append(9, after: 1, 1, [.command(2, 9)]) }
    #expect(node.machine.isHalted && node.machine.hasLogConflict)
  }

  @Test func `repeating committed entries is not a contradiction`() throws {
    var node = try MachineFixture(voters: 3, log: [.command(2, 1), .command(3, 1)])
    _ = node.append(1, after: 3, 1, commit: 3)
    let answer = node.append(1, after: 1, 1, [.command(2, 1), .command(3, 1)], commit: 3)
    #expect(answer?.success == true && !node.machine.isHalted)
  }
}
