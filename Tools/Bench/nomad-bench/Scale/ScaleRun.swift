import Base
import Flags
import Glibc
import HTTP
import Harness
import Wire

/// The measurements of `nomad-bench scale` against one server.
final class ScaleRun {
  private let size: ScaleSize
  private let steps: Set<ScaleStep>
  private let flags: Flags
  /// Nil if somebody else has started it.
  private let server: LoneServer?
  private var requests: LoadRequests
  private let nodes: RPCLoad
  private let api: HTTPLoad
  private let name: String
  private var figures: [(figure: Figure, value: Double)] = []
  private var stalls: [(figure: Figure, value: Double)] = []
  private var peakBytes = 0
  /// In pieces, because the time to enlarge one array would count as a stall of the server.
  private var archive: [[UInt8]] = []

  /// A signature takes most of a millisecond, so a million would take minutes.
  private static let deliveredMax = 20_000

  /// Starts a server by `command`; without one, `-address` names it.
  init(_ command: String?, _ size: ScaleSize, _ steps: Set<ScaleStep>, _ flags: Flags) throws {
    self.size = size
    self.steps = steps
    self.flags = flags
    name = flags.string("name")
    server = try command.map { try LoneServer($0, snapshotsSoon: steps.contains(.snapshot)) }
    guard let target = server?.settings.rpcAddress ?? SocketAddress(flags.string("address")) else {
      throw FlagError.misuse("-address must be an IP address with a port")
    }
    requests = LoadRequests(.register, region: flags.string("region"))
    requests.isSchedulable = true
    let access = try BenchAccess(flags, region: requests.region)
    let http = server?.settings.httpAddress ?? SocketAddress(target.host, port: UInt16(flags.integer("http-port")))
    nodes = try RPCLoad(target, requests: requests, access: access)
    api = try HTTPLoad({ try access.caller(to: http, flags) }, limit: flags.duration("limit"))
    try server?.start { _ in true }
  }

  func end() {
    api.meanwhile = {}
    nodes.end()
    server?.kill()
  }

  /// The program's name and version, for the head of a column.
  func agentName() throws -> String {
    let tags = try api.ask([.init("/v1/agent/self")])[0]["member"]["Tags"]
    // The program's file name does not tell, because nomadd's own `nomad agent` starts nomadd.
    return tags["nomadd"].text == nil ? "Nomad \(tags["build"].text ?? "")" : "nomadd"
  }

  func measure() throws -> [(figure: Figure, value: Double)] {
    try registerNodes()
    // The first evaluation after new nodes have arrived pays for reading them, and for making the root key.
    try place(["warm-up-\(name)"], count: 1)
    // Both readings are taken at rest, because a server may return freed memory only then.
    try api.wait(.seconds(2))
    let before = server?.memory ?? 0
    let placing = try watch("placing") { try place(jobIDs, count: size.count) }
    note(.placed, Double(size.allocations) / placing)
    if steps.contains(.deliver) { note(.delivered, 1 / (placing / Double(size.allocations) + (try deliver()))) }
    try api.wait(.seconds(2))
    let atRest = server?.memory
    let row = figures.count
    for step in ScaleStep.allCases where steps.contains(step) { try take(step) }
    if let atRest {
      func each(_ bytes: Int) -> Double { Double(bytes - before) / 1000 / Double(size.allocations) }
      let memory = [(Figure.memory, each(atRest)), (.peak, each(peakBytes)), (.total, Double(peakBytes) / 1e6)]
      figures.insert(contentsOf: memory.map { (figure: $0, value: $1) }, at: row)
    }
    return figures + [(.stall, stalls.map(\.value).max() ?? 0)] + stalls
  }

  /// Adds the small jobs and the variables of the step `requests`. Precondition: the large jobs are placed.
  func prepareRequests() throws -> EverydayRequests {
    try place((0..<1000).map { "small-\(name)-\($0)" }, count: 1)
    let requests = EverydayRequests(api: api, server: server, jobID: jobIDs[0]) { self.job($0, count: 1) }
    try requests.addVariables()
    return requests
  }

  private func take(_ step: ScaleStep) throws {
    switch step {
    case .deliver: break
    case .list: try list()
    case .reads: try read()
    case .requests: figures += try EverydayRequests.measure([prepareRequests()])[0]
    case .events: try followEvents()
    case .queries: try wakeQueries()
    case .snapshot: note(.snapshot, try watch("snapshot", awaitSnapshot))
    case .backup: note(.backup, try median("backup", backUp))
    case .restore:
      let request = HTTPLoad.Request(
        "/v1/operator/snapshot", method: "PUT", body: archive.reduce(into: []) { $0 += $1 })
      note(.restore, try watch("restore", lingering: .seconds(2)) { try api.ask([request]) })
    case .restart: try restart()
    case .remove: try remove()
    }
  }

  // MARK: Measuring

  private func note(_ figure: Figure, _ value: Double) { figures.append((figure, value)) }

  /// Returns the seconds that `body` took, and notes the longest stall, also of work that goes on after it.
  @discardableResult
  private func watch(_ step: String, lingering: Interval = .zero, _ body: () throws -> Void) throws -> Double {
    api.longestStall = .zero
    let start = MonotonicClock.now()
    try body()
    let elapsed = MonotonicClock.now() - start
    try api.wait(lingering)
    stalls.append((.stall(in: step), api.longestStall.milliseconds))
    return elapsed.seconds
  }

  /// The median of three runs in seconds; a large state is read once.
  private func median(_ step: String, _ body: () throws -> Void) throws -> Double {
    var times: [Double] = []
    try watch(step) {
      for _ in 0..<(size.allocations > 100_000 ? 1 : 3) {
        let start = MonotonicClock.now()
        try body()
        times.append((MonotonicClock.now() - start).seconds)
      }
    }
    return times.sorted()[times.count / 2]
  }

  // MARK: Placing

  private var jobIDs: [String] { (0..<size.jobs).map { "\(name)-\($0)" } }

  private func registerNodes() throws {
    // The steps fill the state for good, and some restore it or collect its garbage.
    let present: [JSON] = server == nil ? try api.ask([.init("/v1/nodes")])[0].elements : []
    guard present.allSatisfy({ $0["Datacenter"].text == LoadRequests.datacenter }) else {
      throw BenchFailure("this cluster has real hosts, and scale needs one that can be wiped; use 'nomad-bench load'")
    }
    let streams = min(size.nodes, 250)
    try nodes.open(connections: (size.nodes + streams - 1) / streams, streams: streams)
    try nodes.callOnce(.register)
    if server == nil {
      StandardError.print(
        "\(LoadRequests.leftovers) The jobs and variables with \(name.quoted) in their names stay too.")
    }
    try nodes.callOnce(.heartbeat)
    // Servers scale the TTL for 50 heartbeats a second, with a minimum of 10 s. That of our own is longer than a run.
    let interval = Interval.seconds(server == nil ? max(8, Int64(size.nodes / 60)) : 3)
    var due = MonotonicClock.now() + interval
    api.meanwhile = { [unowned self] in
      if let server { peakBytes = max(peakBytes, server.memory) }
      guard due <= MonotonicClock.now() else { return }
      // Nomad closes a session that does not answer its pings.
      if server == nil { try nodes.callOnce(.heartbeat) } else { nodes.wait(.milliseconds(1)) }
      due = MonotonicClock.now() + interval
    }
    if try !api.ask([.init("/v1/jobs?prefix=\(name)-")])[0].elements.isEmpty {
      throw FlagError.misuse("the server already has jobs named \(name)-...; choose another -name")
    }
  }

  private func place(_ ids: [String], count: Int) throws {
    try evaluate(ids.map { job($0, count: count) })
    // Plans that were made at the same time may collide, and leave the rest to a later evaluation.
    let end = MonotonicClock.now() + .seconds(20)
    while try placedCount(ids) < ids.count * count {
      guard MonotonicClock.now() < end else {
        throw LoadFailure.refused("not all allocations were placed; add nodes, or see 'nomad job status \(ids[0])'")
      }
      try api.wait(.milliseconds(100))
    }
  }

  private func placedCount(_ ids: [String]) throws -> Int {
    try api.ask(ids.map { .init("/v1/job/\($0)/summary") })
      .reduce(0) { $0 + Int($1["Summary"]["web"]["Starting"].number ?? 0) }
  }

  /// Sends requests and waits for the evaluations that they cause.
  private func evaluate(_ jobs: [HTTPLoad.Request]) throws {
    func query(_ id: JSON, after index: JSON) -> HTTPLoad.Request {
      .init("/v1/evaluation/\(id.text ?? "")?index=\(Int(index.number ?? 0))")
    }
    var waiting = try api.ask(jobs).map { query($0["EvalID"], after: $0["EvalCreateIndex"]) }
    while !waiting.isEmpty {
      waiting = try api.ask(waiting).filter { $0["Status"].text == "pending" }
        .map { query($0["ID"], after: $0["ModifyIndex"]) }
    }
  }

  private func job(_ id: String, count: Int, priority: Int = 50) -> HTTPLoad.Request {
    let spread = flags.ifGiven("spread", flags.string).map { #"{"Attribute": "${\#($0)}", "Weight": 50}"# }
    let body = """
      {"Job": {"ID": "\(id)", "Name": "\(id)", "Priority": \(priority), "Datacenters": ["\(LoadRequests.datacenter)"],
      "Spreads": [\(spread ?? "")], "TaskGroups": [{"Name": "web", "Count": \(count), "Tasks": [{"Name": "server",
      "Driver": "raw_exec", "Config": {"command": "/bin/true"}, "Identity": {"Env": true},
      "Resources": {"CPU": 100, "MemoryMB": 128}}]}]}}
      """
    return .init("/v1/jobs", posting: body)
  }

  /// What clients do: each asks what it should run, and fetches it. Returns the seconds for one allocation.
  private func deliver() throws -> Double {
    struct Fetched: Record {
      var identities = NameMap<String>()

      mutating func declare(_ field: inout Fields) { field("SignedIdentities", &identities) }
    }
    var elapsed = Interval.zero
    func call(_ method: RPCMethod, _ bodies: [[UInt8]]) throws -> [[UInt8]] {
      let start = MonotonicClock.now()
      defer { elapsed = elapsed + (MonotonicClock.now() - start) }
      return try nodes.call(method, with: bodies)
    }
    let all = (size.nodes + 249) / 250 * min(size.nodes, 250)
    let lists = try call(.nodeGetClientAllocations, (0..<all).map { requests.query(of: $0) })
    var wanted = 0
    var bodies = [[UInt8]]()
    for (number, list) in lists.enumerated() where wanted < Self.deliveredMax {
      let ids = try list.bytes.field("Allocs", or: NameMap<UInt64>()).map(\.name)
      if !ids.isEmpty { bodies.append(requests.query(of: number, EncodedFields("AllocIDs", ids))) }
      wanted += ids.count
    }
    // The lists were of all allocations.
    elapsed = elapsed * min(1, Double(wanted) / Double(size.allocations))
    let signed = try call(.allocationGetAllocations, bodies).reduce(0) { sum, reply in
      try sum + reply.bytes.field("Allocs", or: [Fetched]()).count { $0.identities["server"]?.isEmpty == false }
    }
    guard signed == wanted, wanted >= min(size.allocations, Self.deliveredMax) else {
      throw LoadFailure.refused("only \(signed) of \(wanted) allocations came with an identity")
    }
    return elapsed.seconds / Double(wanted)
  }

  // MARK: Reading

  private func list() throws {
    var request = HTTPLoad.Request("/v1/allocations")
    let plain = try median("list") {
      let rows = Occurrences(of: "\"JobV")
      try api.download(request, to: rows.add)
      guard rows.count >= size.allocations else { throw LoadFailure.refused("the list has \(rows.count) allocations") }
    }
    note(.list, plain)
    request.headers = [HTTPHeader("Accept-Encoding", "gzip")]
    note(.compressedList, try median("list with gzip") { try api.download(request) { _ in } })
  }

  private func read() throws {
    let reads: KeyValuePairs<String, HTTPLoad.Request> = [
      "a page": .init("/v1/allocations?per_page=20&reverse=true"),
      "a filter": .init("/v1/allocations?filter=ClientStatus%3D%3Dfailed"),
      "a search": .init("/v1/search", posting: #"{"Prefix": "ab", "Context": "all"}"#),
      "a fuzzy search": .init("/v1/search/fuzzy", posting: #"{"Text": "web", "Context": "all"}"#),
      "metrics": .init("/v1/metrics"), "nodes": .init("/v1/nodes"), "jobs": .init("/v1/jobs"),
      "the job overview": .init("/v1/jobs/statuses"), "a job's scale": .init("/v1/job/\(name)-0/scale"),
      "a job's services": .init("/v1/job/\(name)-0/services"),
      "a job's allocations": .init("/v1/job/\(name)-0/allocations"),
    ]
    for (what, request) in reads {
      note(Figure(name: what, unit: "s"), try watch(what) { try api.download(request) { _ in } })
    }
  }

  /// Connections that the server has accepted, opened a few at a time so that its backlog does not overflow.
  private func crowd(_ count: Int) throws -> [HTTPCaller] {
    var crowd: [HTTPCaller] = []
    while crowd.count < count {
      let some = try (0..<min(100, count - crowd.count)).map { _ in try api.makeCaller() }
      for caller in some { caller.send("GET", "/v1/regions") }
      try api.wait(for: some, until: { some.allSatisfy { $0.awaitedEvents == 0 } })
      crowd += some
    }
    return crowd
  }

  private func followEvents() throws {
    let readers = try crowd(flags.integer("readers"))
    let jobs = 100
    let seen = readers.map { _ in Occurrences(of: "\"Key\":\"event-\(name)+") }
    for (reader, events) in zip(readers, seen) {
      reader.sink = events.add
      reader.send("GET", "/v1/event/stream?topic=Job")
    }
    try api.wait(.seconds(2), for: readers)
    let writer = try api.makeCaller()
    var unsent = (0..<jobs).map { job("event-\(name)+\($0)", count: 0) }[...]
    func write() { if let next = unsent.popFirst() { writer.send(next.method, next.path, body: next.body) } }
    let elapsed = try watch("events") {
      write()
      try api.wait(for: readers + [writer], until: { seen.allSatisfy { $0.count >= jobs } }) { caller, _ in
        if caller === writer { write() }
      }
    }
    note(.events, Double(readers.count * jobs) / elapsed)
  }

  private func wakeQueries() throws {
    let id = "watched-\(name)"
    try evaluate([job(id, count: 0)])
    let callers = try crowd(flags.integer("queries"))
    let index = Int(try api.ask([.init("/v1/job/\(id)")])[0]["ModifyIndex"].number ?? 0)
    for caller in callers { caller.send("GET", "/v1/job/\(id)?index=\(index)&wait=5m") }
    try api.wait(.seconds(3), for: callers)
    guard callers.allSatisfy({ $0.awaitedEvents != 0 }) else { throw LoadFailure.refused("a query did not block") }
    let writer = try api.makeCaller()
    let change = job(id, count: 0, priority: 60)
    var answers = 0
    let elapsed = try watch("blocking queries") {
      writer.send(change.method, change.path, body: change.body)
      try api.wait(for: callers + [writer], until: { answers > callers.count }) { _, _ in answers += 1 }
    }
    note(.queries, elapsed)
  }

  // MARK: Snapshots

  private func awaitSnapshot() throws {
    func raft(_ figure: String) throws -> Int {
      try api.ask([.init("/v1/agent/self")])[0]["stats"]["raft"][figure].text.flatMap { Int($0) } ?? 0
    }
    let placed = try raft("applied_index")
    while try raft("last_snapshot_index") < placed {
      let body = Array(#"{"Items": {"at": "\#(MonotonicClock.now().nanoseconds)"}}"#.utf8)
      try api.ask((0..<256).map { .init("/v1/var/\(name)/\($0)", method: "PUT", body: body) })
      // Servers wait for 8,192 entries by default.
      if try raft("applied_index") - placed > 8192 { try api.wait(.milliseconds(250)) }
    }
  }

  private func backUp() throws {
    archive = []
    try api.download(.init("/v1/operator/snapshot")) { [unowned self] in archive.append($0) }
  }

  private func restart() throws {
    guard let server else { return }
    let start = MonotonicClock.now()
    let wanted = Set(jobIDs)
    server.kill()
    var answeredAt = start
    try server.start { body in
      answeredAt = MonotonicClock.now()
      let listed = try JSON(parsing: body).elements.filter { wanted.contains($0["ID"].text ?? "") }
      return listed.reduce(0) { $0 + Int($1["JobSummary"]["Summary"]["web"]["Starting"].number ?? 0) }
        == size.allocations
    }
    note(.restart, (answeredAt - start).seconds)
    try watch("after the restart", lingering: .seconds(2)) {}
  }

  private func remove() throws {
    let ids = jobIDs
    let pause = Interval.seconds(2)
    let node = try api.ask([.init("/v1/allocations?per_page=1")])[0].elements.first?["NodeID"].text ?? ""
    try watch("drain", lingering: pause) {
      try api.ask([.init("/v1/node/\(node)/drain", posting: #"{"DrainSpec": {}}"#)])
    }
    try watch("collect", lingering: pause) { try api.ask([.init("/v1/system/gc", method: "PUT")]) }
    try watch("stop", lingering: pause) { try evaluate(ids.map { .init("/v1/job/\($0)", method: "DELETE") }) }
    try watch("purge", lingering: pause) {
      try evaluate(ids.map { .init("/v1/job/\($0)?purge=true", method: "DELETE") })
    }
  }
}
