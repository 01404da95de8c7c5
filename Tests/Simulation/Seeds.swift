import Foundation
import Simulator
import Synchronization
import Testing

/// Selects seeds: `NOMADD_SIM_SEED` is the first, `NOMADD_SIM_RUNS` the count. A seed without a count runs alone with
/// full tracing. By default each scenario runs two seeds; `.ci/run` runs more with the optimised simulator.
enum Seeds {
  private static let environment = ProcessInfo.processInfo.environment
  private static let first = environment["NOMADD_SIM_SEED"].flatMap(UInt64.init)
  private static let count = environment["NOMADD_SIM_RUNS"].flatMap(UInt64.init)

  static func play(_ scenario: any Scenario.Type, from usual: UInt64 = 1, runs: UInt64, test: String) {
    let isVerbose = first != nil && (count ?? 1) == 1
    let start = first ?? usual
    for seed in start..<(start &+ (count ?? (first == nil ? runs : 1))) {
      let result = ScenarioResult.run(scenario, seed: seed, trace: isVerbose ? { print($0) } : nil)
      tally.withLock { $0 += result.statistics }
      guard !result.violations.isEmpty else { continue }
      Issue.record(
        """
        seed \(seed): \(result.violations.joined(separator: "\n"))
        \(result.configuration)
        \(result.standing)
        repeat it with: NOMADD_SIM_SEED=\(seed) make test FILTER='\(test)'
        """)
    }
  }

  static let tally = Mutex(SimulationStatistics())
}

/// Prints the combined statistics of all scenarios at the end of the suite.
struct SummaryTrait: SuiteTrait, TestScoping {
  func provideScope(
    for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
  ) async throws {
    try await function()
    print("simulation: \(Seeds.tally.withLock { $0 })")
  }
}
