import Base
import JSON
import Scheduler
import Testing
import Workload

/// What users read when a group cannot be placed.
@Suite struct PlacementAnswerTests {
  private func answer(_ nodes: JSONValue, _ group: JSONValue, job: JSONValue = [:]) throws -> String? {
    var task: JSONValue = ["Name": "t", "Driver": "exec", "Resources": ["CPU": 100, "MemoryMB": 4096]]
    for (name, value) in group["task"]?.members ?? [] { task[member: name] = value }
    var full: JSONValue = ["Name": "web", "Count": 3, "Tasks": [task]]
    for (name, value) in group.members where name != "task" { full[member: name] = value }
    var whole = job
    whole[member: "ID"] = "web"
    whole[member: "TaskGroups"] = [full]
    return try Player(["nodes": nodes]).dryRun(Job(whole)).placementFailures.first?.description
  }

  @Test(arguments: ["http", "script"])
  func `the native catalogue stands in for Consul where it can`(check: String) throws {
    let group: JSONValue = [
      "Count": 1, "Services": [["Provider": "consul", "Checks": [["Type": .string(check)]]]],
      "Constraints": [["LTarget": "${attr.consul.version}", "Operand": "semver", "RTarget": ">= 1.8.0"]],
    ]
    let text = try answer(["a": ["mem": 8000, "attr": ["nomad.service_discovery": "true"]]], group)
    #expect((text == nil) == (check == "http"))
  }

  @Test func `a resource shortage names the emptiest host`() throws {
    let nodes: JSONValue = ["nas1": ["mem": 6996], "pi": ["mem": 1000], "box": ["mem": 4100]]
    let text = "2 of 3 placed; needs 4096 MB of memory, the emptiest host nas1 has 2900 MB free"
    #expect(try answer(nodes, [:]) == text)
  }

  @Test func `a system job is explained by a node on which it has failed`() throws {
    let text = try answer(["big": ["mem": 64000], "pi": ["mem": 1000]], ["Count": 1], job: ["Type": "system"])
    #expect(text?.hasSuffix("host pi has 1000 MB free") == true)
  }

  @Test func `several resources can be short`() throws {
    let lacks = "needs 4096 MB of memory and 100 MHz, the emptiest host pi has 1000 MB and 50 MHz free"
    #expect(try answer(["pi": ["mem": 1000, "cpu": 50]], [:]) == "none of 3 placed; " + lacks)
  }

  private static let missing: [(group: JSONValue, text: String)] = [
    (
      ["Constraints": [["LTarget": "${attr.kernel.name}", "Operand": "=", "RTarget": "windows"]]],
      #"needs ${attr.kernel.name} = windows, the best-fitting host a has "linux""#
    ),
    (
      ["task": ["Driver": "docker"]],
      #"needs the driver "docker", which is missing or not healthy on the best-fitting host a"#
        + "; start the engine there ('nomad node status -verbose' shows what is wrong)"
    ),
    (
      ["Volumes": ["v": ["Name": "v", "Type": "host", "Source": "data"]]],
      #"needs the host volume "data", which the best-fitting host a lacks or offers read-only"#
    ),
    (
      ["Networks": [["Mode": "cni/x"]]],
      #"needs a network of mode "cni/x", the best-fitting host a offers none"#
    ),
  ]

  @Test(arguments: missing)
  func `a missing requirement is named`(_ group: JSONValue, _ text: String) throws {
    #expect(try answer(["a": [:]], group) == "none of 3 placed; " + text)
  }

  @Test func `a port in use is named`() throws {
    let text = try answer(["a": ["mem": 64000]], ["Networks": [["ReservedPorts": [["Label": "http", "Value": 80]]]]])
    #expect(text == "1 of 3 placed; port 80 (\"http\") is taken on the best-fitting host a")
  }

  @Test func `allocations that need distinct hosts run out of them`() throws {
    let text = try answer(["a": [:], "b": [:]], ["Constraints": [["Operand": "distinct_hosts", "RTarget": "true"]]])
    #expect(text == "2 of 3 placed; needs distinct hosts, and every suitable host already has an instance")
  }

  @Test func `an update that does not fit never blames the allocation that it would replace`() throws {
    func job(memory: JSONValue) -> JSONValue {
      let task: JSONValue = ["Name": "t", "Driver": "exec", "Resources": ["CPU": 100, "MemoryMB": memory]]
      let rule: JSONValue = ["Operand": "distinct_hosts", "RTarget": "true"]
      return ["ID": "web", "TaskGroups": [["Name": "web", "Count": 1, "Constraints": [rule], "Tasks": [task]]]]
    }
    let player = try Player(["nodes": ["a": ["mem": 1000]]])
    try player.play(["run": job(memory: 600)])
    let text = try player.dryRun(Job(job(memory: 1200))).placementFailures.first?.description
    #expect(text == "none of 1 placed; needs 1200 MB of memory, the emptiest host a has 1000 MB free")
  }

  @Test func `the absence of nodes is explained`() throws {
    #expect(try answer([:], [:]) == "none of 3 placed; no host has joined yet")
    let text = try answer(["a": [:]], [:], job: ["Datacenters": ["dc7"], "NodePool": "gpu"])
    #expect(text == "none of 3 placed; there is no host in the datacenter \"dc7\" and the node pool \"gpu\"")
  }

  @Test func `a node that is down is blamed before the constraint that only it meets`() throws {
    let player = try Player(["nodes": ["a": [:], "b": [:]], "given": [["node": "a", "status": "down"]]])
    let job: JSONValue = [
      "ID": "web", "Constraints": [["LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "a"]],
      "TaskGroups": [["Name": "g", "Tasks": [["Name": "t", "Driver": "exec"]]]],
    ]
    let plan = player.dryRun(try Job(job))
    let cause = "the host a meets its constraints, but is down or disconnected"
    let metric = try #require(plan.evaluation.failedGroups["g"])
    #expect([metric.reason, metric.cause, metric.unavailableNode] == ["none of 1 placed; " + cause, cause, "a"])
  }

  @Test func `an ineligible node with room is pointed out`() throws {
    let player = try Player(["nodes": ["a": [:], "b": ["mem": 100]], "given": [["node": "a", "eligible": false]]])
    let job: JSONValue = ["ID": "web", "TaskGroups": [["Name": "g", "Tasks": [["Name": "t", "Driver": "exec"]]]]]
    #expect(player.dryRun(try Job(job)).placementFailures.isEmpty)
    var large = job
    large[member: "TaskGroups"] = [
      ["Name": "g", "Tasks": [["Name": "t", "Driver": "exec", "Resources": ["CPU": 100, "MemoryMB": 300]]]]
    ]
    let text = player.dryRun(try Job(large)).placementFailures.first?.description
    #expect(text == "none of 1 placed; the host a has room, but is marked as ineligible")
  }
}
