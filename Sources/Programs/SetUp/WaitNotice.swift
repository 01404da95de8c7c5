import Glibc
import Synchronization

/// Says what a command waits for, unless it is cancelled within three seconds. It has a thread of its own, because the
/// command blocks in calls to servers and to systemd.
final class WaitNotice: Sendable {
  private let text: Mutex<String?>

  init(_ sentences: String) {
    text = Mutex(sentences)
    var thread = pthread_t()
    let own = unsafe Unmanaged.passRetained(self)
    let code = unsafe pthread_create(
      &thread, nil,
      { pointer in
        guard let pointer = unsafe pointer else { return nil }
        sleep(3)
        unsafe Unmanaged<WaitNotice>.fromOpaque(pointer).takeRetainedValue().show()
        return nil
      }, own.toOpaque())
    if code == 0 { pthread_detach(thread) } else { unsafe own.takeRetainedValue().show() }
  }

  func cancel() { text.withLock { $0 = nil } }

  private func show() { text.withLock { if let sentences = $0 { printNote(sentences) } } }
}
