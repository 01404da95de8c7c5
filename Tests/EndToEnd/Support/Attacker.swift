import Base
import Glibc

/// Sends hostile messages from separate addresses, so that the limits for honest callers are not affected. It never
/// waits for the victim.
@safe final class Attacker {
  private var held: [Int32] = []
  private var host: UInt32

  init(from host: UInt32) { self.host = host }

  deinit { for descriptor in held { close(descriptor) } }

  /// How many of the connections that were to stay open the victim has closed.
  var closedCount: Int {
    held.count {
      var byte: UInt8 = 0
      let count = unsafe recv($0, &byte, 1, Int32(MSG_PEEK | MSG_DONTWAIT))
      return count == 0 || (count < 0 && errno == ECONNRESET)
    }
  }

  func fire(_ message: HostileMessage, at victim: AgentProcess) {
    let isDatagram = message.port == .gossipDatagram
    let port: UInt16 =
      switch message.port {
      case .http: victim.settings.httpAddress.port
      case .rpc: victim.settings.rpcAddress.port
      case .gossipStream, .gossipDatagram: victim.settings.serfAddress.port
      }
    guard case .v4(let target) = victim.settings.address else { return }
    // Otherwise the limit on an address's connections would keep the later messages out.
    defer { host += 1 }
    for _ in 0..<message.times {
      let kind = isDatagram ? SOCK_DGRAM : SOCK_STREAM
      let descriptor = socket(AF_INET, Int32(kind.rawValue | SOCK_CLOEXEC.rawValue), 0)
      guard descriptor >= 0 else { return }
      // A victim that stops reading must not delay the attack.
      var patience = timeval(tv_sec: 0, tv_usec: 200_000)
      unsafe setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
      if unsafe Self.with(host, 0, { unsafe bind(descriptor, $0, $1) }),
        unsafe Self.with(target, port, { unsafe connect(descriptor, $0, $1) })
      {
        Self.send(message.bytes, on: descriptor)
      }
      if message.stays { held.append(descriptor) } else { close(descriptor) }
    }
  }

  private static func send(_ bytes: [UInt8], on descriptor: Int32) {
    var offset = 0
    while offset < bytes.count {
      let count = unsafe bytes.withUnsafeBytes {
        let start = unsafe $0.baseAddress.map { unsafe $0 + offset }
        return unsafe Glibc.send(descriptor, start, bytes.count - offset, Int32(MSG_NOSIGNAL))
      }
      guard count > 0 else { return }
      offset += count
    }
  }

  private static func with(
    _ host: UInt32, _ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Int32
  ) -> Bool {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = host.bigEndian
    return unsafe withUnsafePointer(to: &address) {
      unsafe $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe body($0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
      }
    }
  }
}
