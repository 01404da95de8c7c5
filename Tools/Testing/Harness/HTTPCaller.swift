import Base
import Crypto
import Glibc
import HTTP

/// The client side of an HTTP connection. It never blocks, sends one request at a time, and keeps the connection open.
///
/// Call `send`, then `advance` whenever `descriptor` is ready for `awaitedEvents` (or now and then) until the result is
/// not `.waiting`. After a failure the next `send` dials again.
public final class HTTPCaller {
  public enum Progress {
    case waiting
    case answered(HTTPResponse)
    /// Refused, reset, or not HTTP. Normal while an agent is starting.
    case failed(HarnessError)
  }

  private enum State {
    /// Legal successors: `connecting`; never `idle` directly.
    case closed
    /// Legal successors: `sending`, `closed`.
    case connecting
    /// Legal successors: `receiving`, `closed`.
    case sending(from: Int)
    /// Legal successors: `idle`, `closed`; during a handshake also `sending`.
    case receiving
    /// Legal successors: `sending`.
    case idle
  }

  public let address: SocketAddress
  public private(set) var descriptor: Int32 = -1
  /// Sent with every request, unless it is empty.
  public var token = ""
  /// For HTTPS: the certificates, and the name that the peer's must have.
  public var tls: (context: TLSContext, name: String)?
  /// Gets the body of a response with status 200 piece by piece, which then is not kept.
  public var sink: (([UInt8]) -> Void)?
  private var session: TLSSession?
  private var state = State.closed
  private var request: [UInt8] = []
  /// What goes to the socket: the request, or records.
  private var outgoing: [UInt8] = []
  private var reader = HTTPClient()
  /// The peer may have closed a keep-alive connection since the last response; then one new dial is allowed.
  private var mayRedial = false

  public init(to address: SocketAddress) { self.address = address }
  deinit { disconnect() }

  /// The poll(2) events that `advance` waits for; 0 when there is no request.
  public var awaitedEvents: Int16 {
    switch state {
    case .closed, .idle: 0
    case .connecting, .sending: Int16(POLLOUT)
    case .receiving: Int16(POLLIN)
    }
  }

  /// Starts a request. Precondition: there is no other one.
  public func send(_ method: String = "GET", _ target: String, headers: [HTTPHeader] = [], body: [UInt8] = []) {
    precondition(awaitedEvents == 0)
    let headers = headers + (token.isEmpty ? [] : [HTTPHeader("X-Nomad-Token", token)])
    request = HTTPClient.request(method, target, host: "\(address)", headers: headers, body: body)
    reader = HTTPClient()
    reachedEnd = false
    if case .idle = state {
      mayRedial = true
      startSending()
    } else {
      dial()
    }
  }

  /// Does everything that is possible without blocking.
  public func advance() -> Progress {
    do throws(HarnessError) {
      while true {
        switch state {
        case .closed:
          // The dial failed immediately.
          throw .system("connect to \(address)", code: dialError)
        case .idle:
          return .waiting
        case .connecting:
          guard try isConnected() else { return .waiting }
          try begin()
        case .sending(let start):
          guard let sent = try write(from: start) else { return .waiting }
          state = start + sent == outgoing.count ? .receiving : .sending(from: start + sent)
        case .receiving:
          guard let answer = try receive() else { return .waiting }
          // A peer that closes without announcing it is detected, and tolerated, at the next request.
          answer.hasHeader("connection", "close") || reachedEnd ? disconnect() : (state = .idle)
          return .answered(answer)
        }
      }
    } catch {
      disconnect()
      guard mayRedial else { return .failed(error) }
      dial()
      return .waiting
    }
  }

  private func begin() throws(HarnessError) {
    guard let tls else { return startSending() }
    do { session = try TLSSession(.dialHost(name: tls.name, verifies: true), in: tls.context) } catch {
      throw .badAnswer("\(error), from \(address)")
    }
    _ = try decrypt([])
  }

  /// Sends the request, if there is no handshake to finish first.
  private func startSending(after records: [UInt8] = []) {
    outgoing = session == nil ? request : records
    if session?.peer != nil { session?.send(request.bytes, into: &outgoing) }
    state = .sending(from: 0)
  }

  private func decrypt(_ bytes: [UInt8]) throws(HarnessError) -> [UInt8] {
    guard let session else { return bytes }
    let isHandshaking = session.peer == nil
    var plain = [UInt8]()
    var reply = [UInt8]()
    session.receive(bytes.bytes, into: &plain, replying: &reply)
    if case .failed(let failure) = session.ending { throw .badAnswer("\(failure), from \(address)") }
    if isHandshaking, !reply.isEmpty || session.peer != nil { startSending(after: reply) }
    return plain
  }

  /// Drops the current request, if any, and closes the connection.
  public func disconnect() {
    if descriptor >= 0 { close(descriptor) }
    descriptor = -1
    session = nil
    state = .closed
  }

  private var dialError: Int32 = 0
  private var reachedEnd = false

  private func dial() {
    disconnect()
    mayRedial = false
    reader = HTTPClient()
    dialError = 0
    let type = SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue
    descriptor = socket(address.family, Int32(type), 0)
    guard descriptor >= 0 else {
      dialError = errno
      return
    }
    var one: Int32 = 1
    unsafe setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
    let result = unsafe address.withPOSIX { unsafe connect(descriptor, $0, $1) }
    if result == 0 || errno == EINPROGRESS {
      state = .connecting
    } else {
      dialError = errno
      disconnect()
    }
  }

  /// Checks without waiting: the socket becomes writable when the handshake has succeeded or failed.
  private func isConnected() throws(HarnessError) -> Bool {
    var pollEntry = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
    guard unsafe poll(&pollEntry, 1, 0) > 0 else { return false }
    var code: Int32 = 0
    var length = socklen_t(MemoryLayout<Int32>.size)
    unsafe getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &length)
    guard code == 0 else { throw .system("connect to \(address)", code: code) }
    return true
  }

  /// Returns how many bytes the socket accepted, or `nil` when its buffer is full.
  private func write(from start: Int) throws(HarnessError) -> Int? {
    let count = unsafe outgoing[start...].withUnsafeBytes { bytes in
      unsafe Glibc.send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
    }
    if count >= 0 { return count }
    if errno == EAGAIN || errno == EINTR { return nil }
    throw .system("send to \(address)")
  }

  private func receive() throws(HarnessError) -> HTTPResponse? {
    while true {
      var count = 0
      let chunk = unsafe [UInt8](unsafeUninitializedCapacity: 96 << 10) { buffer, filled in
        count = unsafe recv(descriptor, buffer.baseAddress, buffer.count, 0)
        filled = max(0, count)
      }
      if count < 0 {
        if errno == EINTR { continue }
        if errno == EAGAIN { return nil }
        throw .system("receive from \(address)")
      }
      if count == 0 {
        reachedEnd = true
        do { return try reader.finish() } catch { throw .badAnswer("\(error), from \(address)") }
      }
      let received = try decrypt(chunk)
      guard case .receiving = state else { return nil }
      if received.isEmpty { continue }
      // Once the first byte has arrived, the response belongs to this request, so it is not retried.
      mayRedial = false
      do {
        // Bytes after the response are dropped: there is one request at a time.
        var offset = 0
        var answer = try reader.parse(received.bytes, from: &offset)
        if let sink, let piece = answer?.status == 200 ? answer?.body : reader.takePartialBody() {
          sink(piece)
          answer?.body = []
        }
        // A long body must not keep the owner from its other connections.
        if answer != nil || sink != nil { return answer }
      } catch {
        throw .badAnswer("\(error), from \(address)")
      }
    }
  }
}

extension HTTPResponse {
  /// The body as UTF-8.
  public var text: String { String(decoding: body, as: UTF8.self) }

  /// Whether there is a header with this name and value, both in lower case.
  func hasHeader(_ name: String, _ value: String) -> Bool {
    headers.contains { $0.name.lowercased() == name && $0.value.lowercased() == value }
  }
}
