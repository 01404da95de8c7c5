import Base
import HTTP

/// Finds a node by its name or an ID prefix.
enum NodeLookup {
  enum Outcome {
    case found(String)
    /// The lookup failed, and the error has been printed.
    case failed
  }

  /// Drops the last digit of an ID prefix with an odd number of digits, because the API matches whole bytes.
  static func evenLengthPrefix(_ prefix: String) -> String {
    let digits = prefix.filter { $0 != "-" }.count
    return digits % 2 == 0 ? prefix : String(prefix.dropLast())
  }

  /// The nodes that have this name, or else those whose IDs begin with it.
  static func matches(_ argument: String, _ client: APIClient) throws(ClientError) -> [NodeView] {
    try Identifier(argument).matches(
      byPrefix: { () throws(ClientError) in
        try client.list("/v1/nodes", [("prefix", evenLengthPrefix(argument))], of: NodeView.self)
      },
      byName: { () throws(ClientError) in try named(argument, client) })
  }

  static func named(_ name: String, _ client: APIClient) throws(ClientError) -> [NodeView] {
    try client.list("/v1/nodes", [Identifier(name).nameFilter], of: NodeView.self)
  }

  /// Finds the one node that `argument` names, or whose ID begins with it. `noun` is `prefix` or `prefix or id`,
  /// depending on the command; `length` is the number of ID characters to show. With `prefersReady`, a name means
  /// its only ready node, because a rebuilt host shares its name with its former node.
  static func find(
    _ argument: String, noun: String = "prefix or id", length: Int = 36, failure: String = "Error querying node",
    prefersReady: Bool = false, _ client: APIClient, _ call: Invocation
  ) -> Outcome {
    let nodes: [NodeView]
    do throws(ClientError) {
      // Only Nomad's own commands must answer an unknown name with its complaint about an invalid ID.
      nodes = try prefersReady && !Identifier(argument).mayBeID ? named(argument, client) : matches(argument, client)
    } catch {
      call.console.error("\(failure): \(error.text)")
      return .failed
    }
    let ready = nodes.filter { $0.status == "ready" }
    if prefersReady, ready.count == 1, nodes.allSatisfy({ $0.name == argument }) { return .found(ready[0].id) }
    switch nodes.count {
    case 0 where argument.count == 1: call.console.error("Identifier must contain at least two characters.")
    case 0 where Identifier(argument).mayBeID:
      call.console.error("No node(s) with \(noun) \"\(argument)\" found")
    case 0: call.console.error("No node(s) with name or \(noun) \"\(argument)\" found")
    case 1: return .found(nodes[0].id)
    default:
      let isName = nodes.contains { $0.name == argument }
      call.console.error(
        (isName ? "\"\(argument)\" matched multiple nodes; use the ID of one" : "Prefix matched multiple nodes")
          + "\n\n" + table(rows(nodes.newestFirst, idLength: length, verbose: false)))
    }
    return .failed
  }

  /// Resolves a node name or ID prefix for an API parameter that needs the full ID; empty for an empty argument. A full
  /// ID is not looked up, because that would need `node:read`. Returns `nil` after printing an error.
  static func fullID(_ argument: String, prefersReady: Bool = true, _ client: APIClient, _ call: Invocation) -> String?
  {
    let uuidLength = 36
    if argument.isEmpty || (argument.count == uuidLength && Identifier(argument).mayBeID) { return argument }
    guard case .found(let id) = find(argument, prefersReady: prefersReady, client, call) else { return nil }
    return id
  }

  /// Returns the rows of a node list, header first.
  static func rows(_ nodes: [NodeView], idLength: Int, verbose: Bool) -> [[String]] {
    let header =
      verbose
      ? ["ID", "DC", "Name", "Class", "Address", "Version", "Drain", "Eligibility", "Status"]
      : ["ID", "DC", "Name", "Class", "Drain", "Eligibility", "Status"]
    return [header]
      + nodes.map { node in
        [String(node.id.prefix(idLength)), node.datacenter, node.name, node.nodeClass]
          + (verbose ? [node.address, node.version] : [])
          + ["\(node.drain)", node.schedulingEligibility, node.status]
      }
  }

  /// Finds the agent's own node ID; prints an error if it has none.
  static func local(_ client: APIClient, _ call: Invocation, failure: String) -> Outcome {
    do throws(ClientError) {
      let answer = try client.get("/v1/agent/self", as: AgentView.self)
      if let id = answer.stats.client?.nodeID, !id.isEmpty { return .found(id) }
      call.console.error("Nomad not running in client mode")
    } catch {
      call.console.error("\(failure): \(error.text)")
    }
    return .failed
  }
}
