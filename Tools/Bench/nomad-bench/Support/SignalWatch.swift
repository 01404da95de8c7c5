import Glibc
import Harness

/// Lets the measuring loop poll for SIGINT, SIGTERM and SIGHUP, which are blocked so that they do not interrupt it.
/// Agents start with an empty mask and are not affected.
struct SignalWatch {
  private var watched = sigset_t()

  init() {
    unsafe sigemptyset(&watched)
    for signal in [SIGINT, SIGTERM, SIGHUP] { unsafe sigaddset(&watched, signal) }
    unsafe pthread_sigmask(SIG_BLOCK, &watched, nil)
  }

  /// Returns a signal that has arrived; `nil` when there is none.
  func next() -> Int32? {
    var set = watched
    var none = timespec()
    let signal = unsafe sigtimedwait(&set, nil, &none)
    return signal > 0 ? signal : nil
  }

  /// - Throws: `HarnessError.interrupted` if a signal has arrived.
  func check() throws(HarnessError) {
    if let signal = next() { throw .interrupted(signal: signal) }
  }
}
