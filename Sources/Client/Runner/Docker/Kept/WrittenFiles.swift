import Archive
import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Answers `FileQuery.written`, by which a deploy learns what it would take from a service.
///
/// Each file of a tree comes with three words: the `KeptContent` or `database`, the hash of its source's version, and
/// its own hash. A hash that is not known is `-`.
enum WrittenFiles {
  private static let listedMax: Int = 2000
  /// A larger file is taken to differ from the checkout's.
  private static let hashedBytesMax: Int = 16 << 20

  /// For a kept path, its changes. For a path inside, the entries of that folder, which the service has made. For any
  /// other path, what the container has written below it.
  static func list(
    at path: String, of task: TaskSpecification, in container: String, _ trees: SourceTrees, _ engine: DockerEngine
  ) async throws -> [FileListing] {
    let places = task.keptPaths.filter { path.path(below: $0.destination) != nil }
    guard let place = places.max(by: { $0.destination.count < $1.destination.count }) else {
      let changed = try await KeptMounts.changes(of: container, at: path, engine)
      let folders = Set(changed.map { Array($0.pathParts.dropLast()) })
      return changed.filter { !folders.contains($0.pathParts) }.prefix(listedMax).map {
        FileListing($0, isDirectory: false)
      }
    }
    if place.isOwn, place.volume.has(task.entry(of: place)) { return [FileListing(path, isDirectory: true)] }
    let family = TreeMount(place, of: task, image: "").family
    return try await trees.reading(place) {
      let all = try SourceTree.all(in: place.directory, family: family)
      return Array(try all.flatMap { try list(path, in: $0, at: place.destination) }.prefix(listedMax))
    }
  }

  private static func list(_ path: String, in tree: SourceTree, at destination: String) throws -> [FileListing] {
    let top = try tree.open()
    guard path == destination else {
      let inner = "/\(SourceTree.rootName)/" + FilePack.escaped(Array((path.path(below: destination) ?? "").utf8))
      return try (top.folder(at: inner)?.names() ?? []).prefix(listedMax).map {
        try listing(TreeChanges.Change(path: inner, name: $0, content: .data), source: nil, in: top, at: destination)
      }
    }
    let changes = try TreeChanges(of: top)
    let written = changes.all.filter { $0.content != .unwritten }
    // What was written to a database may be only in its log.
    let databases = try written.filter { $0.name.hasSuffix("-wal") }.compactMap { log -> TreeChanges.Change? in
      guard let name = try top.folder(at: log.path).flatMap({ try SQLiteFiles.members(with: log.name, in: $0) })?.first,
        !written.contains(where: { $0.path == log.path && $0.name == name })
      else { return nil }
      return TreeChanges.Change(path: log.path, name: name, content: .data)
    }
    let all = (written + databases).map { ($0, changes.manifest[$0.path, $0.name].first) }
    // The files of the source come first, since they are those that a release is likely to change.
    return try (all.filter { $0.1 != nil } + all.filter { $0.1 == nil }).prefix(listedMax).map {
      try listing($0, source: $1, in: top, at: destination)
    }
  }

  private static func listing(
    _ change: TreeChanges.Change, source: TreeItem?, in top: TreeFolder, at destination: String
  )
    throws -> FileListing
  {
    let folder = try top.folder(at: change.path)
    let status = try folder?.status(change.name)
    let hash = try status.flatMap { $0.st_size > hashedBytesMax ? "large" : try folder?.hash(of: change.name) }
    let isDatabase = try folder.flatMap { try SQLiteFiles.members(with: change.name, in: $0) } != nil
    let facts = [isDatabase ? "database" : change.content.rawValue, source?.hash ?? "-", hash ?? "-"]
    return FileListing(
      SourceTree.path(of: change.name, at: change.path, in: destination), isDirectory: status?.isFolder == true,
      facts: facts.joined(separator: " "))
  }
}
