import Base
import Flags
import HTTP

/// The subcommands of `nomad node pool`.
enum NodePoolCommands {
  static var all: [Subcommand] {
    let json = JobCommands.json
    return [
      Subcommand(
        words: ["node", "pool", "list"], synopsis: "Show which pools there are", usage: "[options]",
        help: "Lists the node pools.",
        options: Paging.options + [json], run: pools),
      Subcommand(
        words: ["node", "pool", "info"], synopsis: "Show one pool's settings",
        usage: "[options] <node-pool>", help: "Shows a node pool.", options: [json], run: pool),
      Subcommand(
        words: ["node", "pool", "nodes"], synopsis: "List a pool's nodes",
        usage: "[options] <node-pool>", help: "Lists the nodes in a pool.",
        options: Paging.options + [json, JobCommands.verbose], run: nodes),
      Subcommand(
        words: ["node", "pool", "jobs"], synopsis: "List the jobs that use a pool",
        usage: "[options] <node-pool>", help: "Lists the jobs in a pool.", options: Paging.options + [json], run: jobs),
      Subcommand(
        words: ["node", "pool", "delete"], synopsis: "Remove an empty pool", usage: "[options] <node-pool>",
        help: "Removes a pool. Move its nodes and jobs elsewhere first.", run: delete),
      Subcommand(
        words: ["node", "pool", "apply"], synopsis: "Save a pool from a file", usage: "[options] <input>",
        help: "Creates or updates a node pool. The input is a file, or - for standard input.",
        options: [Option(.json, help: "The input is JSON.")], run: apply),
    ]
  }

  private static func pools(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying node pools") {
      let response = try client.send("GET", "/v1/node/pools", Paging.query(call))
      let found = try client.json(response).list(of: NodePoolView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(.array(found.map(printableJSON))) }
      call.console.print(ObjectCommands.nameTable(found))
      Paging.printNext(response, call)
      return 0
    }
  }

  private static func identityTTL(_ pool: NodePoolView) -> String {
    GoDuration.text(Interval(nanoseconds: pool.nodeIdentityTTL))
  }

  private static func printableJSON(_ pool: NodePoolView) -> JSONValue {
    guard case .object(var object) = ObjectCommands.withoutHash(pool.json) else { return pool.json }
    object["NodeIdentityTTL"] = .string(identityTTL(pool))
    return .object(object)
  }

  /// Finds a pool by its name or a prefix. Prints an error and returns `nil` unless exactly one matches.
  private static func find(_ client: APIClient, _ call: Invocation) -> NodePoolView? {
    let name = call.arguments[0]
    do throws(ClientError) {
      let found = try client.list("/v1/node/pools", [("prefix", name)], of: NodePoolView.self)
      if found.isEmpty { throw ClientError(text: "No node pool with prefix \"\(name)\" found") }
      if let pool = ObjectCommands.pick(name, found) { return pool }
      call.console.error("Prefix matched multiple node pools\n\n" + ObjectCommands.nameTable(found))
    } catch {
      call.console.error("Error retrieving node pool: \(error.text)")
    }
    return nil
  }

  private static func pool(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node-pool>") }
    guard let client = call.client(), let pool = find(client, call) else { return 1 }
    if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(printableJSON(pool)) }
    call.console.print(
      keyValues([
        ("Name", pool.name), ("Description", pool.description), ("Node Identity TTL", identityTTL(pool)),
      ]))
    let meta = pool.meta.map { (key: $0.name, value: $0.value.string ?? "") }
    call.console.section("Metadata", (meta.isEmpty ? "No metadata" : keyValues(meta)))
    let algorithm = pool.schedulerConfiguration.schedulerAlgorithm
    call.console.section(
      "Scheduler Configuration",
      (algorithm.isEmpty ? "No scheduler configuration" : keyValues([("Scheduler Algorithm", algorithm)])))
    return 0
  }

  private static func nodes(_ call: inout Invocation) -> Int32 {
    show("nodes", &call) { (nodes: [NodeView], call) in
      if nodes.isEmpty { return "No nodes" }
      let isVerbose = call.flags.bool(.verbose)
      return table(NodeLookup.rows(nodes, idLength: isVerbose ? 36 : 8, verbose: isVerbose))
    }
  }

  private static func jobs(_ call: inout Invocation) -> Int32 {
    show("jobs", &call) { (jobs: [JobView], call) in
      let withNamespace = call.client()?.namespace == "*"
      return jobs.isEmpty ? "No jobs" : jobTable(jobs, withNamespace: withNamespace, isSorted: false)
    }
  }

  private static func show<Row: APIView>(
    _ kind: String, _ call: inout Invocation, _ text: ([Row], Invocation) -> String
  ) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node-pool>") }
    guard let client = call.client(), let pool = find(client, call) else { return 1 }
    return call.attempt("Error querying \(kind) in node pool") {
      let path = "/v1/node/pool/\(pool.name.percentEncoded())/\(kind)"
      let response = try client.send("GET", path, Paging.query(call))
      let found = try client.json(response)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(found.without("HostVolumes")) }
      call.console.print(text(found.list(of: Row.self), call))
      Paging.printNext(response, call, margin: call.command.words.last == "jobs" ? " " : "")
      return 0
    }
  }

  private static func apply(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <input>") }
    guard let client = call.client() else { return 1 }
    let pool: RequestBody<NodePoolField>
    do throws(SpecificationFile.Failure) { pool = try readPool(call) } catch { return call.fail(error.text) }
    return call.attempt("Error applying node pool") {
      try client.put("/v1/node/pools", [], pool)
      call.console.print("Successfully applied node pool \(NodePoolView(json: pool.json).name.goQuoted)!")
      return 0
    }
  }

  private static func readPool(_ call: Invocation) throws(SpecificationFile.Failure) -> RequestBody<NodePoolField> {
    let content = try SpecificationFile.content(call.arguments[0], call)
    if call.flags.bool(.json) {
      guard content.object != nil else { throw SpecificationFile.Failure(text: "The file must hold one JSON object") }
      return RequestBody(editing: content)
    }
    guard content.rows("node_pool").count == 1, let labeled = content.block("node_pool"),
      let name = labeled.members.first?.name, let block = JSONValue.object(labeled).block(name)
    else { throw SpecificationFile.Failure(text: "The file must have one node_pool block with a name") }
    if let stray = content.object?.members.first(where: { $0.name != "node_pool" }) {
      throw SpecificationFile.Failure(text: "\(stray.name.goQuoted) is outside the node_pool block; move or remove it")
    }
    var pool: RequestBody<NodePoolField> = [.name: .string(name)]
    for member in block.members {
      switch member.name {
      case "description": pool[.description] = member.value
      case "node_identity_ttl": pool[.nodeIdentityTTL] = member.value
      case "meta": pool[.meta] = member.value.array?.first ?? member.value
      default: throw SpecificationFile.Failure(text: "\(member.name.goQuoted) is not supported in a node pool")
      }
    }
    return pool
  }

  private static func delete(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node-pool>") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error deleting node pool") {
      try client.delete("/v1/node/pool/\(call.arguments[0].percentEncoded())", [])
      call.console.print("Successfully deleted node pool \"\(call.arguments[0])\"!")
      return 0
    }
  }
}
