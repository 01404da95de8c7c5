import Base
import CBench
import Flags
import Harness

/// `nomad-bench gossip`: gossip pings answered per second, compared with a bare echo and optionally HashiCorp's
/// memberlist.
struct GossipCommand {
  static let command = Command(
    "nomad-bench gossip", synopsis: "Measure how fast gossip pings are answered",
    help: """
      One socket keeps -outstanding pings in flight and sends a new one for every ack.
      The peers are measured in turn, -rounds times: a bare libuv echo in C; one of our
      pool members on the product's event loop; the agent itself, if its program is next
      to this one; and the programs given with -peer. Those must answer memberlist pings
      from anyone on the address and port that replace {host} and {port} in the command.
      Ratios compare the medians of the rounds. "CPU us" is the time that a peer's main thread
      spends on one ping; with -outstanding 1, that is the cost of a whole turn. Add -pause
      to let the caches go cold between turns, as they do on an idle server.
      """,
    options: [
      Option("outstanding", .integer(1...256), "<n>", default: "64", "Number of pings in flight."),
      Option("pause", .duration, "<duration>", default: "0s", "Time to wait between an ack and the next ping."),
      Option("duration", .duration, "<duration>", default: "2s", "Time of each measurement."),
      Option("rounds", .integer(1...100_000), "<n>", default: "5", "Number of measurements per peer."),
      Option("peer", .strings, "<name>=<command>", "Another peer to measure. Repeatable."),
      Option(
        "least-of-echo", .decimal, "<part>", default: "0", "Fail if ours is slower than this fraction of the echo."),
      Option(
        "least-of-peer", .decimal, "<times>", default: "0",
        "Fail if ours is not at least this many times as fast as each -peer."),
      .json,
    ])

  let flags: Flags
  private var outstanding: UInt32 { UInt32(clamping: flags.integer("outstanding")) }

  private struct Contestant {
    let name: String
    let address: SocketAddress
    var process: ChildProcess
    var results: [cbench_result] = []
    /// Microseconds of processor time for each answer, by round.
    var costs: [Double] = []

    /// Of the main thread, which is the only one that answers in our programs and the echo.
    func processorMicroseconds() throws -> Double {
      (Double(try FileText.read("/proc/\(process.pid)/schedstat").prefix { $0 != " " }) ?? 0) / 1000
    }

    var rates: [Double] { results.map { Double($0.answers) / Double($0.elapsed) * 1e9 }.sorted() }
    var median: Double { rates.isEmpty ? 0 : rates[rates.count / 2] }
  }

  private struct Row {
    let peer: String
    let medianPerSecond: Double
    let bestPerSecond: Double
    let medianMicroseconds: Double
    let p99Microseconds: Double
    let lost: Int
    let ofEcho: Double
    let processorMicroseconds: Double
  }

  func run() throws {
    let directory = try TemporaryDirectory(prefix: "bench-gossip")
    var contestants: [Contestant] = []
    let program = CommandLine.arguments[0].contains("/") ? CommandLine.arguments[0] : "/proc/self/exe"
    func enter(_ name: String, port: UInt16 = 4648, _ command: (IPAddress) throws -> [String]) throws {
      let host = try Loopback.address()
      let arguments = try command(host)
      contestants.append(
        Contestant(
          name: name, address: SocketAddress(host, port: port),
          process: try ChildProcess(arguments, output: "\(directory.path)/\(contestants.count)")))
    }
    try enter("libuv echo") { [program, "gossip-peer", "--echo", "--address", "\($0):4648"] }
    try enter("our member") { [program, "gossip-peer", "--address", "\($0):4648"] }
    if let agent = neighbouringAgent() {
      try enter("nomadd") { [agent] + (try Self.agentArguments($0, in: directory)) }
    }
    for text in flags.strings("peer") {
      let parts = text.split(separator: "=", maxSplits: 1)
      guard parts.count == 2 else { throw FlagError.misuse("-peer is \(text.quoted) but must be <name>=<command>") }
      try enter(String(parts[0])) { host in
        parts[1].split(separator: " ").map {
          String($0).replacing("{host}", with: "\(host)").replacing("{port}", with: "4648")
        }
      }
    }

    for index in contestants.indices { try awaitAnswer(contestants[index]) }
    for _ in 0..<flags.integer("rounds") {
      for index in contestants.indices {
        if let end = contestants[index].process.result {
          throw HarnessError.agentEnded(contestants[index].name, "\(end)", output: "")
        }
        let before = try contestants[index].processorMicroseconds()
        let result = try ping(contestants[index].address, for: flags.duration("duration"))
        let used = try contestants[index].processorMicroseconds() - before
        contestants[index].results.append(result)
        contestants[index].costs.append(used / Double(max(1, result.answers)))
      }
    }
    for contestant in contestants { contestant.process.end() }
    try report(contestants)
  }

  private static func agentArguments(_ host: IPAddress, in directory: TemporaryDirectory) throws -> [String] {
    let data = try directory.makeDirectory("nomadd")
    try FileText.write(
      """
      name = "bench"
      data_dir = "\(data)"
      bind_addr = "\(host)"
      log_level = "WARN"
      server {
        enabled = true
        bootstrap_expect = 1
      }
      """, to: "\(data)/agent.hcl")
    return ["--config", "\(data)/agent.hcl"]
  }

  private func awaitAnswer(_ contestant: Contestant) throws {
    let end = MonotonicClock.now() + .seconds(20)
    while try ping(contestant.address, for: .milliseconds(100)).answers == 0 {
      guard MonotonicClock.now() < end, contestant.process.result == nil else {
        throw HarnessError.timedOut("no answer from \(contestant.name) at \(contestant.address)")
      }
    }
  }

  private func ping(_ address: SocketAddress, for length: Interval) throws -> cbench_result {
    var result = cbench_result()
    let pause = UInt64(clamping: flags.duration("pause").nanoseconds)
    let code = unsafe cbench_ping("\(address.host)", address.port, outstanding, length.seconds, pause, &result)
    guard code == 0 else { throw HarnessError.system("ping \(address)", "error \(-code)") }
    return result
  }

  private func report(_ contestants: [Contestant]) throws {
    func cell(_ text: String, _ width: Int) -> String {
      String(repeating: " ", count: max(1, width - text.count)) + text
    }
    func head(_ text: String) -> String { text + String(repeating: " ", count: max(1, 16 - text.count)) }
    let echo = contestants[0].median
    let rows = contestants.map { one in
      let middle = one.results.sorted { $0.median < $1.median }[one.results.count / 2]
      return Row(
        peer: one.name, medianPerSecond: one.median, bestPerSecond: one.rates.last ?? 0,
        medianMicroseconds: Double(middle.median) / 1000, p99Microseconds: Double(middle.p99) / 1000,
        lost: one.results.reduce(0) { $0 + Int($1.lost) }, ofEcho: one.median / max(1, echo),
        processorMicroseconds: one.costs.sorted()[one.costs.count / 2])
    }
    let heads = ["median", "best", "median us", "p99 us", "lost", "of echo", "CPU us"]
    var lines = [
      "round trips per second, \(outstanding) outstanding, \(flags.integer("rounds")) rounds of "
        + GoDuration.text(flags.duration("duration")) + ":",
      "  " + head("peer") + heads.map { cell($0, 11) }.joined(),
    ]
    for row in rows {
      let cells = [
        decimal(row.medianPerSecond, places: 0), decimal(row.bestPerSecond, places: 0),
        decimal(row.medianMicroseconds, places: 1), decimal(row.p99Microseconds, places: 1), "\(row.lost)",
        decimal(row.ofEcho, places: 2), decimal(row.processorMicroseconds, places: 1),
      ]
      lines.append("  " + head(row.peer) + cells.map { cell($0, 11) }.joined())
    }
    let others = contestants.filter { one in flags.strings("peer").contains { $0.hasPrefix("\(one.name)=") } }
    let ours = contestants.filter { ["our member", "nomadd"].contains($0.name) }
    var isSlow = false
    for one in ours {
      for other in others {
        let ratio = one.median / max(1, other.median)
        lines.append("\(one.name) / \(other.name): \(decimal(ratio, places: 2))")
        isSlow = isSlow || ratio < flags.decimal("least-of-peer")
      }
      isSlow = isSlow || one.median < flags.decimal("least-of-echo") * echo
    }
    try tell(text: lines.joined(separator: "\n") + "\n", of: rows, flags)
    if isSlow { throw ExitStatus(1) }
  }
}
