import Base
import Flags
import HTTP
import Workload

/// `nomad volume copies`.
enum VolumeCopiesCommand {
  private typealias Found = (node: NodeView, copy: FormerCopy)

  static func make() -> Subcommand {
    Subcommand(
      words: ["volume", "copies"], synopsis: "List or delete the copies that moves and restores have set aside",
      usage: "[options] [<volume or copy>]",
      help: "Lists the former copies of all host volumes, or of one. Not in HashiCorp's Nomad CLI.",
      options: [
        Option(.delete, help: "Delete the listed copies. The volumes stay. Needs node:write."),
        JobCommands.json,
        Option(.yes, help: "Do not ask for confirmation."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else { return call.failWithUsage("This command takes at most one argument") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error handling the copies") {
      let volumes = try VolumeKind.host.list(client)
      let name = { (copy: FormerCopy) in volumes.first { $0.id == copy.volumeID }?.name ?? copy.volumeID }
      let found = try client.list("/v1/nodes", of: NodeView.self).flatMap { try copies(on: $0.id, client) }
        .filter { _, copy in call.arguments.allSatisfy([copy.name, copy.volumeID, name(copy)].contains) }
      if call.wantsJSONOrTemplate {
        guard !call.flags.bool(.delete) else { return call.failWithUsage("-json only lists; leave out -delete") }
        let rows: [JSONValue] = found.map {
          ["Volume": .string(name($1)), "NodeName": .string($0.name), "Copy": .string($1.name)]
        }
        return call.printJSONOrTemplate(.array(rows))
      }
      guard !found.isEmpty else {
        call.console.print("No former copies")
        return 0
      }
      call.console.print(table([["Volume", "Node", "Copy"]] + found.map { [name($1), $0.name, $1.name] }))
      guard call.flags.bool(.delete) else { return 0 }
      // A token may be allowed to delete copies, and not to read the volumes' records.
      let histories = (try? VolumeChanges(client: client, call: call).list(in: "*").volumes) ?? []
      let changed = histories.flatMap { $0.json.rows("AbandonedCopies") }
      let warnings = found.filter { node, copy in
        changed.contains { $0.text("NodeID") == node.id && $0.text("Path").hasSuffix("/" + copy.name) }
      }.map { "\($1.name) on \($0.name) has writes that were made after a restore, and that are nowhere else." }
      guard ImpactWarnings(client, call).confirm({ _ in warnings + ["The data of these copies is deleted."] }) else {
        return 1
      }
      return found.map { one in call.attempt("Error deleting on \(one.node.name)") { try delete(one, client, call) } }
        .max() ?? 0
    }
  }

  private static func copies(on id: String, _ client: APIClient) throws(ClientError) -> [Found] {
    let node = try client.get("/v1/node/\(id.percentEncoded())", as: NodeView.self)
    return FormerCopy.all(in: node.attributes[FormerCopy.attribute]?.string).map { (node, $0) }
  }

  /// The node answers at once, and stops listing the copy when that is gone.
  private static func delete(_ found: Found, _ client: APIClient, _ call: Invocation) throws(ClientError) -> Int32 {
    try client.delete("/v1/client/former-copy", [("name", found.copy.name), ("node_id", found.node.id)])
    for _ in 0..<300 {
      call.system.pause(1000)
      if try copies(on: found.node.id, client).contains(where: { $0.copy == found.copy }) { continue }
      call.console.print("Deleted \(found.copy.name) on \(found.node.name)")
      return 0
    }
    throw ClientError(text: "\(found.copy.name) is still there after five minutes; look at it on that host")
  }
}
