import Base
import Flags
import Harness

/// `nomad-bench push`: how soon connected clients learn about a new server.
struct PushCommand {
  static let command = Command(
    "nomad-bench push", synopsis: "Measure how soon connected clients learn about a new server",
    help: """
      Starts three servers and connects clients that accept pushed server lists (100 from
      each address of 127.64.0.0/10) to the leader. Then starts a fourth server, which
      joins, and measures the time from the start of its process until every client has
      been notified.
      """,
    options: [
      Option("clients", .integer(1...16_000), "<n>", default: "1", "Number of clients."),
      Option("agent", .string, "<program>", "The server program. Default: nomadd next to this program"),
    ])

  let flags: Flags

  func run() throws {
    let clients = flags.integer("clients")
    let group = try ServerGroup(program: try agentProgram(flags), servers: 4, expect: 3)
    defer { group.end() }
    for index in 0..<3 { try group.start(index) }
    let leader = try group.awaitLeader()
    var requests = LoadRequests(.register, region: "global")
    requests.takesPushes = true
    let load = try RPCLoad(group.servers[leader].settings.rpcAddress, requests: requests)
    defer { load.end() }
    try load.open(connections: clients, streams: 1, spreadsSources: true)
    try load.callOnce(.register)
    load.wait(.milliseconds(500))
    load.forgetResults()
    let start = MonotonicClock.now()
    try group.start(3)
    try load.awaitServers(4, since: start)
    let times = [0, 0.5, 1].map { decimal(load.times.quantile($0).milliseconds, places: 1) }
    print(
      "\(clients) clients: first notified after \(times[0]) ms, half after \(times[1]) ms, all after \(times[2]) ms")
  }
}
