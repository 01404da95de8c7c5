import Base
import Configuration
import Durable
import Glibc

/// An agent's `data_dir`, created and locked for as long as the value lives. The directory of each role has a lock of
/// its own; this one also keeps a client out of the directory of a running server.
package final class DataDirectory {
  private var descriptor: Int32 = -1
  private(set) var warnings: [String] = []

  init(_ configuration: AgentConfiguration) throws(StartFailure) {
    if let warning = try ServiceUnit.checkDataDirectory(of: configuration) { warnings.append(warning) }
    let server = configuration.serverDirectory
    let client = configuration.clientDirectory
    try Self.rejectNomadDirectory(in: server, theirs: "raft/raft.db", ours: "raft/data.mdb")
    try Self.rejectNomadDirectory(in: client, theirs: "state.db", ours: "client-state")
    let allocations =
      configuration.isClient
      ? configuration.allocationDirectory ?? configuration.dataDirectory.map { $0 + "/alloc" } : nil
    // Tasks that run as other users must be able to traverse the parents of their directories.
    if let allocations { try Self.makeParents(of: allocations, mode: geteuid() == 0 ? 0o711 : 0o700) }
    guard let path = configuration.dataDirectory,
      [server, client, allocations].contains(where: { $0?.hasPrefix(path + "/") == true })
    else { return }
    // This creates `path` itself; the last component is only a placeholder.
    try Self.makeParents(of: path + "/in-use", mode: 0o700)
    descriptor = unsafe open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { throw Self.failure("open", path) }
    // If the file system cannot lock directories, the server's and the client's own locks still apply.
    if Self.failsToLock(descriptor) { throw StartFailure(sentence: Self.refusal(ofUsed: path)) }
    var status = stat()
    if geteuid() == 0, unsafe fstat(descriptor, &status) == 0, status.st_uid != 0 {
      warnings.append(
        "\(path) belongs to user \(status.st_uid), who cannot use the files that root creates in it; before that user "
          + "runs the agent again, run: chown -R \(status.st_uid) \(path)")
    }
    if !configuration.isClient, SmallFile.exists(path + "/client/client-state") {
      warnings.append(
        "\(path) was also used by a client, and its tasks are now unmanaged; add --client to run both roles")
    }
    if !configuration.isServer, SmallFile.exists(path + "/server/raft") {
      warnings.append(
        "\(path) also holds a server's state, and its cluster may be missing it; add --server to run both roles")
    }
  }

  /// Why a second agent does not start on the directory.
  package static func refusal(ofUsed path: String) -> String {
    "another agent is already running on \(path); one agent can be both --server and --client, and a second one needs "
      + "its own --data-dir and ports"
  }

  /// Takes the lock, or returns true if another agent holds it. Retries, because `isInUse` also holds the lock briefly.
  private static func failsToLock(_ descriptor: Int32) -> Bool {
    for _ in 0..<20 {
      guard flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK else { return false }
      usleep(10_000)
    }
    return true
  }

  /// Whether an agent is running on the directory.
  package static func isInUse(_ path: String) -> Bool {
    let descriptor = unsafe open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    return flock(descriptor, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// Rejects a directory of HashiCorp Nomad. A server would take over Nomad's server ID without its log, and a client
  /// would remove the directories of Nomad's tasks.
  private static func rejectNomadDirectory(in directory: String?, theirs: String, ours: String) throws(StartFailure) {
    guard let directory, SmallFile.exists(directory + "/" + theirs), !SmallFile.exists(directory + "/" + ours) else {
      return
    }
    throw StartFailure(
      sentence: "\(directory) holds the state of HashiCorp Nomad (\(theirs)), which nomadd cannot read; leave it as "
        + "it is, and give nomadd a directory of its own with --data-dir")
  }

  private static func makeParents(of path: String, mode: mode_t) throws(StartFailure) {
    var parent = ""
    for name in path.split(separator: "/").dropLast() {
      parent += "/" + name
      if SmallFile.directoryExists(parent) { continue }
      let isNew = unsafe mkdir(parent, mode) == 0
      // Restore the bits that the umask cleared.
      guard unsafe isNew ? chmod(parent, mode) == 0 : errno == EEXIST else { throw failure("create", parent) }
    }
  }

  private static func failure(_ operation: String, _ path: String) -> StartFailure {
    let reason = unsafe String(cString: strerror(errno))
    return StartFailure(
      sentence: "cannot \(operation) \(path): \(reason); check its owner and permissions, or choose another directory "
        + "with --data-dir")
  }
}
