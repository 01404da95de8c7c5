import Base
import Flags
import Glibc
import Raft
import RaftSimulator
import Simulator

/// Runs simulations from seeds in parallel and reports statistics.
@main struct NomadSimulate {
  static let command = Command(
    "nomad-simulate", synopsis: "Simulate clusters under faults",
    help: "Simulates clusters under faults and checks that their guarantees hold.",
    options: [
      Option(
        "scenario", .choice(Stage.all.map(\.name)), "", default: "operation",
        "What to simulate: whole agents under load (operation), in other scenarios, or only Raft (raft)."),
      Option("seed", .integer(0 ... .max), "<n>", default: "1", "First seed."),
      Option("runs", .integer(0...1_000_000_000), "<n>", default: "3000", "Number of seeds."),
      Option("minutes", .integer(0...1_000_000), "<n>", "Run for this many minutes instead."),
      Option("jobs", .integer(1...1024), "<n>", default: "2", "Number of parallel runs."),
      Option(
        "flaw", .choice(["all"] + PlantedBug.allCases.map(\.rawValue)), "",
        "Plant this bug, or all of them in turn, and report the seed that finds it."),
      Option("trace", help: "Run only the first seed and print everything that happens."),
    ])

  let stage: Stage
  let seed: UInt64
  let runs: UInt64
  let jobs: Int

  static func main() async {
    do {
      let flags = try Flags(CommandLine.arguments.dropFirst(), of: command)
      let name = flags.string("scenario")
      let simulation = NomadSimulate(
        stage: Stage.all.first { $0.name == name } ?? .operation, seed: UInt64(flags.integer("seed")),
        runs: UInt64(flags.integer("runs")), jobs: flags.integer("jobs"))
      guard PlantedBugs.areCompiledIn || !flags.isGiven("flaw") else {
        print("nomad-simulate: this build has no planted bugs; `make sim-flaws` builds one that has, and finds them")
        exit(1)
      }
      let plantedBug = PlantedBug(rawValue: flags.string("flaw"))
      if flags.bool("trace") {
        let played = (plantedBug.map(Stage.finding) ?? simulation.stage).play(simulation.seed, plantedBug) { print($0) }
        if let failure = played.failure { print(failure) }
      } else if flags.isGiven("flaw") {
        try await simulation.find(plantedBug.map { [$0] } ?? PlantedBug.allCases)
      } else {
        try await simulation.run(minutes: flags.ifGiven("minutes", flags.integer))
      }
    } catch {
      exit(exitStatus(of: "nomad-simulate", after: error))
    }
  }

  private func run(minutes: Int?) async throws {
    let clock = ContinuousClock()
    let start = clock.now
    let end = minutes.map { start + .seconds(60 * $0) }
    var report = stage.emptyReport
    var failures: [String] = []
    var next = seed
    while failures.isEmpty, end.map({ clock.now < $0 }) ?? (next < seed + runs) {
      let last = end == nil ? min(next + 200, seed + runs) : next + 200
      let (part, found) = await play(next..<last)
      report.add(part)
      failures += found
      next = last
    }
    print("simulated \(report)")
    print("time: \(clock.now - start), \(jobs) in parallel, first seed \(seed)")
    for text in failures { print("\nFAILED\n\(text)") }
    if !failures.isEmpty { throw ExitStatus(1) }
  }

  /// Distributes the seeds over the jobs. Every part is a separate value, so that nothing is shared.
  private func play(_ seeds: Range<UInt64>) async -> (RunTotals, [String]) {
    await withTaskGroup(of: (RunTotals, [String]).self) { [stage, jobs] group in
      for job in 0..<UInt64(jobs) {
        group.addTask {
          var report = stage.emptyReport
          var failures: [String] = []
          for seed in seeds where (seed - seeds.lowerBound) % UInt64(jobs) == job {
            let played = stage.play(seed, nil, nil)
            report.add(played.report)
            if let failure = played.failure { failures.append(failure) }
          }
          return (report, failures)
        }
      }
      var report = stage.emptyReport
      var failures: [String] = []
      for await (part, found) in group {
        report.add(part)
        failures += found
      }
      return (report, failures)
    }
  }

  /// Reports the first seed that finds each flaw. Fails when one is not found.
  private func find(_ flaws: [PlantedBug]) async throws {
    var isMissed = false
    for plantedBug in flaws {
      var next = seed
      var found: (seed: UInt64, text: String)?
      while found == nil, next < seed + runs {
        let last = min(next + UInt64(jobs) * 8, seed + runs)
        found = await Self.first(next..<last, plantedBug)
        next = last
      }
      if let found {
        print("\(plantedBug.rawValue): found by seed \(found.seed)\n  \(found.text)")
      } else {
        isMissed = true
        print("\(plantedBug.rawValue): NOT FOUND by \(runs) seeds from \(seed)")
      }
    }
    if isMissed { throw ExitStatus(1) }
  }

  private static func first(_ seeds: Range<UInt64>, _ plantedBug: PlantedBug) async -> (seed: UInt64, text: String)? {
    await withTaskGroup(of: (seed: UInt64, text: String)?.self) { group in
      for seed in seeds {
        group.addTask { Stage.finding(plantedBug).play(seed, plantedBug, nil).violation.map { (seed, $0) } }
      }
      return await group.reduce(into: nil) { best, found in
        if let found, best.map({ found.seed < $0.seed }) ?? true { best = found }
      }
    }
  }
}
