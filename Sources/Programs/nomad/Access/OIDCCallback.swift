import Base
import Glibc
import HTTP

/// The web server to which a provider sends the browser back during `nomad login` (RFC 8252, section 7.3).
final class OIDCCallback {
  private static let path = "/oidc/callback"
  /// The servers accept a login for this long.
  private static let waitMinutes = 10
  /// Browsers open spare connections and leave them idle. Beyond this many, the oldest is closed.
  private static let connectionsMax = 32

  /// The redirect URI.
  let uri: String
  private var listeners: [Int32] = []
  private var connections: [(descriptor: Int32, id: ConnectionID)] = []
  private var http = HTTPMachine()
  private var effects = Effects(seed: 0)

  /// Listens at `authority`, which is `host:port`.
  init(at authority: String) throws(ClientError) {
    uri = "http://" + authority + Self.path
    func failure(_ reason: String) -> ClientError {
      ClientError(
        text: "Cannot wait for the browser at \(authority): \(reason); -oidc-callback-addr sets another place")
    }
    guard let address = try? Address(authority), address.authority == authority, address.port != 0 else {
      throw failure("that is not a host and a port")
    }
    // Browsers try both addresses of `localhost`, so no other program may have either. IPv6 may be switched off.
    for host in address.host == "localhost" ? ["127.0.0.1", "::1"] : [address.host] {
      let code = listen(at: host, port: address.port)
      guard code == 0 || code != EADDRINUSE && !listeners.isEmpty else { throw failure(systemMessage(code)) }
    }
  }

  deinit { for descriptor in listeners + connections.map(\.descriptor) { close(descriptor) } }

  /// Waits for the provider's reply to the login with this state, and passes it to `complete`. The browser gets its
  /// page only afterwards, so that it shows the real outcome.
  ///
  /// Some providers leave the state out of a refusal. Any web page can send such a request too, so the wait goes on,
  /// and `warn` gets only the first of them.
  func receive(
    state: String, warn: (String) -> Void, complete: (HTTPQuery) throws(ClientError) -> JSONValue
  ) throws(ClientError) -> JSONValue {
    let end = unixNow() + Self.waitMinutes * 60
    var hasWarned = false
    while unixNow() < end {
      for case .request(let id, let request) in awaitEvents() {
        let refusal = Self.refusal(in: request.query)
        if request.path == Self.path, request.query.first("state") == nil, let refusal {
          let text = "\(refusal)\nThis reply names no login, so 'nomad login' still waits. Try again, or press Ctrl-C."
          if !hasWarned { warn(text) }
          hasWarned = true
          respond(to: id, 403, "You are not logged in.\n\n\(text)")
          continue
        }
        guard request.path == Self.path, request.query.first("state") == state else {
          respond(to: id, 404, "This is not the login that 'nomad login' is waiting for.")
          continue
        }
        do throws(ClientError) {
          if let refusal { throw ClientError(text: refusal) }
          let token = try complete(request.query)
          respond(to: id, 200, "You are logged in. Close this tab, and return to the terminal.")
          return token
        } catch {
          respond(to: id, 403, "You are not logged in.\n\n\(error.text)")
          throw error
        }
      }
    }
    throw ClientError(text: "No browser has come back to \(uri) within \(Self.waitMinutes) minutes; log in again.")
  }

  private static func refusal(in reply: HTTPQuery) -> String? {
    guard let error = reply.first("error") else { return nil }
    let reason = ([error] + reply.all("error_description")).joined(separator: ": ")
    return "The provider has refused the login: \(reason.quoted)"
  }

  /// Returns 0 or the error number.
  private func listen(at host: String, port: UInt16) -> Int32 {
    var list: UnsafeMutablePointer<addrinfo>?
    guard unsafe getaddrinfo(host, "\(port)", nil, &list) == 0, let info = unsafe list?.pointee else {
      return EADDRNOTAVAIL
    }
    defer { unsafe freeaddrinfo(list) }
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let descriptor = unsafe socket(info.ai_family, type, 0)
    guard descriptor >= 0 else { return errno }
    var isOn: Int32 = 1
    unsafe setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<Int32>.size))
    guard unsafe bind(descriptor, info.ai_addr, info.ai_addrlen) == 0, Glibc.listen(descriptor, SOMAXCONN) == 0 else {
      let code = errno
      close(descriptor)
      return code
    }
    listeners.append(descriptor)
    return 0
  }

  /// Accepts or reads once, within a second.
  private func awaitEvents() -> [HTTPEvent] {
    var polled = (connections.map(\.descriptor) + listeners).map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
    let count = nfds_t(polled.count)
    guard unsafe poll(&polled, count, 1000) > 0, let ready = polled.firstIndex(where: { $0.revents != 0 }) else {
      return []
    }
    if ready < connections.count {
      var chunk = [UInt8](repeating: 0, count: 4096)
      let size = unsafe read(polled[ready].fd, &chunk, 4096)
      chunk.removeLast(chunk.count - max(0, size))
      if chunk.isEmpty {
        drop(at: ready)
      } else {
        http.handleReceived(connections[ready].id, chunk.bytes, at: .start, effects: &effects)
      }
    } else if case let descriptor = accept(polled[ready].fd, nil, nil), descriptor >= 0 {
      if connections.count == Self.connectionsMax { drop(at: 0) }
      let id = effects.outbox.makeConnectionID()
      connections.append((descriptor, id))
      http.handleAccepted(id, from: SocketAddress(.loopback, port: 0), at: .start, effects: &effects)
    }
    flush()
    return http.takeEvents()
  }

  private func drop(at position: Int) {
    let connection = connections.remove(at: position)
    close(connection.descriptor)
    http.handleDisconnected(connection.id, .finished, at: .start, effects: &effects)
  }

  /// The page is plain text, because it may quote the request.
  private func respond(to id: HTTPRequestID, _ status: Int, _ text: String) {
    let headers = [
      HTTPHeader("Content-Type", "text/plain; charset=utf-8"), HTTPHeader("X-Content-Type-Options", "nosniff"),
      HTTPHeader("Cache-Control", "no-store"), HTTPHeader("Connection", "close"),
    ]
    let response = HTTPResponse(status: status, headers: headers, body: Array(text.utf8.prefix(2048)))
    http.respond(id, response, at: .start, effects: &effects)
    flush()
  }

  /// A response fits into the socket's buffer. A browser that has left does not change the outcome of the login.
  private func flush() {
    for case .send(let id, let payload) in effects.outbox.directives {
      guard let descriptor = connections.first(where: { $0.id == id })?.descriptor else { continue }
      let bytes = Array(effects.outbox.arena[payload])
      _ = unsafe send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
    }
    effects.outbox.removeAll()
  }
}
