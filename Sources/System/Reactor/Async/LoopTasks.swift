import Base

/// Runs `async` functions on the loop's thread, and ends them together (docs/internals/decisions/0010-async.md).
/// Other code of the loop may run at each `await`. Call `close` before the loop shuts down.
public final class LoopTasks {
  public let loop: Loop
  /// Nil once closed.
  private var running: [Int: Task<Void, Never>]? = [:]
  private var lastID = 0

  public init(on loop: Loop) { self.loop = loop }

  /// Starts `body` in a later turn, and returns the function that cancels it. No completion follows a cancellation.
  @discardableResult public func start<Value>(
    _ body: @escaping () async throws -> Value, completion: @escaping (Result<Value, any Error>) -> Void
  ) -> () -> Void {
    lastID += 1
    let id = lastID
    let run = OnLoop { [self] in
      guard !Task.isCancelled else { return }
      let result: Result<Value, any Error>
      do { result = .success(try await body()) } catch { result = .failure(error) }
      if running?.removeValue(forKey: id) != nil { completion(result) }
    }
    running?[id] = Task(executorPreference: loop.mailbox) { await run.value() }
    return { [self] in running?.removeValue(forKey: id)?.cancel() }
  }

  /// Starts a function that handles its own failures, and throws only when it is cancelled.
  @discardableResult public func start(_ body: @escaping () async throws -> Void) -> () -> Void {
    start(body) { if case .failure(let error) = $0 { assertionFailure("a task has not handled \(error)") } }
  }

  /// Starts `body`, and returns or throws what it does. After `limit` it returns nil, and `body` goes on.
  public func wait<Value>(atMost limit: Interval, for body: @escaping () async throws -> Value) async throws -> Value? {
    try await callback { (finish: @escaping (Result<Value, any Error>?) -> Void) in
      let timer = DelayedCall(on: loop, after: limit) { finish(nil) }
      start(body) { result in
        timer.cancel()
        finish(result)
      }
      return timer.cancel
    }?.get()
  }

  /// Cancels all tasks, and starts no more.
  public func close() { for (_, task) in running.take() ?? [:] { task.cancel() } }
}

extension LoopMailbox: TaskExecutor {
  /// Runs a step of a task on the loop. A task has one step waiting at most, so tasks do not fill the mailbox.
  public func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    post { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}

/// Carries a value through an API that could change threads, and on the loop's executor does not.
final class OnLoop<Value>: @unchecked Sendable {
  var value: Value
  init(_ value: Value) { self.value = value }
}
