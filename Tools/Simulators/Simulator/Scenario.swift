import Base

/// A test scenario: one seed determines its configuration, faults and schedule.
public protocol Scenario {
  init(seed: UInt64)
  var simulation: Simulation { get }
  /// The randomly drawn parameters, for a report.
  var configuration: String { get }
  /// Runs the scenario; the simulation's checker records violations.
  func play()
}

/// The outcome of one run.
public struct ScenarioResult: Sendable {
  public var violations: [String]
  public var configuration: String
  /// The final state of each agent.
  public var standing: String
  public var statistics: SimulationStatistics

  /// Runs the scenario with the seed. `trace` receives every log line.
  public static func run(
    _ scenario: any Scenario.Type, seed: UInt64, trace: ((String) -> Void)? = nil
  ) -> ScenarioResult {
    run(scenario.init(seed: seed), trace: trace)
  }

  public static func run(_ story: any Scenario, trace: ((String) -> Void)? = nil) -> ScenarioResult {
    story.simulation.trace = trace
    trace?(story.configuration)
    story.play()
    story.simulation.finish()
    return ScenarioResult(
      violations: story.simulation.checker.violations, configuration: story.configuration,
      standing: story.simulation.description, statistics: story.simulation.statistics)
  }
}

extension Simulation {
  /// The checks that are made once, at the end.
  func finish() {
    checker.finish(agents)
    statistics.runs = 1
  }

  /// Runs until the condition holds; records a violation with `what` and the defect if it does not hold within `limit`.
  @discardableResult
  func demand(
    _ what: String, within limit: Interval, step: Interval = .milliseconds(20), _ defect: () -> String?
  ) -> Bool {
    var last: String?
    let isMet = run(for: limit, step: step) {
      last = defect()
      return last == nil
    }
    if !isMet, checker.violations.isEmpty {
      checker.violation("not within \(limit.seconds) s: \(what); \(last ?? "")")
    }
    if isMet { note("reached: \(what)") }
    return isMet
  }
}
