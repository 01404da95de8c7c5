import Base
import CLibUV
import Glibc

/// A pipe, or a connection to a Unix socket or a TCP port. Calls back on the loop's thread until `close`.
@safe public final class PipeEndpoint {
  private let loop: Loop
  private let handle: UnsafeMutablePointer<uv_any_handle>
  private let receive: ([UInt8]) -> Void
  /// Called once, when the peer has finished or the stream has failed; not after `close`.
  private let ended: (String?) -> Void
  private var whenConnected: (() -> Void)?
  /// Called once, when all that was given to `write` has been sent; not after `close`.
  public var whenSent: (() -> Void)?
  private var isClosed = false
  private var isConnected = false
  private var isFinished = false
  private var waiting: [[UInt8]] = []

  private static let readBytes = 64 << 10

  /// `ended` gets an error text, or nil for an orderly end.
  public init(
    on loop: Loop, isTCP: Bool = false, receive: @escaping ([UInt8]) -> Void, ended: @escaping (String?) -> Void
  ) {
    self.loop = loop
    self.receive = receive
    self.ended = ended
    unsafe handle = allocateHandle(uv_any_handle.self)
    // Cannot fail, because no descriptor is created yet.
    if isTCP { unsafe uv_tcp_init(loop.raw, tcp) } else { unsafe uv_pipe_init(loop.raw, pipe, 0) }
    unsafe stream.pointee.data = Unmanaged.passRetained(self).toOpaque()
  }

  /// Reads from an open descriptor, which now belongs to this value. Returns false if libuv rejects it.
  public func adopt(_ descriptor: Int32) -> Bool {
    guard unsafe uv_pipe_open(pipe, descriptor) == 0 else {
      Glibc.close(descriptor)
      return false
    }
    isConnected = true
    startReading()
    return true
  }

  /// Connects to a Unix socket. A failure is reported through `ended`.
  public func connect(to path: String) {
    let request = unsafe allocateHandle(uv_connect_t.self)
    unsafe uv_pipe_connect(request, pipe, path) { request, status in
      let endpoint = unsafe PipeEndpoint.of(request!.pointee.handle)
      unsafe request!.deallocate()
      endpoint.connected(status)
    }
  }

  /// Connects an endpoint that was made with `isTCP`. A failure is reported through `ended`, possibly at once.
  public func connect(to address: SocketAddress, then connected: @escaping () -> Void) {
    whenConnected = connected
    let storage = UnsafeMutableRawPointer.allocate(byteCount: MemoryLayout<sockaddr_storage>.size, alignment: 16)
    defer { unsafe storage.deallocate() }
    let host = "\(address.host)"
    let port = Int32(address.port)
    var code =
      if address.isIPv6 {
        unsafe uv_ip6_addr(host, port, storage.assumingMemoryBound(to: sockaddr_in6.self))
      } else {
        unsafe uv_ip4_addr(host, port, storage.assumingMemoryBound(to: sockaddr_in.self))
      }
    guard code == 0 else { return finish(systemErrorText(code)) }
    let request = unsafe allocateHandle(uv_connect_t.self)
    code = unsafe uv_tcp_connect(request, tcp, storage.assumingMemoryBound(to: sockaddr.self)) { request, status in
      guard let request = unsafe request else { return }
      let endpoint = unsafe PipeEndpoint.of(request.pointee.handle)
      unsafe request.deallocate()
      endpoint.connected(status)
    }
    guard code != 0 else { return }
    unsafe request.deallocate()
    finish(systemErrorText(code))
  }

  private func connected(_ status: Int32) {
    guard !isClosed else { return }
    guard status == 0 else { return finish(systemErrorText(status)) }
    isConnected = true
    startReading()
    for bytes in waiting { write(bytes) }
    waiting = []
    whenConnected?()
  }

  /// Sends the bytes, or buffers them until the connection is established.
  public func write(_ bytes: [UInt8]) {
    guard !isClosed, !bytes.isEmpty else { return }
    guard isConnected else { return waiting.append(bytes) }
    let request = unsafe allocateHandle(uv_write_t.self)
    let copy = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: bytes.count)
    _ = unsafe copy.initialize(from: bytes)
    unsafe request.pointee.data = UnsafeMutableRawPointer(copy.baseAddress)
    var buffer = unsafe uv_buf_init(
      UnsafeMutableRawPointer(copy.baseAddress!).assumingMemoryBound(to: CChar.self), UInt32(bytes.count))
    let code = unsafe uv_write(request, stream, &buffer, 1) { request, status in
      let stream = unsafe request!.pointee.handle!
      unsafe request!.pointee.data.deallocate()
      unsafe request!.deallocate()
      // A failure also ends the reading side, which reports it.
      guard status == 0, unsafe uv_stream_get_write_queue_size(stream) == 0 else { return }
      let whenSent = unsafe PipeEndpoint.of(stream).whenSent.take()
      whenSent?()
    }
    guard code != 0 else { return }
    unsafe copy.deallocate()
    unsafe request.deallocate()
  }

  /// Reads the available bytes without waiting for EOF, since a stray process may still hold the pipe open.
  public func readRest() {
    guard !isClosed, isConnected, !isFinished else { return }
    var descriptor: uv_os_fd_t = -1
    guard unsafe uv_fileno(asHandle(handle), &descriptor) == 0 else { return }
    var buffer = [UInt8](repeating: 0, count: Self.readBytes)
    // A writer that never stops must not hold up the loop.
    for _ in 0..<256 {
      let count = unsafe buffer.withUnsafeMutableBytes { unsafe read(descriptor, $0.baseAddress, $0.count) }
      guard count > 0 else { return }
      receive(Array(buffer[..<count]))
    }
  }

  /// Stops or resumes reading, which holds the writer back.
  public func setReading(_ isOn: Bool) {
    guard !isClosed, isConnected, !isFinished else { return }
    if isOn { startReading() } else { unsafe uv_read_stop(stream) }
  }

  /// Closes the endpoint. No callbacks follow.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    waiting = []
    whenSent = nil
    unsafe closeHandle(handle)
  }

  private func finish(_ error: String?) {
    guard !isFinished, !isClosed else { return }
    isFinished = true
    ended(error)
  }

  private func startReading() {
    unsafe uv_read_start(
      stream,
      { _, _, buffer in
        // Allocate a buffer per read instead of keeping one, because tasks are quiet most of the time.
        let memory = UnsafeMutableRawPointer.allocate(byteCount: PipeEndpoint.readBytes, alignment: 16)
        unsafe buffer!.pointee = uv_buf_init(
          memory.assumingMemoryBound(to: CChar.self), UInt32(PipeEndpoint.readBytes))
      },
      { stream, count, buffer in
        let endpoint = unsafe PipeEndpoint.of(stream!)
        let memory = unsafe UnsafeMutableRawPointer(buffer!.pointee.base)
        defer { unsafe memory?.deallocate() }
        guard !endpoint.isClosed else { return }
        if count > 0 {
          endpoint.receive(unsafe Array(UnsafeRawBufferPointer(start: memory, count: count)))
        } else if count < 0 {
          let code = Int32(truncatingIfNeeded: count)
          unsafe uv_read_stop(stream)
          endpoint.finish(code == UV_EOF.rawValue ? nil : systemErrorText(code))
        }
      })
  }

  private var pipe: UnsafeMutablePointer<uv_pipe_t> {
    unsafe UnsafeMutableRawPointer(handle).assumingMemoryBound(to: uv_pipe_t.self)
  }

  private var tcp: UnsafeMutablePointer<uv_tcp_t> {
    unsafe UnsafeMutableRawPointer(handle).assumingMemoryBound(to: uv_tcp_t.self)
  }

  private var stream: UnsafeMutablePointer<uv_stream_t> {
    unsafe UnsafeMutableRawPointer(handle).assumingMemoryBound(to: uv_stream_t.self)
  }

  private static func of(_ stream: UnsafeMutablePointer<uv_stream_t>) -> PipeEndpoint {
    unsafe Unmanaged<PipeEndpoint>.fromOpaque(stream.pointee.data).takeUnretainedValue()
  }
}
