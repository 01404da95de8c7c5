import Base
import Configuration
import Glibc

/// Lets `init` and `join` pause a running agent without a signal, which could make it leave its cluster or drain its
/// node.
///
/// These commands lock a file in the data directory while they change anything. An agent polls the lock every few
/// seconds, and restarts when it is held. A starting agent waits until the lock is free before it reads its
/// configuration. The lock is released on process exit, so a killed command leaves no agent waiting.
package final class SetUpLock {
  private let descriptor: Int32

  /// Nil for an agent without a `data_dir`.
  package static func path(for configuration: AgentConfiguration) -> String? {
    configuration.dataDirectory.map { $0 + "/setting-up" }
  }

  /// Waits for the lock and takes it. Only `owner` can open the file, because locking it stops the agent.
  package init(_ path: String, owner: (user: UInt32, group: UInt32)?) throws(StartFailure) {
    descriptor = unsafe open(path, O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
    guard descriptor >= 0, owner.map({ fchown(descriptor, $0.user, $0.group) }) ?? 0 == 0,
      flock(descriptor, LOCK_EX) == 0
    else {
      throw StartFailure(
        sentence: "cannot lock \(path): \(unsafe String(cString: strerror(errno))); use sudo, or name other "
          + "directories with --config and --data-dir")
    }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// Whether a command has the lock.
  static func isHeld(_ path: String) -> Bool {
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    return flock(descriptor, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK
  }

  /// Waits until the lock is free. Returns true if the lock file exists, in which case the configuration may have
  /// changed.
  static func wait(for configuration: AgentConfiguration) -> Bool {
    guard let path = path(for: configuration) else { return false }
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    while flock(descriptor, LOCK_SH) != 0, errno == EINTR {}
    return true
  }
}

extension AgentShell {
  func restartForSetUp() {
    agent.effects.log.log(.info, "agent", "starting again, because `nomadd init` or `nomadd join` changes its files")
    exitStatus = AgentStart.reexecStatus
  }
}
