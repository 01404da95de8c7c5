import API
import Base
import Client
import Gossip
import HTTP
import Logging
import Membership
import Server
import Wire
import Workload

/// The response of `/v1/agent/self`, built from local state alone.
extension AgentMachine {
  var agentSelf: AgentSelfAnswer {
    var description = settings.description
    // Report the version advertised in gossip, which in a mixed cluster follows that of the Nomad servers.
    let version = server?.region.build ?? settings.version
    description["Version"] = [
      "Revision": "", "Version": .string(version), "VersionMetadata": "", "VersionPrerelease": "",
    ]
    return AgentSelfAnswer(
      configuration: .object(description), member: server.map { ServerMember($0.region.membership.local) },
      stats: statistics)
  }

  private var statistics: [String: [String: String]] {
    var result = ["runtime": settings.runtime]
    if let server {
      result["nomad"] = nomadStatistics(server)
      result["raft"] = raftStatistics(server)
      result["serf"] = serfStatistics(server)
    }
    if let client {
      let status = client.status
      result["client"] = [
        "node_id": client.persisted.nodeID,
        "known_servers": status.servers.map(\.description).joined(separator: ","),
        "num_allocations": "\(client.metrics.allocationCount)",
        "last_heartbeat": status.lastHeartbeat.map { GoDuration.rounded(now.instant - $0) } ?? "never",
        "heartbeat_ttl": GoDuration.rounded(status.heartbeatPeriod),
      ]
    }
    return result
  }

  private func nomadStatistics(_ server: ServerMachine) -> [String: String] {
    [
      "server": "true", "leader": "\(server.region.raft.role == .leader)",
      "leader_addr": server.region.raft.leader?.address ?? "",
      "bootstrap": "\(server.region.configuration.bootstrapExpect == 1)",
      "known_regions": "\(server.region.directory.regions.count)",
    ]
  }

  private func raftStatistics(_ server: ServerMachine) -> [String: String] {
    let raft = server.region.raft
    let state: String
    switch raft.role {
    case .leader: state = "Leader"
    case .follower: state = "Follower"
    case .candidate, .preCandidate: state = "Candidate"
    }
    let contact = raft.role == .leader ? "0" : raft.lastContact(at: now.instant).map(GoDuration.rounded) ?? "never"
    let servers = raft.configuration.servers.map {
      "{Suffrage:\($0.isVoter ? "Voter" : "Nonvoter") ID:\($0.id) Address:\($0.address)}"
    }
    return [
      "state": state, "term": "\(raft.term)", "last_log_index": "\(raft.lastLogIndex)",
      "last_log_term": "\(raft.lastLogTerm)", "commit_index": "\(raft.commitIndex)",
      "applied_index": "\(server.appliedIndex)", "fsm_pending": "0", "last_snapshot_index": "\(raft.snapshotIndex)",
      "last_snapshot_term": "\(raft.snapshotTerm)", "latest_configuration": "[\(servers.joined(separator: " "))]",
      "latest_configuration_index": "\(raft.configurationIndex)", "last_contact": contact,
      "num_peers": "\(max(0, raft.configuration.voterCount - (raft.isVoter ? 1 : 0)))",
      "heartbeat_timeout": GoDuration.rounded(raft.heartbeatTimeout),
      "election_timeout": GoDuration.rounded(raft.electionTimeout),
      "protocol_version": "\(server.region.configuration.raftProtocol)", "protocol_version_min": "0",
      "protocol_version_max": "3", "snapshot_version_min": "0", "snapshot_version_max": "1",
    ]
  }

  private func serfStatistics(_ server: ServerMachine) -> [String: String] {
    let members = server.region.membership.members
    let clocks = server.region.membership.clocks
    let queues = server.region.membership.queueDepths
    return [
      "members": "\(members.count)", "failed": "\(members.count { $0.status == .failed })",
      "left": "\(members.count { $0.status == .left })", "health_score": "\(server.region.membership.gossip.awareness)",
      "member_time": "\(clocks.members)", "event_time": "\(clocks.events)", "query_time": "\(clocks.queries)",
      "intent_queue": "\(queues.intents)", "event_queue": "\(queues.events)", "query_queue": "\(queues.queries)",
      "encrypted": "\(server.region.membership.gossip.isEncrypted)",
      "coordinate_resets": "0",
    ]
  }
}

extension GoDuration {
  /// Go's form of a duration, to a tenth of a millisecond or of a second.
  fileprivate static func rounded(_ interval: Interval) -> String {
    let nanoseconds = max(0, interval.nanoseconds)
    if nanoseconds == 0 { return "0s" }
    func tenths(_ unit: Int64) -> String { "\(nanoseconds / unit).\(nanoseconds % unit * 10 / unit)" }
    return nanoseconds < 1_000_000_000 ? tenths(1_000_000) + "ms" : tenths(1_000_000_000) + "s"
  }
}
