import APIClient
import Base
import Descriptors
import Flags
import Glibc
import HTTP
import Harness
import Reactor

/// `nomad-bench clean`: removes what other commands have left behind.
struct CleanCommand {
  static let command = Command(
    "nomad-bench clean", synopsis: "Remove what a killed test has left in a cluster", usage: "[options] [<run>]",
    help: """
      Removes the jobs, nodes, node pool and namespace of each run of 'load' or 'rpc' that has
      ended, and the fake nodes of 'scale -address' and 'write' with their jobs. A run that may
      still be going on is removed only if you name it. The cluster is found as by 'nomad'.
      """,
    arguments: .anywhere, options: [Option("standby", help: "")] + TargetCluster.options)

  /// Differs between any two places where a process ID means something else.
  static var host: String {
    var namespace = stat()
    unsafe stat("/proc/self/ns/pid", &namespace)
    return "\(HostSystem.name) \(HostSystem.bootID ?? "") \(namespace.st_ino)"
  }

  let flags: Flags

  /// Starts a process that cleans up if this one is killed, before the nodes go down and cause an alert.
  static func startStandby(for scope: RunScope, in cluster: TargetCluster) throws -> pid_t {
    var ends: [Int32] = [0, 0]
    guard unsafe socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
      throw HarnessError.system("make a socket pair", systemMessage(errno))
    }
    // The other end stays open for as long as this process lives.
    defer { close(ends[0]) }
    return try Spawn.run(
      ["/proc/self/exe", "clean", "-standby", scope.name], environment: cluster.overrides, input: .descriptor(ends[0]),
      output: .null, error: .null)
  }

  func run() throws {
    // The standby finds the servers first, because the one at the given address may be dead later.
    let cluster = try TargetCluster(flags)
    if flags.bool("standby") {
      _ = try? readAll(descriptor: 0, name: "stdin", bytesMax: fileBytesMax)
      // The last requests of the run may still be on their way to the leader.
      sleep(1)
    }
    let loop = try BenchLoop(tls: cluster.makeTLSContext(forFleet: false))
    defer { loop.end() }
    let api = APIPool(cluster, on: loop)
    let progress = ProgressLine(on: loop)
    let runs = try (api.ask(.init("/v1/namespaces")).array ?? []).compactMap { record in
      RunScope(owning: record).map { (scope: $0, meta: record["Meta"] ?? .null) }
    }.filter { $0.meta.text("region") == cluster.region }
    if let unknown = flags.arguments.first(where: { !runs.map(\.scope.name).contains($0) }) {
      throw BenchFailure("\(unknown.quoted) is no run of 'nomad-bench load' in this region; see 'nomad namespace list'")
    }
    let hadLeftovers: Bool = try flags.arguments.isEmpty && removeLeftovers(through: api, progress)
    if runs.isEmpty, !hadLeftovers { progress.say("No load test has left anything in this region.") }
    var isComplete = true
    for (scope, meta) in runs where flags.arguments.isEmpty || flags.arguments.contains(scope.name) {
      do {
        if flags.arguments.isEmpty, try mayBeRunning(scope, meta, api) {
          throw BenchFailure(
            "\(scope.name) may still be running, as process \(meta.text("pid")) on "
              + "\(meta.text("host").prefix { $0 != " " }); if not, run 'nomad-bench clean \(scope.name)'")
        }
        try Self.remove(scope, through: api, on: loop, progress)
      } catch {
        progress.say("nomad-bench: \(error)")
        isComplete = false
      }
    }
    if !isComplete { throw ExitStatus(1) }
  }

  /// Removes the fake nodes that belong to no run, and the jobs that can run nowhere else. False if there are none.
  private func removeLeftovers(through api: APIPool, _ progress: ProgressLine) throws -> Bool {
    let nodes: [JSONValue] = try (api.ask(.init("/v1/nodes")).array ?? []).filter(LoadRequests.isLeftover)
    guard !nodes.isEmpty else { return false }
    let jobs: [JSONValue] = try (api.ask(.init("/v1/jobs")).array ?? []).filter {
      $0.texts("Datacenters") == [LoadRequests.datacenter]
    }
    for job in jobs { try api.ask(.init("/v1/job/\(job.text("ID").percentEncoded())?purge=true", method: "DELETE")) }
    for node in nodes { try api.ask(.init("/v1/node/\(node.text("ID"))/purge", method: "PUT")) }
    progress.say("Removed \(quantity(nodes.count, "fake node")) and \(quantity(jobs.count, "job")) of no run.")
    return true
  }

  private func mayBeRunning(_ scope: RunScope, _ meta: JSONValue, _ api: APIPool) throws -> Bool {
    if meta.text("host") == Self.host, let pid = Int(meta.text("pid")) {
      let words: String = (try? FileText.read("/proc/\(pid)/cmdline")) ?? ""
      return ["load", "rpc", "write"].contains { words.contains("\0\($0)\0") }
    }
    return try api.ask(scope.nodes(#"and Status == "down""#)).array?.isEmpty != false
  }

  /// Removes what the run has made. The namespace goes last, because a later attempt finds the run by it.
  static func remove(_ scope: RunScope, through api: APIPool, on loop: BenchLoop, _ progress: ProgressLine) throws {
    /// Deletes what the list has of this run, until a new list shows that it is gone. Returns how many there were.
    @discardableResult
    func purge(
      _ noun: String, _ list: APIPool.Request, _ isOwn: (JSONValue) -> Bool, _ deletion: (String) -> APIPool.Request
    ) throws -> Int {
      var total = 0
      var fewest = Int.max
      var deadline = Instant.distantFuture
      var failure = BenchFailure("its \(noun)s keep coming back")
      while let rows = try api.ask(list).array?.filter(isOwn), !rows.isEmpty {
        if rows.count < fewest {
          deadline = loop.now + BenchLoop.patience
        } else {
          loop.wait(atMost: .seconds(1)) { false }
        }
        guard loop.now < deadline else { throw failure }
        fewest = min(fewest, rows.count)
        total = max(total, rows.count)
        var left = rows.count
        if left > 1 { progress.show { "removing \(quantity(left, noun))" } }
        try loop.perform(rows.indices, width: 32) { row, done in
          api.send(deletion(rows[row].text("ID").percentEncoded())) { result in
            if case .failure(let error) = result { failure = error } else { left -= 1 }
            done(.success([]))
          }
        }
      }
      return total
    }
    let name = scope.name
    let jobList = APIPool.Request("/v1/jobs?namespace=\(name)")
    do {
      let jobs = try purge("job", jobList, scope.owns(job:)) {
        .init("/v1/job/\($0)?purge=true&namespace=\(name)", method: "DELETE")
      }
      let nodes = try purge("node", scope.nodes(), scope.owns(node:)) { .init("/v1/node/\($0)/purge", method: "PUT") }
      if let other = try api.ask(jobList).array?.first {
        throw BenchFailure("its namespace has the job \(other.text("ID").quoted), which is not the tool's to purge")
      }
      for kind in ["node/pool", "namespace"] {
        try purge(kind, .init("/v1/\(kind)s"), { RunScope(owning: $0) == scope }) { _ in
          .init("/v1/\(kind)/\(name)", method: "DELETE")
        }
      }
      progress.say("Removed \(name), with \(quantity(nodes, "node")) and \(quantity(jobs, "job")).")
    } catch {
      progress.say("")
      let cause = loop.isInterrupted ? "interrupted" : "\(error)"
      throw BenchFailure("\(name) is not removed yet (\(cause)); 'nomad-bench clean' tries again")
    }
  }
}
