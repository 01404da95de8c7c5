import Base
import Lanes
import Synchronization

/// Waits for an operation that reports by a callback. `begin` starts it, and returns the function that cancels it.
/// The first report counts. Throws `CancellationError` if the task is cancelled before it continues, so that a
/// cancelled task never acts on a result. Call it only in one of `LoopTasks`.
public func callback<Value>(_ begin: (@escaping (Value) -> Void) throws -> () -> Void) async throws -> Value {
  try Task.checkCancellation()
  let state = OnLoop<(result: Value?, waiter: CheckedContinuation<Void, Never>?)>((nil, nil))
  let cancel = try OnLoop(
    begin { result in
      guard state.value.result == nil else { return }
      state.value.result = result
      state.value.waiter.take()?.resume()
    })
  await withTaskCancellationHandler {
    if state.value.result == nil, !Task.isCancelled { await withCheckedContinuation { state.value.waiter = $0 } }
  } onCancel: {
    if state.value.result == nil { cancel.value() }
    state.value.waiter.take()?.resume()
  }
  guard let result = state.value.result, !Task.isCancelled else { throw CancellationError() }
  return result
}

extension Loop {
  /// Continues after `delay`. Throws only `CancellationError`.
  public func sleep(for delay: Interval) async throws {
    try await callback { finish in DelayedCall(on: self, after: delay) { finish(()) }.cancel }
  }

  /// Returns the result of `submitWork`. A cancellation ends the wait, and drops the work unless it has begun.
  public func work<Value: Sendable>(in lane: WorkLane, _ body: @escaping @Sendable () throws -> Value) async throws
    -> Value
  {
    try await callback { (finish: @escaping (Result<Value, any Error>) -> Void) in
      let isWanted = Atomic(true)
      submitWork(in: lane) {
        isWanted.load(ordering: .relaxed) ? Result(catching: body) : .failure(CancellationError())
      } completion: {
        finish($0)
      }
      return { isWanted.store(false, ordering: .relaxed) }
    }.get()
  }
}
