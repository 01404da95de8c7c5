import Raft
import RaftSimulator
import Simulator

/// A scenario that can be run from a seed.
struct Stage: Sendable {
  struct Played: Sendable {
    var report: RunTotals
    /// The first violation.
    var violation: String?
    /// A full description of the failure.
    var failure: String?
  }

  let name: String
  let emptyReport: RunTotals
  let play: @Sendable (_ seed: UInt64, _ plantedBug: PlantedBug?, _ trace: ((String) -> Void)?) -> Played

  static let operation = Stage("operation") { OperationScenario(seed: $0, plantedBug: $1) }
  static let catalog = Stage("catalog") { CatalogScenario(seed: $0, plantedBug: $1) }
  static let setup = Stage("setup") { SetupScenario(seed: $0, plantedBug: $1) }
  static let tasks = Stage("tasks") { TaskScenario(seed: $0, plantedBug: $1) }
  static let reach = Stage("reach") { ReachScenario(seed: $0, plantedBug: $1) }
  static let data = Stage("data") { DataScenario(seed: $0, plantedBug: $1) }
  static let mirrors: Stage = Stage("mirrors") { MirrorScenario(seed: $0, plantedBug: $1) }
  static let schedules: Stage = Stage("schedules") { ScheduleScenario(seed: $0, plantedBug: $1) }
  static let rollbacks = Stage("rollbacks") { RollbackScenario(seed: $0, plantedBug: $1) }
  static let releases = Stage("releases") { ReleaseScenario(seed: $0, plantedBug: $1) }
  static let accidents = Stage("accidents") { AccidentScenario(seed: $0, plantedBug: $1) }
  static let all = [
    operation, tasks, catalog, Stage("chaos") { seed, _ in ChaosScenario(seed: seed) },
    Stage("bootstrap") { seed, _ in BootstrapScenario(seed: seed) },
    Stage("formation") { seed, _ in FormationScenario(seed: seed) },
    Stage("clients") { seed, _ in ClientScenario(seed: seed) },
    Stage("outage") { seed, _ in OutageScenario(seed: seed) },
    Stage("regions") { seed, _ in RegionScenario(seed: seed) },
    Stage("members") { seed, _ in MembershipScenario(seed: seed) },
    Stage("restores") { seed, _ in RestoreScenario(seed: seed) },
    Stage("copies") { seed, _ in CopyScenario(seed: seed) },
    Stage("links") { seed, _ in LinkScenario(seed: seed) },
    Stage("clocks") { seed, _ in ClockScenario(seed: seed) },
    Stage("secure") { seed, _ in SecureScenario(seed: seed) },
    Stage("secret") { seed, _ in SecretScenario(seed: seed) },
    Stage("recovery") { seed, _ in RecoveryScenario(seed: seed) }, setup, accidents, reach, data, releases, rollbacks,
    mirrors, schedules, raft,
  ]

  static let raft = Stage(name: "raft", emptyReport: .raft(SimulationReport())) { seed, plantedBug, trace in
    let scenario = ConsensusScenario(seed: seed, plantedBug: plantedBug)
    scenario.cluster.trace = trace
    let violations = scenario.run()
    return Played(
      report: .raft(scenario.cluster.report), violation: violations.first,
      failure: violations.isEmpty ? nil : scenario.failureText)
  }

  /// The stage in which a planted flaw must be found.
  static func finding(_ plantedBug: PlantedBug) -> Stage {
    if PlantedBug.ofTasks.contains(plantedBug) { return tasks }
    if PlantedBug.ofData.contains(plantedBug) { return data }
    if PlantedBug.ofMirrors.contains(plantedBug) { return mirrors }
    if PlantedBug.ofReleases.contains(plantedBug) { return releases }
    if PlantedBug.ofRollbacks.contains(plantedBug) { return rollbacks }
    if PlantedBug.ofAccidents.contains(plantedBug) { return accidents }
    if plantedBug == .runsForgotten { return schedules }
    if plantedBug == .detourForgotten { return reach }
    if plantedBug == .catalogChangeLost || plantedBug == .subscriberUnreviewed { return catalog }
    if plantedBug == .clustersMix || plantedBug == .addressesCountAsMachines { return setup }
    return PlantedBug.ofConsensus.contains(plantedBug) ? raft : operation
  }
}

extension Stage {
  /// A stage with whole agents.
  private init(_ name: String, _ make: @escaping @Sendable (UInt64, PlantedBug?) -> any Scenario) {
    self.init(name: name, emptyReport: .agents(SimulationStatistics())) { seed, plantedBug, trace in
      let result = ScenarioResult.run(make(seed, plantedBug), trace: trace)
      return Played(
        report: .agents(result.statistics), violation: result.violations.first,
        failure: result.violations.isEmpty
          ? nil
          : """
          seed \(seed): \(result.violations.joined(separator: "\n"))
          \(result.configuration)
          \(result.standing)
          repeat it with: nomad-simulate -scenario \(name) -seed \(seed) -trace
          """)
    }
  }
}

/// The combined statistics of several runs.
enum RunTotals: Sendable, CustomStringConvertible {
  case raft(SimulationReport)
  case agents(SimulationStatistics)

  mutating func add(_ other: RunTotals) {
    switch (self, other) {
    case (.raft(var sum), .raft(let part)):
      sum += part
      self = .raft(sum)
    case (.agents(var sum), .agents(let part)):
      sum += part
      self = .agents(sum)
    case (.raft, .agents), (.agents, .raft): preconditionFailure("one stage, one kind of report")
    }
  }

  var description: String {
    switch self {
    case .raft(let report): "\(report)"
    case .agents(let report): "\(report)"
    }
  }
}
