import Base
import JSON
import Scheduler
import Testing
import Workload

/// Replays a Nomad server's inputs and compares our scheduler's decisions with that server's.
@Suite struct RecordedDecisionTests {
  /// Nil: we agree.
  static func difference(_ scenario: Scenario) throws -> String? {
    let player = try Player(scenario.json)
    let start = player.cluster.index
    let outcome = Outcome(cluster: player.cluster, start: start)
    let event = scenario.json["event"] ?? .null
    let expected = scenario.json["then"] ?? .null
    if let before = scenario.json["before"] {
      let copies = player.cluster.allocations.values.map { outcome.copy($0, isAfter: false) }
      if let difference = Comparison.difference(before, .array(copies), at: "before") { return difference }
    }
    var plan: Plan?
    var refusal: Player.Refusal?
    do {
      if let job = event["run"] { try player.admit(job) }
      if let job = event["plan"] { plan = try player.dryRun(Job(job)) } else { try player.play(event) }
    } catch let error as Player.Refusal {
      refusal = error
    }
    var found = outcome.json(plan: plan, refusal: refusal)
    for part in scenario.json["skip"]?.array ?? [] { found[member: part.string ?? ""] = nil }
    return Comparison.difference(prepared(expected), found)
  }

  private static func prepared(_ expected: JSONValue) -> JSONValue {
    var expected = expected
    // The job diff is the API's responsibility.
    expected[member: "plan"]?[member: "diff"] = nil
    expected[member: "plan"]?[member: "warnings"] = nil
    // See `Outcome.updates`.
    expected[member: "evals"] = expected["evals"]?.array.map { evaluations in
      .array(
        evaluations.map { evaluation in
          guard evaluation["type"]?.string == "system", let updates = evaluation["updates"] else { return evaluation }
          var evaluation = evaluation
          let groups = updates.members.map { name, counts -> JSONObject.Member in
            var counts = counts
            counts[member: "Place"] = nil
            return JSONObject.Member(name: name, value: counts)
          }
          let left = groups.filter { !$0.value.members.isEmpty }
          evaluation[member: "updates"] = left.isEmpty ? nil : .object(JSONObject(members: left))
          return evaluation
        })
    }
    return expected
  }

  /// Where we differ, and why. This list only shrinks.
  static let known: [String: String] = [
    "preempt-two": "two victims are enough; Nomad evicts three",
    "preempt-port": "a stopping allocation holds its port, but is no reason to avoid its node",
    "preempt-port-after": "the same: Nomad places nothing on the node until the victim has ended",
  ]

  @Test func `decisions match the recordings`() throws {
    var agreeing = 0
    for scenario in Scenario.all {
      let difference = try Self.difference(scenario)
      if difference == nil { agreeing += 1 }
      if let difference, Self.known[scenario.id] == nil { Issue.record("\(scenario.id)\(difference)") }
      if difference == nil, Self.known[scenario.id] != nil {
        Issue.record("\(scenario.id) agrees now: take it from the list")
      }
    }
    print("conformance: scheduling decisions: \(agreeing) of \(Scenario.all.count) agree")
    #expect(Scenario.all.count == 238)
  }
}
