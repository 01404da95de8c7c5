import Base
import MessagePack
import RaftSimulator
import Testing

@testable import Raft

/// When a leader may answer a read from its own state, and what protects that promise.
@Suite struct ReadTests {
  /// A leader of a cluster of three whose no-op is committed.
  private func leader() throws -> MachineFixture {
    var node = try MachineFixture(voters: 3)
    node.lead()
    node.sync()
    node.confirm(2)
    #expect(node.machine.role == .leader && node.machine.commitIndex == 2)
    return node
  }

  private func answerHeartbeat(_ node: inout MachineFixture, from peer: Int) {
    let response = AppendEntriesResponse(
      header: MachineFixture.header(peer), term: node.machine.term, lastIndex: 2, success: true)
    node.machine.handleReply(
      RaftReply(.appendEntries(response)), from: "n\(peer)", to: .heartbeat(node.machine.term), at: node.now,
      effects: &node.effects)
  }

  @Test func `a leader reads only after a majority has answered a heartbeat`() throws {
    var node = try leader()
    #expect(node.machine.readReadiness(at: node.now, since: node.now) == .unconfirmed)
    answerHeartbeat(&node, from: 2)
    #expect(node.machine.readReadiness(at: node.now, since: node.now) == .ready)
  }

  @Test func `the lease starts when the heartbeat is sent`() throws {
    var node = try leader()
    let sent = node.now
    node.now += .milliseconds(400)
    answerHeartbeat(&node, from: 2)
    let asked = node.now
    #expect(node.machine.readReadiness(at: sent + .milliseconds(499), since: asked) == .ready)
    #expect(node.machine.readReadiness(at: sent + .milliseconds(500), since: asked) == .unconfirmed)
    // A read that arrived before the heartbeat was sent is confirmed by it, however late.
    #expect(node.machine.readReadiness(at: sent + .milliseconds(900), since: sent) == .ready)
  }

  @Test func `a follower does not serve reads`() throws {
    let node = try MachineFixture(voters: 3)
    #expect(node.machine.readReadiness(at: node.now, since: node.now) == .notLeader)
  }

  @Test func `a single server needs no confirmation`() throws {
    var node = try MachineFixture(voters: 1)
    node.timeout(after: .seconds(3))
    node.sync()
    node.sync()
    #expect(node.machine.readReadiness(at: node.now + .hours(1), since: node.now + .hours(1)) == .ready)
  }

  @Test func `a transfer ends the lease for the term`() throws {
    var node = try leader()
    answerHeartbeat(&node, from: 2)
    try node.machine.transferLeadership(to: "n2", at: node.now, effects: &node.effects)
    #expect(node.machine.leadership.hasSentTimeoutNow)
    let later = node.now + .milliseconds(1)
    #expect(node.machine.readReadiness(at: later, since: later) == .unconfirmed)
  }

  @Test func `a restarted server does not vote while a lease may still hold`() throws {
    var node = try MachineFixture(voters: 3, isJustRestarted: true)
    #expect(node.preVote(2, for: 3, last: 5, 1)?.granted == false)
    #expect(node.vote(2, for: 3, last: 5, 1)?.granted == false)
    #expect(node.machine.term == 1)
    node.now += .milliseconds(500)
    #expect(node.preVote(2, for: 3, last: 5, 1)?.granted == true)
    #expect(node.vote(2, for: 3, last: 5, 1)?.granted == true)
  }

  @Test func `a transfer by a former leader is ignored`() throws {
    var node = try MachineFixture(voters: 3)
    _ = node.heartbeat(2, from: 2)
    _ = node.request(.timeoutNow(TimeoutNowRequest(header: MachineFixture.header(3))))
    #expect(node.machine.role == .follower)
    _ = node.request(.timeoutNow(TimeoutNowRequest(header: MachineFixture.header(2))))
    #expect(node.machine.role == .candidate)
  }

  /// Found by the simulation: writes that were waiting when another one failed were carried out after it, and left a
  /// gap.
  @Test func `after a failed write nothing more is written`() throws {
    var node = try MachineFixture(voters: 3)
    _ = node.append(2, after: 1, 1, [.command(2, 2)])
    node.disk.start(node.machine.storage)
    node.machine.storage.removeAll()
    _ = node.append(2, after: 2, 2, [.command(3, 2)])
    #expect(!node.machine.storage.isEmpty)
    for directive in node.disk.complete() {
      node.machine.storageCompleted(directive.ticket, .failed("no space"), at: node.now, effects: &node.effects)
    }
    #expect(node.machine.isHalted && node.machine.storage.isEmpty)
  }
}
