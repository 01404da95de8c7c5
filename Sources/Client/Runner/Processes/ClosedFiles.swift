import Client
import Glibc

/// Covers the host's configuration files that an `exec` task's user may not read, such as `/etc/shadow`.
///
/// Their modes keep out the task itself. But it can pass an open directory to a container, whose root is the host's.
/// An ID-mapped view would close all such files for good, but would show root's files as nobody's, and programs that
/// check the owners of their keys and settings refuse those.
struct ClosedFiles {
  let user: UInt32
  /// The primary group comes first.
  let groups: [UInt32]

  /// The directories that are searched at each start. All of `/usr` would take seconds.
  private static let searched = ["/etc", "/usr/local/etc"]
  private static let depthMax = 32

  /// The IDs as one argument of `nomadd task-mounts`.
  var argument: String { ([user] + groups).map { "\($0)" }.joined(separator: ",") }

  /// Covers the closed files of `view`, which is mounted at `place`. The covers are made in the directory `scratch`.
  func cover(in view: HostBindMounts.View, at place: String, scratch: String) throws(TaskFailure) {
    let source = view.source.canonicalPath
    let tops = Self.searched.compactMap { source.path(below: $0) == nil ? $0.path(below: source) : "" }
    guard !tops.isEmpty else { return }
    guard let root = OpenedFile(onHost: place), unsafe mkdir("\(scratch)/closed-directory", 0) == 0 || errno == EEXIST,
      unsafe mknod("\(scratch)/closed-file", S_IFREG, 0) == 0 || errno == EEXIST
    else { throw TaskDirectory.failure("make the covers for \(source)") }

    func search(_ directory: OpenedFile, at parts: [String], below top: [String]) throws(TaskFailure) {
      guard parts.count < Self.depthMax else { return }
      let names = parts.count < top.count ? [top[parts.count]] : directory.withDescriptorPath { FileTree.names(in: $0) }
      for name in names {
        // An entry may have gone since the directory was read.
        guard let entry = OpenedFile(name, in: directory.descriptor) else { continue }
        let kind = entry.kind
        guard kind == S_IFDIR || kind == S_IFREG else { continue }
        let path = (parts + [name]).joined(separator: "/")
        let isClosed = (kind == S_IFDIR ? [X_OK] : [R_OK, X_OK]).allSatisfy { right in
          unsafe faccessat(root.descriptor, path, right, 0) != 0 && errno == EACCES
        }
        // The runtime must still find the places of the task's other mounts.
        if isClosed, kind == S_IFREG || !view.destinations.contains(where: { $0.path(below: "/" + path) != nil }) {
          let cover = "\(scratch)/closed-\(kind == S_IFDIR ? "directory" : "file")"
          guard entry.withDescriptorPath({ unsafe mount(cover, $0, nil, UInt(MS_BIND), nil) }) == 0 || errno == ENOENT
          else { throw TaskDirectory.failure("cover a closed file in \(source)") }
        } else if kind == S_IFDIR {
          try search(entry, at: parts + [name], below: top)
        }
      }
    }
    try withRealIDs { () throws(TaskFailure) in for top in tops { try search(root, at: [], below: top.pathParts) } }
  }

  /// `faccessat` judges by the real IDs, with ACLs too, while the effective ones still list and mount as root.
  private func withRealIDs(_ body: () throws(TaskFailure) -> Void) throws(TaskFailure) {
    let ownUser = getuid()
    let ownGroup = getgid()
    let unchanged = UInt32.max
    guard unsafe setgroups(groups.count, groups) == 0, setregid(groups[0], unchanged) == 0,
      setreuid(user, unchanged) == 0
    else { throw TaskDirectory.failure("take the IDs of the task's user") }
    try body()
    guard setreuid(ownUser, unchanged) == 0, setregid(ownGroup, unchanged) == 0, setgroups(0, nil) == 0 else {
      throw TaskDirectory.failure("give up the IDs of the task's user")
    }
  }
}

extension ClosedFiles {
  /// The reverse of `argument`.
  init?(argument: String) {
    let numbers = argument.split(separator: ",").compactMap { UInt32($0) }
    guard numbers.count >= 2 else { return nil }
    self.init(user: numbers[0], groups: Array(numbers.dropFirst()))
  }
}
