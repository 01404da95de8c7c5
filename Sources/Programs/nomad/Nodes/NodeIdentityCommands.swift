import Base
import Flags
import HTTP

/// `nomad node identity get|renew` and `nomad node intro create`.
enum NodeIdentityCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["node", "identity", "get"], synopsis: "Show what a node's identity says about it",
        usage: "[options] <node_id>",
        help: "Shows the claims of a node's identity.", options: [JobCommands.json], run: show),
      Subcommand(
        words: ["node", "identity", "renew"], synopsis: "Make a node get a fresh identity",
        usage: "[options] <node_id>",
        help: "Has a node ask for a new identity. A nomadd client also replaces the node's secret.", options: [],
        run: renew),
      Subcommand(
        words: ["node", "intro", "create"], synopsis: "Issue a token with which a node can register",
        usage: "[options]",
        help: "Creates a token with which new nodes may register until it expires.",
        options: [
          Option(.nodeName, .string, "<name>", "Admit only nodes of this name."),
          Option(.nodePool, .string, "<name>", "The node pool that new nodes must join. Default: default"),
          Option(
            .ttl, .string, "<duration>", "How long the token is valid. Default: the servers' default_identity_ttl."),
          JobCommands.json,
        ], run: createIntroductionToken),
    ]
  }

  /// Runs `body` with the ID of the node that the only argument names.
  private static func withNode(
    _ call: inout Invocation, failure: String, _ body: (APIClient, String, Invocation) throws(ClientError) -> Int32
  ) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node_id>") }
    guard let client = call.client(),
      case .found(let id) = NodeLookup.find(
        call.arguments[0], failure: "Error querying node", client, call)
    else { return 1 }
    return call.attempt(failure) { try body(client, id, call) }
  }

  private static func show(_ call: inout Invocation) -> Int32 {
    withNode(&call, failure: "Error requesting node identity") { (client, id, call) throws(ClientError) in
      let claims = try client.get("/v1/client/identity", [("node_id", id)], as: NodeIdentityView.self).claims
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(claims) }
      let rows = (claims.object?.members ?? []).map { claim in
        // Numeric claims, such as `exp` and `iat`, are seconds since 1970.
        let time = claim.value.number.flatMap { Int64(exactly: $0) }.map {
          CalendarTime(clamping: $0).text + "Z"
        }
        return [claim.name, time ?? claim.value.string ?? claim.value.text()]
      }
      // The standard claims come first.
      let sorted = rows.sorted {
        ($0[0].hasPrefix("nomad_") ? 1 : 0, $0[0]) < ($1[0].hasPrefix("nomad_") ? 1 : 0, $1[0])
      }
      call.console.print(table([["Claim Key", "Claim Value"]] + sorted))
      return 0
    }
  }

  private static func renew(_ call: inout Invocation) -> Int32 {
    withNode(&call, failure: "Error requesting node identity renewal") { (client, id, _) throws(ClientError) in
      _ = try client.send("PUT", "/v1/client/identity/renew", [("node_id", id)], body: [])
      return 0
    }
  }

  private static func createIntroductionToken(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    let lifetime = call.flags.string(.ttl)
    guard lifetime.isEmpty || GoDuration.parse(lifetime) != nil else {
      return call.fail("Error parsing TTL: time: invalid duration \(lifetime.quoted)")
    }
    guard let client = call.client() else { return 1 }
    let body: RequestBody<IntroductionTokenField> = [
      .nodeName: .string(call.flags.string(.nodeName)), .nodePool: .string(call.flags.string(.nodePool)),
      .ttl: .string(lifetime),
    ]
    return call.attempt("Error generating introduction token") {
      try call.refuseEmpty(.nodeName, .nodePool, .ttl)
      let answer = try client.json(client.put("/v1/acl/identity/client-introduction-token", [], body)).as(
        IntroductionTokenView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(answer) }
      call.console.print("Successfully generated client introduction token:\n\n\(answer.jwt)")
      return 0
    }
  }
}
