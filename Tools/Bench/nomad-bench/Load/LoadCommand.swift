import Base
import Flags
import Glibc
import Harness

/// `nomad-bench load`: how a running cluster copes with a fleet of clients and their users.
struct LoadCommand {
  static let command = Command(
    "nomad-bench load", synopsis: "Test a running cluster with a fleet of simulated clients and users",
    usage: "[options] [<url>]",
    help: """
      Loads the servers of a nomadd or Nomad cluster, which it finds as 'nomad' does. As root
      on a server it needs no option. Elsewhere it needs a management token, the servers' RPC
      ports, and with TLS a client agent's certificate.

        nomad-bench load                       100 clients for 30 seconds
        nomad-bench load -c 2000 -d 5m -R 200  kill the leader meanwhile to see the gap
        nomad-bench load -c 500 -ramp          the largest fleet that keeps -limit

      A client is a simulated machine: it connects, sends heartbeats, waits for allocations,
      reports their status and registers their services, but runs nothing. Under nomadd's
      servers it also follows the catalog, with the members of the private network.

      Users read, dispatch batch jobs and deploy services of 10 allocations over HTTP. As in
      wrk2, their rate is fixed, and latency counts from when a request was due. A failed
      request is repeated for up to 30 seconds.

      It keeps to its own namespace and node pool, and removes them at the end, also after
      Ctrl-C. The load is real, though: a ramp slows the servers down for everybody.

      Exits 0 if the limits were kept, no request failed and no node was marked down (in a
      ramp, by the first size at least); 2 if not; 1 if it could not measure or clean up.
      """,
    arguments: .anywhere,
    options: [
      Option("clients", .integer(1...100_000), "<n>", default: "100", "Number of clients.", aliases: ["c"]),
      Option("duration", .duration, "<time>", default: "30s", "How long to measure each size.", aliases: ["d"]),
      Option(
        "rate", .integer(0...100_000), "<n>",
        "Requests per second of all users together. A ramp raises it with the fleet. Default: 1 for every 50 clients, "
          + "at least 10", aliases: ["R"]),
      Option("mix", .string, "<n:n:n>", default: "88:10:2", "Shares of reads, dispatches and deployments."),
      Option("allocations", .integer(1...200), "<n>", default: "2", "Running allocations per client."),
      Option("followers", .integer(0...100_000), "<n>", "How many clients follow the catalog. Default: all"),
      Option("heartbeat", .duration, "<time>", "Send heartbeats at least this often. Default: as the servers ask"),
      Option("limit", .duration, "<time>", default: "1s", "Limit on the 99th percentile of each operation."),
      Option("change-limit", .duration, "<time>", default: "5s", "The same for a change to reach all clients."),
      Option(
        "outages", .integer(0...1000), "<n>",
        "How often a server may be lost or the leader may change. Requests during an outage count towards -gap-limit "
          + "instead of -limit. Default: 1, in a ramp 0"),
      Option("gap-limit", .duration, "<time>", default: "20s", "Limit on the longest wait in an outage."),
      Option("ramp", help: "Grow the fleet from -clients until a limit is missed."),
      Option("step", .integer(1...1000), "<percent>", default: "50", "How much a ramp grows each time."),
      Option("up-to", .integer(1...100_000), "<n>", default: "100000", "Where a ramp ends at the latest."),
      Option("report", .string, "<name>", "Write <name>.html and <name>.json. Default: the run's name", aliases: ["o"]),
      .json,
      Option("label", .string, "<text>", "What reports call this run. Default: the servers' program"),
      Option("threads", .string, "", "", aliases: ["t"], use: .ignored("one thread drives all clients")),
      Option("latency", .switch, "", "", use: .ignored("percentiles are always printed")),
    ] + TargetCluster.options)

  let flags: Flags

  /// Splits options such as `-c100`, which users of wrk will type.
  static func separatingValues(_ words: [String]) -> [String] {
    words.flatMap { word in
      let isJoined = ["-c", "-d", "-R", "-t"].contains(word.prefix(2)) && word.dropFirst(2).first?.isNumber == true
      return isJoined ? [String(word.prefix(2)), String(word.dropFirst(2))] : [word]
    }
  }

  func run() throws {
    guard flags.arguments.count <= 1 else { throw FlagError.misuse("give one address; the other servers are found") }
    flags.warnings.forEach(StandardError.print)
    let plan = try LoadPlan(flags)
    let directory = flags.string("report").lastIndex(of: "/").map { String(flags.string("report")[...$0]) } ?? "./"
    guard unsafe access(directory, W_OK) == 0 else {
      throw FlagError.misuse("the reports cannot be written to \(directory); name another place with -report")
    }
    let cluster = try TargetCluster(flags, url: flags.arguments.first)
    let loop = try BenchLoop(tls: cluster.makeTLSContext(forFleet: true))
    defer { loop.end() }
    let fleet = try SimulatedFleet(cluster, plan, on: loop)
    let progress = ProgressLine(on: loop)
    let standby = try CleanCommand.startStandby(for: fleet.scope, in: cluster)
    let run = LoadRun(fleet, progress: progress)
    var status: Int32 = 1
    do {
      try run.play()
      progress.say("")
      try publish(run.report)
      status = run.report.hasPassed ? 0 : 2
    } catch {
      progress.say("nomad-bench: " + (loop.isInterrupted ? "stopped without a report" : "\(error)"))
    }
    if exchange(&loop.isInterrupted, with: false) { status = 128 + SIGINT }
    // After a second Ctrl-C, the standby finishes the clean-up.
    defer { if !loop.isInterrupted { kill(standby, SIGKILL) } }
    fleet.stop()
    try CleanCommand.remove(fleet.scope, through: fleet.api, on: loop, progress)
    throw ExitStatus(status)
  }

  private func publish(_ measured: LoadReport) throws {
    var report = measured
    if flags.isGiven("label") { report.label = flags.string("label") }
    let name = flags.ifGiven("report", flags.string) ?? report.run
    try tell(text: report.text + "\n\n", of: report, flags)
    fflush(nil)
    try FileText.write(report.json, to: name + ".json")
    try FileText.write(ReportPage([report]).html, to: name + ".html")
    StandardError.print("Wrote \(name).html and \(name).json.")
  }
}
