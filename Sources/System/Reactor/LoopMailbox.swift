import CLibUV
import Synchronization

/// The only way for other threads to reach a loop. Each closure runs once on the loop's thread, in the order in which
/// they were sent. After the loop has shut down, closures are rejected.
public final class LoopMailbox: Sendable {
  private struct State: ~Copyable {
    var closures: [@Sendable () -> Void] = []
    /// Address of the `uv_async_t`; `nil` once it is closed. Stored as an integer, because pointers are not `Sendable`.
    var wake: UInt?
  }

  private let state: Mutex<State>

  /// Maximum number of waiting closures; more are rejected.
  public static let capacity = 65_536

  @unsafe init(on loop: UnsafeMutablePointer<uv_loop_t>) {
    let wake = unsafe allocateHandle(uv_async_t.self)
    state = Mutex(State(wake: UInt(bitPattern: wake)))
    unsafe uv_async_init(loop, wake) { handle in
      unsafe Unmanaged<LoopMailbox>.fromOpaque(handle!.pointee.data)._withUnsafeGuaranteedRef { $0.deliver() }
    }
    unsafe wake.pointee.data = Unmanaged.passRetained(self).toOpaque()
  }

  /// Returns false if the loop has shut down or the mailbox is full; the closure will then not run.
  @discardableResult public func post(_ closure: @escaping @Sendable () -> Void) -> Bool {
    state.withLock { state in
      guard let wake = unsafe Self.handle(state.wake), state.closures.count < Self.capacity else { return false }
      state.closures.append(closure)
      // Called under the lock, so that the handle cannot be closed between the check and this call.
      unsafe uv_async_send(wake)
      return true
    }
  }

  private func deliver() {
    let closures = state.withLock { state in
      defer { state.closures = [] }
      return state.closures
    }
    for closure in closures { closure() }
  }

  /// Must be called on the loop's thread.
  func close() {
    state.withLock { state in
      if let wake = unsafe Self.handle(state.wake) { unsafe closeHandle(wake) }
      state.wake = nil
      state.closures = []
    }
  }

  @unsafe private static func handle(_ address: UInt?) -> UnsafeMutablePointer<uv_async_t>? {
    unsafe UnsafeMutablePointer(bitPattern: address ?? 0)
  }
}
