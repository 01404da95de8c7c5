import Base
import Configuration
import Durable
import Glibc

/// Writes files with the owners and modes that their readers need, whatever the umask is.
package struct SetUpWriter {
  package enum Reader {
    /// The user who runs `init` or `join`.
    case `operator`
    /// The agent, which may also replace the file.
    case agent
    /// The operator and the agent; the agent must not change the file.
    case both
  }

  /// The service's account, if it is not the operator's.
  package let service: (user: UInt32, group: UInt32)?

  package init(service: (user: UInt32, group: UInt32)?) { self.service = service }

  package func write(_ text: String, to path: String, mode: UInt32, _ reader: Reader) throws(DurableError) {
    try write(Array(text.utf8), to: path, mode: mode, reader)
  }

  package func write(_ bytes: [UInt8], to path: String, mode: UInt32, _ reader: Reader) throws(DurableError) {
    switch (reader, service) {
    case (.operator, _), (_, nil): try SmallFile(path).replace(bytes, mode: mode)
    case (.agent, let service?): try SmallFile(path).replace(bytes, mode: mode, owner: service)
    case (.both, let service?): try SmallFile(path).replace(bytes, mode: mode | 0o040, owner: (0, service.group))
    }
  }

  /// Whether the file has the owner and mode that `write` would give it for this reader. They differ if the host's
  /// agent previously ran as root.
  package func hasOwnerAndMode(_ path: String, to reader: Reader) -> Bool {
    var status = stat()
    guard let service, service.user != 0, unsafe stat(path, &status) == 0 else { return true }
    switch reader {
    case .operator: return true
    case .agent: return status.st_uid == service.user
    case .both: return status.st_gid == service.group && status.st_mode & 0o040 != 0 || status.st_mode & 0o004 != 0
    }
  }

  /// Creates a directory and its parents. A directory that already exists keeps its mode.
  package func makeDirectory(_ path: String, mode: UInt32, _ reader: Reader) throws(StartFailure) {
    if !SmallFile.directoryExists(path) {
      try makeDirectory(path.parentDirectory, mode: 0o755, .operator)
      guard unsafe mkdir(path, mode) == 0, unsafe chmod(path, mode) == 0 else { throw failure("create", path) }
    }
    guard reader == .agent, let service else { return }
    guard unsafe lchown(path, service.user, service.group) == 0 else { throw failure("hand over", path) }
  }

  /// Makes the service's account the owner of `path`, recursively. Symbolic links are not followed.
  package func chownToService(_ path: String) throws(StartFailure) {
    var status = stat()
    guard let service, unsafe lstat(path, &status) == 0 else { return }
    if status.st_uid != service.user {
      guard unsafe lchown(path, service.user, service.group) == 0 else { throw failure("hand over", path) }
    }
    guard status.st_mode & S_IFMT == S_IFDIR else { return }
    for name in DiskFiles().names(in: path) ?? [] { try chownToService(path + "/" + name) }
  }

  /// Renames a file or a directory within its file system, durably.
  package func move(_ path: String, to destination: String) throws(StartFailure) {
    guard unsafe rename(path, destination) == 0 else { throw failure("move", path) }
    for parent in [destination.parentDirectory, path.parentDirectory] {
      let descriptor = unsafe open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
      defer { if descriptor >= 0 { close(descriptor) } }
      guard descriptor >= 0, fsync(descriptor) == 0 else { throw failure("synchronize", parent) }
    }
  }

  private func failure(_ operation: String, _ path: String) -> StartFailure {
    StartFailure(
      sentence: "cannot \(operation) \(path): \(unsafe String(cString: strerror(errno))); use sudo, or name other "
        + "directories with --config and --data-dir")
  }
}

extension String {
  /// The parent directory of this absolute path.
  package var parentDirectory: String { "/" + split(separator: "/").dropLast().joined(separator: "/") }
}
