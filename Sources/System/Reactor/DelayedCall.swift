import Base

/// Calls once after a delay, unless it is cancelled first.
public final class DelayedCall {
  private var timer: LoopTimer?

  /// Calls `body` on the loop's thread. The caller must keep the object until then.
  public init(on loop: Loop, after delay: Interval, _ body: @escaping () -> Void) {
    timer = unsafe LoopTimer(on: loop.raw) { [weak self] in
      self?.cancel()
      body()
    }
    // Read the clock anew. With the cached time, a repeating call would always be due after a long turn, and would
    // stall the loop.
    timer?.arm(loop.moment.instant + delay)
  }

  /// Prevents the call; does nothing if it has happened or was cancelled already.
  public func cancel() {
    timer?.close()
    timer = nil
  }
}
