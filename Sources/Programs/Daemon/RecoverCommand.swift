import Base
import Configuration
import Durable
import Flags
import Glibc
import Raft
import Server
import Wire

extension Command {
  /// Guided creation of `peers.json` after permanent quorum loss. Works on a stopped server's data directory, and asks
  /// before changing anything.
  static let recover = Command(
    "nomadd operator raft recover", synopsis: "Recover a server after permanent quorum loss",
    usage: "-data-dir=<dir> [options]",
    help: """
      Gives a server whose cluster permanently lost quorum a new Raft configuration:
      by default itself alone. The server must be stopped. Says what will happen and
      what may be lost, asks, and writes raft/peers.json, which the server carries out
      at its next start.

      If the server's Raft files are damaged, it goes on with the newest state that can
      be put together from what is left of them and from its backups.

      If enough of the other servers can still be started, do that instead: then
      nothing is lost. To take single servers out of a cluster that has a leader, use
      'nomad operator raft remove-peer'.
      """,
    options: [
      Option("data-dir", .string, "<dir>", "The data_dir of the stopped server.", isRequired: true),
      Option(
        "keep", .strings, "<id or address>",
        "Another surviving server of the old configuration; repeatable. It must be stopped as well, and needs the "
          + "same peers.json."),
      Option(
        "self", .string, "<id or address>",
        "This server's ID or address in the old configuration, if it cannot be detected; or its new Raft address."),
      Option(
        "backup-dir", .string, "<dir>", "The server's backup directory, if its configuration names one, for the plan."),
      Option("dry-run", help: "Show the plan without writing anything."),
      Option("yes", help: "Skip the confirmation prompt."),
    ])
}

/// `nomadd operator raft recover`: prints its plan, carries it out and returns the exit status.
public func runRecover(arguments: some Sequence<String>) -> Int32 {
  do {
    let flags = try Flags(arguments, of: .recover)
    let plan = try RecoverPlan(flags)
    try printResult(plan.explanation)
    return try plan.carryOut(flags)
  } catch {
    return exitStatus(of: "nomadd", after: error)
  }
}

/// The current and the proposed configuration.
final class RecoverPlan {
  let directory: String
  /// This server, with the ID that it will start with.
  let localServer: RaftServer
  let summary: RaftSummary
  /// The Raft configuration after the recovery.
  let newConfiguration: RaftConfiguration
  /// Whether `peers.json` takes the format of Raft protocol 2, in which a server's ID is its address.
  let isLegacy: Bool
  private let store: Store
  private let lock: DirectoryLock

  private enum Store {
    case intact(RaftRestoredState, RaftSummary)
    /// A description of the damage, and the state that can be salvaged.
    case damaged(String, Salvage)
  }

  init(_ flags: Flags) throws {
    directory = try Self.serverDirectory(flags.string("data-dir"))
    do throws(DurableError) { lock = try DirectoryLock(directory) } catch {
      guard case .inUse = error else { throw error }
      throw StartFailure(
        sentence: "the server of \(directory) is running; stop it first. While it has a leader, use "
          + "'nomad operator raft remove-peer' instead")
    }
    // The high-water mark records the store's owner and how far the log was written. As at startup, an unreadable one
    // is ignored.
    let mark = try? ServerStorage.mark(in: directory)
    let stored = try ServerStorage.storedID(in: directory)
    var ids = [stored, mark?.owner].compactMap { $0 }
    store = try Self.read(directory, id: ids.last, mark: mark, flags)
    try Self.returnFilesToOwner(of: directory)
    switch store {
    case .intact(_, let found): summary = found
    case .damaged(let damage, let salvage):
      guard flags.strings("keep").isEmpty else {
        throw StartFailure(sentence: "\(damage). Recover an intact server instead, or this one alone, without -keep")
      }
      summary = salvage.summary
      ids += salvage.ids.sorted()
    }
    let before = summary.configuration
    guard summary.lastIndex > 0, !before.isEmpty else {
      throw StartFailure(sentence: "\(directory)/raft holds no configuration: this server was never in a cluster")
    }
    let (listed, address) = try Self.ownServer(in: before, named: flags.string("self"), ids: ids)
    let isStoredListed = stored.flatMap(before.server(id:)) != nil
    // Under Raft protocol 2 the ID is the address. Otherwise prefer `node-id` if the configuration lists it, then the
    // ID in the high-water mark, then the listed ID.
    let id = listed.id == listed.address ? address : (isStoredListed ? stored : mark?.owner) ?? listed.id
    let own = RaftServer(id: id, address: address, suffrage: listed.suffrage)
    self.localServer = own
    var others: [RaftServer] = []
    for name in flags.strings("keep") {
      guard let server = before.servers.first(where: { $0.id == name || $0.address == name }) else {
        throw StartFailure(
          sentence: "-keep=\(name): no server of the configuration has this ID or address; it has " + before.summary)
      }
      if server.id != own.id { others.append(server) }
    }
    let kept = before.servers.filter { $0 == listed || others.contains($0) }.map { $0 == listed ? own : $0 }
    // If only non-voters remain, promote them so that they can elect a leader.
    let voters = kept.contains { $0.isVoter } ? kept : kept.map { RaftServer(id: $0.id, address: $0.address) }
    newConfiguration = RaftConfiguration(voters)
    isLegacy = newConfiguration.servers.allSatisfy { $0.id == $0.address }
  }

  private static func serverDirectory(_ path: String) throws(StartFailure) -> String {
    let path = path.count > 1 && path.hasSuffix("/") ? String(path.dropLast()) : path
    for candidate in [path + "/server", path] where SmallFile.directoryExists(candidate + "/raft") { return candidate }
    throw StartFailure(sentence: "\(path) holds no server data (\(path)/server/raft); check -data-dir")
  }

  /// Restores file ownership. Opening the store as root creates lock files and directories that the service cannot
  /// open.
  private static func returnFilesToOwner(of directory: String) throws(StartFailure) {
    var status = stat()
    guard geteuid() == 0, unsafe stat(directory, &status) == 0, status.st_uid != 0 else { return }
    try SetUpWriter(service: (status.st_uid, status.st_gid)).chownToService(directory)
  }

  /// Opens the store and checks it for damage in the same way as server startup.
  private static func read(_ directory: String, id: String?, mark: HighWaterMark.Content?, _ flags: Flags) throws
    -> Store
  {
    let raft = directory + "/raft"
    let damage: String
    do {
      let log = try LogStore(directory: raft, mustReach: mark?.log ?? LogPosition())
      let snapshots = try SnapshotStore(directory: raft + "/snapshots")
      let restored = try ServerStorage.readRaft(log, snapshots, directory, mustReach: mark?.snapshotIndex ?? 0).0
      let summary = try RaftSummary(restored, StoredLogReader(log), raft)
      guard summary.lastIndex == 0, mark?.stage == .rejoining else { return .intact(restored, summary) }
      damage = "\(raft) was set aside because it was damaged"
    } catch let error as DurableError {
      guard case .damaged = error else { throw error }
      damage = error.cause
    }
    let defaultBackups = [directory + "/../backups", directory + "/backups"].first(where: SmallFile.directoryExists)
    let backups = flags.ifGiven("backup-dir", flags.string) ?? defaultBackups
    return .damaged(damage, try Salvage(directory: directory, id: id, mark: mark, backups: backups))
  }

  /// This server's entry in the old configuration, and the address that it has now.
  private static func ownServer(
    in configuration: RaftConfiguration, named name: String, ids: [String]
  ) throws(StartFailure) -> (listed: RaftServer, address: String) {
    if let server = configuration.servers.first(where: { $0.id == name || $0.address == name }) {
      return (server, server.address)
    }
    let only = configuration.servers.count == 1 ? configuration.servers.first : nil
    if let server = ids.compactMap(configuration.server(id:)).first ?? only, name.isEmpty || SocketAddress(name) != nil
    {
      return (server, name.isEmpty ? server.address : name)
    }
    throw StartFailure(
      sentence: "which server of the configuration is this one? Its ID is not among \(configuration.summary); "
        + "specify it with -self=<id or address>")
  }

  // MARK: Output

  var explanation: String {
    let removed = summary.configuration.servers.filter { server in
      !newConfiguration.servers.contains { $0.id == server.id || $0.address == server.address }
    }
    var lines = [
      "==> Recovery of a Raft configuration", "",
      "Data directory  = \(directory)", "This server     = \(localServer.id) (\(localServer.address))",
      "Last entry      = index \(summary.lastIndex), term \(summary.lastTerm)",
    ]
    switch store {
    case .intact(let restored, _):
      lines += [
        "Newest snapshot = " + (restored.snapshot.map { "index \($0.index), term \($0.term)" } ?? "none"),
        "Current term    = \(restored.hardState.term)",
      ]
    case .damaged(let damage, let salvage):
      lines += ["", damage + ".", "The state up to that entry comes from \(salvage.origin).", salvage.lossDescription]
    }
    lines += ["", "Configuration now (index \(summary.configurationIndex)):"]
    lines += Self.table(summary.configuration)
    lines += ["", "Configuration after the recovery:"] + Self.table(newConfiguration)
    lines += [
      "", "What will happen:",
      "  - raft/peers.json is written. At its next start this server applies its whole log,",
      "    makes the configuration above its own, and removes the file.",
      newConfiguration.voterCount == 1
        ? "  - It becomes leader by itself. New servers join as usual, with empty directories."
        : "  - The \(newConfiguration.voterCount) voters elect a leader. "
          + "Copy the same peers.json to raft/ of each, all stopped.",
      "", "What may be lost:",
      "  - Every change after index \(summary.lastIndex) that only the other servers have.",
      "    Compare with each other server, also a damaged one: recover the one with the highest term and index.",
      "  - Changes up to index \(summary.lastIndex) that were never confirmed become valid.",
    ]
    if !removed.isEmpty {
      lines += [
        "", "Never start these servers again with their old data, or there will be two clusters:",
      ]
      lines += removed.map { "  \($0.id)  \($0.address)" }
    }
    return lines.joined(separator: "\n")
  }

  private static func table(_ configuration: RaftConfiguration) -> [String] {
    let width = configuration.servers.map { $0.id.count }.max() ?? 0
    return configuration.servers.map { server in
      "  " + server.id + String(repeating: " ", count: width - server.id.count) + "  \(server.address)  "
        + (server.isVoter ? "voter" : "non-voter")
    }
  }

  // MARK: Writing

  func carryOut(_ flags: Flags) throws(StartFailure) -> Int32 {
    if flags.bool("dry-run") {
      printText("\nNothing was written (-dry-run).", to: STDOUT_FILENO)
      return 0
    }
    if !flags.bool("yes") {
      printText("\nWrite peers.json? Only \"yes\" is accepted:", to: STDOUT_FILENO)
      guard let answer = readLine() else {
        throw StartFailure(sentence: "nothing was written: there was no answer. Add -yes, or -dry-run to preview")
      }
      guard answer == "yes" else {
        printText("Nothing was written.", to: STDOUT_FILENO)
        return 1
      }
    }
    let file = ServerStorage.recoveryFile(in: directory)
    let cluster = try summary.recoveryClusterID(afterRecoveryTo: newConfiguration)
    do throws(DurableError) {
      if localServer.id != localServer.address, try ServerStorage.storedID(in: directory) != localServer.id {
        try SmallFile(directory + "/node-id").replaceWithDirectoryOwner(Array(localServer.id.utf8))
      }
      if case .damaged(_, let salvage) = store {
        try Salvage.confirmedIndexFile(in: directory).replaceWithDirectoryOwner(
          Array("\(salvage.summary.lastIndex.value)".utf8))
      }
      try file.replaceWithDirectoryOwner(newConfiguration.recoveryText(legacy: isLegacy, cluster: cluster))
    } catch {
      throw StartFailure(sentence: "\(error)")
    }
    printText(
      "\nWritten: \(file.path)\nStart the server now. To cancel instead, remove the file.", to: STDOUT_FILENO)
    return 0
  }
}
