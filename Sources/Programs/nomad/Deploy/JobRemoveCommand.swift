import Base
import Flags
import HTTP
import History
import Workload

/// `nomad job remove`. The record goes last, so that the command can be repeated until nothing is left.
enum JobRemoveCommand {
  private static let stopSecondsMax = 300

  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "remove"], synopsis: "Remove an application, and ask about its data", usage: "[options] <job>",
      help: "Stops and purges a job. Its volumes and secrets are deleted only if you answer the question "
        + "with the job's name. For a week, 'nomad volume restore' brings both back. "
        + "Volumes of other jobs stay. Not in HashiCorp's Nomad CLI.",
      options: [
        Option(.yes, help: "Do not ask, and delete the volumes and secrets too."),
        Option(.erase, help: "Erase the secrets, the volumes and their former copies at once."),
        Option(.undo, help: "Bring back only the secrets of an application that was removed within a week."),
      ]
    ) { call in
      guard call.arguments.count == 1, let name = call.arguments.first, !name.isEmpty else {
        return call.failWithUsage("This command takes one argument: <job>")
      }
      guard let client = call.client() else { return 1 }
      guard client.namespace != "*" else { return call.failWithUsage("Name one namespace with -namespace") }
      if call.flags.bool(.undo) {
        guard !call.flags.bool(.erase) else { return call.failWithUsage("Give -undo or -erase") }
        return call.attempt("Error bringing back \(name)") { try undo(name, client, call) }
      }
      return call.attempt("Error removing \(name)") { try remove(name, client, call) }
    }
  }

  private static func remove(_ name: String, _ client: APIClient, _ call: Invocation) throws -> Int32 {
    let path = "/v1/job/" + name.percentEncoded()
    let job = try client.getIfPresent(path, as: JobView.self)
    var record = try ApplicationRecord(of: name, client)
    let erases: Bool = call.flags.bool(.erase)
    guard job?.id == name || record.variable.exists else {
      if erases, call.confirm("Erase the secrets that an earlier removal of \(name) has left?"),
        try order(.erase, record.variable.path, of: name, client)
      {
        call.console.print("Erased its secrets. 'nomad volume copies' lists what is left of its volumes.")
        return 0
      }
      throw ClientError(text: "there is no such application; 'nomad status' lists the full names")
    }
    record.volumes = Set(record.volumes + (job?.hostVolumes ?? [])).sorted()
    let shared: Set<String> = try ApplicationRecord.volumes(ofOthersThan: name, client)
      .union(client.jobs(otherThan: name).flatMap(\.hostVolumes))
    let volumes = try VolumeKind.host.list(client).filter {
      record.volumes.contains($0.name) && !shared.contains($0.name) && !$0.belongs(toOtherThan: name)
    }
    let own = "nomad/jobs/" + name
    let variables = try client.list("/v1/vars", [("prefix", own)], of: VariableView.self).map(\.path)
      .filter { $0 == own || $0.hasPrefix(own + "/") }
    let copies: [String] = try HeldCopy.phrases(ofVolumes: volumes.map(\.id), client)
    let data = volumes.map { "the volume \($0.name)" }.sorted() + copies + variables.map { "the secrets in \($0)" }
    if data.isEmpty, !call.confirm("Remove \(name)?") { return 1 }
    let deletesData = try data.isEmpty || ask(about: data, of: name, call)

    guard try record.write(client) else { throw ClientError.overtaken }
    if let job {
      if !deletesData, !job.order.isEmpty { try stopInOrder(path, client, call) }
      try client.delete(path, [("purge", "true")])
      call.console.print("Removed the job \(name).")
    }
    guard deletesData else {
      call.console.print("Its data stays for the next 'nomad deploy'. To delete it, repeat this command.")
      return 0
    }
    for volume in volumes {
      try awaitRelease(of: volume, client, call)
      try delete(volume, client, call)
      call.console.print("Deleted the volume \(volume.name).")
    }
    let isRestorable = !erases && VolumeChanges(client: client, call: call).offerUndo(ofDeleting: volumes.map(\.id))
    // A database is of no use without its password, so the secrets outlast the volumes.
    if erases { _ = try order(.erase, record.variable.path, of: name, client) }
    for variable in variables + [record.variable.path] {
      if erases {
        let response = try client.sendUnchecked("DELETE", "/v1/var/" + variable)
        guard (200..<300).contains(response.status) else { throw ClientError(response) }
      } else if try !order(.setAside, variable, of: name, volumes: record.volumes, client) {
        call.console.print("Its secrets stay, because these servers cannot keep them for a week. -erase erases them.")
        return 0
      }
    }
    guard !variables.isEmpty else { return 0 }
    let undo = isRestorable ? "That restore" : "For a week, '\(undoCommand(for: name, client))'"
    call.console.print(erases ? "Erased its secrets." : "Deleted its secrets. \(undo) brings them back.")
    return 0
  }

  private static func undoCommand(for name: String, _ client: APIClient) -> String {
    let scope: [String] = ["", "default"].contains(client.namespace) ? [] : ["-namespace", client.namespace]
    return (["nomad", "job", "remove", "-undo"] + scope + [name]).map(\.shellQuoted).joined(separator: " ")
  }

  private static func undo(_ name: String, _ client: APIClient, _ call: Invocation) throws -> Int32 {
    guard try order(.bringBack, DeployRecordPath.of(name), of: name, client) else {
      throw ClientError(text: "the cluster has no secrets of a removed application with this name")
    }
    call.console.print("The secrets of \(name) are back for the next 'nomad deploy'.")
    let deleted = try VolumeChanges(client: client, call: call).list().volumes.filter { $0.kind == "deleted" }
    let own: [String] = try ApplicationRecord(of: name, client).volumes
    VolumeChanges(client: client, call: call)
      .offerUndo(ofDeleting: deleted.map(\.volume).filter { own.contains($0.name) }.map(\.id))
    return 0
  }

  /// Returns false if the servers have no such secrets, or keep none, as Nomad's do.
  private static func order(
    _ action: RemovalRequest.Action, _ path: String, of name: String, volumes: [String] = [], _ client: APIClient
  ) throws -> Bool {
    let query: [Parameter] = [
      ("removal", action.rawValue), ("application", name), ("volumes", volumes.joined(separator: ",")),
    ]
    let response = try client.sendUnchecked("PUT", "/v1/var/" + path, query, body: Array("{}".utf8))
    if (200..<300).contains(response.status) { return true }
    let error = ClientError(response)
    // An agent that does not know the parameter takes this for a write without items.
    let isUnknown = ["missing required Items", "unknown variable operation"].contains(where: error.text.contains)
    guard isUnknown || response.status == 404 else { throw error }
    return false
  }

  /// Waits for a backup or a move of the volume, during which the servers refuse.
  private static func delete(_ volume: VolumeView, _ client: APIClient, _ call: Invocation) throws {
    var hasSaid: Bool = false
    var wasIdle: Bool = false
    while true {
      do throws(ClientError) {
        try client.delete(VolumeKind.host.path(volume.id), call.flags.bool(.erase) ? [("erase", "true")] : [])
        return
      } catch {
        let activities: [VolumeActivityView] = (try? VolumeChanges(client: client, call: call).list().activities) ?? []
        let own: [VolumeActivityView] = activities.filter {
          ([$0.json.text("VolumeID")] + $0.json.texts("Companions")).contains(volume.id)
        }
        // The work may have ended since the refusal, so only a second one without any counts.
        let isIdle: Bool = own.allSatisfy(\.hasEnded)
        if own.isEmpty || (isIdle && wasIdle) { throw error }
        wasIdle = isIdle
        if !exchange(&hasSaid, with: true) { call.console.print("==> Waiting for other work on \(volume.name)") }
        call.system.pause(500)
      }
    }
  }

  private static func ask(about data: [String], of name: String, _ call: Invocation) throws -> Bool {
    call.console.print("The data of \(name):" + data.map { "\n    " + $0 }.joined())
    if call.flags.bool(.yes) { return true }
    guard let answer = call.ask("Type \(name) to delete it too, or press Enter to remove only the job:") else {
      throw ClientError(
        text: "there was no answer, so nothing was changed; -yes deletes the data too, and an empty line keeps it")
    }
    guard answer.isEmpty || answer == name else { throw ClientError(text: "that is not its name; nothing was changed") }
    return answer == name
  }

  /// A purge would end all groups at once, and their names with them, while a worker may have a result to store.
  private static func stopInOrder(_ path: String, _ client: APIClient, _ call: Invocation) throws {
    try client.delete(path, [])
    for _ in 0..<Self.stopSecondsMax * 2 {
      let all = try client.list(path + "/allocations", of: AllocationView.self)
      guard all.contains(where: { $0.clientStatus == "running" }) else { return }
      call.system.pause(500)
    }
  }

  private static func awaitRelease(of volume: VolumeView, _ client: APIClient, _ call: Invocation) throws {
    for _ in 0..<Self.stopSecondsMax * 2 {
      let users = try client.get(VolumeKind.host.path(volume.id), as: VolumeView.self).allocations
      guard users.contains(where: { ["pending", "running"].contains($0.clientStatus) }) else { return }
      call.system.pause(500)
    }
    throw ClientError(text: "a task still uses \(volume.name); see 'nomad status', and repeat the command")
  }
}
