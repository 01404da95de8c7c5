/// Runs functions one at a time and in order. One that has begun runs to its end, even if its caller is cancelled.
public final class SerialTasks {
  private let tasks: LoopTasks
  /// The functions that start each turn. Only the first is in progress.
  private var queue: [() -> Void] = []

  public init(_ tasks: LoopTasks) { self.tasks = tasks }

  /// Returns or throws what `body` does.
  public func run<Value>(_ body: @escaping () async throws -> Value) async throws -> Value {
    try await callback { (finish: @escaping (Result<Value, any Error>) -> Void) in
      var body = body
      queue.append { [self] in
        tasks.start(body) { [self] result in
          _ = queue.removeFirst()
          queue.first?()
          finish(result)
        }
      }
      if queue.count == 1 { queue[0]() }
      return { body = { throw CancellationError() } }
    }.get()
  }
}
