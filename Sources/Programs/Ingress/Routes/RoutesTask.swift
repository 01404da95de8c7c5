import APIClient
import Base
import Descriptors
import Glibc
import HTTP

/// `nomad ingress routes`: plays Nomad for the Traefik of the same allocation, by serving the `ProxyCatalog` on a Unix
/// socket.
package struct RoutesTask {
  private let client: IngressClient
  private let call: any IngressCall
  private var reader: CatalogReader
  private var log: FailureLog
  /// What was last read. It stays in use while the servers cannot be reached.
  private var known: (routes: [NamespaceRoutes], issuers: [ServiceRegistrationView], settings: IngressSettings)?
  private var reach = InstanceReach()
  private var reachLog: FailureLog
  /// When a read last succeeded, or was waited for in full, in Unix seconds.
  private var attemptedAt: Int64 = 0
  private var hasSkippedUpdate = false
  private var probes = InstanceProbes()
  private var probeLog: FailureLog
  /// Whether the routes have been read since the last probes.
  private var areProbesDue = false
  /// The failures that were last stored; nil if that is unknown.
  private var reported: [String: String]?

  /// For so long, servers that do not answer promptly are not waited for.
  private static let impatientSeconds: Int64 = 20

  package init(_ client: IngressClient, _ call: any IngressCall) {
    self.client = client
    self.call = call
    reader = CatalogReader(client)
    log = FailureLog(call: call)
    probeLog = FailureLog(call: call)
    reachLog = FailureLog(call: call)
  }

  /// Answers one request at a time, which is how Traefik sends them.
  package mutating func serve(at path: String) throws(SystemError) -> Never {
    labelSocketsForContainers()
    let listener = try Self.listen(at: path)
    signal(SIGPIPE, SIG_IGN)
    while true {
      let connection = accept(listener, nil, nil)
      guard connection >= 0 else { throw SystemError(text: "accept \(path): \(systemMessage(errno))") }
      var limit = timeval(tv_sec: 10, tv_usec: 0)
      for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
        unsafe setsockopt(connection, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
      }
      answerRequest(on: connection)
      close(connection)
      // Traefik has its routes, and its next request can wait.
      guard areProbesDue else { continue }
      areProbesDue = false
      var log = probeLog
      log.attempt("Unreachable instances are not reported") { try probeInstances() }
      probeLog = log
    }
  }

  private mutating func probeInstances() throws {
    guard let allocation = call.environment("NOMAD_ALLOC_ID") else { return }
    let targets = reader.entries.values.flatMap { $0.routes.targets.values.joined() }
    try probes.update(Set(targets.map(\.address)), at: call.unixSeconds) { try Self.connectOverTCP($0, within: 1000) }
    let items = probes.items
    // Failures are compared with the variable each time, as the issuer deletes it while this proxy is unregistered.
    guard !items.isEmpty || items != reported else { return }
    reported = nil
    try client.update(IngressClient.Path.unreachable + allocation, to: items)
    reported = items
  }

  /// Answers the first request of a connection. The socket's timeouts stand in for those of `HTTPMachine`.
  private mutating func answerRequest(on connection: Int32) {
    var http = HTTPMachine()
    var effects = Effects(seed: 0)
    let id = effects.outbox.makeConnectionID()
    http.handleAccepted(id, from: SocketAddress(.loopback, port: 0), at: .start, effects: &effects)
    while effects.outbox.isEmpty {
      var chunk = [UInt8](repeating: 0, count: 4096)
      let count = unsafe read(connection, &chunk, 4096)
      guard count > 0 else { return }
      chunk.removeLast(chunk.count - count)
      http.handleReceived(id, chunk.bytes, at: .start, effects: &effects)
      guard case .request(let requestID, let request)? = http.takeEvents().first else { continue }
      let isList = request.path == "/v1/services"
      // Traefik asks again at once, so holding its request is what lets it follow the catalog without delay.
      if isList, known != nil, !hasSkippedUpdate { client.awaitCatalog(after: reader.index, call) }
      let content = isList ? ProxyCatalog.services : currentCatalog()
      http.respond(requestID, Self.response(content), at: .start, effects: &effects)
    }
    var bytes: [UInt8] = []
    for directive in effects.outbox.directives {
      if case .send(_, let payload) = directive { bytes += effects.outbox.arena[payload] }
      if case .sendLarge(_, let payload) = directive { bytes += payload }
    }
    if !Descriptor.writeAll(bytes, to: connection) {
      call.printError("Traefik did not take the routes: \(systemMessage(errno))")
    }
  }

  private mutating func currentCatalog() -> JSONValue? {
    var (log, reachLog) = (log, reachLog)
    var hasLoss = false
    reachLog.attempt("Unreachable instances are not avoided") {
      let routers = known?.routes.flatMap { $0.targets.sortedByKey.map(\.value) } ?? []
      hasLoss = try reach.update(routers, connect: Self.connectOverTCP)
    }
    // The lost host may have been the leader, so Traefik hears of it before the servers are asked.
    hasSkippedUpdate = hasLoss && !hasSkippedUpdate
    if !hasSkippedUpdate { log.attempt("Some routes are not updated") { try update() } }
    (self.log, self.reachLog) = (log, reachLog)
    return known.map {
      ProxyCatalog.instances(of: $0.routes, issuers: $0.issuers, $0.settings, avoiding: reach.unreached)
    }
  }

  private mutating func update() throws {
    // No instance is probed while a request waits for a leader.
    let isPatient = !reach.hasChoice || abs(call.unixSeconds - attemptedAt) >= Self.impatientSeconds
    defer { if isPatient { attemptedAt = call.unixSeconds } }
    let client = isPatient ? client : client.impatient
    reader.client = client
    var settings = try client.settings()
    // Prefer this allocation's port, because the job may have been edited or reverted since `init` stored the settings.
    settings.httpsPort = call.environment("NOMAD_PORT_websecure").flatMap { Int($0) } ?? settings.httpsPort
    reader.proxies = try client.allProxies()
    try reader.update(settings.namespaces, settings, at: call.unixSeconds)
    let entries = reader.entries.sortedByKey.map(\.value)
    let issuers = try client.instances(of: .certificates)
    known = (entries.map(\.routes), issuers, settings)
    areProbesDue = true
    if let failure = entries.compactMap(\.failure).first { throw failure }
    attemptedAt = call.unixSeconds
  }

  /// Without content the response is an error, after which Traefik keeps its routes. An empty list would delete them.
  private static func response(_ content: JSONValue?) -> HTTPResponse {
    let headers = [
      HTTPHeader("Content-Type", "application/json"), HTTPHeader("Connection", "close"),
      HTTPHeader("X-Nomad-Index", "1"), HTTPHeader("X-Nomad-LastContact", "0"),
    ]
    return HTTPResponse(status: content == nil ? 503 : 200, headers: headers, body: Array((content?.text() ?? "").utf8))
  }

  /// Connects to all addresses at once, and gives up after so many milliseconds without progress.
  private static func connectOverTCP(_ addresses: [SocketAddress], within limit: Int32) throws(SystemError)
    -> [SocketAddress: Int32]
  {
    var codes: [SocketAddress: Int32] = [:]
    var pending: [Int32: SocketAddress] = [:]
    defer { for descriptor in pending.keys { close(descriptor) } }
    for address in addresses {
      var hints = unsafe addrinfo()
      unsafe hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV
      var list: UnsafeMutablePointer<addrinfo>?
      guard unsafe getaddrinfo("\(address.host)", "\(address.port)", &hints, &list) == 0,
        let info = unsafe list?.pointee
      else { throw SystemError(text: "dial tcp \(address): invalid address") }
      defer { unsafe freeaddrinfo(list) }
      let descriptor = unsafe socket(info.ai_family, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
      if descriptor >= 0, unsafe connect(descriptor, info.ai_addr, info.ai_addrlen) == 0 || errno == EINPROGRESS {
        pending[descriptor] = address
        codes[address] = ETIMEDOUT
      } else {
        codes[address] = errno
        if descriptor >= 0 { close(descriptor) }
      }
    }
    while !pending.isEmpty {
      var events = pending.keys.map { pollfd(fd: $0, events: Int16(POLLOUT), revents: 0) }
      guard unsafe poll(&events, nfds_t(pending.count), limit) > 0 else { break }
      for event in events where event.revents != 0 {
        var code: Int32 = 0
        var size = socklen_t(MemoryLayout<Int32>.size)
        unsafe getsockopt(event.fd, SOL_SOCKET, SO_ERROR, &code, &size)
        // An idle connection would hold up a server that takes one request at a time.
        close(event.fd)
        if let address = pending.removeValue(forKey: event.fd) { codes[address] = code == 0 ? nil : code }
      }
    }
    return codes
  }

  private static func listen(at path: String) throws(SystemError) -> Int32 {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else {
      throw SystemError(text: "listen \(path): \(systemMessage(ENAMETOOLONG))")
    }
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path.utf8) }
    if fileExists(path) { try removeFile(path) }
    let listener = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    let result = unsafe withUnsafeBytes(of: address) { bytes in
      unsafe bind(listener, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t(bytes.count))
    }
    // Traefik runs as another user. The allocation's directory keeps everybody else out.
    guard result == 0, unsafe chmod(path, 0o666) == 0, Glibc.listen(listener, 16) == 0 else {
      throw SystemError(text: "listen \(path): \(systemMessage(errno))")
    }
    return listener
  }

  /// With SELinux, a container may connect only to a socket that has a container's label. Other systems have no label
  /// of four parts. A failure is no reason to end, because the engine need not confine its containers.
  private func labelSocketsForContainers() {
    let own: [UInt8] = (try? readFile("/proc/thread-self/attr/current")) ?? []
    guard own.count(where: { $0 == UInt8(ascii: ":") }) >= 3 else { return }
    let file: Int32 = unsafe open("/proc/thread-self/attr/sockcreate", O_WRONLY | O_CLOEXEC)
    defer { close(file) }
    if Descriptor.writeAll(Array("system_u:system_r:container_t:s0".utf8), to: file) { return }
    call.printError("SELinux may keep Traefik from its routes, whose socket has no label: \(systemMessage(errno))")
  }
}
