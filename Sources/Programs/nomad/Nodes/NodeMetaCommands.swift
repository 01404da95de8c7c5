import Base
import Flags
import HTTP

/// `nomad node meta read|apply`.
enum NodeMetaCommands {
  static var read: Subcommand {
    Subcommand(
      words: ["node", "meta", "read"], synopsis: "Show a node's labels", usage: "[options]",
      help: "Shows a node's metadata: combined, dynamic and static.",
      options: [node, JobCommands.json],
      run: show)
  }

  static var apply: Subcommand {
    Subcommand(
      words: ["node", "meta", "apply"], synopsis: "Set or remove a node's labels while it runs",
      usage: "[options] <key>=<value>...",
      help: "Updates a node's dynamic metadata. Changes survive agent restarts.",
      options: [node, Option(.unset, .string, "<key>,...", "Remove these keys.")], run: change)
  }

  private static var node: Option { Option(.nodeID, .string, "<node>", "Target node. Default: the local node.") }

  /// The query parameter for the node that `-node-id` names. Prints an error and returns `nil` if the node is not
  /// found.
  private static func target(_ client: APIClient, _ call: Invocation) -> [Parameter]? {
    let prefix = call.flags.string(.nodeID)
    guard !prefix.isEmpty else { return [] }
    let outcome = NodeLookup.find(
      prefix, failure: "Error querying node", client, call)
    guard case .found(let id) = outcome else { return nil }
    return [("node_id", id)]
  }

  private static func show(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client(), let query = target(client, call) else { return 1 }
    return call.attempt("Error reading dynamic node metadata") {
      let answer = try client.get("/v1/client/metadata", query, as: NodeMetadataView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(answer) }
      for (title, meta) in [
        ("All Meta", answer.meta), ("\nDynamic Meta", answer.dynamicMeta), ("\nStatic Meta", answer.staticMeta),
      ] {
        call.console.print(title)
        call.console.print(keyValues(meta.map { ($0.name, $0.value.string ?? "<unset>") }))
      }
      return 0
    }
  }

  private static func change(_ call: inout Invocation) -> Int32 {
    var meta = JSONObject()
    for pair in call.arguments {
      let key = pair.prefix { $0 != "=" }
      meta[String(key)] = .string(String(pair[key.endIndex...].dropFirst()))
    }
    for key in call.flags.string(.unset).split(separator: ",") { meta[String(key)] = JSONValue.null }
    guard !meta.members.isEmpty else { return call.failWithUsage("Must specify -unset or at least 1 key=value pair") }
    guard let client = call.client(), let query = target(client, call) else { return 1 }
    return call.attempt("Error applying dynamic node metadata") {
      let body: RequestBody<NodeMetaField> = [.meta: .object(meta)]
      _ = try client.send("POST", "/v1/client/metadata", query, body: body.bytes)
      return 0
    }
  }
}
