import Base
import Foundation
import JSON
import Scheduler
import Testing
import Workload

/// Small random cases, compared with an exhaustive search.
@Suite struct OptimumTests {
  private typealias Size = (cpu: Int, memory: Int)

  private func player(_ nodes: [Size]) throws -> Player {
    let members = nodes.enumerated().map { number, node in
      JSONObject.Member(
        name: "\(number)", value: ["cpu": .integer(Int64(node.cpu)), "mem": .integer(Int64(node.memory))])
    }
    return try Player(["nodes": .object(JSONObject(members: members))])
  }

  private func job(_ size: Size, count: Int, version: Int64 = 0) -> JSONValue {
    let resources: JSONValue = ["CPU": .integer(Int64(size.cpu)), "MemoryMB": .integer(Int64(size.memory))]
    let task: JSONValue = ["Name": "t", "Driver": "exec", "Env": ["v": .integer(version)], "Resources": resources]
    return ["ID": "web", "TaskGroups": [["Name": "g", "Count": .integer(Int64(count)), "Tasks": [task]]]]
  }

  private func size(upTo limit: Int, _ random: inout RandomSource) -> Size {
    (100 + random.below(limit), 100 + random.below(limit))
  }

  /// How many of `count` allocations fit at most, over all assignments.
  private func most(_ count: Int, of size: Size, on free: [Size], areDistinct: Bool) -> Int {
    var best = 0
    for (index, node) in free.enumerated() where count > 0 && node.cpu >= size.cpu && node.memory >= size.memory {
      var rest = free
      rest[index] = areDistinct ? (0, 0) : (node.cpu - size.cpu, node.memory - size.memory)
      best = max(best, 1 + most(count - 1, of: size, on: rest, areDistinct: areDistinct))
    }
    return best
  }

  @Test func `a group gets as many allocations as any assignment could give it`() throws {
    var random = RandomSource(seed: 1)
    for _ in 0..<150 {
      let nodes = (0...random.below(4)).map { _ in size(upTo: 3000, &random) }
      let (wanted, count, areDistinct) = (size(upTo: 1500, &random), 1 + random.below(6), random.chance(0.3))
      var job = job(wanted, count: count)
      if areDistinct { job[member: "Constraints"] = [["Operand": "distinct_hosts"]] }
      let placed = try player(nodes).dryRun(Job(job)).placed.count
      #expect(placed == most(count, of: wanted, on: nodes, areDistinct: areDistinct), "\(wanted) on \(nodes)")
    }
  }

  @Test func `an allocation goes to the node that it fills best`() throws {
    var random = RandomSource(seed: 2)
    for _ in 0..<100 {
      let nodes = (0..<8).map { _ in size(upTo: 3000, &random) }
      let wanted = size(upTo: 1500, &random)
      // Nomad's measure of unused capacity.
      let waste = { (node: Size) in
        pow(10, 1 - Double(wanted.cpu) / Double(node.cpu)) + pow(10, 1 - Double(wanted.memory) / Double(node.memory))
      }
      let least = nodes.filter { $0.cpu >= wanted.cpu && $0.memory >= wanted.memory }.map(waste).min()
      let chosen = try player(nodes).dryRun(Job(job(wanted, count: 1))).placed.first.flatMap { Int($0.nodeName) }
      #expect(chosen.map { waste(nodes[$0]) } == least, "\(wanted) on \(nodes)")
    }
  }

  @Test(arguments: 1...20) func `an update never takes down more than max_parallel, in any order`(seed: UInt64) throws {
    var random = RandomSource(seed: seed)
    let (count, parallel) = (2 + random.below(5), 1 + random.below(2))
    let player = try player([(4000, 4000), (4000, 4000)])
    let cluster = player.cluster
    let all = { cluster.allocations(of: JobKey(id: "web")) }
    let healthy = { all().filter { !$0.isTerminal && $0.health?.isHealthy == true } }
    for version in 0...1 {
      var job = job((100, 100), count: count, version: Int64(version))
      job[member: "Update"] = ["MaxParallel": .integer(Int64(parallel))]
      try player.play(["run": job])
      while let next = all().filter({ $0.isTerminal ? !$0.clientStatus.hasEnded : $0.health?.isHealthy != true })
        .randomElement(using: &random)
      {
        #expect(version == 0 || healthy().count >= count - parallel)
        cluster.report(next.id, next.isTerminal ? .complete : .running, isHealthy: next.isTerminal ? nil : true)
        cluster.settle()
      }
      #expect(healthy().map(\.job?.version) == Array(repeating: UInt64(version), count: count))
    }
  }
}
