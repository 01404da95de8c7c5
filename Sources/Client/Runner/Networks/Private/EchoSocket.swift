import Base
import Client
import Glibc
import Mesh
import Reactor

/// Sends ICMP echo requests from the node's private address. The peer's kernel answers them, so a stopped agent does
/// not look like a broken tunnel.
final class EchoSocket: Sendable {
  let address: IPAddress
  private let descriptor: Int32

  private static let ipHeaderBytes = 20
  /// The time of sending, and its complement.
  private static let stampBytes = 8
  /// Type, code, checksum, identifier and sequence number. The stamp and the zeros that follow add nothing to the sum.
  private let request: [UInt8]

  /// Each socket sees all replies, and takes those of its own `series`, which is below 100.
  init(from address: IPAddress, series: UInt8 = 0, in namespace: TaskNamespace? = nil) throws(TaskFailure) {
    request = [8, 0, 0x89, 0x9B - series, 0x6E, 0x64, 0, series]
    self.address = address
    let kind = Int32(SOCK_RAW.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor =
      namespace.map { NetworkNamespace.icmpSocket(in: $0.path) ?? -1 } ?? socket(AF_INET, kind, Int32(IPPROTO_ICMP))
    self.descriptor = descriptor
    guard descriptor >= 0, unsafe SocketAddress(address, port: 0).withName({ unsafe bind(descriptor, $0, $1) }) == 0
    else {
      throw TaskDirectory.failure("open a socket for probes")
    }
    // The replies of a whole round wait in the buffer. If it cannot grow, it still holds those of dozens of nodes.
    var bytes: Int32 = 4 << 20
    for option in [SO_RCVBUFFORCE, SO_SNDBUFFORCE] { unsafe setsockopt(descriptor, SOL_SOCKET, option, &bytes, 4) }
  }

  deinit { close(descriptor) }

  /// A request that cannot be sent counts as unanswered.
  func send(_ echo: TunnelPeers.Echo) {
    let time = UInt32(truncatingIfNeeded: Loop.wallNow().unixNanoseconds / 1000)
    var packet = request
    for word in [time, ~time] {
      for shift in [24, 16, 8, 0] { packet.append(UInt8(truncatingIfNeeded: word >> shift)) }
    }
    if echo.isFull { packet += [UInt8](repeating: 0, count: PrivateDevice.mtu - Self.ipHeaderBytes - packet.count) }
    _ = unsafe SocketAddress(echo.address, port: 0).withName {
      unsafe sendto(descriptor, packet, packet.count, 0, $0, $1)
    }
  }

  /// Whether a reply comes within a second. Blocks.
  func awaitReply() -> Bool {
    var wanted = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    return unsafe poll(&wanted, 1, 1000) > 0 && !takeReplies().isEmpty
  }

  /// The replies that have arrived since the last call. `measured` gets the round trip of each.
  func takeReplies(measured: ((IPAddress, Interval) -> Void)? = nil) -> Set<TunnelPeers.Echo> {
    var replies: Set<TunnelPeers.Echo> = []
    var head = [UInt8](repeating: 0, count: Self.ipHeaderBytes + request.count + Self.stampBytes)
    for _ in 0..<16_384 {
      let count = unsafe recv(descriptor, &head, head.count, Int32(MSG_TRUNC))
      guard count >= 0 else { break }
      let reply = Array(head.dropFirst(Self.ipHeaderBytes))
      guard count >= head.count, reply[0] == 0, reply[4..<8] == request[4..<8],
        let source = IPAddress(networkBytes: Array(head[12..<16]))
      else { continue }
      replies.insert(TunnelPeers.Echo(source, isFull: count == PrivateDevice.mtu))
      guard let measured, let arrival = lastArrival else { continue }
      let departure = reply[8..<12].reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
      measured(source, Interval(nanoseconds: Int64(arrival &- departure) * 1000))
    }
    return replies
  }

  /// When the kernel got the packet that was read last, in microseconds that wrap. It may have waited for a second.
  private var lastArrival: UInt32? {
    let request: UInt = 0x8906  // SIOCGSTAMP
    var time = timeval()
    guard unsafe withUnsafeMutablePointer(to: &time, { unsafe ioctl(descriptor, request, $0) }) == 0 else { return nil }
    return UInt32(truncatingIfNeeded: time.tv_sec * 1_000_000 + time.tv_usec)
  }
}

extension SocketAddress {
  /// Passes an IPv4 address as the system's calls take it.
  func withName<Result>(_ body: (UnsafePointer<sockaddr>, socklen_t) -> Result) -> Result {
    var name = sockaddr_in()
    (name.sin_family, name.sin_port) = (sa_family_t(AF_INET), port.bigEndian)
    if case .v4(let value) = host { name.sin_addr.s_addr = value.bigEndian }
    var general = unsafe unsafeBitCast(name, to: sockaddr.self)
    return unsafe body(&general, socklen_t(MemoryLayout<sockaddr_in>.size))
  }
}
