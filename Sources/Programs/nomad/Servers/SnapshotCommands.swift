import Archive
import Base
import Flags
import HTTP

/// `nomad operator snapshot|keygen|keyring|metrics`.
enum SnapshotCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["operator", "snapshot", "save"], synopsis: "Write the cluster's state to a file",
        usage: "[options] [<file>]",
        help: "Downloads a snapshot of the cluster state, verifies it and writes it to a file.",
        options: [Option(.stale, help: "Let any server answer, even without a leader.")],
        run: save),
      Subcommand(
        words: ["operator", "snapshot", "restore"], synopsis: "Replace the cluster's state with a saved one",
        usage: "[options] <file>", help: "Replaces the cluster state with a snapshot.",
        options: [Option(.force, help: "Restore a server's backup even if it is from another region or cluster.")],
        run: restore),
      Subcommand(
        words: ["operator", "snapshot", "inspect"], synopsis: "Show a snapshot's index, size and contents",
        usage: "[options] <file>",
        help: "Verifies a snapshot file and shows its metadata. Needs no agent.",
        options: [Option(.json, help: "Print as JSON.")], usesAPI: false, run: inspect),
      Subcommand(
        words: ["operator", "snapshot", "state"], synopsis: "Print the records in a snapshot as JSON",
        usage: "<file>",
        help: "Verifies a snapshot file and prints all its records as JSON, by table.\nSecrets are omitted. "
          + "Needs no agent.",
        usesAPI: false, run: state),
      keygen(["operator", "keygen"]), keygen(["operator", "keygen"]).deprecatedAlias("keygen"),
      keygen(["operator", "gossip", "keyring", "generate"]),
      keyring, keyring.deprecatedAlias("keyring"),
      gossipCommand("list", "Show which gossip keys the servers have"),
      gossipCommand("install", "Give every server a further gossip key"),
      gossipCommand("use", "Choose the key that encrypts gossip"),
      gossipCommand("remove", "Take a gossip key from every server"),
      Subcommand(
        words: ["operator", "metrics"], synopsis: "Print an agent's metrics", usage: "[options]",
        help: "Prints the agent's metrics as the API returns them.",
        options: [
          Option(.pretty, help: "Indent the JSON."), Option(.format, .string, "<format>", "json or prometheus"),
          Option(.json, help: "Print as JSON with sorted keys."),
        ], run: metrics),
    ]
  }

  // MARK: Snapshots

  private static func save(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Name at most one file")
    }
    let day = localTime(unixNow()).prefix(10).filter { $0 != "-" }
    let file = call.arguments.first ?? "nomad-state-\(day)-\(unixNow()).snap"
    if fileExists(file) { return call.fail("Destination file already exists: \"\(file)\"") }
    guard let client = call.client() else { return 1 }
    do {
      let output = try NewFile(file)
      let query: [Parameter] = call.flags.bool(.stale) ? [("stale", "")] : []
      let response = try client.send("GET", "/v1/operator/snapshot", query, sink: output.append)
      try output.synchronize()
      try verify(openSpool(output.temporaryPath), digest: response.headers.first(named: "digest"))
      try output.commit()
      call.console.print("State file written to \(file)")
      if response.headers.first(named: "x-nomad-knownleader") == "false" {
        call.console.error(
          "Warning: the server has no leader. The file holds all that this server has applied, and lacks any later "
            + "write that only other servers know of.")
      }
      return 0
    } catch let error as SystemError {
      return call.fail("Failed to write snapshot file: \(error.text)")
    } catch {
      return call.fail("Failed to get snapshot file: \((error as? ClientError)?.text ?? "\(error)")")
    }
  }

  private static func verify(_ archive: Spool, digest: String?) throws {
    guard let digest else { throw ClientError(text: "missing or duplicate digest header") }
    guard try SnapshotArchive.digest(of: archive) == digest else {
      throw ClientError(text: "snapshot checksum mismatch")
    }
    // Reading the whole archive verifies the checksums inside it.
    _ = try SnapshotArchive.read(archive) { _ in }
  }

  /// Opens and checks the archive or the server's backup that the only argument names; `nil` after printing an error.
  private static func checkedArchive(_ call: inout Invocation) -> (Spool, SnapshotArchiveMetadata)? {
    guard call.arguments.count == 1 else {
      _ = call.failWithUsage("This command takes one argument: <filename>")
      return nil
    }
    do {
      let archive = try ClusterBackup.snapshot(in: openSpool(call.arguments[0]))
      return (archive, try SnapshotArchive.read(archive) { _ in })
    } catch let error as SystemError {
      _ = call.fail("Error opening snapshot file: \(error.text)")
    } catch {
      _ = call.fail("Error verifying snapshot: \(error)")
    }
    return nil
  }

  private static func state(_ call: inout Invocation) -> Int32 {
    guard let (archive, metadata) = checkedArchive(&call) else { return 1 }
    do {
      try SnapshotState.write(archive, metadata) { call.console.print(bytes: $0) }
      return 0
    } catch {
      return call.fail("Error reading snapshot: \(error)")
    }
  }

  private static func inspect(_ call: inout Invocation) -> Int32 {
    guard let (_, metadata) = checkedArchive(&call) else { return 1 }
    if call.wantsJSONOrTemplate {
      return call.printJSONOrTemplate([
        "ID": .string(metadata.id), "Size": .integer(Int64(metadata.size)), "Index": .unsigned(metadata.index.value),
        "Term": .unsigned(metadata.term.value), "Version": .integer(metadata.version),
      ])
    }
    call.console.print(
      table(
        [
          ["ID", metadata.id], ["Size", "\(metadata.size)"], ["Index", "\(metadata.index)"],
          ["Term", "\(metadata.term)"], ["Version", "\(metadata.version)"],
        ]))
    return 0
  }

  private static func restore(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <filename>") }
    let archive: Spool
    var manifest: ClusterBackup.Manifest?
    do {
      let file = try openSpool(call.arguments[0])
      // A server's backup also holds the CA key and the gossip keys. Only the snapshot inside it is uploaded.
      archive = try ClusterBackup.snapshot(in: file)
      if try ClusterBackup.isBackup(file) { manifest = try ClusterBackup.manifest(of: file) }
    } catch let error as SystemError {
      return call.fail("Error opening snapshot file: \"\(error.text)\"")
    } catch {
      return call.fail("Error verifying snapshot: \(error)")
    }
    guard let client = call.client() else { return 1 }
    do throws(ClientError) {
      if let manifest, !call.flags.bool(.force) {
        try requireRegion(manifest.region, of: client)
        try requireCluster(of: manifest, archive, at: client)
      }
      _ = try client.send("PUT", "/v1/operator/snapshot", [], upload: archive)
    } catch {
      return call.fail("Failed to get restore snapshot: \(error.text)")
    }
    call.console.print("Snapshot Restored")
    guard !client.token.isEmpty else { return 0 }
    var tokenError = checkToken(at: client)
    // After a restore, a region that replicates ACLs rejects global tokens until it has compared them with those of the
    // authoritative region. That takes about a second; wait up to ten.
    var isSuspended: Bool { tokenError?.code == .tokenSuspended }
    for _ in 0..<40 where isSuspended {
      call.system.pause(250)
      tokenError = checkToken(at: client)
    }
    if let tokenError, isSuspended {
      call.console.error("Your token is not accepted yet: \(tokenError.text)")
    } else if let tokenError {
      call.console.error(
        "Your token may not be valid in the restored state: \(tokenError.text)\n"
          + "The tokens are those of the snapshot again. "
          + "On a server that 'nomadd init' or 'nomadd join' has set up, 'nomadd init' puts a valid one into "
          + "management.token.")
    }
    return 0
  }

  /// Tests the token by listing the Raft peers, which any management token may do. Returns `nil` on success.
  private static func checkToken(at client: APIClient) -> ClientError? {
    do throws(ClientError) { _ = try client.get("/v1/operator/raft/configuration") } catch { return error }
    return nil
  }

  /// Rejects another region's backup. It has none of this region's allocations, so the clients would stop them all.
  private static func requireRegion(_ wanted: String, of client: APIClient) throws(ClientError) {
    let region =
      client.region.isEmpty ? try client.get("/v1/agent/members", as: MembersView.self).serverRegion : client.region
    guard region != wanted else { return }
    throw ClientError(
      text: "the backup is of the region \(wanted.quoted), and would stop the tasks of \(region.quoted). Add -region "
        + "\(wanted) to restore it there, or -force to restore it here")
  }

  /// Refuses another cluster's backup, which would stop all tasks. A recovery changes the cluster's ID, so a backup
  /// that has one of this cluster's nodes is accepted too. A cluster without jobs has no tasks to lose.
  private static func requireCluster(
    of manifest: ClusterBackup.Manifest, _ archive: Spool, at client: APIClient
  ) throws(ClientError) {
    let members = try client.get("/v1/agent/members", as: MembersView.self).members
    guard !members.contains(where: { $0.tags.cluster == manifest.cluster }),
      try client.get("/v1/jobs", [("namespace", "*"), ("per_page", "1")]).array?.isEmpty == false
    else { return }
    let nodes = try client.list("/v1/nodes", of: NodeView.self)
    do {
      if try SnapshotState.hasNode(among: Set(nodes.map { $0.id }), in: archive) { return }
    } catch {
      throw ClientError(text: "the snapshot cannot be read: \(error)")
    }
    throw ClientError(
      text: "the backup of \(manifest.server.quoted) has another cluster ID and none of this cluster's nodes, so it "
        + "would stop the tasks here and delete their data. Add -force to restore it all the same")
  }

  // MARK: Keys

  private static func keygen(_ words: [String]) -> Subcommand {
    Subcommand(
      words: words, synopsis: "Print a fresh gossip key", usage: "",
      help: "Prints a new gossip encryption key.", usesAPI: false, run: generateKey)
  }

  private static func generateKey(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    call.console.print(Base64.encode(randomBytes(32).bytes))
    return 0
  }

  private static var keyring: Subcommand {
    Subcommand(
      words: ["operator", "keyring"], synopsis: "Change the keys that encrypt gossip", usage: "[options]",
      help: "Lists, installs, activates or removes gossip encryption keys on all servers of all regions.",
      options: [
        Option(.list, help: "List the keys."), Option(.install, .string, "<key>", "Install a key without using it."),
        Option(.use, .string, "<key>", "Start encrypting with an installed key."),
        Option(.remove, .string, "<key>", "Remove a key that is not in use."),
      ], run: changeKeyring)
  }

  private static func gossipCommand(_ action: String, _ synopsis: String) -> Subcommand {
    Subcommand(
      words: ["operator", "gossip", "keyring", action], synopsis: synopsis,
      usage: "[options]" + (action == "list" ? "" : " <key>"), help: synopsis + "."
    ) { call in
      if action == "list" { return runKeyringAction("list", nil, call) }
      guard call.arguments.count == 1 else { return call.failWithUsage("This command requires one argument: <key>") }
      return runKeyringAction(action, call.arguments[0], call)
    }
  }

  private static func changeKeyring(_ call: inout Invocation) -> Int32 {
    var actions: [(String, String?)] = call.flags.bool(.list) ? [("list", nil)] : []
    for action in [FlagName.install, .use, .remove] where !call.flags.string(action).isEmpty {
      actions.append((action.rawValue, call.flags.string(action)))
    }
    guard let action = actions.first else {
      call.console.error("No actionable argument was passed")
      return call.failWithUsage("Either the '-install', '-use', '-remove' or '-list' flag must be set")
    }
    guard actions.count == 1 else { return call.failWithUsage("Only a single action is allowed") }
    return runKeyringAction(action.0, action.1, call)
  }

  private static func runKeyringAction(_ action: String, _ key: String?, _ call: Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    switch action {
    case "list": call.console.print("Gathering installed encryption keys...")
    case "install": call.console.print("Installing new gossip encryption key...")
    case "use": call.console.print("Changing primary gossip encryption key...")
    default: call.console.print("Removing gossip encryption key...")
    }
    return call.attempt("error") {
      guard let key else {
        let keys = try client.get("/v1/agent/keyring/list", as: GossipKeyringView.self).keys
        call.console.print(table([["Key"]] + keys.map { [$0.name] }))
        warnOfSkippedServers("Their keys are not in this list", client, call)
        return 0
      }
      try client.put("/v1/agent/keyring/\(action)", [], RequestBody<GossipKeyField>([.key: .string(key)]))
      warnOfSkippedServers("They keep the keys that they have", client, call)
      return 0
    }
  }

  /// Keyring requests reach only the members that gossip sees, and succeed without the others.
  private static func warnOfSkippedServers(_ consequence: String, _ client: APIClient, _ call: Invocation) {
    do throws(ClientError) {
      let members = try client.get("/v1/agent/members", as: MembersView.self).members
      let names = members.filter { $0.status == "failed" }.map(\.name).sorted().joined(separator: ", ")
      guard !names.isEmpty else { return }
      call.console.error(
        "Warning: These servers have failed and were skipped: \(names). \(consequence). Run this command again when "
          + "they are back. A server that lacks the primary key needs 'nomadd join' to return.")
    } catch {
      call.console.error("Warning: Failed servers are skipped, and the check for them has not worked: \(error.text)")
    }
  }

  // MARK: Metrics

  private static func metrics(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error getting metrics") {
      if call.wantsJSONOrTemplate {
        return call.printJSONOrTemplate(try client.get("/v1/metrics"))
      }
      var query: [Parameter] = []
      if call.flags.bool(.pretty) { query.append(("pretty", "true")) }
      if call.flags.isGiven(.format) { query.append(("format", call.flags.string(.format))) }
      let response = try client.send("GET", "/v1/metrics", query)
      call.console.print(String(decoding: response.body, as: UTF8.self))
      return 0
    }
  }
}
