import Base
import Flags
import Harness

/// The kinds of requests that `nomad-bench rpc` sends.
enum LoadMethod: String, CaseIterable {
  case ping, heartbeat, register, idle
}

/// `nomad-bench rpc`: calls per second, latency, and the memory that idle clients cost.
struct RPCCommand {
  static let command = Command(
    "nomad-bench rpc", synopsis: "Measure the RPC port of one server",
    help: """
      ping, heartbeat and register call in a closed loop: every stream sends its next
      request when it has the response to the last one. heartbeat and register use one
      fake node per stream. idle holds connections of clients that wait for work, 100
      from each address of 127.64.0.0/10, and prints what they cost the memory of -pid.
      Exits 1 if a call failed.

      The cluster is found as by 'nomad-bench load'. The fake nodes have their own node
      pool, and are removed at the end, also after Ctrl-C. -address may also be the RPC
      port as <ip>:<port>, whose server must have its HTTP API on the port below.
      """,
    options: [
      Option("method", .choice(LoadMethod.allCases.map(\.rawValue)), "", default: "ping", "Requests to send."),
      Option("connections", .integer(1...100_000), "<n>", default: "4", "Number of connections."),
      Option("streams", .integer(1...256), "<n>", default: "16", "Number of streams per connection."),
      Option(
        "duration", .duration, "<duration>", default: "10s",
        "Length of the measurement; for idle, how long to hold the connections."),
      Option("write-each", help: "Send each request with a write of its own, not together with others."),
      Option("warm-up", .duration, "<duration>", default: "1s", "Warm-up time before the measurement."),
      Option(
        "pid", .integer(1...Int(Int32.max)), "<pid>",
        "The server's process ID, to measure its memory and CPU time."),
      Option(
        "probe-disk", .string, "<directory>",
        "Directory on the servers' disk. Also measures how long one fdatasync takes there."),
      .json,
    ] + TargetServer.options)

  let flags: Flags
  var method: LoadMethod { LoadMethod(rawValue: flags.string("method")) ?? .ping }

  func run() throws {
    if method == .idle || flags.isGiven("pid"), residentBytes() == nil {
      throw FlagError.misuse("-pid must name the server's process on this host, to measure its memory or CPU time")
    }
    let target = try TargetServer(flags, needsCluster: method != .ping)
    var report = RPCReport(self, at: target.address)
    var requests = LoadRequests(method, region: target.region)
    if method != .ping, let cluster = target.cluster {
      try cluster.withScope { scope, random in
        requests.confine(to: scope, using: &random)
        try measure(RPCLoad(target.address, requests: requests, access: target.access), &report)
      }
    } else {
      try measure(RPCLoad(target.address, requests: requests, access: target.access), &report)
    }
    try tell(text: report.text, of: report, flags)
    guard report.errors == 0 else { throw ExitStatus(1) }
  }

  private func measure(_ load: RPCLoad, _ report: inout RPCReport) throws {
    defer { load.end() }
    if method == .idle { try measureIdle(load, &report) } else { try measureCalls(load, &report) }
  }

  private func measureCalls(_ load: RPCLoad, _ report: inout RPCReport) throws {
    try load.open(connections: flags.integer("connections"), streams: flags.integer("streams"))
    load.writesEachCall = flags.bool("write-each")
    if method == .heartbeat { try load.callOnce(.register) }
    try load.call(method, for: flags.duration("warm-up"))
    load.forgetResults()
    if flags.isGiven("probe-disk") { report.disk = try DiskProbe(directory: flags.string("probe-disk")) }
    let start = MonotonicClock.now()
    let spent = processorTime()
    try load.call(method, for: flags.duration("duration"))
    report.fill(load, elapsed: MonotonicClock.now() - start)
    if let spent, let now = processorTime() { report.setProcessorTime(now - spent) }
  }

  private func measureIdle(_ load: RPCLoad, _ report: inout RPCReport) throws {
    let empty = residentBytes()
    try load.open(connections: flags.integer("connections"), streams: 1, spreadsSources: true)
    let connected = residentBytes()
    try load.callOnce(.register)
    let registered = residentBytes()
    load.startWaitingQueries()
    load.wait(flags.duration("duration"))
    let waiting = residentBytes()
    report.fill(load, elapsed: flags.duration("duration"))
    report.setMemory(empty: empty, connected: connected, registered: registered, waiting: waiting)
  }

  /// The server's user and system time so far, over all threads.
  private func processorTime() -> Interval? {
    guard let status = try? FileText.read("/proc/\(flags.integer("pid"))/stat"), let end = status.lastIndex(of: ")")
    else {
      return nil
    }
    // The fields after the name begin with field 3, the state. User and system time are fields 14 and 15.
    let fields = status[end...].dropFirst(2).split(separator: " ")
    guard fields.count > 12, let user = Int64(fields[11]), let system = Int64(fields[12]) else { return nil }
    return .milliseconds((user + system) * 10)
  }

  private func residentBytes() -> Int? {
    guard let status = try? FileText.read("/proc/\(flags.integer("pid"))/status") else { return nil }
    for line in status.split(separator: "\n") where line.hasPrefix("VmRSS:") {
      return line.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Int($0) }.map { $0 * 1024 }
    }
    return nil
  }
}
