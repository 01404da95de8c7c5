import Glibc

/// One end of a pair of sockets that carries short texts, each perhaps with a socket. It has no name, so only this
/// process and its forks can use it, and nothing remains of it.
struct SocketChannel {
  /// The layout of `CMSG_SPACE(sizeof(int))`.
  private struct Attachment {
    var length = MemoryLayout<cmsghdr>.size + MemoryLayout<Int32>.size
    var level = SOL_SOCKET
    var type = Int32(SCM_RIGHTS)
    var socket: Int32 = -1
    var padding: Int32 = 0
  }

  static let textBytesMax = 64 << 10

  let socket: Int32

  /// False if the other end has gone. The text must not be empty.
  @discardableResult
  func send(_ text: String, with attached: Int32? = nil) -> Bool {
    var bytes = Array(text.utf8)
    var attachment = Attachment(socket: attached ?? -1)
    return transfer(&bytes, &attachment, isSending: true) > 0
  }

  /// Waits for a message; nil if the other end has gone.
  func receive() -> (text: String, socket: Int32?)? {
    var bytes = [UInt8](repeating: 0, count: Self.textBytesMax)
    var attachment = Attachment()
    let count = transfer(&bytes, &attachment, isSending: false)
    guard count > 0 else { return nil }
    return (String(decoding: bytes[..<count], as: UTF8.self), attachment.socket < 0 ? nil : attachment.socket)
  }

  private func transfer(_ bytes: inout [UInt8], _ attachment: inout Attachment, isSending: Bool) -> Int {
    let size = isSending && attachment.socket < 0 ? 0 : MemoryLayout<Attachment>.size
    return unsafe bytes.withUnsafeMutableBytes { buffer in
      var vector = unsafe iovec(iov_base: buffer.baseAddress, iov_len: buffer.count)
      return unsafe withUnsafeMutablePointer(to: &vector) { vector in
        unsafe withUnsafeMutableBytes(of: &attachment) { control in
          var message = unsafe msghdr(
            msg_name: nil, msg_namelen: 0, msg_iov: vector, msg_iovlen: 1, msg_control: control.baseAddress,
            msg_controllen: size, msg_flags: 0)
          while true {
            let count = unsafe isSending ? sendmsg(socket, &message, Int32(MSG_NOSIGNAL)) : recvmsg(socket, &message, 0)
            if count >= 0 || errno != EINTR { return count }
          }
        }
      }
    }
  }
}

/// Two connected Unix sockets, which other programs do not inherit.
func makeSocketPair(_ type: __socket_type) throws(TransportError) -> (Int32, Int32) {
  var ends: [Int32] = [-1, -1]
  guard unsafe socketpair(AF_UNIX, Int32(type.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
    throw TransportError(text: "socketpair: \(systemMessage(errno))")
  }
  return (ends[0], ends[1])
}

/// Says for each pair of a descriptor and `poll` events whether it is ready or has ended. One without events is not.
func awaitDescriptors(_ wanted: [(Int32, Int32)], withinMilliseconds limit: Int32 = -1) -> [Bool] {
  var events = wanted.map { pollfd(fd: $1 == 0 ? -1 : $0, events: Int16($1), revents: 0) }
  while unsafe poll(&events, nfds_t(events.count), limit) < 0, errno == EINTR {}
  return events.map { $0.revents != 0 }
}

/// Reads once. Nil at the end or after an error; empty if there is nothing yet.
func readSome(from descriptor: Int32, limit: Int = 64 << 10) -> [UInt8]? {
  var code: Int32 = 0
  let bytes = unsafe [UInt8](unsafeUninitializedCapacity: limit) { buffer, count in
    let result = unsafe read(descriptor, buffer.baseAddress, limit)
    if result < 0 { code = errno }
    count = max(0, result)
  }
  return bytes.isEmpty && code != EAGAIN && code != EINTR ? nil : bytes
}

/// A relay passes on what it gets, so holding back small writes would only add delay.
func sendWithoutDelay(on socket: Int32) {
  var isOn: Int32 = 1
  unsafe setsockopt(socket, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, socklen_t(MemoryLayout<Int32>.size))
}
