import JSON
import Scheduler
import Testing
import Workload

@Suite struct DrainRoundTests {
  /// Four allocations on two nodes, all healthy.
  private func player(_ job: JSONValue = [:]) throws -> Player {
    let player = try Player(["nodes": ["a": [:], "b": [:]]])
    var whole = job
    whole[member: "ID"] = "web"
    whole[member: "TaskGroups"] = [["Name": "g", "Count": 4, "Tasks": [["Name": "t", "Driver": "exec"]]]]
    try player.play(["run": whole])
    for number in 0..<4 { try player.play(["of": .string("web.g[\(number)]"), "status": "running", "healthy": true]) }
    return player
  }

  private func marked(_ player: Player, on name: String, _ drain: DrainStrategy) throws -> (Int, isDone: Bool) {
    var node = try #require(player.cluster.nodes[name])
    node.drain = drain
    var round = DrainRound(at: player.cluster.now)
    var reads = 0
    let decision = round.decide(node, allocations: player.cluster.allocations(on: node.id)) { key, _ in
      reads += 1
      return player.cluster.allocations(of: key)
    }
    #expect(reads <= 1, "a group is read once, however many of its allocations are on the node")
    return (decision.marks.count, decision.isDone)
  }

  @Test func `allocations migrate one after another`() throws {
    let player = try player()
    let start = player.cluster.now
    #expect(try marked(player, on: "a", DrainStrategy(deadline: .seconds(60)).started(at: start)) == (1, false))
  }

  @Test(arguments: [true, false])
  func `while one instance fails its checks, only that one may leave`(isOnNode: Bool) throws {
    let player = try player()
    var node = try #require(player.cluster.nodes["a"])
    node.drain = DrainStrategy(deadline: .seconds(60)).started(at: player.cluster.now)
    var all = Array(player.cluster.allocations.values)
    all[0].failingChecks = [FailingCheck()]
    var round = DrainRound(at: player.cluster.now)
    let decision = round.decide(node, allocations: isOnNode ? [all[1], all[0]] : [all[1]]) { _, _ in all }
    #expect(Array(decision.marks.keys) == (isOnNode ? [all[0].id] : []))
  }

  @Test func `a forced drain migrates everything immediately`() throws {
    let player = try player()
    let onNode = player.cluster.allocations.values.filter { $0.nodeName == "a" }.count
    #expect(onNode > 1)
    let start = player.cluster.now
    #expect(try marked(player, on: "a", DrainStrategy(deadline: .seconds(-1)).started(at: start)) == (onNode, true))
  }
}
