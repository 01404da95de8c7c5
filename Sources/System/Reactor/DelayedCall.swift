import Base

/// Calls once after a delay, unless it is cancelled first.
public final class DelayedCall {
  private var timer: LoopTimer?

  public init(on loop: Loop, after delay: Interval, _ body: @escaping () -> Void) {
    timer = unsafe LoopTimer(on: loop.raw) { [weak self] in
      self?.cancel()
      body()
    }
    // Not the time of the turn: after a long one, a call that repeats itself would be due for ever and stall the loop.
    timer?.arm(loop.moment.instant + delay)
  }

  public func cancel() {
    timer?.close()
    timer = nil
  }
}
