/// Keeps the client's operations on images from interleaving. An engine loads, pulls and removes images by name, and
/// cannot be asked to remove a name only while it refers to a certain image.
///
/// Each `work` must call the function that it gets exactly once, when it has ended.
final class ImageLocks {
  typealias Work = (_ release: @escaping () -> Void) -> Void

  /// Only the first is in progress.
  private var queue: [Work] = []
  /// The number of tasks that are fetching each name.
  private var fetchCounts: [String: Int] = [:]
  private var namesInRemoval: Set<String> = []
  private var waitingFetches: [() -> Void] = []

  /// Runs loads and removals one at a time and in order, because an archive may take any name.
  func serialize(_ work: @escaping Work) {
    queue.append(work)
    if queue.count == 1 { runNext() }
  }

  /// Runs a task's lookup, pull or load of `name` once no removal of that name is in progress.
  func fetch(_ name: String, _ work: @escaping Work) {
    let key = Self.key(name)
    fetchCounts[key, default: 0] += 1
    let begin = { [self] in
      work { [self] in fetchCounts[key] = fetchCounts[key].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }
    if namesInRemoval.contains(key) { waitingFetches.append(begin) } else { begin() }
  }

  func isFetching(_ name: String) -> Bool { fetchCounts[Self.key(name)] != nil }

  /// Holds back new fetches of `names` during `work`. Call this only within `serialize`.
  func remove(_ names: [String], _ work: Work) {
    namesInRemoval = Set(names.map(Self.key))
    work { [self] in
      let fetches = waitingFetches
      namesInRemoval = []
      waitingFetches = []
      for begin in fetches { begin() }
    }
  }

  /// Drops all work that has not begun.
  func close() {
    queue = []
    waitingFetches = []
  }

  private func runNext() {
    guard let work = queue.first else { return }
    work { [self] in
      queue = Array(queue.dropFirst())
      runNext()
    }
  }

  /// The key omits the registry and the path, because the engines complete a short name in different ways.
  private static func key(_ name: String) -> String {
    let image = DockerImage(name)
    return "\(image.repository.split(separator: "/").last ?? ""):\(image.tag)"
  }
}
