import HTTP
import Testing

@testable import nomad

/// `operator restart-check`, `server remove`, and what `server force-leave` reports.
@Suite struct RestartCheckTests {
  private static func server(_ name: String, _ fields: String = "") -> String {
    #"{"ID":"\#(name)","Name":"\#(name).global","Address":"10.0.0.1:4647","SerfStatus":"alive","Voter":true,"#
      + #""Healthy":true,"LastContact":"10ms","Leader":\#(name == "s1")\#(fields)}"#
  }

  private static func health(_ servers: [String]) -> String { #"{"Servers":[\#(servers.joined(separator: ","))]}"# }

  private static func members(_ list: [(name: String, status: String)]) -> String {
    let rows = list.map { member in
      #"{"Name":"\#(member.name).global","Addr":"10.0.0.\#(member.name.dropFirst())","Port":4648,"#
        + #""Status":"\#(member.status)","Tags":{"region":"global","id":"id-\#(member.name)","port":"4647"}}"#
    }
    return #"{"Members":[\#(rows.joined(separator: ","))]}"#
  }

  private static let alive = members([("s1", "alive"), ("s2", "alive"), ("s3", "alive")])

  private func check(_ health: String, _ members: String = Self.alive, status: Int = 200) -> (Int32, String) {
    var bench = CommandBench(["GET /v1/agent/members": members])
    bench.answers["GET /v1/operator/autopilot/health"] = (status, health)
    let code = bench.run("operator restart-check")
    return (code, bench.output + bench.errors)
  }

  @Test func `says yes when one voter can be stopped`() {
    let (code, text) = check(Self.health(["s1", "s2", "s3"].map { Self.server($0) }))
    #expect(code == 0)
    #expect(text == "Yes: 3 of 3 voters are healthy, and 2 must stay up; restart the leader, s1.global, last\n")
  }

  @Test func `says no while a server is still down`() {
    let servers = [Self.server("s1"), Self.server("s2"), Self.server("s3", #","Healthy":false"#)]
    let (code, text) = check(Self.health(servers), status: 429)
    #expect(code == 1)
    #expect(text.hasPrefix("No: s3.global is not healthy (alive, last contact 10ms)"))
  }

  @Test func `says no while a server is not yet a voter`() {
    let servers = [Self.server("s1"), Self.server("s2"), Self.server("s3", #","Voter":false"#)]
    let (code, text) = check(Self.health(servers))
    #expect(code == 1)
    #expect(text == "No: s3.global is not a voter yet; 2 of 2 voters are healthy, and 2 must stay up\n")
  }

  @Test func `says yes once a successor has taken the vote of a lost server`() {
    let voters = ["s1", "s2", "s4"].map { Self.server($0) }
    let members = Self.members([("s1", "alive"), ("s2", "alive"), ("s3", "failed"), ("s4", "alive")])
    #expect(check(Self.health(voters), members).0 == 0)
    #expect(check(Self.health(voters + [Self.server("s3", #","Healthy":false,"Voter":false"#)]), members).0 == 0)
  }

  @Test func `says no when gossip has a server that Raft lacks`() {
    let (code, text) = check(Self.health([Self.server("s1"), Self.server("s2"), Self.server("s4")]))
    #expect(code == 1)
    #expect(text == "No: s3.global is alive in gossip but not in Raft\n")
  }

  @Test func `says yes for the only server, but not while another is missing or without a leader`() {
    let (code, text) = check(Self.health([Self.server("s1")]), Self.members([("s1", "alive")]))
    #expect(code == 0)
    #expect(text == "Yes: this is the only server, so the API pauses while it restarts\n")
    #expect(check(Self.health([Self.server("s1")]), Self.members([("s1", "alive"), ("s2", "failed")])).0 == 1)
    let leaderless = check("No cluster leader", status: 500)
    #expect(leaderless.0 == 1 && leaderless.1.hasPrefix("No: No cluster leader\nHint: "))
  }

  @Test func `reports unknown without an agent`() {
    var bench = CommandBench()
    #expect(bench.run("operator restart-check") == 2)
    #expect(bench.errors.hasPrefix("Unknown: Get \"http://127.0.0.1:4646/v1/operator/autopilot/health\""))
  }

  // MARK: Removing

  private static func peers(_ names: [String]) -> String {
    let rows = names.map {
      #"{"ID":"id-\#($0)","Address":"10.0.0.\#($0.dropFirst()):4647","Node":"\#($0).global","Voter":true}"#
    }
    return #"{"Servers":[\#(rows.joined(separator: ","))]}"#
  }

  private static let failed = members([("s1", "alive"), ("s2", "alive"), ("s3", "failed")])

  private func bench(_ members: String) -> CommandBench {
    CommandBench([
      "GET /v1/agent/members": members,
      "GET /v1/operator/raft/configuration?stale=": Self.peers(["s1", "s2", "s3"]),
      "GET /v1/operator/raft/configuration": Self.peers(["s1", "s2"]),
      "GET /v1/operator/raft/configuration?region=global": Self.peers(["s1", "s2"]),
      "PUT /v1/agent/force-leave?node=s3.global&prune=1": "",
      "PUT /v1/agent/force-leave?node=10.0.0.3%3A4648": "", "PUT /v1/agent/force-leave?node=s1": "",
      "PUT /v1/agent/force-leave?node=nobody": "",
    ])
  }

  @Test(arguments: ["s3.global", "s3", "id-s3", "10.0.0.3:4647", "10.0.0.3:4648", "10.0.0.3"])
  func `removes a lost server everywhere in one step`(name: String) {
    var bench = bench(Self.failed)
    #expect(bench.run("server remove \(name)") == 0)
    #expect(
      bench.output == """
        removed from gossip: s3.global (failed)
        removed from Raft: id-s3 (10.0.0.3:4647)
        removed from the clients' lists: nomadd clients immediately, others at their next heartbeat

        """)
  }

  @Test func `a former name of a living server is not removed`() {
    let members = Self.members([("s1", "alive"), ("s2", "alive"), ("s4", "failed"), ("s3", "alive")])
    var bench = bench(members.replacing("id-s4", with: "id-s3"))
    #expect(bench.run("server remove s4") == 0)
    #expect(bench.output.hasPrefix("s4.global is a former name of s3.global: both have the ID id-s3."))
    #expect(bench.sent.allSatisfy { $0.hasPrefix("GET ") })
  }

  @Test func `a dry run changes nothing`() {
    var bench = bench(Self.failed)
    #expect(bench.run("server remove -dry-run s3") == 0)
    #expect(
      bench.output.hasPrefix("would be removed from gossip: s3.global (failed)\nwould be removed from Raft: id-s3"))
    #expect(bench.sent.allSatisfy { $0.hasPrefix("GET ") })
  }

  @Test func `does not remove a server that is alive, unknown or needed`() {
    var bench = bench(Self.alive)
    #expect(bench.run("server remove s3") == 1)
    #expect(bench.errors.hasPrefix("s3.global is alive and was not removed"))
    #expect(bench.run("server remove s9") == 1)
    #expect(bench.errors == "No server has the name, ID or address \"s9\"\n")
    bench = self.bench(Self.members([("s1", "alive"), ("s2", "failed"), ("s3", "failed")]))
    #expect(bench.run("server remove s3") == 1)
    #expect(bench.errors.hasPrefix("only 1 of 3 voters are alive, which is not a quorum"))
    #expect(!bench.sent.contains { $0.hasPrefix("PUT") })
  }

  @Test func `force-leave reports what it did`() {
    var bench = bench(Self.failed)
    #expect(bench.run("server force-leave 10.0.0.3:4648") == 0)
    #expect(bench.output == "s3.global (failed) was marked as left; it is out of Raft\n")
    #expect(bench.run("server force-leave s1") == 0)
    #expect(bench.errors.hasPrefix("s1.global is alive and was not changed"))
    #expect(bench.run("server force-leave nobody") == 0)
    #expect(bench.errors == "No server has the name, ID or address \"nobody\"; nothing was done\n")
  }
}
