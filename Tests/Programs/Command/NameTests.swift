import HTTP
import Testing

@testable import nomad

@Suite struct NameTests {
  private static let first = "11111111-0000-4000-8000-000000000000"
  private static let second = "ceda0000-0000-4000-8000-000000000000"

  private func node(_ id: String, _ name: String) -> JSONValue { ["ID": .string(id), "Name": .string(name)] }

  private func allocation(_ id: String, _ name: String, _ status: String, index: Int64 = 1) -> JSONValue {
    [
      "ID": .string(id), "Name": .string(name), "JobID": "web", "Namespace": "default", "NodeName": "ash",
      "DesiredStatus": "run", "ClientStatus": .string(status), "CreateIndex": .integer(index),
    ]
  }

  private func agent(nodeNamed name: String) -> ScriptedAgent {
    ScriptedAgent([
      "/v1/nodes?filter=Name == \"\(name)\"": [node(Self.first, name)],
      "/v1/node/\(Self.first)": node(Self.first, name),
      "/v1/nodes?prefix=ceda": [node(Self.second, "other")],
    ])
  }

  private func agent(web: [JSONValue]) -> ScriptedAgent {
    let agent = ScriptedAgent(["/v1/job/web/allocations": .array(web)])
    for one in web { agent.answers["/v1/allocation/\(one.text("ID"))"] = one }
    return agent
  }

  @Test(arguments: ["ash", "cedar", "a", "db", "deadbeef"])
  func `a node is found by its name, whatever that looks like`(name: String) {
    let agent = agent(nodeNamed: name)
    #expect(agent.run("node eligibility -disable \(name)") == 0)
    #expect(agent.writes.map(\.target) == ["/v1/node/\(Self.first)/eligibility"])
  }

  @Test(arguments: [("dispatch", "/v1/job/pa/dispatch"), ("periodic force", "/v1/job/pe/periodic/force")])
  func `a job is found by its kind on a server that refuses the filter`(command: String, path: String) {
    let jobs: JSONValue = [
      ["ID": "pa", "Namespace": "default", "ParameterizedJob": true, "Periodic": false],
      ["ID": "pa/dispatch-1", "Namespace": "default", "ParentID": "pa", "ParameterizedJob": true],
      ["ID": "pe", "Namespace": "default", "ParameterizedJob": false, "Periodic": true],
    ]
    let agent = ScriptedAgent(["/v1/jobs?prefix=p": jobs])
    agent.refusesFilters = true
    agent.run("job \(command) -detach p")
    #expect(agent.writes.map(\.target) == [path])
  }

  @Test func `a name is never cut down to the prefix of another node`() {
    let agent = agent(nodeNamed: "ash")
    #expect(agent.run("node drain -enable -yes cedar") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("\"cedar\""))
    #expect(agent.run("node status brich") == 1 && agent.errors.contains("No host has this name"))
  }

  @Test func `a node's name wins over an ID that begins with it`() {
    let agent = agent(nodeNamed: "ceda")
    #expect(agent.run("node eligibility -disable ceda") == 0)
    #expect(agent.writes.map(\.target) == ["/v1/node/\(Self.first)/eligibility"])
    agent.answers["/v1/search"] = ["Matches": ["nodes": [.string(Self.second)]]]
    #expect(agent.run("ui -show-url ceda") == 0 && agent.output.contains("/ui/clients/\(Self.first)"))
  }

  @Test func `a job's name wins over an ID that begins with it`() {
    let own = allocation(Self.first, "ce.app[0]", "running")
    let agent = ScriptedAgent([
      "/v1/job/ce/allocations": [own], "/v1/allocation/\(Self.first)": own,
      "/v1/allocations?prefix=ce": [allocation(Self.second, "web.app[0]", "running")],
    ])
    #expect(agent.run("alloc restart ce") == 0)
    #expect(agent.writes.map(\.target) == ["/v1/client/allocation/\(Self.first)/restart"])
  }

  @Test(arguments: [("ce", true), ("ceda0000", false)])
  func `a volume's name wins over a prefix of an ID, but not over a short ID`(name: String, wins: Bool) {
    let agent = ScriptedAgent([
      "/v1/volumes?prefix=\(name)&type=host": [node(Self.first, name), node(Self.second, "other")],
      "/v1/volume/host/\(Self.first)": node(Self.first, name),
    ])
    #expect(agent.run("volume status -json \(name)") == (wins ? 0 : 1))
    #expect(agent.output.contains(Self.first) == wins)
  }

  @Test func `a job without allocations does not stand for another job's`() {
    let other = allocation(Self.second, "web.app[0]", "running")
    let agent = ScriptedAgent([
      "/v1/allocations?prefix=ce": [other], "/v1/allocation/\(Self.second)": other,
      "/v1/jobs?prefix=ce": [["ID": "ce"]],
    ])
    #expect(agent.run("alloc restart ce") == 1 && agent.writes.isEmpty)
    agent.answers["/v1/jobs?prefix=ce"] = [["ID": "cellar"]]
    #expect(agent.run("alloc restart ce") == 0)
    agent.refused = ["/v1/jobs"]
    #expect(agent.run("alloc restart ce") == 0)
  }

  @Test(arguments: [("data", true), ("ceda0000", true), ("dat", false), ("ced", false)])
  func `a volume is deleted only by its name or ID`(word: String, deletes: Bool) {
    let volume = node(Self.second, "data")
    let path = "/v1/volume/host/\(Self.second)"
    let agent = ScriptedAgent(["/v1/volumes?prefix=\(word)&type=host": [volume], path: volume])
    #expect(agent.run("volume delete -type host \(word)") == (deletes ? 0 : 1))
    #expect(agent.writes.map(\.target) == (deletes ? [path] : []))
  }

  @Test func `a node cannot take another's short ID as its name`() {
    let agent = agent(nodeNamed: "ceda0000")
    agent.answers["/v1/nodes?prefix=ceda0000"] = [node(Self.second, "other")]
    agent.run("node meta apply -node-id ceda0000 a=b")
    #expect(agent.writes.map(\.target) == ["/v1/client/metadata?node_id=\(Self.second)"])
  }

  @Test func `the odd last digit of a prefix counts`() {
    let agent = agent(nodeNamed: "ash")
    #expect(agent.run("node meta apply -node-id ceda1 a=b") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("\"ceda1\""))
    agent.run("node meta apply -node-id ceda0 a=b")
    #expect(agent.writes.map(\.target) == ["/v1/client/metadata?node_id=\(Self.second)"])
  }

  @Test func `options and files that take a node take its name`() {
    let agent = agent(nodeNamed: "ash")
    agent.run("node meta apply -node-id ash a=b")
    #expect(agent.writes.map(\.target) == ["/v1/client/metadata?node_id=\(Self.first)"])
    agent.run("volume create -detach -", input: "type = \"host\"\nname = \"data\"\nnode_id = \"ash\"\n")
    #expect(agent.writes.first?.body["Volume"]?.text("NodeID") == Self.first)
    #expect(agent.run("ui -show-url ash") == 0 && agent.output.contains("/ui/clients/\(Self.first)"))
  }

  @Test func `a job's name stands for the one allocation that has not ended`() {
    let agent = agent(web: [
      allocation(Self.first, "web.app[0]", "running"), allocation(Self.second, "web.app[1]", "failed", index: 2),
    ])
    #expect(agent.run("alloc restart web") == 0)
    #expect(agent.writes.map(\.target) == ["/v1/client/allocation/\(Self.first)/restart"])
  }

  @Test func `when all allocations have ended, a job's name stands for the last`() {
    let agent = agent(web: [
      allocation(Self.first, "web.app[0]", "failed"), allocation(Self.second, "web.app[0]", "failed", index: 2),
    ])
    #expect(agent.run("alloc status -json web") == 0 && agent.output.contains(Self.second))
  }

  @Test(arguments: ["stop", "restart", "signal", "status", "logs", "checks", "fs"])
  func `a job with two allocations gets their list`(verb: String) {
    let agent = agent(web: [
      allocation(Self.first, "web.app[0]", "running"), allocation(Self.second, "web.app[1]", "pending"),
    ])
    #expect(agent.run("alloc \(verb) web") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("11111111  web.app[0]") && agent.errors.contains("ceda0000  web.app[1]"))
  }

  @Test func `a name cannot end the filter's text`() {
    #expect(#"a" or "b\"#.filterLiteral == #""a\x22 or \x22b\x5c""#)
  }
}
