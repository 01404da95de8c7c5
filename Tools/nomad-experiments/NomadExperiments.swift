import Base
import Flags
import Glibc

@main struct NomadExperiments {
  static let command = Command(
    "nomad-experiments", synopsis: "Repeat published experiments with our protocol machines on a virtual network",
    help: """
      Repeats published experiments with our protocol machines on a virtual network and
      prints Markdown. Exits 1 if a figure is outside its pass band and is not a known
      failure.
      """,
    options: [
      Option("quick", help: "Run fewer trials and smaller pools: enough to catch a regression."),
      Option("seed", .integer(0 ... .max), "<n>", default: "1", "Random seed."),
      Option("only", .string, "<names>", "Run only these experiments, such as S1,S4. Default: all"),
      Option("largest", .integer(1 ... .max), "<n>", "Skip pools with more members than this."),
      Option(
        "known",
        help: "Read known failures from standard input, one per line, as they are printed here."),
      Option("speed", help: "Only simulate two minutes of a large steady pool, to be timed by the shell."),
    ])

  static func main() async {
    do { try await run(Flags(CommandLine.arguments.dropFirst(), of: command)) } catch {
      exit(exitStatus(of: "nomad-experiments", after: error))
    }
  }

  private static func run(_ flags: Flags) async throws {
    let seed = UInt64(flags.integer("seed"))
    if flags.bool("speed") { return print(SimulationSpeed.run(seed: seed)) }
    let scale = Scale(isQuick: flags.bool("quick"), largest: flags.ifGiven("largest", flags.integer) ?? .max)
    let expected = flags.bool("known") ? linesOfInput() : []
    let experiments: [(name: String, run: @Sendable (Scale, UInt64) async -> Report)] = [
      ("S1", { await SwimDetection.run($0, seed: $1) }),
      ("S2", { await LifeguardTable.run($0, seed: $1) }),
      ("S3a", { await RapidBootstrap.run($0, seed: $1) }),
      ("S3b", { await RapidFailures.run($0, seed: $1) }),
      ("S4", { await SerfConvergence.run($0, seed: $1) }),
      ("S5", { await RaftElections.run($0, seed: $1) }),
      ("N1", { await NeighbourDetection.run($0, seed: $1) }),
    ]
    let wanted = flags.ifGiven("only", flags.string)?.split(separator: ",").map(String.init)
    print(preface(command: words(flags)))
    var failures: [String] = []
    var notes: [String] = []
    for experiment in experiments where wanted?.contains(experiment.name) ?? true {
      let report = await experiment.run(scale, seed)
      print(report.markdown)
      for check in report.checks {
        let name = "\(experiment.name): \(check.name)"
        switch (check.passes, expected.contains(name)) {
        case (false, false): failures.append(name)
        case (false, true): notes.append("\(name) (known)")
        case (true, true), (nil, true): notes.append("\(name): no longer fails, remove it from the list")
        case (true, false), (nil, false): break
        }
      }
    }
    if !notes.isEmpty || !failures.isEmpty {
      print("## Outside the bands\n\n" + (failures + notes).map { "- \($0)\n" }.joined())
    }
    if !failures.isEmpty { throw ChecksFailed(count: failures.count) }
  }

  /// Reads the lines of standard input, except comments, which begin with `#`.
  private static func linesOfInput() -> Set<String> {
    var result: Set<String> = []
    while let line = readLine() { if !line.hasPrefix("#") { result.insert(line) } }
    return result
  }

  /// Returns the command line that repeats this run.
  private static func words(_ flags: Flags) -> String {
    var words = ["nomad-experiments"]
    if flags.bool("quick") { words.append("--quick") }
    for name in ["largest", "only"] where flags.isGiven(name) { words.append("--\(name) \(flags.string(name))") }
    return (words + ["--seed \(flags.string("seed"))"]).joined(separator: " ")
  }

  private static func preface(command: String) -> String {
    """
    # Experiments

    Measurements from papers about group membership and consensus, repeated with our own protocol machines: the same
    code as in the server, with a simulated network and simulated clocks. Each section describes the experiment, shows
    the published figures next to ours, and checks ours against a fixed pass band. A figure outside its band is marked
    FAIL and listed at the end.

    "Memberlist's rules" are those that every agent of the pool follows; "ours improved" are the rules of our servers,
    which look the same to their peers. Times are virtual, so they do not depend on the machine, and the same seed gives
    the same figures everywhere. This is the output of `\(command)`.

    These runs are reduced, small enough to check every change. Without `--quick` the pools have up to 2,000 members,
    and S2 uses a grid of 144 blocks (`make experiments FULL=1`; figures in EXPERIMENTS-LARGE.md).

    """
  }
}

struct ChecksFailed: Error, CustomStringConvertible {
  let count: Int
  var description: String { "\(count) checks failed" }
}
