import Base
import Descriptors
import Glibc
import JSON
import Reactor
import Wire
import Workload

/// Why work on a volume or a repository has failed, with the remedy.
public struct VolumeFailure: Error, CustomStringConvertible {
  public let description: String

  init(_ description: String) { self.description = description }

  /// The failure of a system call, from `errno`.
  init(cannot action: String) { description = "cannot \(action): \(TaskDirectory.reason)" }
}

extension ProgramCall {
  /// The lines that most likely say why rsync or restic has failed.
  var reason: String {
    let lines = errors.split(whereSeparator: \.isNewline).filter { !$0.contains(#""message_type":"s"#) }
    return lines.isEmpty ? "exit status \(exitCode ?? -1)" : lines.prefix(2).joined(separator: " ")
  }

  /// It asks no shell, because a server's systemd unit allows none.
  static func require(_ program: String, package: String? = nil) throws {
    let path = unsafe getenv("PATH").map { unsafe String(cString: $0) } ?? "/usr/bin:/bin"
    if path.split(separator: ":").contains(where: { unsafe access("\($0)/\(program)", F_OK) == 0 }) { return }
    throw VolumeFailure("\(program) is not installed; install the package \(package ?? program)")
  }
}

/// The commands of restic 0.14 and later. All of them block.
public struct Restic {
  private let repository: BackupRepository
  private let cache: ResticCache
  private var check: () throws -> Void
  /// As in `[0, 18, 1]`.
  private let version: [Int]

  /// restic is interrupted as soon as `check` throws. Throws if restic is not installed or too old, or if this user
  /// cannot share the repository with the clients.
  public init(_ repository: BackupRepository, cache: ResticCache, check: @escaping () throws -> Void) throws {
    try ProgramCall.require("restic")
    version = try Self.installedVersion(check: check)
    // restic makes its files readable only for their owner, and clients run it as root.
    if repository.location.hasPrefix("/"), geteuid() != 0 {
      throw VolumeFailure(
        "a folder cannot be the repository, because this server does not run as root; reach the folder with "
          + "sftp:USER@HOST:PATH, or use rest: or s3:")
    }
    self.repository = repository
    self.cache = cache
    self.check = check
  }

  /// restic before 0.14 cannot open the repositories that later ones make.
  private static func installedVersion(check: () throws -> Void) throws -> [Int] {
    let call: ProgramCall = try ProgramCall(tool: ["restic", "version"], check: check)
    guard call.isSuccess else { throw VolumeFailure("restic does not run (\(call.reason.prefix(300))); reinstall it") }
    let text: Substring = (call.lastLine ?? "").drop { !$0.isNumber }.prefix { $0.isNumber || $0 == "." }
    let version: [Int] = text.split(separator: ".").compactMap { Int($0) }
    guard version.lexicographicallyPrecedes([0, 14]) else { return version }
    throw VolumeFailure("restic \(text) is too old; install version 0.14 or later from restic.net")
  }

  /// The repository's ID. With `creating`, a missing repository is made; restic never replaces one.
  public func open(creating: Bool) throws -> String {
    let words = ["cat", "config", "--no-lock"]
    // restic retries an unreachable storage for a quarter of an hour.
    let limit = Loop.monotonicNow() + .seconds(60)
    // An operator who has mistyped is waiting, whereas a backup may as well outlast a short outage.
    let retries = creating ? 3 : Int.max
    var found = try attempt(words, until: limit, retries: retries)
    if creating, !found.isSuccess, !found.errors.contains("wrong password") {
      try requireSuccess(attempt(["init"], until: limit, retries: retries))
      found = try attempt(words, until: limit, retries: retries)
    }
    try requireSuccess(found)
    guard let id = try JSONValue(parsing: Array(found.errors.drop { $0 != "{" }.utf8))["id"]?.string else {
      throw VolumeFailure("restic has printed no ID of the repository")
    }
    return id
  }

  /// Makes a further password open the repository.
  public func addKey(_ password: String) throws {
    guard let (reader, writer) = HostSystem.makePipe() else { throw VolumeFailure(cannot: "create a pipe") }
    defer { close(reader) }
    let isWritten = Descriptor.writeAll(Array(password.utf8), to: writer)
    close(writer)
    guard isWritten else { throw VolumeFailure(cannot: "write to a pipe") }
    try requireSuccess(
      attempt(["key", "add", "--user", "clients", "--new-password-file", "/dev/stdin"], input: reader))
  }

  /// The snapshots of `host`, or all of them, with the oldest first. It writes nothing, not even a lock.
  public func snapshots(host: String?, within patience: Interval) throws -> [ListedSnapshot] {
    let words = ["snapshots", "--json", "--no-lock"] + (host.map { ["--host", $0] } ?? [])
    let printed = try JSONValue(parsing: output(of: words, within: patience))
    let unreadable = VolumeFailure("restic has printed no list of snapshots; install version 0.14 or later")
    guard let entries = printed.isNull ? [] : printed.array else { throw unreadable }
    return try entries.map { entry in
      guard let id = entry["id"]?.string, let time = GoTime(text: entry["time"]?.string ?? "") else { throw unreadable }
      let tags = (entry["tags"]?.array ?? []).compactMap(\.string)
      return ListedSnapshot(id: id, time: time.wall, tags: tags, host: entry["hostname"]?.string ?? "")
    }.sorted { $0.time < $1.time }
  }

  /// The file that `upload` has saved, of at most 1 GiB.
  public func download(_ id: String) throws -> [UInt8] {
    try output(of: ["dump", "--no-lock", id, "cluster.tar"], within: .minutes(10))
  }

  /// A file of a volume's snapshot, or a directory as a tar archive. With `lists`, a line of JSON for each entry of a
  /// directory. Throws beyond 16 MiB.
  public func read(_ path: String, in id: String, lists: Bool) throws -> [UInt8] {
    let full = (["/data"] + path.split(separator: "/").filter { $0 != "." }).joined(separator: "/")
    return try output(
      of: (lists ? ["ls", "--json"] : ["dump"]) + ["--no-lock", "--", id, full], within: .seconds(50),
      limit: (16 << 20, "that is more than 16 MiB; use 'nomad volume restore -name' to get a copy of the volume"))
  }

  /// The output goes through a file in memory, because it may hold the CA's key.
  private func output(
    of arguments: [String], within patience: Interval,
    limit: (bytes: Int, failure: String) = (1 << 30, "restic has printed more than 1 GiB")
  ) throws -> [UInt8] {
    let memory = try MemoryFile([])
    defer { withExtendedLifetime(memory) {} }
    let file = memory.descriptor
    var bounded: Restic = self
    bounded.check = {
      try check()
      if lseek(file, 0, SEEK_CUR) > limit.bytes { throw VolumeFailure(limit.failure) }
    }
    try requireSuccess(bounded.attempt(arguments, output: file, until: Loop.monotonicNow() + patience))
    let count = max(0, Int(lseek(file, 0, SEEK_END)))
    guard count <= limit.bytes else { throw VolumeFailure(limit.failure) }
    var bytes = [UInt8](repeating: 0, count: count)
    guard unsafe pread(file, &bytes, count, 0) == count else { throw VolumeFailure(cannot: "read restic's output") }
    return bytes
  }

  /// Saves a file as `cluster.tar`, and reads it back.
  public func upload(_ path: String, host: String, tags: [String]) throws -> VolumeSnapshot {
    try requireSameRepository()
    let file = unsafe Glibc.open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw VolumeFailure(cannot: "open \(path)") }
    defer { close(file) }
    var snapshot = try save(
      ["--stdin", "--stdin-filename", "cluster.tar", "--host", host, "--tag", tags.joined(separator: ",")], input: file,
      verifies: true)
    snapshot.bytes = Int64(lseek(file, 0, SEEK_END))
    return snapshot
  }

  /// Saves the whole of an open file. restic makes the snapshot only after it has read to the end.
  public func upload(blob file: Int32, host: String, tag: String) throws {
    lseek(file, 0, SEEK_SET)
    _ = try save(["--stdin", "--stdin-filename", "blob", "--host", host, "--tag", tag], input: file, verifies: false)
  }

  /// Writes what `upload(blob:host:tag:)` has saved to an open file.
  public func download(blob id: String, into file: Int32) throws {
    try requireSuccess(attempt(["dump", "--no-lock", id, "blob"], output: file))
  }

  /// Removes snapshots with their data. It also removes those of `saveUnfinished`, so no backup may be under way.
  ///
  /// restic 0.20 fails for a snapshot that is gone, as after an interrupted run, whose data is still to be pruned.
  public func forget(_ expired: [String]) throws {
    let listed = try snapshots(host: nil, within: .minutes(10)).filter { snapshot in
      snapshot.host == Self.unfinishedHost || expired.contains { !$0.isEmpty && snapshot.id.hasPrefix($0) }
    }
    guard !listed.isEmpty || !expired.isEmpty else { return }
    try run(listed.isEmpty ? ["prune", "--quiet"] : ["forget", "--prune", "--quiet"] + listed.map(\.id))
  }

  /// A folder's path can lead to another repository on each host.
  func requireSameRepository() throws {
    guard try !open(creating: false).hasPrefix(repository.id) else { return }
    throw VolumeFailure("the repository is not the one that was set up; run 'nomad volume backup enable' again")
  }

  /// Every exit code but 0 is a failure, although restic leaves an incomplete snapshot with 3.
  /// With a `parent`, it skips the files whose times are as in that snapshot.
  func save(_ arguments: [String], input: Int32 = -1, after parent: String? = nil, verifies: Bool) throws
    -> VolumeSnapshot
  {
    let base = parent.map { ["--parent", $0] } ?? ["--force"]
    let id = try Self.snapshotID(in: run(["backup", "--json", "--quiet"] + base + arguments, input: input))
    if verifies { try verify(id) }
    var snapshot = VolumeSnapshot()
    snapshot.id = id
    snapshot.isVerified = verifies
    return snapshot
  }

  /// Saves a directory that is being written to, and returns the ID of a snapshot that is good only as a parent.
  func saveUnfinished(_ path: String) throws -> String { try saveLive(["--host", Self.unfinishedHost, path]).id }

  /// Saves a directory that may change meanwhile. `isWhole` is false if a file has vanished or could not be read.
  func saveLive(_ arguments: [String]) throws -> (id: String, isWhole: Bool) {
    let call: ProgramCall = try run(["backup", "--json", "--quiet", "--force"] + arguments, mayMissFiles: true)
    return (try Self.snapshotID(in: call), call.isSuccess)
  }

  private static let unfinishedHost = "unfinished"

  /// Reads a snapshot back. Its files' content always comes from the repository, and the rest may be in the cache.
  func verify(_ id: String) throws { try requireSuccess(attempt(["dump", "--no-lock", id, "/"], output: -1)) }

  private static func snapshotID(in call: ProgramCall) throws -> String {
    guard let summary = call.errors.split(separator: "\n").last(where: { $0.contains(#""snapshot_id""#) }),
      let id = try JSONValue(parsing: Array(summary.drop { $0 != "{" }.utf8))["snapshot_id"]?.string
    else { throw VolumeFailure("restic has named no snapshot; install version 0.14 or later") }
    return id
  }

  /// It takes no lock, so that a repository which is locked or read-only still serves in an emergency.
  /// `directory` should be empty: over existing hard links, restic 0.18.1 can write wrong data, which only `--verify`
  /// notices.
  ///
  /// If this restic writes the holes of sparse files, `requireRoom` first gets the size of all files in bytes.
  func restore(_ snapshot: VolumeSnapshot, into directory: String, requireRoom: (Int64) throws -> Void) throws {
    let sparse = version.lexicographicallyPrecedes([0, 15]) ? [] : ["--sparse"]
    let id: String = snapshot.id
    if sparse.isEmpty, snapshot.fileBytes > 0 {
      try requireRoom(snapshot.fileBytes)
    } else if sparse.isEmpty {
      let printed = try output(of: ["stats", "--no-lock", "--quiet", "--json", "--", id], within: .minutes(10))
      try requireRoom(JSONValue(parsing: Array(printed.drop { $0 != UInt8(ascii: "{") }))["total_size"]?.integer ?? 0)
    }
    try run(["restore", "--no-lock", "--quiet", "--verify", "--target", directory] + sparse + ["--", id])
  }

  @discardableResult
  private func run(_ arguments: [String], input: Int32 = -1, mayMissFiles: Bool = false) throws -> ProgramCall {
    var result = try attempt(arguments, input: input)
    // `unlock` removes only the locks of processes that have ended.
    if !result.isSuccess, result.errors.contains("already locked"), try attempt(["unlock"]).isSuccess {
      if input >= 0 { lseek(input, 0, SEEK_SET) }
      result = try attempt(arguments, input: input)
    }
    if !mayMissFiles || result.exitCode != 3 { try requireSuccess(result) }
    return result
  }

  /// Since 0.17, restic prints the cause of a failure, and then keeps trying for a quarter of an hour.
  private func attempt(
    _ arguments: [String], input: Int32 = -1, output: Int32? = nil, until limit: Instant? = nil, retries: Int = .max
  ) throws -> ProgramCall {
    let retry = "retrying after "
    let isHopeless = limit.map { limit in
      { (printed: String) in Loop.monotonicNow() > limit || printed.ranges(of: retry).count >= retries }
    }
    let environment =
      ["RESTIC_REPOSITORY=" + repository.location, "RESTIC_PASSWORD=" + repository.password]
      + ["RESTIC_REPOSITORY_FILE=", "RESTIC_PASSWORD_FILE=", "RESTIC_PASSWORD_COMMAND="]
      + repository.credentials.map { "\($0.name)=\($0.value)" }
    let run: ProgramCall = try cache.use { options in
      try ProgramCall(
        tool: ["restic"] + options + arguments, environment: environment, input: input, output: output,
        isHopeless: isHopeless, check: check)
    }
    guard run.exitCode == nil else { return run }
    let remedy = "check its address, its credentials and the network"
    guard var cause = run.lastLine else { throw VolumeFailure("the repository does not answer; \(remedy)") }
    if let start = cause.firstRange(of: retry) { cause = cause[start.upperBound...].drop { $0 != " " }.dropFirst() }
    let words = repository.redacting(String(cause)).prefix(300)
    throw VolumeFailure("restic cannot use the repository (\(words)); \(remedy)")
  }

  /// How the failure begins that a wrong password causes.
  public static let wrongPassword = "the password does not open the repository"

  /// restic 0.14 has one exit code for all causes.
  private func requireSuccess(_ run: ProgramCall) throws {
    guard !run.isSuccess else { return }
    let known = [
      (
        "wrong password",
        Self.wrongPassword + "; give the right one to 'nomad volume backup enable', or to 'nomadd rebuild'"
      ),
      ("already locked", "another restic has locked the repository; wait, or run 'restic unlock --remove-all'"),
      ("no matching ID", "the snapshot has left the repository; 'nomad volume backup status' lists the others"),
      ("not found in snapshot", "the snapshot has no such path; 'nomad volume backup ls' lists its files"),
      ("unsupported repository version", "restic is too old for this repository; install a later version"),
      ("no space left", "restic has run out of disk space; free some, or keep fewer snapshots"),
    ]
    if let cause = known.first(where: { run.errors.contains($0.0) }) { throw VolumeFailure(cause.1) }
    let remedy =
      if repository.location.hasPrefix("/") {
        "check that every host has the folder mounted, and may write to it"
      } else if repository.location.hasPrefix("sftp:") {
        Self.sftpRemedy(for: run.errors)
      } else {
        "check the repository's address and credentials"
      }
    let words = repository.redacting(run.reason).prefix(300)
    throw VolumeFailure("\(RPCErrorCode.resticFailed.rawValue) (\(words)); \(remedy)")
  }

  /// restic often ends before it has passed on what ssh said, and then the cause may be either.
  private static func sftpRemedy(for output: String) -> String {
    let server = "that the SSH server runs and can be reached"
    let login =
      "that the agent's user can log in with sftp, with a key and known_hosts in "
      + (geteuid() == 0 ? "/root/.ssh" : "its ~/.ssh (/var/lib/nomadd/.ssh for the user nomadd)")
    if output.contains("connect to host") || output.contains("resolve hostname") { return "check \(server)" }
    if output.contains("Host key") || output.contains("Permission denied") { return "check \(login)" }
    return "check \(server), and \(login)"
  }
}
