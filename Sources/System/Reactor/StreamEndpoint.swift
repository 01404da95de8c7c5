import Base
import CLibUV
import CSystem
import Glibc

/// One TCP stream. Owned by libuv from `open` to the close callback, and by the I/O layer's table while it has an ID.
@safe final class StreamEndpoint {
  /// Arrows list the states that can follow. The owner is the loop's delegate, which uses the stream.
  enum State {
    /// -> open, closed
    case connecting
    /// -> ending, draining, closed
    case open
    /// The stream's end is known and will be reported in this turn or the next; bytes may still be sent. -> draining,
    /// closed
    case ending(StreamEnd)
    /// Closed by the owner; queued bytes are still being sent. -> lingering, closed
    case draining
    /// Our side has finished. Waits for the peer to finish, so that a reset does not lose what we sent. -> closed
    case lingering
    case closed
  }

  let id: ConnectionID
  let handle: UnsafeMutablePointer<uv_tcp_t>
  let peer: SocketAddress
  /// Nil for a stream that we dialed.
  let listener: ListenerTag?
  var tls: StreamTLSState?
  /// The network I/O layer that owns this stream.
  unowned let shell: NetworkShell
  private(set) var state: State
  private var isPaused = false
  var isPeerFinished = false
  /// After a full buffer libuv reads again, up to 2 MB in a row. This flag limits an inbound stream to one buffer per
  /// turn, unless its host is preferred.
  private var skipsRead = false
  /// Whether reading has stopped only because the stream waits in the `ReadQueue`.
  private var isReadQueued = false

  /// The head and the tail of the linked list of blocks that wait to be sent.
  private var first: SendBlock?
  private var last: SendBlock?
  private var isWriting = false
  /// A write has completed since the I/O layer last cleared this.
  var hasSent = false
  /// For a closed stream: how much the peer has yet to take, and since when that has not changed.
  var unread: (bytes: Int, since: Instant) = (0, .start)
  var queuedBytes = 0 {
    didSet { shell.totalQueuedBytes += queuedBytes - oldValue }
  }
  /// The bytes of large payloads being sent. For a dialed stream they do not count towards the I/O layer's total, so
  /// that they cannot evict inbound streams.
  var largeBytes = 0 {
    didSet { if acceptedFrom != nil { shell.totalQueuedBytes += largeBytes - oldValue } }
  }
  var heldBytes: Int { queuedBytes + largeBytes }
  /// The host of an accepted stream; nil for a dialed one.
  var acceptedFrom: IPAddress? { listener == nil ? nil : peer.host }
  /// If set, we stop reading from a peer that does not read our responses. Only for protocols whose peers never wait
  /// for us to read before they read themselves: if both sides stopped, they would wait forever.
  private var pausesWhenCongested: Bool { listener == .http || listener == .taskAPI }
  private var wasCongested = false
  private var readBytes: Int { listener == .rpc ? ReceiveSlab.bulkReadBytes : ReceiveSlab.streamReadBytes }
  /// Payloads of this turn in the I/O layer's chain: index of the first and the last, -1 if there are none.
  var chainHead = -1
  var chainTail = -1

  init(_ id: ConnectionID, peer: SocketAddress, acceptedOn listener: ListenerTag?, shell: NetworkShell) {
    self.id = id
    self.shell = shell
    self.peer = peer
    self.listener = listener
    state = listener == nil ? .connecting : .open
    unsafe handle = allocateHandle(uv_tcp_t.self)
    // Cannot fail without flags, because no socket is created yet.
    unsafe uv_tcp_init(shell.loop.raw, handle)
    unsafe handle.pointee.data = Unmanaged.passRetained(self).toOpaque()
  }

  // MARK: Opening

  /// Takes over an accepted descriptor. Returns false if libuv rejects it.
  func adopt(_ descriptor: Int32) -> Bool {
    unsafe uv_tcp_open(handle, descriptor) == 0
  }

  /// Starts the TCP handshake; returns 0 or a negative errno.
  func dial(_ address: SocketAddress) -> Int32 {
    var storage = sockaddr_storage()
    var system = address.system
    _ = unsafe csystem_to_sockaddr(&system, 0, &storage)
    let request = unsafe allocateHandle(uv_connect_t.self)
    let code = unsafe withUnsafePointer(to: &storage) { storage in
      unsafe storage.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
        unsafe uv_tcp_connect(request, handle, address) { request, status in
          let endpoint = unsafe StreamEndpoint.of(request!.pointee.handle)
          unsafe request!.deallocate()
          endpoint.dialled(status)
        }
      }
    }
    if code != 0 { unsafe request.deallocate() }
    return code
  }

  private func dialled(_ status: Int32) {
    guard case .connecting = state else { return }
    guard status == 0 else { return shell.ended(self, StreamEnd(code: status)) }
    state = .open
    startReading()
    if let tls { return shell.queueHandshake(of: self, tls) }
    shell.loop.delegate?.connected(id)
    flush()
  }

  // MARK: Receiving

  func startReading() {
    isReadQueued = false
    unsafe uv_read_start(
      asStream,
      { handle, _, buffer in
        // Callbacks run one at a time, so all streams share one slab.
        let endpoint = unsafe StreamEndpoint.of(UnsafeMutablePointer<uv_stream_t>(OpaquePointer(handle!)))
        let mayRead = !endpoint.skipsRead && endpoint.shell.admitsRead(of: endpoint)
        unsafe buffer!.pointee = uv_buf_init(
          endpoint.shell.slab.base.assumingMemoryBound(to: CChar.self),
          mayRead ? UInt32(endpoint.readBytes) : 0)
      },
      { handle, count, buffer in
        let endpoint = unsafe StreamEndpoint.of(handle!)
        if count > 0 {
          unsafe endpoint.received(UnsafeRawBufferPointer(start: buffer!.pointee.base, count: count))
        } else if endpoint.skipsRead {
          // We offered an empty buffer, so libuv reported `UV_ENOBUFS` and stopped reading for this turn.
          endpoint.skipsRead = false
        } else if count == Int(UV_ENOBUFS.rawValue) {
          endpoint.stopReading()
          endpoint.isReadQueued = true
          endpoint.shell.queueRead(of: endpoint)
        } else if count < 0 {
          endpoint.readingEnded(Int32(truncatingIfNeeded: count))
        }
      })
  }

  private func received(_ bytes: UnsafeRawBufferPointer) {
    shell.counters.bytesReceived += bytes.count
    if bytes.count == readBytes, let acceptedFrom {
      skipsRead = !shell.preferredHosts.contains(acceptedFrom)
    }
    // While draining and lingering, nobody uses the bytes; they are read only to reach the end of the stream.
    guard case .open = state else { return }
    if let tls { return unsafe receive(ciphertext: bytes.bytes, tls) }
    shell.loop.delegate?.received(id, unsafe bytes.bytes)
  }

  func stopReading() {
    isReadQueued = false
    unsafe uv_read_stop(asStream)
  }

  /// Reads one buffer of a stream that has waited in the `ReadQueue`, and leaves further ones to libuv again.
  func performQueuedRead() {
    var descriptor: uv_os_fd_t = -1
    guard isReadQueued, unsafe uv_fileno(asHandle(handle), &descriptor) == 0 else { return }
    startReading()
    let count = unsafe read(descriptor, shell.slab.base, readBytes)
    let failure = errno
    if count > 0 {
      unsafe received(UnsafeRawBufferPointer(start: shell.slab.base, count: count))
    } else if count == 0 {
      readingEnded(UV_EOF.rawValue)
    } else if failure != EAGAIN, failure != EINTR {
      readingEnded(-failure)
    }
  }

  private func readingEnded(_ code: Int32) {
    stopReading()
    isPeerFinished = code == UV_EOF.rawValue
    switch state {
    case .open:
      // Defer the end, because the unread bytes may be a TLS alert with the reason, or the rest of the handshake and a
      // request.
      if let tls, tls.session != nil, tls.isQueued {
        tls.end = StreamEnd(code: code)
        return
      }
      endLater(StreamEnd(code: code))
    case .draining where isPeerFinished: break
    case .draining, .lingering: closeNow()
    case .connecting, .ending, .closed: break
    }
  }

  func setPaused(_ pause: Bool) {
    guard case .open = state, pause != isPaused else { return }
    isPaused = pause
    if pausesWhenCongested, wasCongested { return }
    if pause { stopReading() } else { startReading() }
  }

  // MARK: Ending

  /// Reports the end to the owner in this turn or the next, so that responses to earlier bytes can still be sent, and
  /// the owner is not called while it is calling us.
  func endLater(_ end: StreamEnd) {
    switch state {
    case .connecting, .open: break
    case .ending, .draining, .lingering, .closed: return
    }
    stopReading()
    state = .ending(end)
    shell.loop.postpone { [self] in
      guard case .ending(let end) = state else { return }
      shell.ended(self, end)
    }
  }

  /// The owner closed the stream or was told of the peer's end: sends the queue, then ends.
  func drain() {
    switch state {
    case .open: break
    case .ending(.finished), .ending(.tls): break
    case .connecting, .ending: return closeNow()
    case .draining, .lingering, .closed: return
    }
    state = .draining
    if isPaused || (tls != nil && !isPeerFinished) {
      isPaused = false
      startReading()
    }
    flush()
  }

  /// Shuts down the sending side, and waits for the peer to do the same.
  private func finish() {
    if isPeerFinished { return closeNow() }
    state = .lingering
    let request = unsafe allocateHandle(uv_shutdown_t.self)
    let code = unsafe uv_shutdown(request, asStream) { request, status in
      let endpoint = unsafe StreamEndpoint.of(request!.pointee.handle)
      unsafe request!.deallocate()
      if status != 0 { endpoint.closeNow() }
    }
    if code != 0 {
      unsafe request.deallocate()
      closeNow()
    }
  }

  /// Ends at once. With `reset`, the peer learns of it at once, and the port becomes free.
  func closeNow(reset: Bool = false) {
    if case .closed = state { return }
    let wasConnecting = if case .connecting = state { true } else { false }
    state = .closed
    shell.forget(self)
    tls = nil
    queuedBytes = 0
    largeBytes = 0
    // A block that libuv is writing must stay alive until its callback.
    first = isWriting ? first : nil
    last = nil
    if reset, !wasConnecting, unsafe uv_tcp_close_reset(handle, Self.release) == 0 { return }
    unsafe uv_close(asHandle(handle), Self.release)
  }

  private static let release: uv_close_cb = { handle in
    unsafe Unmanaged<AnyObject>.fromOpaque(handle!.pointee.data).release()
    unsafe UnsafeMutableRawPointer(handle!).deallocate()
  }

  // MARK: Sending

  /// Whether the owner may still send.
  var acceptsBytes: Bool {
    switch state {
    case .connecting, .open, .ending(.finished): true
    case .ending, .draining, .lingering, .closed: false
    }
  }

  @unsafe func send(bytes: UnsafeRawBufferPointer) {
    var buffer = unsafe uv_buf_t(bytes)
    unsafe withUnsafeMutablePointer(to: &buffer) { unsafe send(UnsafeMutableBufferPointer(start: $0, count: 1)) }
  }

  /// Writes the payloads at once if nothing is queued before them, and queues the rest. The bytes are not used after
  /// this returns.
  @unsafe func send(_ payloads: UnsafeMutableBufferPointer<uv_buf_t>) {
    var sent = 0
    switch state {
    case .open, .ending(.finished):
      if first == nil, !isWriting {
        let code = unsafe uv_try_write(asStream, payloads.baseAddress, UInt32(payloads.count))
        if code < 0, code != UV_EAGAIN.rawValue { return endLater(StreamEnd(code: code)) }
        sent = max(0, Int(code))
        shell.counters.bytesSent += sent
      }
    case .connecting: break
    case .ending, .draining, .lingering, .closed: return
    }
    // swift-format-ignore
    for unsafe payload in unsafe payloads {
      let skipped = unsafe min(sent, payload.len)
      sent -= skipped
      let rest = unsafe UnsafeRawBufferPointer(start: payload.base, count: payload.len).dropFirst(skipped)
      unsafe enqueue(UnsafeRawBufferPointer(rebasing: rest))
    }
    startWriting()
  }

  func send(large bytes: [UInt8]) {
    guard acceptsBytes else { return }
    largeBytes += bytes.count
    if let tls {
      tls.backlog.append((bytes, true))
      if first == nil { _ = refill(from: tls) }
    } else {
      let block = SendBlock(source: bytes)
      if let last { last.next = block } else { first = block }
      last = block
      queuedBytes += block.refill()
    }
    startWriting()
  }

  func startWriting() {
    guard queuedBytes <= shell.queuedBytesMax else {
      shell.counters.streamsOverflowed += 1
      return endLater(.local)
    }
    if !wasCongested, heldBytes > NetworkShell.congestedBytes {
      wasCongested = true
      if pausesWhenCongested, case .open = state { stopReading() }
    }
    shell.enforceQueueLimit()
    if first != nil, !isWriting { submit() }
  }

  func enqueue(_ bytes: UnsafeRawBufferPointer) {
    var rest = unsafe bytes
    while unsafe !rest.isEmpty {
      // The kernel may be reading the first block, but only up to the size it had when it was submitted. New bytes go
      // into a block of their own.
      if last == nil || last?.freeBytes == 0 || (isWriting && last === first) {
        let block = shell.pool.take(for: rest.count)
        if let last { last.next = block } else { first = block }
        last = block
      }
      guard let last else { return }
      let taken = unsafe last.append(rest)
      queuedBytes += taken
      unsafe rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(taken))
    }
  }

  /// Writes blocks until the socket is full, then passes the next one to libuv.
  func flush() {
    guard !isWriting else { return }
    while let block = first {
      // A large payload is sent one chunk per turn, however fast the peer reads.
      guard block.source.isEmpty else { return submit() }
      var buffer = unsafe block.waiting
      let code = unsafe uv_try_write(asStream, &buffer, 1)
      if code == UV_EAGAIN.rawValue { return submit() }
      guard code >= 0 else { return failWriting(code) }
      shell.counters.bytesSent += Int(code)
      block.advance(Int(code))
      queuedBytes -= Int(code)
      if block.count > 0 { return submit() }
      removeFirst()
    }
    if let tls, refill(from: tls) { return submit() }
    if case .draining = state { return finish() }
    if wasCongested, case .open = state {
      wasCongested = false
      if pausesWhenCongested, !isPaused { startReading() }
      shell.loop.delegate?.drained(id)
    }
  }

  /// Hands the first block to libuv, which writes it asynchronously and then calls `written`.
  private func submit() {
    switch state {
    case .open, .ending, .draining: break
    case .connecting, .lingering, .closed: return
    }
    guard let block = first else { return }
    var buffer = unsafe block.waiting
    let code = unsafe uv_write(block.request, asStream, &buffer, 1) { request, status in
      let endpoint = unsafe StreamEndpoint.of(request!.pointee.handle)
      endpoint.written(status)
    }
    guard code == 0 else { return failWriting(code) }
    isWriting = true
  }

  private func written(_ status: Int32) {
    isWriting = false
    // After `closeNow` the I/O layer may be gone; only the block had to stay valid until here.
    if case .closed = state {
      first = nil
      return
    }
    guard let block = first else { return }
    let count = block.count
    if status == 0 {
      hasSent = true
      shell.counters.bytesSent += count
      queuedBytes -= count
      block.advance(count)
      if !block.source.isEmpty {
        queuedBytes += block.refill()
        if block.count > 0 { return submit() }
      }
    }
    removeFirst()
    if status == 0 { flush() } else { failWriting(status) }
  }

  private func failWriting(_ code: Int32) {
    switch state {
    case .draining, .lingering: closeNow()
    case .open: endLater(StreamEnd(code: code))
    case .connecting, .ending, .closed: break
    }
  }

  private func removeFirst() {
    guard let block = first else { return }
    largeBytes -= block.source.count
    first = block.next
    if first == nil { last = nil }
    shell.pool.recycle(block)
  }

  private var asStream: UnsafeMutablePointer<uv_stream_t> {
    unsafe UnsafeMutableRawPointer(handle).assumingMemoryBound(to: uv_stream_t.self)
  }

  private static func of(_ stream: UnsafeMutablePointer<uv_stream_t>) -> StreamEndpoint {
    unsafe Unmanaged<StreamEndpoint>.fromOpaque(stream.pointee.data).takeUnretainedValue()
  }
}
