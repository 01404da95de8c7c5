import Base
import Glibc
import Harness

/// One server of any compatible agent in a directory of its own, configured so that fake nodes need no heartbeats and
/// one address may have any number of connections.
final class LoneServer {
  let settings: LaunchSettings
  private let directory: TemporaryDirectory
  private let command: [String]
  private var process: ChildProcess?

  /// With `snapshotsSoon`, it takes a snapshot as soon as its log is long enough.
  init(_ command: String, snapshotsSoon: Bool) throws {
    self.command = command.split(separator: " ").map(String.init)
    directory = try TemporaryDirectory(prefix: "nomad-bench")
    var settings = LaunchSettings(
      name: "server", address: try Loopback.address(), dataDirectory: try directory.makeDirectory("data"),
      role: .server(expect: 1))
    settings.logLevel = "WARN"
    self.settings = settings
    let more = """
      server {
        min_heartbeat_ttl = "30m"
        failover_heartbeat_ttl = "30m"
        \(snapshotsSoon ? "raft_snapshot_interval = \"1s\"" : "")
      }
      limits {
        http_max_conns_per_client = 0
      }

      """
    try FileText.write(settings.hcl, to: directory.path + "/agent.hcl")
    try FileText.write(more, to: directory.path + "/scale.hcl")
  }

  /// The name of the program, without its directory.
  private var program: String { String(command.first?.split(separator: "/").last ?? "") }

  /// `RssAnon` in bytes; 0 while it does not run.
  var memory: Int { process?.anonymousBytes ?? 0 }

  /// Nil while it does not run.
  var processorTime: Interval? { process?.processorTime }

  /// Starts the agent, and returns when it has sent a list of jobs that is complete.
  func start(isComplete: ([UInt8]) throws -> Bool) throws {
    let log = directory.path + "/log"
    let process = try ChildProcess(
      command + ["agent", "scale"].map { "-config=\(directory.path)/\($0).hcl" }, output: log)
    self.process = process
    let caller = HTTPCaller(to: settings.httpAddress)
    let end = MonotonicClock.now() + .minutes(5)
    while MonotonicClock.now() < end {
      if let result = process.result { throw HarnessError.agentEnded(program, "\(result)", output: FileText.tail(log)) }
      if caller.awaitedEvents == 0 { caller.send("GET", "/v1/jobs") }
      if case .answered(let answer) = caller.advance(), answer.status == 200, try isComplete(answer.body) { return }
      var entry = pollfd(fd: caller.descriptor, events: caller.awaitedEvents, revents: 0)
      unsafe poll(&entry, 1, 5)
    }
    throw HarnessError.timedOut("\(program) did not list all jobs")
  }

  /// SIGKILL.
  func kill() { process = nil }
}
