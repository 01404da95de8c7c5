import Base
import Flags
import HTTP

/// `nomad plugin status`, and the parts of `nomad volume` that are only for CSI.
enum CSICommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["volume", "deregister"], synopsis: "Forget a CSI volume", usage: "[options] <id>",
        help: "Removes a CSI volume from the cluster, unless an allocation uses it. Its data stays.",
        options: [Option(.force, help: "Also drop the claims of allocations that have ended, without detaching.")],
        run: deregister),
      Subcommand(
        words: ["volume", "detach"], synopsis: "Take a CSI volume from a node", usage: "[options] <vol id> <node>",
        help: "Frees a volume that a lost node holds, so that another can mount it.\n"
          + "Make sure that the host is off: a task that still writes there can destroy the data.", options: [],
        run: detach),
      Subcommand(
        words: ["plugin", "status"], synopsis: "List CSI plugins, or show how one is doing", usage: "[options] [<id>]",
        help: "Lists CSI plugins, or shows one.",
        options: [
          Option(.type, .choice(["csi"]), "<type>", default: "csi", "There is only csi."),
          Option(.short, help: "Leave out the allocations."), JobCommands.json, JobCommands.verbose,
        ], run: pluginStatus),
    ]
  }

  /// Runs `volume create` if `isNew` is set, and `volume register` otherwise.
  static func submit(_ file: CSIVolumeFile, isNew: Bool, _ call: Invocation) -> Int32 {
    if call.flags.isGiven(.id) || (isNew && call.flags.isGiven(.beside)) {
      return call.fail("-id and -beside are only for host volumes")
    }
    guard let client = call.client() else { return 1 }
    for warning in file.warnings { call.console.error("Warning: \(warning)") }
    return call.attempt("Error \(isNew ? "creating" : "registering") volume") {
      let id = VolumeView(json: file.volume).id
      let body = RequestBody<VolumeRequestField>([.volumes: .array([file.volume])])
      let response = try client.send("PUT", VolumeKind.csi.path(id) + (isNew ? "/create" : ""), body: body.bytes)
      let made = isNew ? try client.json(response).as(VolumeReplyView.self).volumes.first : nil
      call.console.print(
        made.map { "Created external volume \($0.externalID) with ID \(id)" } ?? "Volume \(id.goQuoted) registered")
      return 0
    }
  }

  private static func deregister(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <id>") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error deregistering volume") {
      guard let (id, client) = try VolumeKind.csi.find(call.arguments[0], client, call) else { return 1 }
      try client.delete(VolumeKind.csi.path(id), [("force", "\(call.flags.bool(.force))")])
      call.console.print("Successfully deregistered volume \(id.goQuoted)!")
      return 0
    }
  }

  private static func detach(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 2 else {
      return call.failWithUsage("This command takes two arguments: <vol id> <node>")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error detaching volume") {
      // A whole ID is not looked up, because the node may have been removed.
      let named = call.arguments[1]
      guard let (id, client) = try VolumeKind.csi.find(call.arguments[0], client, call),
        let node = VolumeCommands.isUUID(named) ? named : NodeLookup.fullID(named, prefersReady: false, client, call)
      else { return 1 }
      try client.delete(VolumeKind.csi.path(id) + "/detach", [("node", node)])
      call.console.print("Node \(node.prefix(8)) no longer holds volume \(id.goQuoted)")
      return 0
    }
  }

  private static func pluginStatus(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Name at most one plugin")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying CSI plugins") {
      let prefix = call.arguments.first ?? ""
      let all = try client.list("/v1/plugins", [("type", "csi")], of: PluginView.self).filter {
        $0.id.hasPrefix(prefix)
      }
      let rows = all.map { [$0.id, $0.provider] + $0.counts.map { "\($0.healthy)/\($0.expected)" } }
      let list = table([["ID", "Provider", "Controllers Healthy/Expected", "Nodes Healthy/Expected"]] + rows)
      if prefix.isEmpty {
        if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(all.json) }
        call.console.print(call.console.styled("Container Storage Interface", .bold))
        call.console.print(all.isEmpty ? "No CSI plugins" : list)
        return 0
      }
      guard let id = all.first(where: { all.count == 1 || $0.id == prefix })?.id else {
        return call.fail(
          all.isEmpty
            ? "No plugins with prefix or ID \(prefix.goQuoted) found" : "Prefix matched multiple plugins\n\n" + list)
      }
      let plugin = try client.get("/v1/plugin/csi/\(id.percentEncoded())", as: PluginView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(plugin) }
      call.console.print(
        keyValues([("ID", id), ("Provider", plugin.provider), ("Version", plugin.version)] + health(of: plugin)))
      if call.flags.bool(.short) { return 0 }
      let isVerbose = call.flags.bool(.verbose)
      let instances = plugin.instances.filter { isVerbose || !$0.value.isHealthy }.map {
        [String($0.name.prefix(8)), $0.value.topology.text, $0.value.healthDescription]
      }
      if !instances.isEmpty {
        call.console.section("Instances", table([["Node ID", "Topology", "Health"]] + instances))
      }
      call.console.section(
        "Allocations", allocationTable(plugin.allocations, isVerbose: isVerbose, now: call.system.now()))
      return 0
    }
  }

  private static func health(of plugin: PluginView) -> [(String, String)] {
    plugin.counts.flatMap { [("\($0.kind) Healthy", "\($0.healthy)"), ("\($0.kind) Expected", "\($0.expected)")] }
  }

  /// The first section of `volume status`.
  static func facts(of volume: VolumeView) -> [(String, String)] {
    let plugin = PluginView(json: volume.json)
    let options = [("fs_type", volume.fileSystem), ("flags", volume.mountFlags.joined(separator: ", "))]
    var pairs = [
      ("ID", volume.id), ("Name", volume.name), ("Namespace", volume.namespace), ("External ID", volume.externalID),
      ("Plugin ID", volume.pluginID), ("Provider", plugin.provider), ("Version", volume.providerVersion),
      ("Capacity", binarySize(volume.capacityBytes)), ("Schedulable", volume.schedulable),
    ]
    pairs += health(of: plugin) + [("Access Mode", volume.accessMode), ("Attachment Mode", volume.attachmentMode)]
    return pairs + [("Mount Options", options.filter { !$1.isEmpty }.map { "\($0): \($1)" }.joined(separator: " "))]
  }
}
