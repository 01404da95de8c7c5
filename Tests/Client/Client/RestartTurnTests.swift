import Base
import JSON
import Testing
import Workload

@testable import Client

/// Five allocations on five nodes. The change, their reports and the leader's list each arrive at random times.
@Suite struct RestartTurnTests {
  private struct Outcome {
    var restarted: Set<Int> = []
    var mostAtOnce = 0
  }

  private func set(_ value: String, _ player: inout AllocationPlayer) {
    for query in player.machine.templates["main"]?.queries ?? [] {
      player.machine.handle(.success(["Items": ["x": .string(value)]]), to: query, of: "main")
    }
    player.advance()
  }

  private func roll(seed: UInt64, parallel: Int64, comesBack: Bool = true, fails: Bool = false) throws -> Outcome {
    var random = RandomSource(seed: seed)
    var players = try (0..<5).map { _ in
      var allocation = TestAllocation(id: random.uuid())
      allocation.tasks = [("main", [("Templates", [["DestPath": "f", "EmbeddedTmpl": "{{(nomadVar `a`).x}}"]])])]
      allocation.group = [("Count", 5), ("Update", ["MaxParallel": .number(parallel), "MinHealthyTime": .seconds(4)])]
      var player = try AllocationPlayer(allocation)
      set("old", &player)
      player.report("main", .started)
      player.wait(.minutes(1))
      return player
    }
    var stored = players.map(\.machine.allocation)
    var (outcome, index, downUntil) = (Outcome(), UInt64(100), [Int]())
    for second in 0..<100 {
      for number in players.indices {
        players[number].wait(.seconds(1))
        if random.chance(0.5) { set("new", &players[number]) }
        if players[number].machine.isChanged, random.chance(0.6) {
          players[number].machine.isChanged = false
          let report = players[number].machine.report(nodeID: "")
          index += 1
          stored[number].encodedTaskStates = Encoded(report.tasks)
          (stored[number].clientStatus, stored[number].modifyIndex) = (report.status, index)
          stored[number].modifyTime = players[number].now.wall
          if fails, outcome.restarted.contains(number) { stored[number].clientStatus = .failed }
        }
        let now = players[number].now
        if random.chance(0.6) {
          players[number].machine.handle(siblings: stored.map(RestartTurn.Sibling.init), at: now)
        }
        players[number].advance()
        guard players[number].take().contains("stop main 5s") else { continue }
        players[number].exit("main", 130)
        if comesBack { players[number].report("main", .started) }
        outcome.restarted.insert(number)
        downUntil.append(second + 4)
        outcome.mostAtOnce = max(outcome.mostAtOnce, downUntil.count { $0 > second })
      }
    }
    return outcome
  }

  @Test(arguments: UInt64(1)...6, [Int64(1), 2])
  func `all allocations restart, at most max_parallel at a time`(seed: UInt64, parallel: Int64) throws {
    let outcome = try roll(seed: seed, parallel: parallel)
    #expect(outcome.restarted.count == 5)
    #expect(outcome.mostAtOnce <= parallel)
  }

  @Test func `an allocation that has just failed blocks the others before it has a follow-up`() throws {
    #expect(try roll(seed: 1, parallel: 1, comesBack: false, fails: true).restarted.count == 1)
  }

  @Test func `an allocation that does not come back blocks the others`() throws {
    #expect(try roll(seed: 1, parallel: 1, comesBack: false).restarted.count == 1)
  }
}
