import Base
import CSystem

/// One request and its answer over TLS. The caller moves the bytes to and from the network.
@safe public final class TLSExchange {
  private let session: UnsafeMutableRawPointer
  private var request: [UInt8]
  /// Why nothing more will come.
  public private(set) var ending: String?

  /// Nil if libssl cannot be loaded.
  public init?(sending request: [UInt8], to name: String, verifies: Bool, isHTTP2: Bool) {
    guard let session = unsafe csystem_tls_open(name, IPAddress(name) == nil ? 0 : 1, verifies ? 1 : 0, isHTTP2 ? 1 : 0)
    else { return nil }
    unsafe self.session = session
    self.request = request
  }

  deinit { unsafe csystem_tls_close(session) }

  /// Takes what has arrived, which is nothing at first.
  public func advance(_ received: [UInt8]) -> (send: [UInt8], answer: [UInt8]) {
    unsafe csystem_tls_feed(session, received, Int32(clamping: received.count))
    var (send, answer) = ([UInt8](), [UInt8]())
    let size: Int32 = 16 << 10
    var buffer = [UInt8](repeating: 0, count: Int(size))
    var count: Int32 = 1
    if !request.isEmpty { count = unsafe csystem_tls_write(session, request, Int32(clamping: request.count)) }
    if count > 0 { request = [] }
    while count > 0 {
      count = unsafe csystem_tls_read(session, &buffer, size)
      answer += buffer.prefix(max(0, Int(count)))
    }
    if count < 0 { ending = unsafe String(cString: csystem_tls_reason(session)) }
    repeat {
      count = unsafe csystem_tls_drain(session, &buffer, size)
      send += buffer.prefix(max(0, Int(count)))
    } while count > 0
    return (send, answer)
  }
}
