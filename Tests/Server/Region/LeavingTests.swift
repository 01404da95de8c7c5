import Base
import Testing

@testable import Region

@Suite struct LeavingTests {
  private let start = Instant.start + .seconds(1)

  private func leaving() -> LeaveState {
    var leaving = LeaveState.no
    leaving.begin(at: start)
    return leaving
  }

  @Test func `a follower leaves gossip, and then waits until Raft has removed it`() {
    var leaving = leaving()
    #expect(leaving.next(.init(), at: start) == [.leaveGossip])
    leaving.gossipFinished(at: start)
    #expect(leaving.next(.init(), at: start) == [.checkRemoval])
    #expect(leaving.next(.init(), at: start) == [])
    #expect(leaving.answered(isRemoved: true) == [.finish(clean: true)])
    #expect(leaving.deadline == nil)
  }

  @Test func `a leader transfers leadership first, and retries if that fails`() {
    var leaving = leaving()
    let leads = LeaveState.Situation(isLeaderWithPeers: true)
    #expect(leaving.next(leads, at: start) == [.transferLeadership])
    #expect(leaving.next(leads, at: start + .seconds(1)) == [])
    leaving.transferFailed(at: start + .seconds(1))
    #expect(leaving.next(leads, at: start + .seconds(1) + LeaveState.transferRetry) == [.transferLeadership])
    #expect(leaving.next(.init(), at: start + .seconds(2)) == [.leaveGossip])
  }

  @Test func `a leader without a successor removes itself`() {
    var leaving = leaving()
    #expect(
      leaving.next(.init(isLeaderWithPeers: true), at: start + LeaveState.transferLimit) == [.leaveRaft, .leaveGossip])
  }

  @Test func `the last server does not wait`() {
    var leaving = leaving()
    let alone = LeaveState.Situation(isMember: false)
    #expect(leaving.next(alone, at: start) == [.leaveGossip])
    leaving.gossipFinished(at: start)
    #expect(leaving.next(alone, at: start) == [.finish(clean: true)])
  }

  @Test func `every step has a time limit`() {
    var leaving = leaving()
    _ = leaving.next(.init(), at: start)
    let late = start + LeaveState.gossipLimit
    #expect(leaving.next(.init(), at: late) == [.checkRemoval])
    #expect(leaving.next(.init(), at: late + LeaveState.removalLimit) == [.finish(clean: false)])
  }
}
