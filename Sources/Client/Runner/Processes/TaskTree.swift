import Client
import Glibc

/// The files of an `exec` task as it will see them: its directory, with directories of the host and volumes mounted in
/// it. Links resolve as they would for the task.
///
/// Tasks can change their directories at any time, so this is only a prediction, and no security check may depend on
/// it. Paths are opened part by part, so that no link makes the agent look outside the tree.
struct TaskTree {
  /// The result of resolving a path.
  struct ResolvedPath {
    /// Absolute, and without links.
    let path: String
    /// Nil if nothing is there.
    let file: OpenedFile?
    /// The read-only view that contains the file, by the number that `mount` was given, and the file's path there.
    let view: (number: Int, path: String)?
  }

  private let root: OpenedFile
  private let hiddenPaths: [String]
  private var mounts: [String: (source: OpenedFile?, view: Int?)] = [:]

  /// The limit on the components of one path, including the components of link targets.
  private static let partsMax = 256

  /// The directories among `hiddenPaths`, which are host paths without links, appear empty.
  init(_ directory: TaskDirectory, hiding hiddenPaths: [String] = []) throws(TaskFailure) {
    root = try directory.open("")
    self.hiddenPaths = hiddenPaths
    mount(try directory.open("../alloc"), at: "/alloc")
  }

  /// Adds a mount at `path`, which must be absolute, canonical and without links. A nil `source` means that its
  /// contents are unknown.
  mutating func mount(_ source: OpenedFile?, at path: String, view: Int? = nil) {
    let prefix = path == "/" ? path : path + "/"
    mounts = mounts.filter { !$0.key.utf8.starts(with: prefix.utf8) }
    mounts[path] = (source, view)
  }

  /// Nil if the path has too many parts or links, or leads through something that is not a directory.
  func resolve(_ path: String) -> ResolvedPath? {
    let top = ResolvedPath(path: "/", file: root, view: nil)
    var ancestors: [ResolvedPath] = []
    var parts = path.pathParts[...]
    var linkBytes = 0
    for _ in 0...Self.partsMax {
      let parent = ancestors.last ?? top
      guard let name = parts.popFirst() else { return parent }
      guard parent.file.map({ $0.kind == S_IFDIR }) ?? true else { return nil }
      if name == ".." {
        _ = ancestors.popLast()
        continue
      }
      let place = child(name, of: parent)
      guard place.file?.kind == S_IFLNK, let target = place.file?.target else {
        ancestors.append(place)
        continue
      }
      if target.isAbsolutePath { ancestors = [] }
      parts = (target.pathParts + parts)[...]
      linkBytes += target.utf8.count
      guard parts.count <= Self.partsMax, linkBytes <= AllocationTree.linkBytesMax else { return nil }
    }
    return nil
  }

  private func child(_ name: String, of parent: ResolvedPath) -> ResolvedPath {
    let path = parent.path == "/" ? "/\(name)" : "\(parent.path)/\(name)"
    if let (source, view) = mounts[path] { return ResolvedPath(path: path, file: source, view: view.map { ($0, "") }) }
    let file = parent.file.flatMap { directory in
      hiddenPaths.contains(directory.resolvedPath ?? "") ? nil : OpenedFile(name, in: directory.descriptor)
    }
    return ResolvedPath(path: path, file: file, view: parent.view.map { ($0.number, "\($0.path)/\(name)") })
  }
}
