import Base
import Reactor

/// Looks up the host names of checks, a few at a time. A lookup can outlast its check, so slow names would otherwise
/// pile up in the thread pool without limit, ahead of the agent's own lookups.
final class CheckLookups {
  typealias Completion = (Result<[IPAddress], ResolveError>) -> Void

  static let runningMax = 4

  private let lookUp: (String, @escaping Completion) -> Void
  private var waiting: [(id: Int, name: String, completion: Completion)] = []
  private var runningCount = 0
  private var lastID = 0

  init(lookUp: @escaping (String, @escaping Completion) -> Void) { self.lookUp = lookUp }

  /// The returned closure drops the lookup, unless it has begun.
  func resolve(_ name: String, completion: @escaping Completion) -> () -> Void {
    lastID += 1
    let id = lastID
    waiting.append((id: id, name: name, completion: completion))
    startNext()
    return { [self] in waiting.removeAll { $0.id == id } }
  }

  private func startNext() {
    guard runningCount < Self.runningMax, !waiting.isEmpty else { return }
    let next = waiting.removeFirst()
    runningCount += 1
    lookUp(next.name) { [self] result in
      runningCount -= 1
      startNext()
      next.completion(result)
    }
  }
}
