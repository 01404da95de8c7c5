import Flags
import HTTP

/// `nomad volume status`.
struct VolumeStatusCommand {
  let client: APIClient
  let call: Invocation

  static func make() -> Subcommand {
    Subcommand(
      words: ["volume", "status"], synopsis: "List volumes, or show one and who uses it", usage: "[options] [<id>]",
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
      guard call.arguments.count <= 1 else {
        return call.failWithUsage("Give at most one ID")
      }
      let type = call.flags.string(.type)
      let kinds = VolumeKind.allCases.filter { type.isEmpty || $0.rawValue == type }
      guard !kinds.isEmpty else { return call.fail("No such volume type \(type.goQuoted)") }
      guard let client = call.client() else { return 1 }
      let command = VolumeStatusCommand(client: client, call: call)
      return call.arguments.first.map { command.show($0, among: kinds) } ?? command.list(kinds)
    }
  }

  private func list(_ kinds: [VolumeKind]) -> Int32 {
    guard let node = NodeLookup.fullID(call.flags.string(.node), prefersReady: false, client, call) else { return 1 }
    var code: Int32 = 0
    for kind in kinds {
      if !call.wantsJSONOrTemplate {
        let title = kind == .host ? "Dynamic Host Volumes" : "Container Storage Interface"
        call.console.print((kind == kinds.first ? "" : "\n") + call.console.styled(title, .bold))
      }
      do throws(ClientError) {
        let nodeFilters: [Parameter] = [("node_id", node), ("node_pool", call.flags.string(.nodePool))]
        let volumes = try kind.list(client, nodeFilters.filter { kind == .host && !$0.1.isEmpty })
        if volumes.isEmpty {
          call.console.error(kind == .host ? "No dynamic host volumes" : "No CSI volumes")
        } else if call.wantsJSONOrTemplate {
          code = max(code, call.printJSONOrTemplate(volumes.json))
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
        let volume = try client.get(kind.path(id), as: VolumeView.self)
        if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(volume) }
        print(volume, kind)
        return 0
      } catch {
        failures.append("Error listing \(kind.adjective) volumes: \(error.text)")
      }
    }
    return call.fail(failures.joined(separator: "\n"))
  }

  private func print(_ volume: VolumeView, _ kind: VolumeKind) {
    var pairs = kind == .csi ? CSICommands.facts(of: volume) : Array(zip(kind.columns, kind.cells(of: volume)))
    if kind == .host {
      pairs.insert(("Capacity", binarySize(volume.capacityBytes)), at: pairs.count - 1)
      pairs.append(("Host Path", volume.hostPath))
      if let text: String = volume.mirrorText { pairs.append(("Mirror", text)) }
    }
    call.console.print(keyValues(pairs))
    if volume.pluginID == "mkdir", volume.capacityBytes == 0, volume.requestedCapacityMaxBytes > 0 {
      call.console.error("Hint: capacity_max is not enforced, because this volume was made as a plain folder.")
    }
    if call.flags.bool(.short) { return }
    let places = volume.topologies.enumerated().map { [($0 < 10 ? "0" : "") + "\($0)", $1.text] }.filter { $0[1] != "" }
    if !places.isEmpty { call.console.section("Topologies", table([["Topology", "Segments"]] + places)) }
    let modes = volume.requestedCapabilities.map { [$0.accessMode, $0.attachmentMode] }
    call.console.section("Capabilities", table([["Access Mode", "Attachment Mode"]] + modes))
    let allocations = volume.allocations
    let isVerbose = call.flags.bool(.verbose)
    call.console.section("Allocations", allocationTable(allocations, isVerbose: isVerbose, now: call.system.now()))
  }
}

enum VolumeKind: String, CaseIterable {
  case host, csi

  var adjective: String { self == .host ? "host" : "CSI" }

  /// The headings of `cells(of:)`.
  fileprivate var columns: [String] {
    let own = self == .host ? ["Node ID", "Node Pool", "State"] : ["Schedulable", "Access Mode"]
    return ["ID", "Name", "Namespace", "Plugin ID"] + own
  }

  fileprivate func cells(of volume: VolumeView, id: (String) -> String = { $0 }) -> [String] {
    let shared = [volume.name, volume.namespace, volume.pluginID]
    switch self {
    case .host: return [id(volume.id)] + shared + [id(volume.nodeID), volume.nodePool, volume.state]
    case .csi: return [volume.id] + shared + [volume.schedulable, volume.accessMode]
    }
  }

  func path(_ id: String) -> String { "/v1/volume/\(rawValue)/\(id.percentEncoded())" }

  func list(_ client: APIClient, _ query: [Parameter] = []) throws(ClientError) -> [VolumeView] {
    let volumes = try client.list("/v1/volumes", query + [("type", rawValue)], of: VolumeView.self)
    return volumes.sorted { $0.id < $1.id }
  }

  /// The full ID for a prefix or a name, and a client for its namespace.
  /// `nil` after printing an error if several match. With `isExact`, only a name or a full or short ID will do.
  func find(
    _ prefix: String, isExact: Bool = false, _ client: APIClient, _ call: Invocation
  ) throws(ClientError) -> (String, APIClient)? {
    var found = try list(client, [("prefix", prefix)])
    // The servers also match the prefix against names. An exact name wins over all but full and short IDs.
    let exact = found.filter { $0.name == prefix || Identifier(prefix).identifies($0.id) }
    if !exact.isEmpty {
      found = exact
    } else if isExact, !found.isEmpty {
      throw ClientError(text: "\(prefix.goQuoted) is only a prefix; use a name or ID from 'nomad volume status'")
    }
    guard let first = found.first else {
      throw ClientError(text: "no volumes with prefix or ID \(prefix.goQuoted) found")
    }
    // The list is sorted by ID, so an exact ID comes first. It wins unless another namespace has the same ID.
    guard found.count == 1 || (first.id == prefix && found[1].id != prefix) else {
      call.console.error("Prefix matched multiple \(adjective) volumes\n\n" + table(rows(found, call)))
      return nil
    }
    var client = client
    if client.namespace == "*" { client.namespace = first.namespace }
    return (first.id, client)
  }

  fileprivate func rows(_ volumes: [VolumeView], _ call: Invocation) -> [[String]] {
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    return [columns] + volumes.map { volume in cells(of: volume) { id($0) } }
  }
}
