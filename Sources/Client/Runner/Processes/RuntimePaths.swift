import Base
import Client
import Glibc

/// The paths in the root of an `exec` task that are reserved for the runtime, for as long as the task runs. No file
/// that a task can change may be at one of them.
enum RuntimePaths {
  private static let all = [
    "/dev/null", "/dev/ptmx", "/dev/pts/ptmx", "/proc", "/sys/devices/virtual/powercap", "/sys/firmware",
  ]

  /// The runtime's own mounts that provide these paths, sorted.
  private static let ownMounts = ["/dev", "/dev/pts", "/proc", "/sys"]

  /// Whether a mount at `place` would provide one of the paths.
  static func areCovered(by place: String) -> Bool { all.contains { $0.path(below: place) != nil } }

  /// Makes mount points in the task's directory, so that only root can rename or replace them.
  static func makeMountPoints(_ names: [String], in directory: TaskDirectory) throws(TaskFailure) {
    let root = try directory.open("")
    defer { withExtendedLifetime(root) {} }
    guard unsafe chown(root.descriptorPath, getuid(), .max) == 0, unsafe chmod(root.descriptorPath, 0o1777) == 0 else {
      throw TaskDirectory.failure("set the sticky bit of \(directory.task)")
    }
    for name in names {
      guard unsafe mkdirat(root.descriptor, name, 0o755) == 0 || errno == EEXIST else {
        throw TaskDirectory.failure("create \(directory.task)/\(name)")
      }
      // An artifact may have brought the directory. The second lookup notices if its owner has replaced it meanwhile.
      // The runtime gives `/dev` the mode of its mount point.
      guard let found = OpenedFile(name, in: root.descriptor), found.kind == S_IFDIR,
        found.withDescriptorPath({ unsafe chown($0, getuid(), .max) }) == 0,
        found.withDescriptorPath({ unsafe chmod($0, 0o755) }) == 0,
        let kept = OpenedFile(name, in: root.descriptor), kept.kind == S_IFDIR, kept.status?.st_uid == getuid()
      else { throw TaskFailure(.setup, "\(directory.task)/\(name) is no longer a directory") }
    }
  }

  /// Whether the runtime's own mounts provide the paths. This judges the finished `mounts`, and not what the job has
  /// asked for. `offered` are the places where the operator's volumes show the host's paths of the same names.
  static func areIntact(in mounts: [MountPoint], root: String, offered: [String]) -> Bool {
    let isJudged = { (place: String) in !offered.contains { place.path(below: $0) != nil } }
    // The runtime mounts the root itself before `/proc`. In a user namespace it mounts `/dev/null` too.
    let places = mounts.compactMap { $0.path.path(below: root) }.map { "/" + $0 }.drop { $0 != "/proc" }
    let covering = places.filter { $0 != "/dev/null" && areCovered(by: $0) && isJudged($0) }
    return covering.sorted() == ownMounts.filter(isJudged)
  }
}
