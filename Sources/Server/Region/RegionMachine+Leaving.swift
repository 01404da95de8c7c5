import Base
import Membership
import Raft
import Wire

extension RegionMachine {
  /// Why this server should not leave now, in one sentence; nil when it may. Without this server the others might have
  /// no quorum, or there may be no leader to remove it from Raft.
  public var reasonNotToLeave: String? {
    let servers = raft.configuration.servers
    guard servers.count > 1, servers.contains(where: { $0.id == configuration.raftID }) else { return nil }
    guard raft.leader != nil else {
      return "there is no leader that could remove this server from the cluster; " + quorumReport.summary
    }
    let others = servers.filter { $0.isVoter && $0.id != configuration.raftID }
    let unhealthy = unresponsiveServers + serversWithHangingDisks + raft.stalledServers(at: now.instant)
    let alive = others.count { server in
      !unhealthy.contains(server.id)
        && directory.localAlive.contains { $0.raftID == server.id || "\($0.address)" == server.address }
    }
    let needed = others.count / 2 + 1
    guard alive < needed else { return nil }
    return
      "of the \(others.count) voters that would remain, \(alive) are alive and \(needed) are needed, so the cluster "
      + "would lose its leader for good; start the others, or remove those that are lost, first"
  }

  /// How many servers the region is meant to have, since servers have left it or were removed; nil if none has. It is
  /// odd, so a region that is left with two servers still misses a third. Store it after `.configurationCommitted`.
  public var reducedSize: Int? { changedSize ?? configuration.reducedSize }

  func reduced(_ expected: Int) -> Int { raft.configuration.isEmpty ? expected : min(expected, reducedSize ?? .max) }

  /// The autopilot never removes a server that is still expected, so a smaller configuration is the operator's wish. A
  /// recovery or a restore is not, and shrinks the configuration while no server runs.
  mutating func trackSize(from former: RaftConfiguration, to latest: RaftConfiguration) {
    let size = latest.servers.count | 1
    if latest.voterCount < former.voterCount || size > reducedSize ?? .max { changedSize = size }
  }

  /// Whether an orderly leave is under way.
  public var isLeaving: Bool { leaving.isUnderWay }

  /// Leaves the cluster permanently. Ends with `.left`.
  public mutating func leave(effects: inout Effects) {
    guard !leaving.isUnderWay else { return }
    effects.log.log(.info, "nomad", "server starting leave")
    leaving.begin(at: now.instant)
    continueLeaving(&effects)
  }

  mutating func continueLeaving(_ effects: inout Effects) {
    guard leaving.isUnderWay else { return }
    let servers = raft.configuration.servers
    let situation = LeaveState.Situation(
      isLeaderWithPeers: raft.role == .leader && raft.configuration.voterCount > 1,
      isMember: servers.count > 1 && servers.contains { $0.id == configuration.raftID })
    carryOut(leaving.next(situation, at: now.instant), &effects)
  }

  private mutating func carryOut(_ steps: [LeaveState.Step], _ effects: inout Effects) {
    for step in steps {
      switch step {
      case .transferLeadership: transferLeadership(&effects)
      case .leaveRaft: removeItself(&effects)
      case .leaveGossip: membership.leave(at: now.instant, effects: &effects)
      case .checkRemoval: queryRemoval(&effects)
      case .finish(let clean):
        if !clean { effects.log.log(.warn, "nomad", "failed to leave raft configuration gracefully, timeout") }
        events.append(.left(clean: clean))
      }
    }
  }

  private mutating func transferLeadership(_ effects: inout Effects) {
    do throws(RaftError) {
      try raft.transferLeadership(to: successor, at: now.instant, effects: &effects)
    } catch {
      effects.log.log(.debug, "nomad", "cannot transfer leadership yet", ["error": error.text])
      leaving.transferFailed(at: now.instant)
    }
  }

  private mutating func removeItself(_ effects: inout Effects) {
    do throws(RaftError) {
      _ = try raft.changeConfiguration(.remove(id: configuration.raftID), at: now.instant, effects: &effects)
      effects.log.log(.warn, "nomad", "leadership could not be transferred, leaving Raft as the leader")
    } catch {
      effects.log.log(.warn, "nomad", "cannot leave Raft as the leader", ["error": error.text])
    }
  }

  private mutating func queryRemoval(_ effects: inout Effects) {
    guard raft.role != .leader, let leader = raft.leader, let address = SocketAddress(leader.address) else {
      return carryOut(leaving.answered(isRemoved: false), &effects)
    }
    queryRaftConfiguration(at: address, .removal)
  }

  mutating func handleRemovalAnswer(_ answer: PeerResponse, _ effects: inout Effects) {
    let isRemoved = answer.raftServers?.allSatisfy { $0.id != configuration.raftID } ?? false
    carryOut(leaving.answered(isRemoved: isRemoved), &effects)
    continueLeaving(&effects)
  }
}
