import JSON
import Scheduler
import Testing
import Workload

/// An update that changes only a service follows the `update` block.
@Suite struct ServiceChangeTests {
  private let player: Player
  private var live: [Allocation] { player.cluster.allocations.values.filter { !$0.isTerminal } }
  private var versions: [UInt64] { live.compactMap(\.job?.version).sorted() }

  init() throws { player = try Player(["nodes": ["A": [:], "B": [:], "C": [:]]]) }

  private func change(_ type: String, canary: JSONValue = 0, ofTask: Bool = false, isSticky: Bool = false) throws {
    for tag: JSONValue in ["old", "new"] {
      let services: JSONValue = [["Name": "web", "Provider": "nomad", "Tags": [tag]]]
      let task: JSONValue = [
        "Name": "t", "Driver": "exec", "Resources": ["CPU": 10, "MemoryMB": 10], "Services": ofTask ? services : [],
      ]
      let group: JSONValue = [
        "Name": "g", "Count": .integer(type == "system" ? 1 : 3), "Tasks": [task], "Services": ofTask ? [] : services,
        "Update": ["MaxParallel": 1, "Canary": canary], "EphemeralDisk": ["Sticky": .bool(isSticky)],
      ]
      try player.play(["run": ["ID": "j", "Type": .string(type), "TaskGroups": [group]]])
      if tag == "old" { try report(isHealthy: true) }
    }
  }

  private func report(isHealthy: Bool) throws {
    try player.play(["of": "j", "status": "running", "healthy": .bool(isHealthy)])
  }

  @Test(arguments: ["service", "system"], [false, true])
  func `instances are updated in turn, and none is replaced`(type: String, ofTask: Bool) throws {
    try change(type, ofTask: ofTask)
    for expected: [UInt64] in [[0, 0, 1], [0, 1, 1], [1, 1, 1]] {
      #expect(versions == expected)
      try report(isHealthy: true)
    }
    #expect(player.cluster.allocations.values.count == 3)
    #expect(player.cluster.latestDeployment(of: JobKey(id: "j"))?.status == .successful)
  }

  @Test(arguments: ["service", "system"]) func `an unhealthy instance ends the update`(type: String) throws {
    try change(type)
    try report(isHealthy: false)
    #expect(versions == [0, 0, 1])
  }

  @Test(arguments: ["service", "system"]) func `only the canary is changed before the promotion`(type: String) throws {
    try change(type, canary: 1)
    try report(isHealthy: true)
    #expect(live.filter { $0.job?.version == 1 }.map(\.health?.isCanary) == [true])
  }

  @Test func `instances that own data get no canary`() throws {
    try change("service", canary: 1, isSticky: true)
    #expect(versions == [0, 0, 1] && player.cluster.allocations.values.count == 3)
  }
}
