import Base
import Metrics

/// Changes of role, for metrics. No decision depends on them.
struct RaftActivity {
  var becameFollower = Series()
  var becameCandidate = Series()
  var heartbeatTimeouts = Series()
}

extension RaftNode {
  /// Reports Raft's metrics under Nomad's names. A peer's latency samples start over with each new connection to it.
  public func report(into metrics: inout Metrics) {
    metrics.counter("nomad.raft.state.follower", machine.activity.becameFollower)
    metrics.counter("nomad.raft.state.candidate", machine.activity.becameCandidate)
    metrics.counter("nomad.raft.transition.heartbeat_timeout", machine.activity.heartbeatTimeouts)
    for channel in transport.channels where role == .leader && channel.appendTimes.count > 0 {
      let name = channel.kind == .heartbeat ? "heartbeat" : "appendEntries.rpc"
      metrics.sample("nomad.raft.replication." + name, channel.appendTimes, [("peer_id", channel.server.id)])
    }
  }
}
