import Daemon
import Durable
import Glibc

/// Makes the `init` and `join` commands of one configuration directory run one after the other. Two at once would each
/// make a CA or a key, and leave a mixture of their files.
///
/// This is a lock on a file in that directory. A command that writes nothing else leaves neither the file nor the
/// directory behind.
final class SetUpCommandLock {
  private let path: String
  private var descriptor: Int32 = -1
  /// The directories that were made for the file, the outermost first.
  private var madeDirectories: [String] = []

  /// Waits for the lock and takes it. Nil if the directory is not writable; the command then fails harmlessly at its
  /// first write.
  init?(in directory: String) {
    path = directory + "/.setting-up"
    while true {
      makeDirectory(directory)
      descriptor = unsafe open(path, O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
      guard descriptor >= 0 else { return nil }
      if flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
        guard errno == EWOULDBLOCK else { return nil }
        printNote("Waiting for another `nomadd init` or `nomadd join` that works on \(directory).")
        while flock(descriptor, LOCK_EX) != 0, errno == EINTR {}
      }
      // The previous holder removes the file before it unlocks. A lock on a removed file excludes nobody, so retry.
      var status = stat()
      if unsafe fstat(descriptor, &status) != 0 || status.st_nlink > 0 { return }
      close(descriptor)
    }
  }

  deinit { unlock() }

  /// Releases the lock, so that the next command can begin.
  func unlock() {
    guard descriptor >= 0 else { return }
    unsafe unlink(path)
    // Only empty directories are removed.
    for directory in madeDirectories.reversed() { unsafe rmdir(directory) }
    close(descriptor)
    descriptor = -1
  }

  private func makeDirectory(_ directory: String) {
    guard !SmallFile.directoryExists(directory) else { return }
    makeDirectory(directory.parentDirectory)
    guard unsafe mkdir(directory, 0o755) == 0 else { return }
    // The agent's user must be able to enter the directory, whatever the umask is.
    unsafe chmod(directory, 0o755)
    madeDirectories.append(directory)
  }
}
