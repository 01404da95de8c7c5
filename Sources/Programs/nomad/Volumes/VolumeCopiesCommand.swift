import Base
import Flags
import HTTP
import Workload

/// A former copy, with the node that has it.
struct HeldCopy {
  let node: NodeView
  let copy: FormerCopy

  static func all(_ client: APIClient) throws(ClientError) -> [HeldCopy] {
    var found: [HeldCopy] = []
    for node in try client.list("/v1/nodes", of: NodeView.self) { found += try all(on: node.id, client) }
    return found
  }

  static func all(on id: String, _ client: APIClient) throws(ClientError) -> [HeldCopy] {
    let node = try client.get("/v1/node/\(id.percentEncoded())", as: NodeView.self)
    return FormerCopy.all(in: node.attributes[FormerCopy.attribute]?.string).map { HeldCopy(node: node, copy: $0) }
  }

  /// Those of these volumes, for a question before they are deleted. A token may be allowed to delete volumes, and not
  /// to read nodes.
  static func phrases(ofVolumes ids: [String], _ client: APIClient) throws(ClientError) -> [String] {
    do {
      return try ids.isEmpty
        ? []
        : all(client).filter { ids.contains($0.copy.volumeID) }
          .map { "the former copy \($0.copy.name) on \($0.node.name)" }
    } catch {
      guard error.isPermissionDenied else { throw error }
      return ["any former copies"]
    }
  }

  var why: String {
    switch copy.reason {
    case .deleted:
      "deleted"
        + (copy.expiry.map { "; erased on " + Timestamp(nanoseconds: $0.unixNanoseconds).text.prefix(10) } ?? "")
    case .replaced: "replaced by a restore or a move"
    case .left: "its volume went to another host"
    case .incomplete: "a mirror's copy that was not complete"
    case nil: ""
    }
  }
}

/// `nomad volume copies`.
enum VolumeCopiesCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["volume", "copies"], synopsis: "List or erase what deletions, moves and restores have set aside",
      usage: "[options] [<volume or copy>]",
      help: "Lists the former copies of all host volumes, or of one.\n"
        + "'nomad volume restore COPY' makes one a volume again. Not in HashiCorp's Nomad CLI.",
      options: [
        Option(.delete, help: "Erase the listed copies. The volumes stay. Needs node:write."),
        JobCommands.json,
        Option(.yes, help: "Do not ask for confirmation."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else { return call.failWithUsage("This command takes at most one argument") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error handling the copies") {
      // A token may be allowed to delete copies, and not to read the volumes' records.
      let histories = (try? VolumeChanges(client: client, call: call).list(in: "*").volumes) ?? []
      let name = { (copy: FormerCopy) in histories.first { $0.volume.id == copy.volumeID }?.volume.name ?? copy.volumeID
      }
      let found = try HeldCopy.all(client).filter {
        call.arguments.allSatisfy([$0.copy.name, $0.copy.volumeID, name($0.copy)].contains)
      }
      if call.wantsJSONOrTemplate {
        guard !call.flags.bool(.delete) else { return call.failWithUsage("-json only lists; leave out -delete") }
        return call.printJSONOrTemplate(.array(found.map { json(of: $0, volume: name($0.copy)) }))
      }
      guard !found.isEmpty else {
        call.console.print("No former copies")
        return 0
      }
      let rows: [[String]] = found.map { one in
        let age: String? = one.copy.since.map { Timestamp(nanoseconds: $0.unixNanoseconds).age(at: call.system.now()) }
        let size: String? = one.copy.bytes.map { binarySize(UInt64($0)) }
        return [name(one.copy), one.node.name, one.copy.name, age ?? "", size ?? "", one.why]
      }
      call.console.print(table([["Volume", "Node", "Copy", "Set Aside", "Size", "Why"]] + rows))
      guard call.flags.bool(.delete) else { return 0 }
      let changed = histories.flatMap { $0.json.rows("AbandonedCopies") }
      let warnings = found.filter { one in
        changed.contains { $0.text("NodeID") == one.node.id && $0.text("Path").hasSuffix("/" + one.copy.name) }
      }.map { "\($0.copy.name) on \($0.node.name) has writes that its volume lacks, and that are nowhere else." }
      guard ImpactWarnings(client, call).confirm({ _ in warnings + ["The data of these copies is deleted."] }) else {
        return 1
      }
      return found.map { one in call.attempt("Error deleting on \(one.node.name)") { try delete(one, client, call) } }
        .max() ?? 0
    }
  }

  private static func json(of one: HeldCopy, volume: String) -> JSONValue {
    func time(_ time: WallTime?) -> JSONValue { time.map { .integer($0.unixNanoseconds) } ?? .null }
    return [
      "Volume": .string(volume), "NodeName": .string(one.node.name), "Copy": .string(one.copy.name),
      "Reason": .string(one.copy.reason?.rawValue ?? ""), "Since": time(one.copy.since),
      "Expires": time(one.copy.expiry),
      "Bytes": one.copy.bytes.map(JSONValue.integer) ?? .null,
    ]
  }

  /// The node answers at once, and stops listing the copy when that is gone.
  private static func delete(_ found: HeldCopy, _ client: APIClient, _ call: Invocation) throws(ClientError) -> Int32 {
    try client.delete("/v1/client/former-copy", [("name", found.copy.name), ("node_id", found.node.id)])
    for _ in 0..<300 {
      call.system.pause(1000)
      if try HeldCopy.all(on: found.node.id, client).contains(where: { $0.copy.name == found.copy.name }) { continue }
      call.console.print("Deleted \(found.copy.name) on \(found.node.name)")
      return 0
    }
    throw ClientError(text: "\(found.copy.name) is still there after five minutes; look at it on that host")
  }
}
