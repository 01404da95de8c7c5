import Client

/// The file systems that are mounted inside a directory of the host.
struct Submounts {
  /// False only if it is certain that there are none.
  var exist = false
  /// Those that a container gets, relative to the directory, outer ones first.
  var shown: [String] = []

  /// The mounts of containers come and go, and may be hundreds.
  private static let engineDirectories = [
    "/var/lib/docker", "/var/lib/containers", "/run/docker", "/run/containerd", "/run/containers",
  ]

  init() {}

  /// Looks at the host. Nothing is shown of what is mounted for tasks, below `allocations`.
  init(in directory: String, allocations: String) {
    guard let source = FoundFile(onHost: directory)?.place else { return }
    guard let points = MountPoint.all else {
      exist = true
      return
    }
    let skipped = (Self.engineDirectories + [allocations]).compactMap { FoundFile(onHost: $0)?.place }
    var paths: Set<String> = []
    for point in points {
      guard let path = point.path.path(below: source), !path.isEmpty else { continue }
      exist = true
      let isOfTask = skipped.contains { point.path.path(below: $0)?.isEmpty == false }
      // One that lies under another mount has no path. Looking at an automount would mount it.
      if !isOfTask, !["nsfs", "autofs"].contains(point.type), FoundFile(onHost: point.path) != nil {
        paths.insert(path)
      }
    }
    shown = paths.sorted()
  }
}
