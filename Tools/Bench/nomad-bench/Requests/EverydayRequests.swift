import Base
import Glibc
import Harness

/// The step `requests` of `nomad-bench scale`: what people and their tools ask all day, one request at a time.
struct EverydayRequests {
  let api: HTTPLoad
  /// Nil if somebody else has started the server, whose processor time is then unknown.
  let server: LoneServer?
  /// A job with many allocations.
  let jobID: String
  /// Makes the request that registers a job of one allocation under this ID.
  let registration: (String) -> HTTPLoad.Request

  private static let variableCount = 2000
  private static let allocationsOnNode = 40
  private static let turns = 10
  private static let timeForTurn = Interval.milliseconds(100)
  private static let roundsMin = 3

  /// Adds the variables that the requests read.
  func addVariables() throws { try api.ask((0..<Self.variableCount).map { variable($0, value: 0) }) }

  /// Repeats a request for this long, and returns the server's processor time for one, in milliseconds.
  func cost(of request: HTTPLoad.Request, during time: Interval) throws -> Double {
    let before = server?.processorTime
    let count = try repeatedly(during: time) { _ in request }.count
    guard let before, let after = server?.processorTime else { throw LoadFailure.refused("the server has ended") }
    try api.meanwhile()
    return (after - before).milliseconds / Double(count)
  }

  /// Waits until the server uses less than a twentieth of a processor, but at most for a minute.
  func awaitRest() throws {
    let end = MonotonicClock.now() + .minutes(1)
    while MonotonicClock.now() < end, let before = server?.processorTime {
      usleep(200_000)
      try api.meanwhile()
      if (server?.processorTime ?? before) - before < .milliseconds(10) { return }
    }
  }

  /// Returns for each agent the median latency and the server's processor time for each request, and the geometric
  /// means of both. The agents take short turns, because a shared host's speed can double within a minute.
  static func measure(_ agents: [EverydayRequests]) throws -> [[(figure: Figure, value: Double)]] {
    let requests = try agents.map { try $0.allRequests() }
    var latencies: [[(figure: Figure, value: Double)]] = agents.map { _ in [] }
    var costs = latencies
    for (row, name) in (requests.first ?? []).map(\.name).enumerated() {
      // Processor time is also counted between an agent's turns, when it finishes their work and collects garbage.
      let before = agents.map { $0.server?.processorTime }
      var times: [[Interval]] = agents.map { _ in [] }
      for _ in 0..<turns {
        for (column, agent) in agents.enumerated() {
          let sent = times[column].count
          times[column] += try agent.repeatedly(during: timeForTurn) { requests[column][row].make(sent + $0) }
        }
      }
      for (column, agent) in agents.enumerated() {
        let sorted = times[column].sorted()
        latencies[column].append((Figure(name: name, unit: "ms"), sorted[sorted.count / 2].milliseconds))
        if let start = before[column], let end = agent.server?.processorTime {
          let each = (end - start).milliseconds / Double(sorted.count)
          costs[column].append((Figure(name: "processor: \(name)", unit: "ms"), each))
        }
        try agent.api.meanwhile()
      }
    }
    return zip(latencies, costs).map { latencies, costs in
      Array([latencies, mean("latency", of: latencies), costs, mean("processor", of: costs)].joined())
    }
  }

  private func allRequests() throws -> [(name: String, make: (_ round: Int) -> HTTPLoad.Request)] {
    let reads = try Array(boundedReads(node: fillNode())) + Array(wholeTableReads) + Array(dryRuns)
    let constant = reads.map { name, request in (name, { (_: Int) in request }) }
    return try constant + writes()
  }

  private static func mean(_ name: String, of rows: [(figure: Figure, value: Double)])
    -> [(figure: Figure, value: Double)]
  {
    guard !rows.isEmpty else { return [] }
    let mean = exp(rows.reduce(0) { $0 + log($1.value) } / Double(rows.count))
    return [(Figure(name: "\(name): geometric mean", unit: "ms"), mean)]
  }

  private func repeatedly(during time: Interval, _ request: (Int) -> HTTPLoad.Request) throws -> [Interval] {
    let caller = try api.makeCaller()
    caller.sink = { _ in }
    let end = MonotonicClock.now() + time
    var times: [Interval] = []
    while times.count < Self.roundsMin || MonotonicClock.now() < end {
      times.append(try api.time(request(times.count), on: caller))
    }
    return times
  }

  /// Brings the emptiest node to `allocationsOnNode` allocations, and returns its ID. Schedulers pack nodes
  /// differently, so the list of any other node would have another length with each agent.
  private func fillNode() throws -> String {
    let lists = try api.ask([.init("/v1/nodes"), .init("/v1/allocations?task_states=false")])
    var counts: [String: Int] = [:]
    for allocation in lists[1].elements { counts[allocation["NodeID"].text ?? "", default: 0] += 1 }
    let nodes = lists[0].elements.filter { $0["Datacenter"].text == LoadRequests.datacenter }.compactMap {
      $0["ID"].text
    }
    guard let node = nodes.min(by: { counts[$0, default: 0] < counts[$1, default: 0] }) else {
      throw LoadFailure.refused("the server lists no node")
    }
    let job = """
      {"Job": {"ID": "pinned-\(jobID)", "Constraints": [{"LTarget": "${node.unique.id}", "Operand": "=",
      "RTarget": "\(node)"}], "TaskGroups": [{"Name": "g",
      "Count": \(max(0, Self.allocationsOnNode - counts[node, default: 0])),
      "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}]}]}}
      """
    try api.ask([.init("/v1/jobs", posting: job)])
    let deadline = MonotonicClock.now() + .minutes(1)
    while try api.ask([.init("/v1/node/\(node)/allocations")])[0].elements.count < Self.allocationsOnNode {
      guard MonotonicClock.now() < deadline else { throw LoadFailure.refused("the node \(node) was not filled") }
    }
    return node
  }

  /// The reads whose answers do not grow with the state. Without `node`, they ask about one that runs the job.
  func boundedReads(node: String? = nil) throws -> KeyValuePairs<String, HTTPLoad.Request> {
    guard let allocation = try api.ask([.init("/v1/job/\(jobID)/allocations")])[0].elements.first,
      let id = allocation["ID"].text, let node = node ?? allocation["NodeID"].text
    else { throw LoadFailure.refused("the job \(jobID) has no allocation") }
    return [
      "fuzzy search": .init("/v1/search/fuzzy", posting: #"{"Text": "b[1", "Context": "all"}"#),
      "prefix search": .init("/v1/search", posting: #"{"Prefix": "\#(id.prefix(4))", "Context": "all"}"#),
      "a page of allocations": .init("/v1/allocations?per_page=50"),
      "a page of job statuses": .init("/v1/jobs/statuses?per_page=25"),
      "a page of jobs": .init("/v1/jobs?per_page=50"),
      "a page of evaluations": .init("/v1/evaluations?per_page=50"),
      "allocation by prefix": .init("/v1/allocations?prefix=\(id.prefix(8))"),
      "a job's allocations": .init("/v1/job/\(jobID)/allocations"),
      "a job's deployment": .init("/v1/job/\(jobID)/deployment"),
      "a job's summary": .init("/v1/job/\(jobID)/summary"),
      "a node's allocations": .init("/v1/node/\(node)/allocations"),
      "one job": .init("/v1/job/\(jobID)"),
      "one node": .init("/v1/node/\(node)"),
      "one variable": .init("/v1/var/\(jobID)/0"),
      "one allocation": .init("/v1/allocation/\(id)"),
    ]
  }

  /// Adds a namespace with one job, and returns reads whose cost must not depend on the other namespaces.
  func readsOfSmallNamespace() throws -> KeyValuePairs<String, HTTPLoad.Request> {
    try api.ask([.init("/v1/namespace/small", posting: #"{"Name": "small"}"#)])
    try api.ask([.init("/v1/jobs?namespace=small", method: "POST", body: registration("lone").body)])
    return [
      "a small namespace's allocations": .init("/v1/allocations?namespace=small"),
      "a search in a small namespace": .init(
        "/v1/search/fuzzy?namespace=small", posting: #"{"Text": "lone", "Context": "all"}"#),
    ]
  }

  var wholeTableReads: KeyValuePairs<String, HTTPLoad.Request> {
    [
      "metrics": .init("/v1/metrics"),
      "all deployments": .init("/v1/deployments"),
      "all nodes": .init("/v1/nodes"),
      "nodes with resources": .init("/v1/nodes?resources=true"),
      "all variables": .init("/v1/vars"),
      "all jobs": .init("/v1/jobs"),
      "all evaluations": .init("/v1/evaluations"),
      "all allocations": .init("/v1/allocations"),
      "filtered allocations": .init("/v1/allocations?filter=JobID%3D%3D%22\(jobID)%22"),
    ]
  }

  private var dryRuns: KeyValuePairs<String, HTTPLoad.Request> {
    let file = #"job \"a\" {\n group \"g\" {\n task \"t\" {\n driver = \"raw_exec\"\n }\n }\n}"#
    return [
      "parse a job": .init("/v1/jobs/parse", posting: #"{"JobHCL": "\#(file)", "Canonicalize": true}"#),
      "plan a job": .init("/v1/job/planned/plan", method: "POST", body: registration("planned").body),
    ]
  }

  /// Each gets the number of its round, so that no write repeats the one before.
  private func writes() throws -> [(String, (Int) -> HTTPLoad.Request)] {
    let parent = """
      {"Job": {"ID": "on-demand-\(jobID)", "Type": "batch", "ParameterizedJob": {},
      "Datacenters": ["\(LoadRequests.datacenter)"], "TaskGroups": [{"Name": "g",
      "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}]}]}}
      """
    try api.ask([.init("/v1/jobs", posting: parent)])
    return [
      ("write a variable", { variable(0, value: $0 + 1) }),
      ("register a job", { registration("new-\(jobID)-\($0)") }),
      ("dispatch a job", { _ in .init("/v1/job/on-demand-\(jobID)/dispatch", posting: "{}") }),
    ]
  }

  private func variable(_ number: Int, value: Int) -> HTTPLoad.Request {
    .init("/v1/var/\(jobID)/\(number)", method: "PUT", body: Array(#"{"Items": {"value": "\#(value)"}}"#.utf8))
  }
}
