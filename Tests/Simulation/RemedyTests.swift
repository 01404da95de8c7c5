import Simulator
import Testing

/// What an operator meets over the years, each drawn from seeds with a crash in the middle.
@Suite struct RemedyTests {
  @Test func `a server that was removed becomes a voter again`() {
    Seeds.play(MembershipScenario.self, runs: 6, test: "a server that was removed becomes a voter again")
  }

  /// The leader restarts while the server is pruned, and never hears of it again.
  @Test func `a server that gossip has forgotten does not keep its vote`() {
    #expect(ScenarioResult.run(MembershipScenario.self, seed: 11).violations == [])
  }

  @Test func `work that ended before a restore neither runs again nor stays running`() {
    Seeds.play(RestoreScenario.self, runs: 8, test: "work that ended before a restore")
  }

  @Test func `a copied machine runs none of the original's allocations`() {
    Seeds.play(CopyScenario.self, runs: 8, test: "a copied machine runs none")
  }

  @Test func `a time from a wrong clock holds nothing up`() {
    Seeds.play(ClockScenario.self, runs: 6, test: "a time from a wrong clock holds nothing up")
  }
}
