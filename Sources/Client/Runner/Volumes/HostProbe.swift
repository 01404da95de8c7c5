import Base
import Glibc
import Reactor

/// Finds out whether a machine is switched on.
public enum HostProbe {
  /// Enough for a lost packet to be sent again.
  private static let patience = Interval.milliseconds(2500)
  private static let addressesMax = 128

  /// Opens TCP connections to all addresses at once, and returns one at which a machine accepts or refuses. Nothing is
  /// sent on them. Blocks for up to 2.5 s.
  public static func firstAnswering(among addresses: [SocketAddress]) -> SocketAddress? {
    var pending: [Int32: SocketAddress] = [:]
    defer { for descriptor in pending.keys { close(descriptor) } }
    for address in addresses.prefix(addressesMax) {
      if let descriptor = connect(to: address) { pending[descriptor] = address }
    }
    let limit = Loop.monotonicNow() + patience
    while !pending.isEmpty, case let left = limit - Loop.monotonicNow(), left > .zero {
      var events = pending.keys.sorted().map { pollfd(fd: $0, events: Int16(POLLOUT), revents: 0) }
      _ = unsafe poll(&events, nfds_t(pending.count), Int32(left.milliseconds) + 1)
      for event in events where event.revents != 0 {
        var code: Int32 = 0
        var size = socklen_t(MemoryLayout<Int32>.size)
        unsafe getsockopt(event.fd, SOL_SOCKET, SO_ERROR, &code, &size)
        if code == 0 || code == ECONNREFUSED { return pending[event.fd] }
        pending[event.fd] = nil
        close(event.fd)
      }
    }
    return nil
  }

  /// Nil if this host has no way to the address.
  private static func connect(to address: SocketAddress) -> Int32? {
    var hints = unsafe addrinfo()
    unsafe hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV
    var list: UnsafeMutablePointer<addrinfo>?
    guard unsafe getaddrinfo("\(address.host)", "\(address.port)", &hints, &list) == 0, let info = unsafe list?.pointee
    else { return nil }
    defer { unsafe freeaddrinfo(list) }
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor = unsafe socket(info.ai_family, type, 0)
    guard descriptor >= 0 else { return nil }
    if unsafe Glibc.connect(descriptor, info.ai_addr, info.ai_addrlen) == 0 || errno == EINPROGRESS {
      return descriptor
    }
    close(descriptor)
    return nil
  }
}
