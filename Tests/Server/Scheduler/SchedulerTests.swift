import Base
import JSON
import Scheduler
import Testing
import Workload

@Suite struct SchedulerTests {
  private static let job: JSONValue = [
    "ID": "web",
    "TaskGroups": [
      [
        "Name": "g", "Count": 3,
        "Tasks": [["Name": "t", "Driver": "exec", "Resources": ["CPU": 1500, "MemoryMB": 64]]],
      ]
    ],
  ]

  @Test func `a dry run places all three allocations`() throws {
    let player = try Player(["nodes": ["a": [:], "b": [:]]])
    let plan = player.dryRun(try Job(Self.job))
    #expect(plan.placed.map(\.name) == ["web.g[0]", "web.g[1]", "web.g[2]"])
  }

  @Test func `equal arguments produce equal plans`() throws {
    let player = try Player(["nodes": ["a": [:], "b": [:]]])
    #expect(player.dryRun(try Job(Self.job)) == player.dryRun(try Job(Self.job)))
  }

  /// A worked example with known results.
  @Test func `a node where the allocation failed is penalised`() throws {
    let player = try Player(["nodes": ["a": [:], "b": ["cpu": 8000, "mem": 16384]]])
    try player.play([
      "run": [
        "ID": "web",
        "TaskGroups": [
          ["Name": "g", "Tasks": [["Name": "t", "Driver": "exec", "Resources": ["CPU": 100, "MemoryMB": 100]]]]
        ],
      ]
    ])
    try player.play(["of": "web", "status": "failed"])
    try player.play(["evaluate": "web", "force": true])
    let copy = try #require(player.cluster.allocations.values.first { $0.previousAllocation != nil })
    let scores = try #require(copy.metric()).scores
    #expect(copy.nodeName == "b" && abs(scores[0].final - 0.023515) < 1e-6 && abs(scores[1].final + 0.476762) < 1e-6)
  }

  @Test func `a volume can be per allocation`() throws {
    let nodes: JSONValue = ["a": ["volumes": ["data[1]": false]], "b": ["volumes": ["data[0]": false]], "c": [:]]
    var job = Self.job
    let volume: JSONValue = ["Name": "v", "Type": "host", "Source": "data", "PerAlloc": true]
    job[member: "TaskGroups"] = [
      ["Name": "g", "Count": 3, "Volumes": ["v": volume], "Tasks": [["Name": "t", "Driver": "exec"]]]
    ]
    let plan = try Player(["nodes": nodes]).dryRun(Job(job))
    #expect(plan.placed.map(\.nodeName) == ["b", "a"])
    #expect(plan.placementFailures.map(\.placed) == [2])
  }

  @Test func `versions are compared in their natural order`() throws {
    let player = try Player(["nodes": ["a": ["attr": ["v": "1.10.3-rc.2"]]]])
    for (operand, value, isMet) in [
      ("semver", ">= 1.9", true), ("version", ">= 1.9", false), ("version", "~> 1.10.3-rc.1", true),
      ("semver", "< 1.10.3-rc.10", true), ("semver", "~> 1.10", false), ("version", ">> 3", false),
    ] {
      var job = Self.job
      job[member: "Constraints"] = [["LTarget": "${attr.v}", "Operand": .string(operand), "RTarget": .string(value)]]
      #expect(player.dryRun(try Job(job)).placed.isEmpty != isMet, "\(operand) \(value)")
    }
  }
}
