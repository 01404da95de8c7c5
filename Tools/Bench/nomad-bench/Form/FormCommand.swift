import Base
import Flags
import Harness

/// `nomad-bench form`: how fast and how reliably agents form a cluster.
struct FormCommand {
  static let command = Command(
    "nomad-bench form", synopsis: "Start servers and clients repeatedly and measure how fast they form a cluster",
    help: """
      Every round starts new processes with empty data directories on loopback. Times
      count from just before the start of the last process. Exits 1 when a round failed
      or a budget was exceeded.
      """,
    options: [
      Option("servers", .integer(1...50), "<n>", default: "3", "Number of servers."),
      Option("clients", .integer(0...100), "<n>", default: "0", "Number of client agents."),
      Option("expect", .integer(1...50), "<n>", "bootstrap_expect of every server. Default: the number of servers"),
      Option("rounds", .integer(1...100_000), "<n>", default: "10", "Number of rounds."),
      Option(
        "during", .duration, "<duration>",
        "Run rounds for this long instead of a fixed number."),
      Option(
        "agent", .string, "<command>", "The agent's command, split at spaces. Default: nomadd next to this program"),
      Option(
        "dialect", .choice(Dialect.allCases.map(\.rawValue)), "", default: "nomadd", "Command line syntax of the agent."
      ),
      Option("stagger", .duration, "<duration>", default: "0s", "Pause between starts."),
      Option(
        "join", .choice(JoinList.allCases.map(\.rawValue)), "", default: "all", "Which servers each server joins."),
      Option("known-last", help: "Join only the first server, and start it last."),
      Option("failover", help: "Kill the leader at the end of each round and measure the time to the next one."),
      Option("secure", help: "Repeat each round with a secret, and compare its first write with the open cluster."),
      Option("grow", help: "Start a further server at the end of each round, and measure until all clients know it."),
      Option(
        "free-ports",
        help: "Free ports on 127.0.0.1 instead of default ports on addresses of 127.64.0.0/10. Implied beside an agent."
      ),
      Option("retry-interval", .string, "<duration>", "retry_interval of the servers. Default: the agent's"),
      Option("extra-config", .string, "<file>", "File with text to add to every agent's configuration."),
      Option("settle", .duration, "<duration>", default: "1s", "Idle time before memory is measured."),
      Option("timeout", .duration, "<duration>", default: "60s", "Time limit for each step of a round."),
      Option(
        "poll", .duration, "<duration>", default: "3ms",
        "Delay between a response and the next request to the same agent."),
      .json,
      Option("median-budget", .duration, "<duration>", "Fail if the median time to agreement exceeds this."),
      Option("worst-budget", .duration, "<duration>", "Fail if the longest time to agreement exceeds this."),
      Option(
        "resident-budget", .decimal, "<megabytes>",
        "Fail if an idle server's resident memory exceeds this many megabytes (10^6 bytes)."),
      Option(
        "anonymous-budget", .decimal, "<megabytes>",
        "The same for its anonymous memory, which leaves out the pages of the program and other files."),
    ])

  let flags: Flags

  func run() throws {
    let plan = try FormPlan(flags)
    let rounds = flags.integer("rounds")
    let signals = SignalWatch()
    var results: [FormResult] = []
    var secureResults: [FormResult] = []
    var failures: [String] = []
    var interruption: HarnessError?
    let end = flags.ifGiven("during", flags.duration).map { MonotonicClock.now() + $0 }
    var number = 0
    while end.map({ MonotonicClock.now() < $0 }) ?? (number < rounds) {
      number += 1
      do {
        let result = try FormRound(plan, signals: signals).run()
        results.append(result)
        if plan.comparesSecure { secureResults.append(try FormRound(plan, signals: signals, isSecure: true).run()) }
        progress("round \(number): all agree after \(decimal(result.agreed.milliseconds, places: 1)) ms")
      } catch HarnessError.interrupted(let signal) {
        interruption = .interrupted(signal: signal)
        progress("interrupted by signal \(signal); results of \(results.count) rounds")
        break
      } catch {
        failures.append("round \(number): \(error)")
        progress("round \(number): \(error)")
      }
    }
    let report = FormReport(plan, results: results, failures: failures)
    if plan.comparesSecure {
      let both = SecureComparison(open: report, secure: FormReport(plan, results: secureResults, failures: []))
      try tell(text: both.text, of: both, flags)
    } else {
      try tell(text: report.text, of: report, flags)
    }
    if case .interrupted(let signal) = interruption { throw ExitStatus(128 + signal) }
    guard failures.isEmpty, isWithinBudgets(report.summary) else { throw ExitStatus(1) }
  }

  private func isWithinBudgets(_ summary: FormReport.Summary) -> Bool {
    var kept = true
    func check(_ name: String, _ value: Double?, _ limit: Double?, _ unit: String) {
      guard let limit, let value, value > limit else { return }
      progress("over budget: \(name) is \(decimal(value, places: 1)) \(unit), allowed \(decimal(limit, places: 1))")
      kept = false
    }
    check(
      "median time to agreement", summary.agreedMillis?.median,
      flags.ifGiven("median-budget", flags.duration)?.milliseconds, "ms")
    check(
      "longest time to agreement", summary.agreedMillis?.max,
      flags.ifGiven("worst-budget", flags.duration)?.milliseconds, "ms")
    check(
      "anonymous memory", summary.anonymousBytes.map { $0.max / 1e6 }, flags.ifGiven("anonymous-budget", flags.decimal),
      "MB")
    check(
      "resident memory", summary.residentBytes.map { $0.max / 1e6 }, flags.ifGiven("resident-budget", flags.decimal),
      "MB")
    return kept
  }

  private func progress(_ line: String) {
    StandardError.print(line)
  }
}
