import Base
import Flags
import Harness

/// `nomad-bench place`: placements per second through a server's API, its scheduler and its log.
struct PlaceCommand {
  static let command = Command(
    "nomad-bench place", synopsis: "Measure how fast a server places allocations",
    help: """
      Registers fake nodes, submits jobs, and waits until their evaluations are complete.
      Meanwhile it polls the list of regions to see how long the server stalls.
      The nodes run nothing, so use a server that can be wiped. Exits 1 unless every
      allocation is placed.
      """,
    options: [
      Option("address", .string, "<ip:port>", default: "127.0.0.1:4647", "The server's RPC address."),
      Option("http-port", .integer(1...65535), "<port>", default: "4646", "The server's HTTP port."),
      Option("region", .string, "<name>", default: "global", "The server's region."),
      Option(
        "nodes", .integer(1...20_000), "<n>", default: "1000",
        "Number of nodes; above 250, rounded up to a multiple of 250."),
      Option("jobs", .integer(1...100_000), "<n>", default: "1", "Number of jobs."),
      Option("count", .integer(1...1_000_000), "<n>", default: "5000", "Number of allocations per job."),
      Option("spread", .string, "<attribute>", "Spread the allocations over this attribute, such as node.unique.name."),
      Option("signed", help: "Make the nodes pose as Nomad clients, so nomadd signs an identity for every task."),
      Option("remove", help: "Then measure the stalls of a drain, a GC, and stopping and purging the jobs."),
      Option("name", .string, "<prefix>", default: "bench", "Job ID prefix; use a new one for each run."),
      Option("limit", .duration, "<duration>", default: "10m", "Time limit."),
    ] + BenchAccess.options + BenchAccess.httpOptions)

  let flags: Flags

  func run() throws {
    guard let target = SocketAddress(flags.string("address")) else {
      throw FlagError.misuse("-address must be an IP address with a port")
    }
    var requests = LoadRequests(.register, region: flags.string("region"))
    requests.isSchedulable = true
    requests.expectsIdentities = flags.bool("signed")
    let access = try BenchAccess(flags, region: requests.region)
    let nodes = try RPCLoad(target, requests: requests, access: access)
    defer { nodes.end() }
    let streams = min(flags.integer("nodes"), 250)
    let connections = (flags.integer("nodes") + streams - 1) / streams
    try nodes.open(connections: connections, streams: streams)
    try nodes.callOnce(.register)
    try nodes.callOnce(.heartbeat)
    // Servers scale the TTL for 50 heartbeats a second, with a minimum of 10 s.
    let http = SocketAddress(target.host, port: UInt16(flags.integer("http-port")))
    let api = try HTTPLoad(
      { try access.caller(to: http, flags) }, limit: flags.duration("limit"),
      every: .seconds(max(8, Int64(connections * streams / 60)))
    ) { try nodes.callOnce(.heartbeat) }

    let name = flags.string("name")
    if try !api.ask([.init("/v1/jobs?prefix=\(name)-")]).allSatisfy(\.elements.isEmpty) {
      throw FlagError.misuse("the server already has jobs named \(name)-...; choose another -name")
    }
    // The first evaluation after new nodes have arrived pays for reading them.
    try evaluate([job("\(name)-warm-up", count: 1)], api)
    let ids = (0..<flags.integer("jobs")).map { "\(name)-\($0)" }
    let jobs = ids.map { job($0, count: flags.integer("count")) }
    api.longestStall = .zero
    let start = MonotonicClock.now()
    try evaluate(jobs, api)
    let (elapsed, stall) = (MonotonicClock.now() - start, api.longestStall)

    let placed = try api.ask(ids.map { .init("/v1/job/\($0)/summary") })
      .reduce(0) { $0 + ($1["Summary"]["web"]["Starting"].number ?? 0) }
    print(
      "\(Int(placed)) placed on \(connections * streams) nodes in \(decimal(elapsed.milliseconds, places: 1)) ms: "
        + "\(Int(placed / elapsed.seconds)) per second, longest stall \(decimal(stall.milliseconds, places: 1)) ms")
    guard Int(placed) == jobs.count * flags.integer("count") else {
      throw LoadFailure.refused("not all allocations were placed; 'nomad job status \(name)-0' says why")
    }
    if flags.bool("remove") { try remove(ids, api) }
  }

  private func remove(_ ids: [String], _ api: HTTPLoad) throws {
    func measure(_ what: String, _ body: () throws -> Void) throws {
      api.longestStall = .zero
      try body()
      // Some work continues after the response.
      try api.ask([], watchingFor: .seconds(2))
      print("\(what): longest stall \(decimal(api.longestStall.milliseconds, places: 1)) ms")
    }
    let node = try api.ask([.init("/v1/allocations?per_page=1")]).first?.elements.first?["NodeID"].text ?? ""
    try measure("drain") { try api.ask([.init("/v1/node/\(node)/drain", posting: #"{"DrainSpec": {}}"#)]) }
    try measure("collect") { try api.ask([.init("/v1/system/gc", method: "PUT")]) }
    try measure("stop") { try evaluate(ids.map { .init("/v1/job/\($0)", method: "DELETE") }, api) }
    try measure("purge") { try evaluate(ids.map { .init("/v1/job/\($0)?purge=true", method: "DELETE") }, api) }
  }

  /// Sends requests and waits for the evaluations that they cause.
  private func evaluate(_ jobs: [HTTPLoad.Request], _ api: HTTPLoad) throws {
    func query(_ id: JSON, after index: JSON) -> HTTPLoad.Request {
      .init("/v1/evaluation/\(id.text ?? "")?index=\(Int(index.number ?? 0))")
    }
    var waiting = try api.ask(jobs).map { query($0["EvalID"], after: $0["EvalCreateIndex"]) }
    while !waiting.isEmpty {
      waiting = try api.ask(waiting).filter { $0["Status"].text == "pending" }
        .map { query($0["ID"], after: $0["ModifyIndex"]) }
    }
  }

  private func job(_ id: String, count: Int) -> HTTPLoad.Request {
    let spread = flags.ifGiven("spread", flags.string).map { #"{"Attribute": "${\#($0)}", "Weight": 50}"# }
    let body = """
      {"Job": {"ID": "\(id)", "Name": "\(id)", "Datacenters": ["dc1"], "Spreads": [\(spread ?? "")],
      "TaskGroups": [{"Name": "web", "Count": \(count), "Tasks": [{"Name": "server", "Driver": "raw_exec",
      "Config": {"command": "/bin/true"}, "Resources": {"CPU": 100, "MemoryMB": 128}}]}]}}
      """
    return .init("/v1/jobs", posting: body)
  }
}
