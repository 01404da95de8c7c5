import Base
import Client
import Glibc
import Reactor

/// The free space of a file system.
struct DiskRoom {
  let path: String

  /// The space that volumes and their copies must leave to the tasks on the same disk.
  static let reservedBytes: Int64 = 256 << 20

  func freeBytes() throws -> Int64 {
    var disk = statvfs()
    guard unsafe statvfs(path, &disk) == 0 else { throw VolumeFailure(cannot: "measure the disk") }
    return Int64(clamping: disk.f_bavail &* disk.f_frsize)
  }

  func fits(_ bytes: Int64) throws -> Bool { try freeBytes() - Self.reservedBytes >= bytes }

  func require(_ bytes: Int64, for purpose: String) throws {
    guard try !fits(bytes) else { return }
    if bytes == 0 { throw VolumeFailure("\(path) has filled up while \(purpose) was made; free disk space") }
    throw VolumeFailure(
      "\(path) has \(try freeBytes() >> 20) MiB free, and \(purpose) needs "
        + "\(bytes >> 20 + Self.reservedBytes >> 20), of which \(Self.reservedBytes >> 20) stay free; free disk space")
  }
}

/// A worker's directory for one volume. Only for a process that has mounts of its own.
struct VolumeScratch {
  let directories: VolumeDirectories
  /// Throws once the work is cancelled.
  let check: () throws -> Void

  var path: String { directories.scratch }
  var room: DiskRoom { DiskRoom(path: VolumeDirectories.work(in: directories.parent)) }

  /// Waits for the volume's former worker. With `resumes`, the copy that it has left stays.
  init(_ directories: VolumeDirectories, resumes: Bool = false, check: @escaping () throws -> Void) throws {
    self.directories = directories
    self.check = check
    // The lock ends with this process.
    let lock = unsafe open(path + ".lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard lock >= 0, flock(lock, LOCK_EX) == 0 else { throw VolumeFailure(cannot: "write to \(directories.parent)") }
    try check()
    HostSystem.removeTree(resumes ? directories.receipt : path)
    VolumePlugins.makeDirectories(path)
    try Self.confine(path)
    try Self.enter(path)
  }

  func close(keepingCopy: Bool = false) {
    HostSystem.unmount(path)
    if !keepingCopy { HostSystem.removeTree(path) }
    HostSystem.removeTree(directories.image.clones)
  }

  /// Returns the volume's own path, and a read-only view of it whose name is `data`.
  func openSource(_ given: String) throws -> (writable: String, view: String) {
    let source = try Self.resolve(given)
    guard FileTree.isDirectory(source), source != "/", path.path(below: source) == nil else {
      throw VolumeFailure("\(source) is no directory, or holds the agent's own; use 'nomad volume backup exclude'")
    }
    // Before Linux 5.18, a file can be cloned only within one mount.
    try Self.confine(source == directories.image.data ? directories.image.mountPoint : source)
    let view = path + "/view/data"
    VolumePlugins.makeDirectories(view)
    try Self.confine(source, at: view)
    guard HostSystem.makeMountsReadOnly(view) else { throw VolumeFailure(cannot: "protect \(source)") }
    return (source, view)
  }

  /// The tools run as root and go by paths, so the kernel must follow no link that a task or another node has made.
  static func confine(_ path: String, at target: String? = nil) throws {
    if unsafe mount(path, target ?? path, nil, UInt(MS_BIND | MS_REC), nil) == 0,
      HostSystem.setMounts(at: target ?? path, followLinks: false)
    {
      return
    }
    if errno == ENOSYS { throw VolumeFailure("copying a volume safely needs Linux 5.14 or later") }
    throw VolumeFailure(cannot: "mount \(path)")
  }

  static func enter(_ path: String) throws {
    guard unsafe chdir(path) == 0 else { throw VolumeFailure(cannot: "enter \(path)") }
  }

  static func resolve(_ path: String) throws -> String {
    guard let resolved = OpenedFile(onHost: path)?.resolvedPath else { throw VolumeFailure(cannot: "open \(path)") }
    return resolved
  }
}
