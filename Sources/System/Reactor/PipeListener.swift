import Base
import CLibUV
import CSystem
import Glibc

/// Accepts the connections of a listening socket, for `PipeEndpoint.adopt`. Calls back on the loop's thread until
/// `close`.
@safe public final class PipeListener {
  private let loop: Loop
  private let handle: UnsafeMutablePointer<uv_poll_t>
  private let descriptor: Int32
  private let accepted: (Int32) -> Void
  /// The connections of other hosts are closed at once.
  public var admits: (IPAddress) -> Bool = { _ in true }
  private var pause: DelayedCall?
  private var isClosed = false

  /// Takes over `descriptor`, which must not block. `accepted` takes over each connection's. Nil if libuv rejects it.
  public init?(adopting descriptor: Int32, on loop: Loop, accepted: @escaping (Int32) -> Void) {
    self.loop = loop
    self.descriptor = descriptor
    self.accepted = accepted
    unsafe handle = allocateHandle(uv_poll_t.self)
    guard unsafe uv_poll_init(loop.raw, handle, descriptor) == 0 else {
      unsafe handle.deallocate()
      Glibc.close(descriptor)
      return nil
    }
    unsafe handle.pointee.data = Unmanaged.passRetained(self).toOpaque()
    watch()
  }

  /// Listens at a TCP port. Nil if that is taken.
  public convenience init?(at address: SocketAddress, on loop: Loop, accepted: @escaping (Int32) -> Void) {
    var system = address.system
    let descriptor = unsafe csystem_tcp_listen(&system, 0, 0, 64)
    guard descriptor >= 0 else { return nil }
    self.init(adopting: descriptor, on: loop, accepted: accepted)
  }

  /// Stops listening; accepted connections stay open. A second call does nothing.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    pause?.cancel()
    unsafe uv_poll_stop(handle)
    unsafe closeHandle(handle)
    Glibc.close(descriptor)
  }

  private func watch() {
    unsafe uv_poll_start(handle, Int32(UV_READABLE.rawValue)) { handle, _, _ in
      unsafe Unmanaged<PipeListener>.fromOpaque(handle!.pointee.data).takeUnretainedValue().accept()
    }
  }

  private func accept() {
    guard !isClosed else { return }
    var from = csystem_address()
    let stream = unsafe csystem_tcp_accept(descriptor, &from)
    if stream >= 0 {
      if admits(SocketAddress(from).host) { accepted(stream) } else { Glibc.close(stream) }
      return
    }
    guard stream != UV_EAGAIN.rawValue else { return }
    // The socket stays readable while descriptors or memory are short, so retrying at once would spin.
    unsafe uv_poll_stop(handle)
    pause = DelayedCall(on: loop, after: StreamListener.backOff) { [weak self] in self?.watch() }
  }
}
