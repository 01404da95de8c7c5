import Base
import MessagePack
import Testing

@testable import Raft

@Suite struct VoteTests {
  @Test func `grants a vote only after it is durable`() throws {
    var node = try MachineFixture(voters: 3)
    let request = RequestVoteRequest(
      header: MachineFixture.header(2), term: 2, candidate: MachineFixture.address(2), lastIndex: 1, lastTerm: 1)
    #expect(node.request(.requestVote(request)) == nil)
    let replies = node.sync()
    #expect(replies.count == 1)
    #expect(node.disk.durable.hardState == HardState(term: 2, vote: MachineFixture.address(2)))
  }

  @Test func `votes once per term but repeats the same answer`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.vote(2, for: 2, last: 1, 1)?.granted == true)
    #expect(node.vote(2, for: 3, last: 1, 1)?.granted == false)
    #expect(node.vote(2, for: 2, last: 1, 1)?.granted == true)
    #expect(node.vote(3, for: 3, last: 1, 1)?.granted == true)
  }

  @Test func `a server at another's address does not inherit its vote`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.vote(2, for: 2, last: 1, 1)?.granted == true)
    var header = MachineFixture.header(3)
    header.identity?.address = MachineFixture.address(2)
    let request = RequestVoteRequest(
      header: header, term: 2, candidate: MachineFixture.address(2), lastIndex: 1, lastTerm: 1)
    let reply = node.request(.requestVote(request)) ?? node.sync().last
    var granted: Bool?
    if case .requestVote(let response)? = reply?.response { granted = response.granted }
    #expect(granted == false)
  }

  @Test func `rejects without raising the term while a leader is known`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.heartbeat(2)?.success == true)
    let response = node.vote(9, for: 3, last: 5, 5)
    #expect(response?.granted == false && response?.term == 2)
    #expect(node.machine.term == 2)
  }

  @Test func `leadership transfer overrides the known leader`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.heartbeat(2)?.success == true)
    #expect(node.vote(3, for: 3, last: 1, 1, transfer: true)?.granted == true)
  }

  @Test func `the known leader itself may request a vote`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.heartbeat(2)?.success == true)
    #expect(node.vote(3, for: 2, last: 1, 1)?.granted == true)
  }

  @Test func `rejects an older log but adopts the term`() throws {
    var node = try MachineFixture(voters: 3, log: [.command(2, 2)])
    let response = node.vote(5, for: 2, last: 1, 1)
    #expect(response?.granted == false && response?.term == 5)
    #expect(node.vote(6, for: 2, last: 9, 1)?.granted == false)
    #expect(node.vote(7, for: 2, last: 1, 3)?.granted == true)
  }

  @Test func `rejects unknown candidates unless their log is newer`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.vote(2, for: 9, last: 1, 1)?.granted == false)
    #expect(node.machine.term == 1)
    #expect(node.vote(2, for: 9, last: 2, 2)?.granted == true)
  }

  @Test func `rejects non-voters after adopting the term`() throws {
    var configuration = RaftConfiguration((1...3).map(MachineFixture.server))
    configuration.servers[1].suffrage = .nonvoter
    var node = try MachineFixture(
      voters: 0, log: [LogEntry(index: 1, term: 1, kind: .configuration, data: configuration.encoded)])
    let response = node.vote(4, for: 2, last: 1, 1)
    #expect(response?.granted == false && response?.term == 4)
  }

  @Test func `a node without a configuration votes`() throws {
    var node = try MachineFixture(voters: 0)
    #expect(node.vote(2, for: 2, last: 1, 1)?.granted == true)
  }

  @Test func `pre-votes change nothing`() throws {
    var node = try MachineFixture(voters: 3)
    let before = node.machine.hardState
    let response = node.preVote(8, for: 2, last: 1, 1)
    #expect(response?.granted == true && response?.term == 8)
    #expect(node.preVote(8, for: 9, last: 1, 1)?.granted == false)
    #expect(node.preVote(8, for: 2, last: 0, 0)?.granted == false)
    let stale = node.preVote(0, for: 2, last: 1, 1)
    #expect(stale?.granted == false && stale?.term == 1)
    #expect(node.heartbeat(1)?.success == true)
    #expect(node.preVote(8, for: 3, last: 1, 1)?.granted == false)
    #expect(node.machine.hardState == before && node.machine.storage.isEmpty)
  }

  @Test func `older headers skip the membership check`() throws {
    var node = try MachineFixture(voters: 3)
    let request = RequestVoteRequest(
      header: RaftHeader(protocolVersion: 3), term: 2, candidate: "127.0.0.99:1", lastIndex: 1, lastTerm: 1)
    _ = node.request(.requestVote(request))
    guard case .requestVote(let response)? = node.sync().last?.response else { throw WireError.malformed }
    #expect(response.granted)
  }

  @Test(arguments: [-1, 1, 4])
  func `unsupported protocol versions are rejected with a message`(_ version: Int64) throws {
    var node = try MachineFixture(voters: 3)
    let request = RequestVoteRequest(
      header: MachineFixture.header(2, version: version), term: 2, candidate: "a:1", lastIndex: 1, lastTerm: 1)
    #expect(node.request(.requestVote(request)) == .unsupportedVersion)
    #expect(node.machine.term == 1)
  }

  @Test func `TimeoutNow starts a real election marked as a transfer`() throws {
    var node = try MachineFixture(voters: 3)
    #expect(node.heartbeat(1)?.success == true)
    let reply = node.request(.timeoutNow(TimeoutNowRequest(header: MachineFixture.header(2))))
    #expect(reply == RaftReply(.timeoutNow(TimeoutNowResponse())))
    #expect(node.takeRequests().isEmpty, "our own vote is not durable yet")
    node.sync()
    let requests = node.takeRequests()
    #expect(requests.count == 2)
    for item in requests {
      guard case .requestVote(let vote) = item.request else { throw WireError.malformed }
      #expect(vote.leadershipTransfer && vote.term == 2)
    }
  }
}
