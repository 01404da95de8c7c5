import Reactor

/// Keeps the client's operations on images from interleaving. An engine loads, pulls and removes images by name, and
/// cannot be asked to remove a name only while it refers to a certain image.
final class ImageLocks {
  /// Loads and removals take turns, because an archive may take any name.
  let turns: SerialTasks
  /// The number of tasks that are fetching each name.
  private var fetchCounts: [String: Int] = [:]
  private var namesInRemoval: Set<String> = []

  init(_ tasks: LoopTasks) { turns = SerialTasks(tasks) }

  /// Runs a task's lookup, pull or load of `name` once no removal of that name is in progress.
  func fetching<Value>(_ name: String, _ work: () async throws -> Value) async throws -> Value {
    let key = Self.key(name)
    fetchCounts[key, default: 0] += 1
    defer { fetchCounts[key] = fetchCounts[key].flatMap { $0 > 1 ? $0 - 1 : nil } }
    if namesInRemoval.contains(key) { try await turns.run {} }
    return try await work()
  }

  func isFetching(_ name: String) -> Bool { fetchCounts[Self.key(name)] != nil }

  /// Holds back new fetches of `names` during `work`. Call this only in a turn.
  func removing<Value>(_ names: [String], _ work: () async throws -> Value) async rethrows -> Value {
    namesInRemoval = Set(names.map(Self.key))
    defer { namesInRemoval = [] }
    return try await work()
  }

  /// The key omits the registry and the path, because the engines complete a short name in different ways.
  private static func key(_ name: String) -> String {
    let image = DockerImage(name)
    return "\(image.repository.split(separator: "/").last ?? ""):\(image.tag)"
  }
}
