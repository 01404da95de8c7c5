import Glibc
import Reactor

/// Waits for the disk. These are system calls, because some builds of the program `sync` flush every file system
/// whatever their arguments, and so hang on a frozen mirror.
enum DiskSync {
  /// Writes these files and directories to the disk.
  static func files(_ paths: String...) throws { for path in paths { try call(fsync, on: path) } }

  /// Writes the whole file system on which the path lies. That is much quicker than a call for each of many files.
  static func fileSystem(of path: String) throws { try call(HostSystem.syncFileSystem, on: path) }

  private static func call(_ function: (Int32) -> Int32, on path: String) throws {
    let descriptor: Int32 = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw VolumeFailure(cannot: "open \(path)") }
    defer { close(descriptor) }
    guard function(descriptor) == 0 else { throw VolumeFailure(cannot: "write \(path) to the disk") }
  }
}
