import Base
import Flags
import Harness

/// `nomad-bench write`: clients that write until they are stopped, and remember what was acknowledged.
struct WriteCommand {
  static let command = Command(
    "nomad-bench write", synopsis: "Write through all servers and print what was acknowledged",
    help: """
      Registers fake nodes named bench-<number> through every server until SIGTERM.
      The class of a node is its version number, which grows. After SIGTERM, unfinished
      writes are retried until they are acknowledged. Then prints the last acknowledged
      version of each node, one "<number> <version>" per line. Exits 1 if that takes
      longer than -limit. The nodes are removed at the end. With -servers, which is for
      a test cluster, they stay to be checked until 'nomad-bench clean'.
      """,
    options: [
      Option("servers", .string, "<ip:port,...>", "RPC addresses of the servers. Default: those of the cluster."),
      Option("streams", .integer(1...256), "<n>", default: "16", "Number of writing streams per server."),
      Option("pause", .duration, "<duration>", default: "20ms", "Pause between writes of idle streams."),
      Option("versions", .integer(1...1_000_000), "<n>", default: "10", "Number of versions per node."),
      Option("limit", .duration, "<duration>", default: "60s", "Time limit for the last writes."), .json,
    ] + TargetCluster.options)

  let flags: Flags
  private let signals: SignalWatch = SignalWatch()

  init(flags: Flags) { self.flags = flags }

  func run() throws {
    guard flags.isGiven("servers") else {
      let cluster = try TargetCluster(flags)
      let access = BenchAccess(context: try cluster.makeTLSContext(forFleet: true), handshake: cluster.handshake)
      return try cluster.withScope { scope, random in
        var requests = LoadRequests(.register, region: cluster.region)
        requests.confine(to: scope, using: &random)
        try write(requests, through: cluster.servers.map(\.address), access)
      }
    }
    let targets = flags.string("servers").split(separator: ",").compactMap { SocketAddress($0) }
    guard !targets.isEmpty else { throw FlagError.misuse("-servers must be IP addresses with ports") }
    let region = flags.ifGiven("region", flags.string) ?? "global"
    try write(LoadRequests(.register, region: region), through: targets, BenchAccess(flags, region: region))
    StandardError.print(LoadRequests.leftovers)
  }

  private func write(_ requests: LoadRequests, through targets: [SocketAddress], _ access: BenchAccess) throws {
    let writers = try Writers(
      targets, requests: requests, streams: flags.integer("streams"), versions: flags.integer("versions"),
      pause: flags.duration("pause"), access: access)
    defer { writers.end() }
    while signals.next() == nil { writers.run(for: .milliseconds(100)) }
    let isDone = writers.finish(within: flags.duration("limit"))
    let rows = writers.acknowledged.sorted { $0.key < $1.key }.map { (node: $0.key, version: $0.value) }
    try tell(text: rows.map { "\($0.node) \($0.version)\n" }.joined(), of: rows, flags)
    guard isDone else {
      StandardError.print("nomad-bench: unacknowledged writes: \(writers.obstacles)")
      throw ExitStatus(1)
    }
  }
}
