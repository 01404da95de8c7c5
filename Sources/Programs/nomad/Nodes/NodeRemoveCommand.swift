import Base
import Flags
import HTTP

/// `nomad node remove`: brings the volumes of a lost host back elsewhere, and has the cluster forget it. The host goes
/// last, so the command can be repeated after an interruption.
enum NodeRemoveCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["node", "remove"], synopsis: "Declare a host gone, and restore its volumes elsewhere",
      usage: "[options] <node>",
      help: "Switch the host off first. Each of its volumes goes on from its mirror or its last backup, whichever\n"
        + "is newer. Then the cluster forgets the host, as a server too, and stops warning about it. It needs a\n"
        + "management token. Ends with 2 if a migration has yet to run again.\n\nNot in HashiCorp's Nomad CLI.",
      options: [
        Option(.node, .string, "<node>", "Restore backups to this host. Default: the one with the fewest volumes"),
        Option(.dryRun, help: "Only say what would happen."), Option(.yes, help: "Do not ask."),
        Option(.force, help: "Go on although a machine answers at the host's address."),
      ]
    ) { call in
      guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node>") }
      guard let client = call.client() else { return 1 }
      return call.attempt("Error removing the host") { try run(VolumeChanges(client: client, call: call)) }
    }
  }

  private static func run(_ changes: VolumeChanges) throws -> Int32 {
    let (client, call) = (changes.client, changes.call)
    // The volumes that a lesser token cannot see would be left behind.
    guard !ImpactWarnings(client, call).hasLimitedToken() else { throw ClientError(text: "use a management token") }
    let nodes = try client.list("/v1/nodes", of: NodeView.self)
    let host = try lostHost(call.arguments[0], among: nodes)
    guard let target = NodeLookup.fullID(call.flags.string(.node), client, call) else { return 1 }
    let plan = try LostHostPlan(
      of: host, among: nodes, target: nodes.first { $0.id == target }, changes.list(in: "*"), at: call.system.now())
    call.console.print("Remove \(host.name):".withoutControls())
    for line in plan.sentences.isEmpty ? ["It has no volumes."] : plan.sentences {
      call.console.print("  " + line.withoutControls())
    }
    if call.flags.bool(.dryRun) { return 0 }
    guard plan.steps.isEmpty || call.confirm("Is \(host.name.withoutControls()) switched off for good?") else {
      return 1
    }
    var code: Int32 = 0
    for step in plan.steps {
      switch step {
      case .takeMirror(let volumes, let node): try changes.move(volumes, to: node.id, isForced: true)
      case .restore(let restore, let node): code = max(code, try VolumeRestore.run(restore, to: node.id, changes))
      case .giveUp(let history):
        let volume = history.volume
        try changes.client(in: volume.namespace).delete(VolumeKind.host.path(volume.id), [("force", "true")])
      }
    }
    let servers = try client.get("/v1/operator/raft/configuration", as: RaftConfigurationView.self).servers
    let isReplaced = nodes.contains { $0.status != "down" && $0.address == host.address }
    for server in servers where !isReplaced && SocketAddress(server.address)?.host == IPAddress(host.address) {
      code = max(code, RemoveCommand.remove(named: server.id, client, call))
    }
    try client.put("/v1/node/\(host.id)/purge")
    call.console.print("\(host.name) is removed.".withoutControls())
    return code
  }

  /// A successor may have the lost host's name, so only those that are down count.
  private static func lostHost(_ word: String, among nodes: [NodeView]) throws(ClientError) -> NodeView {
    var found = nodes.filter { $0.name == word }
    if found.isEmpty { found = nodes.filter { Identifier(word).identifies($0.id) } }
    let lost = found.filter { $0.status == "down" || $0.status == "disconnected" }
    if lost.count == 1 { return lost[0] }
    guard let first = found.first else {
      throw ClientError(text: "no host matches \(word.goQuoted); 'nomad node status' lists them")
    }
    guard lost.isEmpty else { throw ClientError(text: "name one of \(lost.map(\.id).joined(separator: ", "))") }
    throw ClientError(
      text: "\(first.name) is \(first.status). To retire it, run 'nomad node drain -enable -move-volumes HOST' and "
        + "switch it off. A lost host counts as down within a minute")
  }
}
