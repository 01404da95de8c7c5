import Base
import CLibUV
import CSystem

/// The reader of an HTTP response may pause, as `less` does, or `psql` while it builds an index. The kernel's user
/// timeout cannot tell that from a dead peer, so it is off for these streams, and dead peers are looked for here.
extension NetworkShell {
  /// Call it for each accepted stream.
  func allowPauses(of stream: StreamEndpoint) {
    guard stream.mayPause, let descriptor = stream.descriptor else { return }
    csystem_tcp_allow_pauses(descriptor)
    if silenceTimer?.deadline == nil { scheduleSilenceCheck() }
  }

  /// Ends the streams whose peers no longer acknowledge anything. An idle stream has the kernel's keep-alive.
  func endSilentStreams() {
    let watched: [StreamEndpoint] = allStreams.filter(\.mayPause)
    let limit = UInt32(silenceWithin.milliseconds)
    for stream in watched where stream.descriptor.map({ csystem_tcp_is_silent($0, limit) != 0 }) ?? false {
      let isInUse: Bool = isOpen(stream.id)
      // Without a reset, the kernel would keep the bytes and go on sending them.
      stream.closeNow(reset: true)
      if isInUse { loop.delegate?.disconnected(stream.id, .timedOut) }
    }
    if !watched.isEmpty { scheduleSilenceCheck() }
  }

  private func scheduleSilenceCheck() { silenceTimer?.arm(Loop.monotonicNow() + silenceWithin / 4) }

  /// Whether a closed stream still has bytes for a reader that may come back. Those in the kernel count too, because it
  /// gives up on the socket of no process within minutes.
  func awaitsReader(of stream: StreamEndpoint, at now: Instant) -> Bool {
    guard stream.mayPause, let descriptor = stream.descriptor else { return false }
    let unread: Int = stream.heldBytes + Int(csystem_tcp_unacknowledged_bytes(descriptor))
    if unread != stream.unread.bytes { stream.unread = (unread, now) }
    return unread > 0 && now - stream.unread.since < pauseWithin
  }
}

extension StreamEndpoint {
  var mayPause: Bool { listener == .http || listener == .taskAPI }

  /// Nil once the stream is closed.
  fileprivate var descriptor: Int32? {
    var descriptor: uv_os_fd_t = -1
    return unsafe uv_fileno(asHandle(handle), &descriptor) == 0 ? descriptor : nil
  }
}
