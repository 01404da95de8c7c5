import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Answers `FileQuery.written`, by which a deploy learns what it would take from a service.
enum WrittenFiles {
  private static let listedMax: Int = 200

  /// For a mount of sent files, those that are not as they were sent, and for one of sources, its data. For any other
  /// path, the data that the container has below it.
  static func list(
    at path: String, of task: TaskSpecification, in container: String, _ trees: SourceTrees, _ engine: DockerEngine
  ) async throws -> [FileListing] {
    let suffixes: [String]
    if let place: KeptPlace = task.treePlaces.first(where: { $0.destination == path }) {
      suffixes = try await trees.data(at: place).sorted()
    } else if let place: KeptPlace = task.keptPaths.first(where: { $0.destination == path }) {
      let volume: KeptVolume = KeptVolume(directory: place.directory)
      suffixes = try await engine.loop.work(in: .disk) { try volume.changedFiles() }
    } else {
      let changed: [[String]] = try await KeptMounts.changes(of: container, at: path, engine).map {
        Array($0.pathParts.dropFirst(path.pathParts.count))
      }
      let folders: Set<[String]> = Set(changed.map { $0.dropLast() })
      suffixes = changed.filter { parts in
        !folders.contains(parts) && !parts.contains { KeptPath.isThrowAway(name: $0) || TreeNames.isLitter($0) }
      }.map { "/" + $0.joined(separator: "/") }
    }
    return suffixes.prefix(listedMax).map { FileListing(path + $0, isDirectory: false) }
  }
}
