import HTTP

/// The reply of `/v1/agent/self`.
package final class AgentView: ObjectView {
  package var config: AgentConfigView { json.view("config") }
  package var stats: AgentStatsView { json.view("stats") }
}

package final class AgentConfigView: ObjectView {
  package var region: String { json.text("Region") }
  package var server: ServerConfigView { json.view("Server") }
  package var ui: UIConfigView { json.view("UI") }
  package var advertiseAddrs: AdvertisedAddressesView { json.view("AdvertiseAddrs") }
  package var trustedNetworks: JSONValue? { json["TrustedNetworks"] }
}

package final class ServerConfigView: ObjectView {
  package var enabled: Bool { json.flag("Enabled") }
}

package final class UIConfigView: ObjectView {
  package var enabled: Bool { json.flag("Enabled") }
  package var showCLIHints: Bool { json.flag("ShowCLIHints") }
}

package final class AdvertisedAddressesView: ObjectView {
  package var http: String { json.text("HTTP") }
}

package final class AgentStatsView: ObjectView {
  package var raft: RaftStatsView? { json["raft"].map(RaftStatsView.init) }
  package var client: ClientStatsView? { json["client"].map(ClientStatsView.init) }
}

package final class RaftStatsView: ObjectView {
  package var numPeers: String { json.text("num_peers") }
}

package final class ClientStatsView: ObjectView {
  package var nodeID: String { json.text("node_id") }
  package var knownServers: String { json.text("known_servers") }
  package var lastHeartbeat: String { json.text("last_heartbeat") }
  package var heartbeatTTL: String { json.text("heartbeat_ttl") }
}

/// The gossip pool as one agent sees it.
package final class MembersView: ObjectView {
  package var serverRegion: String { json.text("ServerRegion") }
  package var members: [MemberView] { json.views("Members") }
}

package final class MemberView: ObjectView {
  package var name: String { json.text("Name") }
  package var address: String { json.text("Addr") }
  package var port: String { json.text("Port") }
  package var status: String { json.text("Status") }
  package var protocolCur: String { json.text("ProtocolCur") }
  package var tags: MemberTagsView { json.view("Tags") }
}

package final class MemberTagsView: ObjectView {
  package var id: String { json.text("id") }
  package var region: String { json.text("region") }
  package var datacenter: String { json.text("dc") }
  /// The RPC port. `MemberView.port` is the gossip port.
  package var port: String { json.text("port") }
  package var build: String { json.text("build") }
  package var raftVersion: String { json.text("raft_vsn") }
  package var nonvoter: String { json.text("nonvoter") }
  /// Empty for a server that runs HashiCorp's Nomad.
  package var nomadd: String { json.text("nomadd") }
  /// nomadd's own version; empty for Nomad.
  package var nomaddVersion: String { json.text("nomadd_version") }
  /// The ID of the server's cluster.
  package var cluster: String { json.text("cluster") }
}

package final class JoinReplyView: ObjectView {
  package var error: String { json.text("error") }
  package var warning: String { json.text("warning") }
  package var numJoined: String { json.text("num_joined") }
}

package final class RaftConfigurationView: ObjectView {
  package var servers: [RaftPeerView] { json.views("Servers") }
}

package final class RaftPeerView: ObjectView {
  package var id: String { json.text("ID") }
  package var node: String { json.text("Node") }
  package var address: String { json.text("Address") }
  package var leader: Bool { json.flag("Leader") }
  package var voter: Bool { json.flag("Voter") }
  package var raftProtocol: String { json.text("RaftProtocol") }
}

package final class AutopilotHealthView: ObjectView {
  package var healthy: Bool { json.flag("Healthy") }
  package var failureTolerance: String { json.text("FailureTolerance") }
  package var servers: [ServerHealthView] { json.views("Servers") }
}

package final class ServerHealthView: ObjectView {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var serfStatus: String { json.text("SerfStatus") }
  package var leader: Bool { json.flag("Leader") }
  package var voter: Bool { json.flag("Voter") }
  package var healthy: Bool { json.flag("Healthy") }
  package var lastContact: String { json.text("LastContact") }
}

package final class QuorumReportView: ObjectView {
  package var summary: String { json.text("Summary") }
  package var explanation: String { json.text("Explanation") }
  package var servers: [QuorumServerView] { json.views("Servers") }
}

package final class QuorumServerView: ObjectView {
  package var id: String { json.text("ID") }
}

package final class GossipKeyringView: ObjectView {
  package var keys: ViewMap<JSONValue> { json.view("Keys") }
}

package final class RootKeyView: ObjectView {
  package var keyID: String { json.text("KeyID") }
  package var state: String { json.text("State") }
  package var createTime: Timestamp { json.unixTime("CreateTime") }
  package var publishTime: Timestamp { json.unixTime("PublishTime") }
}

package final class KeyRotationView: ObjectView {
  package var key: RootKeyView { json.view("Key") }
}

package final class AlertTestView: ObjectView {
  package var server: String { json.text("Server") }
  package var outcome: String { json.text("Outcome") }
}

/// A backup. `at` is in milliseconds since 1970.
package final class BackupView: ObjectView {
  package var server: String { json.text("Server") }
  package var path: String { json.text("Path") }
  package var at: Int64 { json.integer("At") }
}
