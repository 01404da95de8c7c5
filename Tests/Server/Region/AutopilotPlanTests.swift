import Base
import Membership
import Raft
import Testing
import Wire

@testable import Region

@Suite struct AutopilotPlanTests {
  private let now = Instant.start + .minutes(10)

  /// `status` nil: gossip does not know the server.
  private func server(
    _ id: String, voter: Bool = true, _ status: ServerEntry.Status? = .alive, stableFor: Interval? = .minutes(1),
    lastContact: Interval = .zero
  ) throws -> ServerHealth {
    let entry = try status.map { status in
      try ServerEntry(
        name: "\(id).global", gossipAddress: SocketAddress(.loopback, port: 4648),
        tags: SerfTags(["role": "nomad", "port": "4647", "build": "1.6.0", "id": id, "raft_vsn": "3"]), status: status)
    }
    return ServerHealth(
      server: RaftServer(id: id, address: "127.0.0.1:4647", suffrage: voter ? .voter : .nonvoter), entry: entry,
      isLeader: false, lastContact: lastContact, lastIndex: 1, isHealthy: status == .alive,
      stableSince: stableFor.map { now - $0 })
  }

  private func next(
    _ servers: [ServerHealth], expected: Int = 3, _ settings: AutopilotConfiguration = .init()
  ) -> AutopilotPlan.Step? {
    AutopilotPlan(health: servers, settings: settings, expected: expected, now: now).next
  }

  @Test func `nothing changes while all servers are healthy`() throws {
    #expect(next([try server("a"), try server("b"), try server("c")]) == nil)
  }

  @Test func `a server is promoted once it has been stable`() throws {
    let voters = [try server("a"), try server("b")]
    #expect(next(voters + [try server("c", voter: false)]) == .promote("c"))
    #expect(next(voters + [try server("c", voter: false, stableFor: .seconds(9))]) == nil)
    #expect(next(voters + [try server("c", voter: false, stableFor: nil)]) == nil)
  }

  @Test func `a dead server is replaced before it is removed`() throws {
    let dead = try server("d", .failed, stableFor: nil, lastContact: .minutes(1))
    let rest = [try server("a"), try server("b")]
    #expect(next(rest + [dead]) == nil)
    #expect(next(rest + [try server("c"), dead]) == .remove("d"))
    var settings = AutopilotConfiguration()
    settings.cleanupDeadServers = false
    #expect(next(rest + [try server("c"), dead], settings) == nil)
  }

  @Test func `a lost voter gives up its vote just before its successor gets one`() throws {
    let (rest, new) = ([try server("a"), try server("b")], try server("new", voter: false))
    #expect(next(rest + [try server("d", .failed, stableFor: nil, lastContact: .minutes(1)), new]) == .remove("d"))
    var silent = try server("d", stableFor: nil, lastContact: .seconds(11))
    silent.isHealthy = false
    #expect(next(rest + [silent, new]) == .demote("d"))
    silent.server.suffrage = .nonvoter
    #expect(next(rest + [silent, new]) == .promote("new"))
  }

  @Test func `a successor waits while it is unclear whether a voter is lost`() throws {
    var silent = try server("d", stableFor: nil, lastContact: .seconds(3))
    silent.isHealthy = false
    #expect(next([try server("a"), try server("b"), silent, try server("new", voter: false)]) == nil)
  }

  @Test func `one successor takes the vote of only one lost server`() throws {
    let lost = try server("e", .failed, stableFor: nil, lastContact: .minutes(1))
    let servers = [try server("a"), try server("b"), try server("c"), lost, try server("new", voter: false)]
    #expect(next(servers, expected: 5) == .promote("new"))
  }

  @Test func `a silent server that gossip has forgotten is removed, once the leader would know of it`() throws {
    let forgotten = try server("d", nil, stableFor: nil, lastContact: .hours(1))
    let servers = [try server("a"), try server("b"), try server("c"), forgotten]
    var plan = AutopilotPlan(health: servers, settings: .init(), expected: 3, now: now)
    #expect(plan.next == nil)
    plan.leadingFor = AutopilotPlan.discoveryTime
    #expect(plan.next == .remove("d"))
  }

  @Test func `a server that Raft still hears from is not removed`() throws {
    let silent = try server("d", .failed, stableFor: nil, lastContact: .seconds(1))
    #expect(next([try server("a"), try server("b"), try server("c"), silent]) == nil)
  }
}
