import Base
import Client
import Reactor
import Workload

/// Looks into the volumes of a client's trees, for the servers to know which of them tie a service to this host.
final class KeptWatch {
  /// Returns nil for a volume that is gone.
  var look: (KeptPlace) async throws -> (content: KeptContent, trees: [SourceTree])? = { _ in nil }

  private let tasks: LoopTasks
  /// By the volumes' IDs.
  private var contents: [String: KeptContent] = [:]
  private var watched: Set<String> = []
  /// The trees whose SQLite logs are watched, by their roots.
  private var logs: Set<String> = []
  private let changes: DirectoryChanges
  /// A file's locks belong to the process, so one attempt that ends would take them from another.
  private let emptying: SerialTasks

  private static let intervalMin: Interval = .seconds(3)
  private static let intervalWithData: Interval = .minutes(5)
  /// A large tree is looked at so much less often than that takes.
  private static let idleFactor: Int = 100

  init(_ tasks: LoopTasks) {
    self.tasks = tasks
    changes = DirectoryChanges(on: tasks.loop)
    emptying = SerialTasks(tasks)
  }

  /// The value of `KeptContent.attribute`.
  var attribute: String { KeptContent.text(of: contents) }

  /// Looks for as long as the volume is on this node.
  func follow(_ place: KeptPlace) {
    guard watched.insert(place.volumeID).inserted else { return }
    tasks.start { [self] in
      defer { watched.remove(place.volumeID) }
      var pause = Interval.zero
      while true {
        try await tasks.loop.sleep(for: pause)
        let began = tasks.loop.now
        do {
          let found = try await look(place)
          // A directory without trees may be the point of a file system that is not mounted.
          contents[place.volumeID] = found?.trees.isEmpty == false ? found?.content : nil
          guard let found else { return }
          found.trees.forEach(follow(logOf:))
        } catch is TaskFailure {
          // What cannot be read may be data. The next start of a container reports the cause.
          contents[place.volumeID] = nil
        }
        let least = contents[place.volumeID] == .data ? Self.intervalWithData : Self.intervalMin
        pause = max(least, (tasks.loop.now - began) * Self.idleFactor)
      }
    }
  }

  /// Does nothing unless the tree has a log beside it; see `SQLiteFiles.emptyFinishedLog`.
  func follow(logOf tree: SourceTree) {
    guard !logs.contains(tree.root), FileTree.status(tree.root + "-wal") != nil else { return }
    // SQLite still holds its lock when it closes the log.
    let watch = changes.awaitClose(of: tree.root) { [weak self] in
      guard let self else { return }
      logs.remove(tree.root)
      follow(logOf: tree)
    }
    guard watch != nil else { return }
    logs.insert(tree.root)
    tasks.start { [tasks, emptying] in
      try await emptying.run {
        // A log that stays loses nothing, and is tried again when its database is next closed.
        try await tasks.loop.work(in: .bulk) { _ = try? SQLiteFiles.emptyFinishedLog(in: tree.open()) }
      }
    }
  }

  func close() { changes.close() }
}
