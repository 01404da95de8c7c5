import Base
import JSON
import Membership
import Testing
import Wire
import Workload

@testable import Region
@testable import Server

@Suite struct HostForwardingTests {
  /// If the request kept the name, a server that gossip shows under a second name would forward it to itself.
  @Test func `a forwarded request for a host report names no further server`() throws {
    let server = try LoneServer()
    var tags = SerfTags()
    for (key, value) in ["role": "nomad", "region": "global", "port": "5647", "build": "1.6.0"] { tags[key] = value }
    let alias = try ServerEntry(
      name: "alias.global", gossipAddress: SocketAddress(.loopback, port: 5648), tags: tags, status: .alive)
    server.drive { machine, _, _ in _ = machine.core.region.directory.update(alias) }
    _ = server.send(.agentHost, ["ServerID": "alias"])
    let calls = server.machine.core.calls
    var names: [String] = []
    for case .relay(let relay) in calls.values {
      let body = relay.body
      names.append(try AgentRequest(decoding: body.bytes).serverID)
    }
    #expect(names == [""])
  }
}
