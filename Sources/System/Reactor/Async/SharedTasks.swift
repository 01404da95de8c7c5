/// Runs one function for all callers with the same key, and cancels it with the last of them.
public final class SharedTasks<Key: Hashable, Value> {
  private typealias Waiter = (id: Int, finish: (Result<Value, any Error>) -> Void)

  private let tasks: LoopTasks
  private var shared: [Key: (cancel: () -> Void, waiters: [Waiter])] = [:]
  private var lastID = 0

  public init(_ tasks: LoopTasks) { self.tasks = tasks }

  /// Returns or throws what the first caller's `body` does.
  public func run(_ key: Key, _ body: @escaping () async throws -> Value) async throws -> Value {
    if shared[key] == nil, !Task.isCancelled {
      let cancel = tasks.start(body) { [self] result in
        for waiter in shared.removeValue(forKey: key)?.waiters ?? [] { waiter.finish(result) }
      }
      shared[key] = (cancel, [])
    }
    lastID += 1
    return try await callback { [id = lastID] finish in
      shared[key]?.waiters.append((id, finish))
      return { [self] in
        shared[key]?.waiters.removeAll { $0.id == id }
        if shared[key]?.waiters.isEmpty == true { shared.removeValue(forKey: key)?.cancel() }
      }
    }.get()
  }
}
