import Flags
import HTTP

/// `nomad volume status`.
struct VolumeStatusCommand {
  let client: APIClient
  let call: Invocation

  static func make() -> Subcommand {
    Subcommand(
      words: ["volume", "status"], synopsis: "Display status information about a volume", usage: "[options] [<id>]",
      help: "Lists dynamic host volumes and CSI volumes, or shows one.\n"
        + "'nomad node status' shows the host volumes configured on a client.",
      options: [
        Option(.type, .string, "<type>", "host or csi. Default: both"),
        Option(.node, .string, "<node>", "Only the host volumes of the node with this name or ID."),
        Option(.nodePool, .string, "<name>", "Only the host volumes in this node pool."),
        Option(.short, help: "Leave out a volume's capabilities and allocations."), JobCommands.json,
        JobCommands.verbose,
      ]
    ) { call in
      guard call.arguments.count <= 1 else { return call.misuse("This command takes either no arguments or one: <id>") }
      let type = call.flags.string(.type)
      let kinds = VolumeKind.allCases.filter { type.isEmpty || $0.rawValue == type }
      guard !kinds.isEmpty else { return call.fail("No such volume type \(type.goQuoted)") }
      guard let client = call.client() else { return 1 }
      let command = VolumeStatusCommand(client: client, call: call)
      return call.arguments.first.map { command.show($0, among: kinds) } ?? command.list(kinds)
    }
  }

  private func list(_ kinds: [VolumeKind]) -> Int32 {
    guard let node = NodeLookup.wholeID(call.flags.string(.node), client, call) else { return 1 }
    var code: Int32 = 0
    for kind in kinds {
      if !call.wantsData {
        let title = kind == .host ? "Dynamic Host Volumes" : "Container Storage Interface"
        call.console.print((kind == kinds.first ? "" : "\n") + call.console.styled(title, .bold))
      }
      do throws(ClientError) {
        let place: [Parameter] = [("node_id", node), ("node_pool", call.flags.string(.nodePool))]
        let volumes = try kind.list(client, place.filter { kind == .host && !$0.1.isEmpty })
        if volumes.isEmpty {
          call.console.error(kind == .host ? "No dynamic host volumes" : "No CSI volumes")
        } else if call.wantsData {
          code = max(code, call.printData(.array(volumes)))
        } else {
          call.console.print(table(kind.rows(volumes, call)))
        }
      } catch {
        code = call.fail("Error querying \(kind.adjective) volumes: \(error.text)")
      }
    }
    return code
  }

  private func show(_ prefix: String, among kinds: [VolumeKind]) -> Int32 {
    var failures: [String] = []
    for kind in kinds {
      do throws(ClientError) {
        guard let (id, client) = try kind.find(prefix, client, call) else { return 1 }
        let volume = try client.get(kind.path(id))
        if call.wantsData { return call.printData(volume) }
        print(volume, kind)
        return 0
      } catch {
        failures.append("Error listing \(kind.adjective) volumes: \(error.text)")
      }
    }
    return call.fail(failures.joined(separator: "\n"))
  }

  private func print(_ volume: JSONValue, _ kind: VolumeKind) {
    var pairs = kind.columns.map { ($0, volume.text($0.filter { $0 != " " })) }
    if kind == .host {
      pairs.insert(("Capacity", binarySize(volume["CapacityBytes"]?.unsigned ?? 0)), at: pairs.count - 1)
      pairs.append(("Host Path", volume.text("HostPath")))
    }
    call.console.print(keyValues(pairs))
    if call.flags.bool(.short) { return }
    let modes = volume.rows("RequestedCapabilities").map { [$0.text("AccessMode"), $0.text("AttachmentMode")] }
    call.console.section("Capabilities", table([["Access Mode", "Attachment Mode"]] + modes))
    let allocations = volume.rows("Allocations")
    let isVerbose = call.flags.bool(.verbose)
    call.console.section("Allocations", allocationTable(allocations, isVerbose: isVerbose, now: call.system.now()))
  }
}

enum VolumeKind: String, CaseIterable {
  case host, csi

  var adjective: String { self == .host ? "host" : "CSI" }

  /// Without their spaces, these are the names of the fields.
  fileprivate var columns: [String] {
    let own = self == .host ? ["Node ID", "Node Pool", "State"] : ["Schedulable", "Access Mode"]
    return ["ID", "Name", "Namespace", "Plugin ID"] + own
  }

  func path(_ id: String) -> String { "/v1/volume/\(rawValue)/\(id.percentEncoded())" }

  func list(_ client: APIClient, _ query: [Parameter] = []) throws(ClientError) -> [JSONValue] {
    let volumes = try client.get("/v1/volumes", query + [("type", rawValue)]).array ?? []
    return volumes.sorted { $0.text("ID") < $1.text("ID") }
  }

  /// The full ID for a prefix or a name, and a client for its namespace.
  /// `nil` after printing an error if several match.
  func find(_ prefix: String, _ client: APIClient, _ call: Invocation) throws(ClientError) -> (String, APIClient)? {
    var found = try list(client, [("prefix", prefix)])
    // The servers also compare the prefix with names. A whole name is not the beginning of a longer one.
    let isName = found.contains { $0.text("Name") == prefix }
    if isName { found.removeAll { $0.text("Name") != prefix && !$0.text("ID").hasPrefix(prefix) } }
    guard let first = found.first else {
      throw ClientError(text: "no volumes with prefix or ID \(prefix.goQuoted) found")
    }
    guard found.count == 1 || (first.text("ID") == prefix && found[1].text("ID") != prefix) else {
      call.console.error("Prefix matched multiple \(adjective) volumes\n\n" + table(rows(found, call)))
      return nil
    }
    var client = client
    if client.namespace == "*" { client.namespace = first.text("Namespace") }
    return (first.text("ID"), client)
  }

  fileprivate func rows(_ volumes: [JSONValue], _ call: Invocation) -> [[String]] {
    let id = IDLength(isVerbose: call.flags.bool(.verbose))
    let fields = columns.map { $0.filter { $0 != " " } }
    let shortened = self == .host ? ["ID", "NodeID"] : []
    return [columns] + volumes.map { one in fields.map { shortened.contains($0) ? id(one.text($0)) : one.text($0) } }
  }
}
