import APIClient
import Base
import Configuration
import Daemon
import Durable
import Flags
import Glibc
import State
import Workload

extension Command {
  static let rebuild = Command(
    "nomadd rebuild", synopsis: "Bring a lost cluster back on this host", usage: "[options] <repository>",
    help: """
      Restores the cluster's state, its pushed images and its volumes from the repository of `nomad volume backup \
      enable`, waits for the jobs, and says what has not come back. It only reads the repository. After an \
      interruption or a failure, repeat the command. If you have only a server's backup file, use \
      `nomadd init --from-backup`.

      Reads RESTIC_PASSWORD, \(BackupRepository.credentialNames.joined(separator: ", ")).
      """, arguments: .anywhere, dashes: "--",
    options: [
      Option("password-file", .string, "<file>", "Read the repository's password from this file."),
      Option("rehearse", help: "The real cluster still runs: let no job reach anything outside this host."),
      Option("skip", .strings, "<job>", "Leave this job stopped, as NAME or NAMESPACE/NAME. Repeatable."),
      Option("servers-only", help: "The clients have survived: restore only the state, and wait for them to join."),
      Option("snapshot", .string, "<id>", "The saved state to begin with. Default: the newest"),
      Option("wait", .duration, "<duration>", default: "5m", "How long to wait for the jobs."),
    ] + SettingsDraft.options.filter { !["client", "server", "data-dir"].contains($0.name) })
}

/// `nomadd rebuild`. The host first becomes only a server, on which nothing can run. It becomes a client too once the
/// lost nodes are out of the state, so no task ever learns the address of a former host.
struct RebuildCommand {
  private let flags: Flags
  private let directory: SetUpDirectory
  private let source: RebuildSource
  private var isRehearsal: Bool { flags.bool("rehearse") }

  /// With these, an agent talks to the real cluster or to those who watch it.
  private static let outwardSettings = [
    "server.alerts", "server.backup.command", "server.server_join", "client.servers", "client.server_join", "consul",
    "vault",
  ]

  private static let backupsNote: String =
    "Backups resume once the former cluster has missed three, or now with: \(RepositoryFindings.takeOverCommand)"

  init(_ flags: Flags) throws {
    guard flags.arguments.count == 1 else {
      throw FlagError.misuse("name the repository: nomadd rebuild --password-file FILE s3:HOST/BUCKET")
    }
    guard !flags.bool("servers-only") || !flags.bool("rehearse") && !flags.isGiven("skip") else {
      throw FlagError.misuse("--servers-only starts no job, and excludes --rehearse and --skip")
    }
    guard PackagedService.isInstalled, geteuid() == 0 else {
      throw StartFailure(sentence: "a rebuild sets up the service nomadd; install the package, and use sudo")
    }
    self.flags = flags
    directory = try SetUpDirectory(flags, setsUp: true)
    source = try RebuildSource(flags)
  }

  /// Returns the exit status, which is 1 if anything has not come back.
  func run() throws -> Int32 {
    let path = try fetchState()
    let state = try BackupSeed(path).state()
    let isServerOnly = flags.bool("servers-only")
    let settings: [(String, String)] = try placement(like: state) + (isRehearsal ? [("rehearsal", "true")] : [])
    let given = try setUp(from: path, settings: settings, announces: isServerOnly)
    if isServerOnly {
      printNote(Self.backupsNote)
      return 0
    }
    let cluster = try RebuiltCluster(given, token: directory.managementSecret ?? "")
    if !given.isClient { try cluster.purgeLostNodes() }
    try cluster.stop(jobsNamed: flags.strings("skip"))
    if isRehearsal, !given.isClient { try Rehearsal(cluster: cluster).prepare() }
    var losses = try source.restoreImages(
      of: state, usedBy: cluster.liveJobs(), into: ServiceUnit.dataDirectory + "/client")
    _ = try setUp(from: path, settings: [("client.enabled", "true")], announces: false)
    losses += try cluster.restoreVolumes(from: source.repository)
    losses += try cluster.awaitJobs(of: state, within: flags.duration("wait"))
    try report(losses)
    return losses.isEmpty ? 0 : 1
  }

  /// The file stays, so that a repeated command goes on with the same state although the repository has a newer one.
  private func fetchState() throws -> String {
    let path = "\(directory.path)/\(isRehearsal ? "rehearsed" : "rebuilt")-from-\(source.repository.stateID).tar"
    if SmallFile.exists(directory.secureFilePath) {
      if SmallFile.exists(path) { return path }
      throw StartFailure(
        sentence: "this host belongs to a cluster, or to another rebuild or rehearsal; use an empty host, or stop "
          + "nomadd and empty \(directory.path) and \(ServiceUnit.dataDirectory)")
    }
    let own = try SetUp(flags, as: .server).configuration()
    let refused = ["client.enabled"] + (isRehearsal ? Self.outwardSettings : [])
    if let setting = own.differences(from: AgentConfiguration()).first(where: { refused.contains(where: $0.hasPrefix) })
    {
      throw StartFailure(
        sentence: "with \(setting), this host would start jobs or contact others unasked; remove that setting from "
          + directory.path)
    }
    if try SmallFile.exists(path) && ServerSecrets(own).origin != nil { return path }
    try SmallFile.makeDirectory(directory.path)
    try SmallFile(path).replace(source.state(flags.string("snapshot")), mode: 0o600)
    return path
  }

  /// Jobs name datacenters and node pools, so a new host takes those that most of the lost nodes had.
  private func placement(like state: StateStore) throws -> [(String, String)] {
    guard !SmallFile.exists(directory.secureFilePath) else { return [] }
    var places: [[String]: Int] = [:]
    state.forEachNode { places[[$0.datacenter, $0.nodePool], default: 0] += 1 }
    guard let usual = places.max(by: { ($0.value, $0.key.joined()) < ($1.value, $1.key.joined()) })?.key else {
      return []
    }
    let chosen = try SetUp(flags, as: .server).configuration().differences(from: AgentConfiguration())
    return zip(["datacenter", "client.node_pool"], usual).filter {
      !chosen.contains($0) && !["", "default"].contains($1)
    }
  }

  private func setUp(from path: String, settings: [(String, String)], announces: Bool) throws -> AgentConfiguration {
    _ = try InitCommand(flags, backup: path, settings: settings, isQuiet: !announces).run()
    return try directory.configuration(flags)
  }

  private func report(_ losses: [String]) throws {
    var lines = ["==> The cluster is back."]
    if !losses.isEmpty {
      lines = ["==> The cluster runs, but this has not come back:"] + losses.map { "      " + $0.withoutControls() }
      lines.append("    Repeat this command to try again; `nomad status` says more.")
    }
    if isRehearsal {
      lines.append("    This is a rehearsal. Wipe this host afterwards, because it has the real cluster's keys.")
    } else {
      lines += [
        "    " + Self.backupsNote,
        "    Point your DNS names to this host, and put back your own files in \(directory.path), as for alerts.",
        "    `nomadd join-token server` and `nomadd join-token client` add hosts.",
      ]
    }
    try printResult(lines.joined(separator: "\n"))
  }
}
