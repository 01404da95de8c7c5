import Base
import Crypto
import Descriptors
import Glibc

/// A blocking connection to an agent, with TLS if its address says so. Closed when it is released.
package final class AgentConnection {
  /// The socket, for `poll`. If it is readable, `receive` does not block.
  package let descriptor: Int32
  private let tls: TLSSession?
  /// Whether the connection has ended since `prepareReuse`, before a byte of the response.
  private(set) var mayHaveBeenStale = false
  private var awaitsFirstByte = false

  /// Connects, and completes the TLS handshake for an HTTPS address.
  package init(for request: OutgoingRequest) throws(TransportError) {
    let address = request.address
    let timeouts = request.timeouts
    guard ["http", "https", "unix"].contains(address.scheme) else {
      throw TransportError(text: "unsupported protocol scheme \"\(address.scheme)\"")
    }
    tls = address.scheme == "https" ? try request.tls.makeSession(with: address) : nil
    if let tunnel = request.tunnel {
      descriptor = try tunnel.connect(to: address, withinSeconds: timeouts.connect)
    } else {
      descriptor = try dial(address, withinSeconds: timeouts.connect)
    }
    if let tls {
      setReadTimeout(toSeconds: timeouts.connect)
      // Empty input makes the session send its ClientHello. `peer` is set when the handshake is complete.
      _ = try decrypt([], tls)
      while tls.peer == nil {
        guard try receive() != nil else { throw TransportError(.hungUp) }
      }
    }
    setReadTimeout(toSeconds: timeouts.read ?? 0)
  }

  deinit { close(descriptor) }

  /// The peer's certificate in DER, verified or not; `nil` without TLS.
  package var presentedCertificate: [UInt8]? { tls?.presentedCertificate }

  /// Applies a further request's timeouts. False if the other end has closed the connection, or sent anything unasked.
  func prepareReuse(for request: OutgoingRequest) -> Bool {
    var event = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&event, 1, 0) == 0 else { return false }
    setReadTimeout(toSeconds: request.timeouts.read ?? 0)
    // A host that has died is noticed as soon as by a new connection. Other sockets than TCP's refuse the option.
    var limit = UInt32(clamping: Int(request.timeouts.connect) * 1000)
    unsafe setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, &limit, 4)
    awaitsFirstByte = true
    return true
  }

  /// Reads once. Nil at the end of the stream; empty if only a part of a TLS record has come.
  package func receive() throws(TransportError) -> [UInt8]? {
    if case .failed(let failure) = tls?.ending { throw TransportError(failure) }
    guard tls?.ending == nil else { return nil }
    var chunk = [UInt8](repeating: 0, count: 64 << 10)
    var count: Int
    repeat { count = unsafe recv(descriptor, &chunk, 64 << 10, 0) } while count < 0 && errno == EINTR
    mayHaveBeenStale = exchange(&awaitsFirstByte, with: false) && (count == 0 || (count < 0 && errno != EAGAIN))
    guard count >= 0 else {
      if let tls, tls.peer == nil { throw TransportError(errno == EAGAIN ? .timedOut : .hungUp) }
      throw TransportError(text: "read tcp: read: \(systemMessage(errno))")
    }
    guard count > 0 else { return nil }
    chunk.removeLast(chunk.count - count)
    guard let tls else { return chunk }
    return try decrypt(chunk, tls)
  }

  package func send(_ bytes: [UInt8]) throws(TransportError) {
    guard let tls else { return try write(bytes) }
    var ciphertext: [UInt8] = []
    tls.send(bytes.bytes, into: &ciphertext)
    try write(ciphertext)
  }

  /// Returns the plaintext, and sends any records that TLS produces in reply, such as handshake messages.
  private func decrypt(_ ciphertext: [UInt8], _ tls: TLSSession) throws(TransportError) -> [UInt8] {
    var plain = [UInt8]()
    var reply = [UInt8]()
    tls.receive(ciphertext.bytes, into: &plain, replying: &reply)
    try write(reply)
    if plain.isEmpty, case .failed(let failure) = tls.ending { throw TransportError(failure) }
    return plain
  }

  /// Unlike `Descriptor.writeAll`, this uses `send`, so that a closed connection raises no SIGPIPE.
  private func write(_ bytes: [UInt8]) throws(TransportError) {
    var offset = 0
    while offset < bytes.count {
      let count = unsafe bytes.withUnsafeBytes {
        unsafe Glibc.send(descriptor, $0.baseAddress?.advanced(by: offset), $0.count - offset, Int32(MSG_NOSIGNAL))
      }
      if count < 0 {
        if errno == EINTR { continue }
        // A server that answers early and closes the connection has still sent a response to read.
        if errno == EPIPE || errno == ECONNRESET { return }
        throw TransportError(text: "write tcp: write: \(systemMessage(errno))")
      }
      offset += count
    }
  }

  /// Sets the socket's read timeout. Zero means no limit.
  private func setReadTimeout(toSeconds seconds: Int32) {
    var limit = timeval(tv_sec: Int(seconds), tv_usec: 0)
    unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
  }
}

/// Returns a blocking socket that is connected to the address. The caller closes it.
package func dial(_ address: Address, withinSeconds seconds: Int32) throws(TransportError) -> Int32 {
  address.isSocket ? try connect(toSocket: address.host) : try connect(address, within: seconds * 1000)
}

private func connect(_ address: Address, within milliseconds: Int32) throws(TransportError) -> Int32 {
  var hints = unsafe addrinfo()
  unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
  var list: UnsafeMutablePointer<addrinfo>?
  let code = unsafe getaddrinfo(address.host, String(address.port), &hints, &list)
  guard code == 0, let first = unsafe list else {
    let reason =
      code == EAI_NONAME || code == nameWithoutAddress ? "no such host" : unsafe String(cString: gai_strerror(code))
    throw TransportError(text: "dial tcp: lookup \(address.host): \(reason)", code: .hostNotFound)
  }
  defer { unsafe freeaddrinfo(first) }
  var candidate: UnsafeMutablePointer<addrinfo>? = unsafe first
  var failure = TransportError(text: "dial tcp: lookup \(address.host): no such host", code: .hostNotFound)
  while let current = unsafe candidate {
    do throws(TransportError) { return try unsafe connect(current.pointee, within: milliseconds) } catch {
      failure = error
    }
    unsafe candidate = current.pointee.ai_next
  }
  throw failure
}

private func connect(toSocket path: String) throws(TransportError) -> Int32 {
  let failure = { TransportError(text: "dial unix \(path): connect: \(systemMessage(errno))") }
  // The socket path of a `raw_exec` task is often too long for `sun_path`; `/proc/self/fd/N` is then used instead.
  let pathOnly: Int32 = 0o10_000_000  // O_PATH
  let file = unsafe open(path, pathOnly | O_CLOEXEC)
  guard file >= 0 else { throw failure() }
  defer { close(file) }
  let link = "/proc/self/fd/\(file)"
  var address = sockaddr_un()
  address.sun_family = sa_family_t(AF_UNIX)
  let name = path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) ? path : link
  unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: name.utf8) }
  let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
  guard descriptor >= 0 else { throw failure() }
  let result = unsafe withUnsafeBytes(of: address) {
    unsafe connect(descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
  }
  guard result == 0 else {
    defer { close(descriptor) }
    throw failure()
  }
  return descriptor
}

/// `EAI_NODATA`, which Glibc does not export.
private let nameWithoutAddress: Int32 = -5

private func connect(_ info: addrinfo, within milliseconds: Int32) throws(TransportError) -> Int32 {
  let name = unsafe numericName(info)
  let descriptor = unsafe socket(info.ai_family, info.ai_socktype | Int32(SOCK_CLOEXEC.rawValue), info.ai_protocol)
  guard descriptor >= 0 else {
    throw TransportError(text: "dial tcp \(name): socket: \(systemMessage(errno))", code: .connectionFailed)
  }
  // A request follows the last record of TLS's handshake, and would wait 40 ms for its delayed acknowledgement.
  var isOn: Int32 = 1
  unsafe setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, socklen_t(MemoryLayout<Int32>.size))
  // The socket is non-blocking only while connecting, so that a timeout is possible.
  let flags = fcntl(descriptor, F_GETFL)
  _ = fcntl(descriptor, F_SETFL, flags | O_NONBLOCK)
  var code: Int32 = 0
  if unsafe connect(descriptor, info.ai_addr, info.ai_addrlen) != 0 {
    code = errno
    if code == EINPROGRESS { code = waitForConnection(descriptor, milliseconds) }
  }
  _ = fcntl(descriptor, F_SETFL, flags)
  guard code == 0 else {
    close(descriptor)
    throw TransportError(
      text: "dial tcp \(name): " + (code == ETIMEDOUT ? "i/o timeout" : "connect: \(systemMessage(code))"),
      code: .connectionFailed)
  }
  return descriptor
}

/// Waits for the connection attempt and returns its error number, 0 for success.
private func waitForConnection(_ descriptor: Int32, _ milliseconds: Int32) -> Int32 {
  var event = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
  while true {
    let count = unsafe poll(&event, 1, milliseconds)
    if count == 0 { return ETIMEDOUT }
    if count > 0 { break }
    if errno != EINTR { return errno }
  }
  var code: Int32 = 0
  var size = socklen_t(MemoryLayout<Int32>.size)
  guard unsafe getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size) == 0 else { return errno }
  return code
}

private func numericName(_ info: addrinfo) -> String {
  var host = [CChar](repeating: 0, count: Int(NI_MAXHOST))
  var port = [CChar](repeating: 0, count: Int(NI_MAXSERV))
  guard
    unsafe getnameinfo(
      info.ai_addr, info.ai_addrlen, &host, socklen_t(host.count), &port, socklen_t(port.count),
      NI_NUMERICHOST | NI_NUMERICSERV) == 0
  else { return "?" }
  func text(_ buffer: [CChar]) -> String {
    String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
  let name = text(host)
  return (name.contains(":") ? "[\(name)]" : name) + ":" + text(port)
}
