import Base
import Membership
import Testing
import Wire

@testable import Raft
@testable import Region

/// The configuration follows gossip and then settles.
@Suite struct ConfigurationPlanTests {
  private func member(
    _ name: String, _ id: String, at host: Int, _ status: ServerEntry.Status = .alive, version: Int = 3
  ) throws -> ServerEntry {
    try ServerEntry(
      name: name, gossipAddress: SocketAddress(.v4(UInt32(host)), port: 4648),
      tags: SerfTags([
        "role": "nomad", "region": "global", "port": "4647", "build": "1.1.2", "raft_vsn": "\(version)", "id": id,
      ]), status: status)
  }

  @Test func `a member whose ID Raft could not read back is no server`() throws {
    _ = try member("a", String(repeating: "a", count: RaftWire.nameBytesMax), at: 1)
    #expect(throws: (any Error).self) { try member("a", String(repeating: "\u{FFFD}", count: 400), at: 1) }
  }

  private func server(_ id: String, at host: Int, isVoter: Bool = true) -> RaftServer {
    RaftServer(
      id: id, address: "\(SocketAddress(.v4(UInt32(host)), port: 4647))", suffrage: isVoter ? .voter : .nonvoter)
  }

  /// Takes all steps; the leader is `l` at host 1. More than a few steps means an endless loop.
  private func settled(
    _ servers: [RaftServer], _ members: [ServerEntry], departed: [ServerEntry] = [], trustsAddresses: Bool = false
  ) throws -> (servers: [RaftServer], steps: Int) {
    var plan = ConfigurationPlan(
      configuration: RaftConfiguration([server("l", at: 1)] + servers), own: "l",
      members: try ([member("l", "l", at: 1)] + members).sorted { $0.gossipName < $1.gossipName }, departed: departed)
    plan.trustsAddresses = trustsAddresses
    var steps = 0
    while let step = plan.next, steps < 20 {
      plan.configuration = try plan.configuration.applying(step.change)
      #expect(plan.configuration.defect == nil)
      steps += 1
    }
    return (plan.configuration.servers.filter { $0.id != "l" }.sorted { $0.id < $1.id }, steps)
  }

  @Test(arguments: [ServerEntry.Status.failed, .left])
  func `a new name takes over the address of a departed server`(status: ServerEntry.Status) throws {
    let members = [try member("old", "x", at: 2, status), try member("new", "y", at: 2)]
    let end = try settled([server("x", at: 2)], members)
    #expect(end.servers == [server("y", at: 2, isVoter: false)] && end.steps == 2)
    #expect(try settled([server("x", at: 2)], members, trustsAddresses: true).steps == (status == .left ? 20 : 2))
  }

  @Test func `gossip adds a limited number of non-voters, and servers still move and leave`() throws {
    let present = (1..<ConfigurationPlan.nonvotersMax).map { server("n\($0)", at: 100 + $0, isVoter: false) }
    let added = try (10..<15).map { try member("a\($0)", "a\($0)", at: $0) }
    let voters = [try member("x", "x", at: 4), try member("y", "y", at: 3, .left)]
    let end = try settled(present + [server("x", at: 2), server("y", at: 3)], added + voters).servers
    #expect(end.count == ConfigurationPlan.nonvotersMax + 1)
    #expect(end.filter(\.isVoter) == [server("x", at: 4)])
  }

  @Test func `two servers that claim one address are both left alone`() throws {
    let members = [try member("old", "x", at: 2), try member("new", "y", at: 2)]
    #expect(try settled([server("x", at: 2)], members).steps == 0)
    #expect(try settled([server("x", at: 2)], members, trustsAddresses: true).steps == 20)
    #expect(try settled([], members).servers.count == 1)
  }

  @Test func `a server with an empty disk is a new server`() throws {
    let end = try settled([server("x", at: 2)], [member("n", "y", at: 2)], departed: [member("n", "x", at: 2, .left)])
    #expect(end.servers == [server("y", at: 2, isVoter: false)] && end.steps == 2)
  }

  @Test func `of many departed members only one for each Raft peer is kept`() throws {
    var departed = ["old": try member("old", "z", at: 3, .left)]
    for number in 0..<300 {
      departed["invented\(number)"] = try member("invented\(number)", "i\(number)", at: 9, .left)
      departed["twin\(number)"] = try member("twin\(number)", "x", at: 2, .left)
    }
    let configuration = RaftConfiguration([server("x", at: 2), server(server("", at: 3).address, at: 3)])
    #expect(configuration.removable(among: departed).keys.sorted() == ["old", "twin0"])
  }

  @Test func `thousands of members with shared IDs do not keep another from being added`() throws {
    let twins = try (0..<2000).map { try member("a\($0)", "i\($0 / 2)", at: 10 + $0) }
    let end = try settled([], twins + [member("z", "z", at: 2)])
    #expect(end.servers == [server("z", at: 2, isVoter: false)])
  }

  @Test func `a full directory takes only Raft peers, and live servers in place of failed ones`() throws {
    var directory = ServerDirectory(ownRegion: "global")
    let peer = try member("peer", "p", at: 2)
    directory.reserve([peer.address])
    for number in 0..<ServerDirectory.entriesMax {
      directory.update(try member("m\(number)", "i", at: 10 + number, number == 5 ? .failed : .alive))
    }
    var stored: [String] = []
    for entry in [try member("x", "x", at: 3, .failed), try member("y", "y", at: 4), try member("z", "z", at: 5), peer]
    {
      guard directory.makeRoom(for: entry, own: "m0") else { continue }
      directory.update(entry)
      stored.append(entry.gossipName)
    }
    #expect(stored == ["y", "peer"])
    #expect(directory.all.count == ServerDirectory.entriesMax)
    #expect(directory["m0"] != nil && directory["m5"] == nil)
  }

  @Test func `a departed server does not remove the one that now has its address`() throws {
    for version in [2, 3] {
      let now = try member("new", "y", at: 2, version: version)
      let end = try settled(
        [RaftServer(id: now.raftID, address: "\(now.address)")], [now],
        departed: [member("old", "x", at: 2, .left, version: version)])
      #expect(end.steps == 0)
    }
  }

  @Test func `a machine with a new name keeps its place`() throws {
    let members = [try member("new", "x", at: 2), try member("old", "x", at: 2, .left)]
    #expect(try settled([server("x", at: 2)], members).steps == 0)
  }

  @Test func `a server that moves keeps its vote`() throws {
    let end = try settled([server("x", at: 2)], [member("n", "x", at: 3)])
    #expect(end.servers == [server("x", at: 3)] && end.steps == 1)
  }

  @Test func `a server can move to the old address of another that moved`() throws {
    let end = try settled(
      [server("x", at: 2), server("y", at: 3)], [member("a", "x", at: 3), member("b", "y", at: 4)])
    #expect(end.servers == [server("x", at: 3), server("y", at: 4)] && end.steps == 2)
  }

  /// Four servers stand at any four of five addresses. The leader runs, and each of the others may be off.
  @Test func `no server loses its vote however addresses are handed out`() throws {
    let ids = ["l", "x", "y", "z"]
    var random = RandomSource(seed: 1)
    for _ in 0..<500 {
      let hosts = (1...5).shuffled(using: &random)
      let live = try zip(ids, hosts).filter { $0.0 == "l" || random.chance(0.7) }.map { try member($0, $0, at: $1) }
      var plan = ConfigurationPlan(
        configuration: RaftConfiguration(zip(ids, 1...).map { server($0, at: $1) }), own: "l", members: live)
      for _ in live { if let step = plan.next { plan.configuration = try plan.configuration.applying(step.change) } }
      #expect(plan.next == nil && plan.configuration.defect == nil && plan.configuration.voterCount == 4)
      #expect(live.allSatisfy { plan.configuration.server(id: $0.id)?.address == "\($0.address)" })
    }
  }

  @Test func `a voter is not removed while the others that answer are too few, and other steps go on`() throws {
    var plan = ConfigurationPlan(
      configuration: RaftConfiguration([server("l", at: 1), server("x", at: 2), server("y", at: 3)]), own: "l",
      members: [try member("l", "l", at: 1), try member("x", "x", at: 2, .left)])
    #expect(plan.next?.change == .remove(id: "x"))
    plan.silent = ["y"]
    #expect(plan.next == nil)
    plan.departed = [try member("y", "y", at: 3, .left)]
    #expect(plan.next?.change == .remove(id: "y"))
  }

  @Test func `under protocol 2 the address identifies the server`() throws {
    let old = try member("old", "x", at: 2, .left, version: 2)
    #expect(try settled([server(old.raftID, at: 2)], [old]).servers == [])
    // Replaced by one that speaks protocol 3.
    let end = try settled([server(old.raftID, at: 2)], [old, member("new", "y", at: 2)])
    #expect(end.servers == [server("y", at: 2, isVoter: false)] && end.steps == 2)
  }

  @Test func `the leader's address is never given to another server`() throws {
    #expect(try settled([], [member("thief", "y", at: 1)]).steps == 0)
  }

  @Test func `an ID claimed by two servers is left alone`() throws {
    let members = [try member("a", "x", at: 3), try member("b", "x", at: 4)]
    #expect(try settled([server("x", at: 2)], members).steps == 0)
  }
}
