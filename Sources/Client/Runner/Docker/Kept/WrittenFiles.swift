import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Answers `FileQuery.written`, by which a deploy learns what it would take from a service.
enum WrittenFiles {
  private static let listedMax: Int = 200

  /// For a mount of sent files, those that are not as they were sent. For any other path, the files below it that the
  /// container has changed or added, and the topmost folders that it has added.
  static func list(at path: String, of task: TaskSpecification, in container: String, _ engine: DockerEngine)
    async throws -> [FileListing]
  {
    if let kept: TaskMount = task.keptPaths.first(where: { $0.destination == path }) {
      let volume: KeptVolume = KeptVolume(directory: kept.source)
      let changed: [String] = try await engine.loop.work(in: .disk) { try volume.changedFiles() }
      return changed.prefix(listedMax).map { FileListing(path + $0, isDirectory: false) }
    }
    let changes: [(path: String, isNew: Bool)] = try await KeptMounts.changes(of: container, at: path, engine)
    func parent(_ path: String) -> String { "/" + path.pathParts.dropLast().joined(separator: "/") }
    let added: Set<String> = Set(changes.filter(\.isNew).map(\.path))
    let folders: Set<String> = Set(changes.map { parent($0.path) })
    let found: [(path: String, isNew: Bool)] = changes.filter { change in
      let places: [String] = Array(sequence(first: change.path) { $0.count > path.count ? parent($0) : nil }.dropLast())
      return !places.isEmpty && !places.dropFirst().contains(where: added.contains)
        && !places.contains(where: KeptPath.isThrowAway) && (change.isNew || !folders.contains(change.path))
    }
    var files: [FileListing] = []
    for (path, _) in found.prefix(listedMax) {
      // The engine does not say whether a path without changes below it is a file or a folder, such as a mount point.
      let probe: String = "/containers/\(container)/archive?path=\((path + "/.").percentEncoded())"
      if folders.contains(path) {
        files.append(FileListing(path, isDirectory: true))
      } else if try await engine.response("HEAD", probe).failure != nil {
        files.append(FileListing(path, isDirectory: false))
      }
    }
    return files
  }
}
