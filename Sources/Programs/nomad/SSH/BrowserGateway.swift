import Base
import Glibc

/// Brings the web UI to a port of the loopback address, for this user alone.
///
/// The browser speaks plain HTTP, and the gateway verifies the agent's certificate in its place. It adds no token.
final class BrowserGateway {
  private static let connectionsMax = 64
  private static let loopback = UInt32(0x7F00_0001).bigEndian

  private let listener: Int32
  private let port: UInt16

  var url: String { "http://127.0.0.1:\(port)" }

  init() throws(ClientError) {
    let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = Self.loopback
    var generic = unsafe unsafeBitCast(address, to: sockaddr.self)
    var size = socklen_t(MemoryLayout<sockaddr>.size)
    guard unsafe bind(listener, &generic, size) == 0, listen(listener, SOMAXCONN) == 0,
      unsafe getsockname(listener, &generic, &size) == 0
    else { throw ClientError(text: "Cannot listen on 127.0.0.1 for the browser: \(systemMessage(errno))") }
    self.listener = listener
    port = unsafe UInt16(bigEndian: unsafeBitCast(generic, to: sockaddr_in.self).sin_port)
  }

  deinit { close(listener) }

  /// Serves until the session ends. Each connection has a forked process, which ends with the session or before it.
  func serve(_ client: APIClient, through session: SSHSession, _ console: Console) {
    var children: [pid_t] = []
    while !awaitDescriptors([(listener, POLLIN), (session.channel.socket, POLLIN)])[1] {
      var peer = sockaddr()
      var size = socklen_t(MemoryLayout<sockaddr>.size)
      let browser = unsafe accept(listener, &peer, &size)
      guard browser >= 0 else { continue }
      defer { close(browser) }
      children.removeAll { waitpid($0, nil, WNOHANG) != 0 }
      guard children.count < Self.connectionsMax, isOwn(unsafe unsafeBitCast(peer, to: sockaddr_in.self)) else {
        continue
      }
      let child = fork()
      if child > 0 { children.append(child) }
      guard child == 0 else { continue }
      close(listener)
      do throws(TransportError) {
        let agent = try AgentConnection(for: client.request("GET", "/", []))
        close(session.channel.socket)
        copy(between: browser, and: agent, scheme: client.address.scheme)
      } catch {
        console.error("Error reaching \(client.address.text) through \(session.name): \(error.text)")
      }
      _exit(0)
    }
  }

  /// Whether the kernel lists the peer's socket as this user's or root's. Root relays the browser's connections in WSL.
  private func isOwn(_ peer: sockaddr_in) -> Bool {
    let ends = [peer.sin_addr.s_addr, UInt32(UInt16(bigEndian: peer.sin_port)), Self.loopback, UInt32(port)]
    let table = String(decoding: (try? readFile("/proc/net/tcp")) ?? [], as: UTF8.self)
    return table.split(separator: "\n").contains { line in
      let fields = line.split(separator: " ")
      // Only an established socket (01) counts, because a closed one is listed as root's.
      guard fields.count > 7, fields[3] == "01", ["0", "\(geteuid())"].contains(fields[7]) else { return false }
      return fields[1...2].flatMap { $0.split(separator: ":") }.compactMap { UInt32($0, radix: 16) } == ends
    }
  }

  /// Returns when either side closes or fails. The page reports a broken connection itself.
  private func copy(between browser: Int32, and agent: AgentConnection, scheme: String) {
    sendWithoutDelay(on: browser)
    while true {
      let ready = awaitDescriptors([(agent.descriptor, POLLIN), (browser, POLLIN)])
      if ready[0] {
        guard let bytes = try? agent.receive(), Descriptor.writeAll(bytes, to: browser) else { return }
      }
      guard ready[1] else { continue }
      guard var bytes = readSome(from: browser) else { return }
      // The agent opens a WebSocket only for a page of its own scheme. Other origins stay, and are refused.
      if bytes.starts(with: "GET ".utf8), let origin = bytes.firstRange(of: Array("\r\nOrigin: \(url)\r\n".utf8)) {
        bytes.replaceSubrange(origin, with: "\r\nOrigin: \(scheme)://127.0.0.1:\(port)\r\n".utf8)
      }
      guard (try? agent.send(bytes)) != nil else { return }
    }
  }
}
