import Base
import Flags
import Harness
import Reactor

/// `nomad-bench scale`: what a large cluster costs, for one agent or for two side by side.
struct ScaleCommand {
  static let command = Command(
    "nomad-bench scale", synopsis: "Measure placing, memory, lists, backups and restarts in a large cluster",
    help: """
      Starts one server, registers fake nodes, and places jobs whose task has a signed identity.
      Then it takes these steps, of which -steps chooses:

        deliver   the nodes fetch their allocations with identities (the first 20,000)
        list      GET /v1/allocations, plain and compressed
        reads     a page, a filter, searches, metrics and the job overview
        requests  after 1,000 more jobs and 2,000 variables: the median latency and the
                  server's processor time of 29 everyday requests, one at a time
        events    jobs are registered until each of -readers has got 100 events
        queries   -queries blocking queries are woken by one write
        snapshot  small writes until the server has taken a snapshot
        backup    GET /v1/operator/snapshot
        restore   PUT /v1/operator/snapshot, after a backup
        restart   kill -9, until all jobs are listed again
        remove    drain a node, collect garbage, stop and purge the jobs

      Memory is the server's RssAnon; per allocation, what it has grown since the nodes
      registered. A stall is the longest wait for a trivial request. Exits 1 unless every
      allocation is placed, delivered and listed.
      """,
    options: [
      Option("agent", .string, "<command>", "Starts the agent. Default: the nomadd next to this program."),
      Option("beside", .string, "<command>", "Starts an agent to compare with, such as \"/opt/nomad agent\"."),
      Option("steps", .string, "<list>", default: "deliver,list,backup,restart", "With commas between them, or all."),
      Option(
        "nodes", .integer(1...20_000), "<n>", default: "1000",
        "Number of nodes; above 250, rounded up to a multiple of 250."),
      Option("jobs", .integer(1...100_000), "<n>", default: "40", "Number of jobs."),
      Option("count", .integer(1...1_000_000), "<n>", default: "500", "Number of allocations per job."),
      Option("spread", .string, "<attribute>", "Spread the allocations over this attribute, such as node.unique.name."),
      Option("readers", .integer(1...10_000), "<n>", default: "1000", "Readers of the event stream."),
      Option("queries", .integer(1...100_000), "<n>", default: "10000", "Blocking queries."),
      Option(
        "growth", .integer(4...100), "<factor>",
        "Instead of the steps: exit 1 if a page, look-up or search costs twice as much with so many times the jobs."),
      Option("curve", .string, "<path>", "Measure from 1,000 allocations on, in steps of ten, and draw an SVG file."),
      Option("up-to", .integer(1000...10_000_000), "<n>", default: "1000000", "Where the curve ends."),
      Option("beside-up-to", .integer(1000...10_000_000), "<n>", default: "10000", "The same for -beside."),
      Option(
        "address", .string, "<ip:port>", "Use the running server with this RPC address, which must be expendable."),
      Option("http-port", .integer(1...65535), "<port>", default: "4646", "Its HTTP port."),
      Option("region", .string, "<name>", default: "global", "Its region."),
      Option("name", .string, "<prefix>", default: "bench", "Job ID prefix; use a new one for each run."),
      Option("limit", .duration, "<duration>", default: "10m", "Time limit for each agent and size."), .json,
    ] + BenchAccess.options + BenchAccess.httpOptions)

  let flags: Flags

  func run() throws {
    _ = HostSystem.raiseDescriptorLimit()
    if flags.isGiven("address"), let other = ["agent", "beside", "curve", "growth"].first(where: flags.isGiven) {
      throw FlagError.misuse("-\(other) starts servers, so it does not go with -address")
    }
    var commands: [String?] = [flags.isGiven("address") ? nil : try agentProgram(flags)]
    if flags.isGiven("beside") { commands.append(flags.string("beside")) }
    if flags.isGiven("growth"), let other = ["beside", "curve", "steps"].first(where: flags.isGiven) {
      throw FlagError.misuse("-growth compares one agent with itself, so it does not go with -\(other)")
    }
    guard flags.isGiven("curve") else {
      let size = ScaleSize(nodes: flags.integer("nodes"), jobs: flags.integer("jobs"), count: flags.integer("count"))
      if flags.isGiven("growth") { return try checkGrowth(of: commands[0], from: size) }
      return try tell(text: "", of: measure(commands, size), flags)
    }
    var curve = ScaleCurve()
    var allocations = 1000
    while allocations <= flags.integer("up-to") {
      let size = ScaleSize(nodes: max(100, allocations / 100), jobs: allocations / 500, count: 500)
      if allocations > flags.integer("beside-up-to") { commands = [commands[0]] }
      curve.results += try measure(commands, size)
      allocations *= 10
    }
    try FileText.write(curve.svg, to: flags.string("curve"))
    try tell(text: "", of: curve.results, flags)
  }

  private func checkGrowth(of command: String?, from size: ScaleSize) throws {
    let jobs = size.jobs * flags.integer("growth")
    // As for -curve, there is a node for each hundred allocations.
    let larger = ScaleSize(nodes: max(size.nodes, jobs * size.count / 100), jobs: jobs, count: size.count)
    let large = try ScaleRun(command, larger, [], flags)
    defer { large.end() }
    _ = try large.measure()
    let small = try ScaleRun(command, size, [], flags)
    defer { small.end() }
    _ = try small.measure()
    try GrowthCheck(small: (size, small.prepareRequests()), large: (larger, large.prepareRequests())).run(flags)
  }

  /// One agent after the other, and their table.
  private func measure(_ commands: [String?], _ size: ScaleSize) throws -> [ScaleResult] {
    var steps = try steps()
    if commands.count > 1, steps.remove(.requests) != nil {
      let results = try compareRequests(commands, size)
      if steps.isEmpty { return results }
    }
    let results = try commands.enumerated().map { number, command in
      let run = try ScaleRun(command, size, steps, flags)
      defer { run.end() }
      return ScaleResult(agent: try run.agentName(), column: number, size: size, figures: try run.measure())
    }
    tellEarly(ScaleResult.table(results) + "\n", flags)
    return results
  }

  /// Prints the table of the step `requests`. Its servers run at the same time, and serve no other step: the faster one
  /// gets more writes, and would have more to back up and to restart with.
  private func compareRequests(_ commands: [String?], _ size: ScaleSize) throws -> [ScaleResult] {
    var runs: [ScaleRun] = []
    defer { for run in runs { run.end() } }
    var agents: [EverydayRequests] = []
    var names: [String] = []
    for command in commands {
      let run = try ScaleRun(command, size, [], flags)
      runs.append(run)
      names.append(try run.agentName())
      _ = try run.measure()
      agents.append(try run.prepareRequests())
    }
    let results = try EverydayRequests.measure(agents).enumerated().map { column, figures in
      ScaleResult(agent: names[column], column: column, size: size, figures: figures)
    }
    tellEarly(ScaleResult.table(results) + "\n", flags)
    return results
  }

  private func steps() throws(FlagError) -> Set<ScaleStep> {
    let isOurs = !flags.isGiven("address")
    if flags.string("steps") == "all" { return Set(ScaleStep.allCases.filter { isOurs || $0 != .restart }) }
    var steps: Set<ScaleStep> = []
    for word in flags.string("steps").split(separator: ",").map(String.init) {
      guard let step = ScaleStep(rawValue: word) else {
        throw .misuse("-steps has \(word.quoted); 'nomad-bench scale -help' lists the steps")
      }
      if step == .restart, !isOurs {
        if flags.isGiven("steps") { throw .misuse("a server given by -address cannot be restarted") }
      } else {
        steps.insert(step)
      }
    }
    return steps.contains(.restore) ? steps.union([.backup]) : steps
  }
}

/// What follows the placing, in this order.
enum ScaleStep: String, CaseIterable {
  case deliver, list, reads, requests, events, queries, snapshot, backup, restore, restart, remove
}

/// The cluster of one measurement.
struct ScaleSize {
  let nodes: Int
  let jobs: Int
  /// Allocations of each job.
  let count: Int

  var allocations: Int { jobs * count }
}
