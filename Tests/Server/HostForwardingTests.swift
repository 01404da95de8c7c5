import Base
import JSON
import Testing
import Wire
import Workload

@testable import Region
@testable import Server

@Suite struct HostForwardingTests {
  /// If the request kept the name, a server that gossip shows under a second name would forward it to itself.
  @Test func `a forwarded request for a host report names no further server`() throws {
    let server = try LoneServer()
    let own = server.machine.core.region.identity.entry
    var alias = try #require(own)
    alias.gossipName = "alias.global"
    alias.id = "alias"
    alias.address = SocketAddress(.loopback, port: 5647)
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
