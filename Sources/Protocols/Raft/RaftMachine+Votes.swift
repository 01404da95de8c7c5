import Base
import MessagePack

// Responses to candidates. The checks for an unknown candidate and for a live leader come before the candidate's term
// is adopted, so that a removed or cut-off server cannot depose a working leader (Raft dissertation, section 4.2.3).
// The checks of term, earlier vote and log are those of figure 2 of the Raft paper.

extension RaftMachine {
  mutating func handleRequestVote(
    _ request: RequestVoteRequest, _ token: ReplyToken, at now: Instant, effects: inout Effects
  ) {
    let candidate = address(of: request.header, or: request.candidate)
    let candidateSuffrage = candidateSuffrage(
      of: request.header, address: candidate, request.lastIndex, request.lastTerm)
    if candidateSuffrage == .unknown { return refuseVote(token) }
    if let leader = followedLeader(at: now), leader.address != candidate, !request.leadershipTransfer {
      effects.log.log(
        .warn, "nomad.raft", "rejecting vote request since we have a leader",
        ["from": candidate, "leader": leader.address])
      return refuseVote(token)
    }
    // Just after our restart, a leader's lease may still rest on a heartbeat that we answered before it.
    if let end = refusesVotesUntil {
      guard now >= end || request.leadershipTransfer else { return refuseVote(token) }
      refusesVotesUntil = nil
    }
    let isOurLogAsRecent = (log.lastTerm, log.lastIndex) >= (request.lastTerm, request.lastIndex)
    if request.term < term {
      // The candidate evidently has no leader and could vote for us, so our own election may start early.
      if isOurLogAsRecent { recordPeerWithoutLeader(candidate, at: now, effects: &effects) }
      return refuseVote(token)
    }
    if request.term > term { becomeFollower(term: request.term, at: now, effects: &effects) }
    if candidateSuffrage == .nonvoter { return refuseVote(token) }
    if let vote = hardState.vote {
      if vote == configuration.address, isOurLogAsRecent {
        recordPeerWithoutLeader(candidate, at: now, effects: &effects)
      }
      // The vote names an address, which another server may have taken since. That server must not inherit it.
      let id = request.header.identity?.id ?? ""
      let isAtItsAddress = !configurationHistory.latest.servers.contains { $0.id == id && $0.address != candidate }
      return answerVote(vote == candidate && isAtItsAddress && isUpToDate(request.lastIndex, request.lastTerm), token)
    }
    guard isUpToDate(request.lastIndex, request.lastTerm) else {
      recordPeerWithoutLeader(candidate, at: now, effects: &effects)
      return refuseVote(token)
    }
    persist(HardState(term: term, vote: candidate))
    lastContact = now
    restartElectionTimer(at: now, effects: &effects)
    grantVote(token)
  }

  /// Answers a pre-vote request without changing any state.
  mutating func handleRequestPreVote(_ request: RequestPreVoteRequest, _ token: ReplyToken, at now: Instant) {
    let candidate = address(of: request.header, or: "")
    let candidateSuffrage = candidateSuffrage(
      of: request.header, address: candidate, request.lastIndex, request.lastTerm)
    let hasOtherLeader = followedLeader(at: now).map { $0.address != candidate } ?? false
    let granted =
      candidateSuffrage == .voter && !hasOtherLeader && request.term >= term
      && refusesVotesUntil.map { now >= $0 } ?? true
      && isUpToDate(request.lastIndex, request.lastTerm)
    let response = RequestPreVoteResponse(header: header, term: max(request.term, term), granted: granted)
    outputs.append(.reply(RaftReply(.requestPreVote(response)), token))
  }

  /// Handles a leadership transfer: replies, then starts an election at once, without a pre-vote. A request from a
  /// sender that gives its ID and is not our leader is left over from an earlier term and was read late from a socket.
  /// Obeying it would break the lease of a leader that never asked for it.
  mutating func handleTimeoutNow(
    _ request: TimeoutNowRequest, _ token: ReplyToken, at now: Instant, effects: inout Effects
  ) {
    outputs.append(.reply(RaftReply(.timeoutNow(TimeoutNowResponse())), token))
    guard role != .leader, isVoter, log.lastTerm >= minLastTermForVote else { return }
    if let sender = request.header.identity?.id, !sender.isEmpty, let leader, !leader.id.isEmpty, leader.id != sender {
      return effects.log.log(.warn, "nomad.raft", "ignoring a leadership transfer by a former leader", ["from": sender])
    }
    becomeCandidate(transfer: true, at: now, effects: &effects)
  }

  // MARK: Helpers

  /// The leader that this server still follows, which makes it reject other candidates. A follower normally forgets a
  /// silent leader when it starts an election itself. A follower with a delayed election timer must not block the
  /// others for that long, so it rejects them only for the `heartbeatTimeout` that it has promised.
  private func followedLeader(at now: Instant) -> RaftLeader? {
    guard role == .follower, isElectionDelayed, let lastContact else { return leader }
    return now - lastContact < adaptiveTiming.heartbeatTimeout ? leader : nil
  }

  private enum CandidateSuffrage { case voter, nonvoter, unknown }

  /// What our own configuration says about a candidate.
  ///
  /// An unknown candidate is rejected, because it may have been removed. Without an exception, that could block a
  /// cluster: a voter with an older configuration than the candidate's would reject it forever, although its vote is
  /// needed. So a candidate whose log is strictly newer than ours counts as a voter: our configuration may be outdated,
  /// but the candidate's cannot.
  private func candidateSuffrage(
    of header: RaftHeader, address: String, _ lastIndex: LogIndex, _ lastTerm: Term
  ) -> CandidateSuffrage {
    guard let id = header.identity?.id, !id.isEmpty, !configurationHistory.latest.isEmpty else { return .voter }
    if (lastTerm, lastIndex) > (log.lastTerm, log.lastIndex) { return .voter }
    let server = configurationHistory.latest.servers.first {
      $0.id == id || ($0.address == address && $0.id == $0.address)
    }
    guard let server else { return .unknown }
    return server.isVoter ? .voter : .nonvoter
  }

  /// Raft's election restriction. `minLastTermForVote` is 0 except after a rollback, and `plantedBug` is a bug that
  /// only tests inject.
  private func isUpToDate(_ lastIndex: LogIndex, _ lastTerm: Term) -> Bool {
    (lastTerm, lastIndex) >= (log.lastTerm, log.lastIndex) && lastTerm >= minLastTermForVote
      || plantedBug == .voteIgnoresLog
  }

  func address(of header: RaftHeader, or legacy: String) -> String {
    guard let address = header.identity?.address, !address.isEmpty else { return legacy }
    return address
  }

  private mutating func grantVote(_ token: ReplyToken) { answerVote(true, token) }
  private mutating func refuseVote(_ token: ReplyToken) { answerVote(false, token) }

  private mutating func answerVote(_ granted: Bool, _ token: ReplyToken) {
    // The vote depends on our log, so everything appended before it is written first.
    let response = RequestVoteResponse(header: header, term: term, granted: granted)
    reply(RaftReply(.requestVote(response)), to: token, whenDurable: granted ? log.lastIndex : 0)
  }
}
