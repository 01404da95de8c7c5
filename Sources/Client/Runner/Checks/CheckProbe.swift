import Base
import Client
import Crypto
import GRPC
import HTTP
import Reactor
import Workload

/// The TLS contexts that all checks of a client share. They are created on first use, because the system's CAs are slow
/// to load and take a megabyte.
final class CheckContexts {
  private var made: [Bool: TLSContext] = [:]

  func context(verifying: Bool) throws(CryptoError) -> TLSContext {
    let context = if let known = made[verifying] { known } else { try TLSContext(trusting: verifying ? nil : []) }
    made[verifying] = context
    return context
  }
}

/// Runs one check once.
final class CheckProbe {
  /// Returns the privilege that the job lacks for an address. It is asked about each one that is dialled.
  var lack: (SocketAddress) -> NetworkPrivilege? = { _ in nil }
  private let request: CheckRequest
  private let loop: Loop
  private var completion: ((CheckOutcome) -> Void)?
  private var connection: PipeEndpoint?
  private var tls: TLSSession?
  private var grpc: GRPCCall?
  /// The request bytes, buffered until the TLS handshake is done.
  private var unsent: [UInt8] = []
  private let contexts: CheckContexts
  private var timer: DelayedCall?
  private var cancelScript: (() -> Void)?
  private var cancelLookup: (() -> Void)?
  private var answer: [UInt8] = []
  /// The remaining addresses of the host name, which are tried in turn until one accepts the connection.
  private var otherHosts: ArraySlice<IPAddress> = []

  private static let answerBytesMax = 64 << 10

  init(_ request: CheckRequest, on loop: Loop, contexts: CheckContexts, completion: @escaping (CheckOutcome) -> Void) {
    self.request = request
    self.loop = loop
    self.contexts = contexts
    self.completion = completion
  }

  /// Starts the check. Only a script check needs `task`, in which it runs.
  func begin(in task: (any DriverTask)?, lookups: CheckLookups) {
    timer = DelayedCall(on: loop, after: request.timeout) { [weak self, request] in
      self?.end("no answer within \(GoDuration.text(request.timeout))")
    }
    if request.kind == .script {
      guard let task, task.processes != nil else { return end("the task is not running") }
      cancelScript = task.check(request.command) { [weak self] in self?.finish($0) }
    } else if let host = IPAddress(request.host) {
      connect(to: host)
    } else {
      cancelLookup = lookups.resolve(request.host) { [weak self] in
        if case .success(let hosts) = $0, let host = hosts.first {
          self?.otherHosts = hosts.dropFirst()
          self?.connect(to: host)
        } else {
          self?.end("no such host")
        }
      }
    }
  }

  /// No callbacks follow.
  func cancel() {
    completion = nil
    connection?.close()
    connection = nil
    timer?.cancel()
    timer = nil
    cancelScript?()
    cancelScript = nil
    cancelLookup?()
    cancelLookup = nil
  }

  private func connect(to host: IPAddress) {
    guard completion != nil else { return }
    if let privilege = lack(SocketAddress(host, port: request.port)) {
      if let next = otherHosts.popFirst() { return connect(to: next) }
      return end(Self.closed("that address", without: privilege))
    }
    let connection = PipeEndpoint(on: loop, isTCP: true) {
      self.received($0)
    } ended: {
      guard let next = self.otherHosts.popFirst() else { return self.end($0 ?? "closed without an answer") }
      self.connection?.close()
      self.connect(to: next)
    }
    self.connection = connection
    connection.connect(to: SocketAddress(host, port: request.port)) { self.sendRequest() }
  }

  /// Says why nothing connects to `target` for a job.
  static func closed(_ target: String, without privilege: NetworkPrivilege) -> String {
    "\(target) is closed to this job; the operator can open it with 'nomad network allow JOB \(privilege.rawValue)'"
  }

  private func sendRequest() {
    otherHosts = []
    guard request.kind != .tcp else { return finish(.connected) }
    if request.kind == .grpc {
      grpc = GRPCCall(
        "/grpc.health.v1.Health/Check", Protobuf { $0.add(1, request.grpcService) }, authority: request.address,
        usesTLS: request.usesTLS)
    }
    let bytes = grpc?.exchange() ?? httpRequest
    guard request.usesTLS else {
      connection?.write(bytes)
      return
    }
    let handshake = TLSHandshake.dialHost(
      name: request.serverName.isEmpty ? request.host : request.serverName, verifies: request.verifiesCertificate,
      offering: request.kind == .grpc ? "h2" : nil)
    do {
      tls = try TLSSession(handshake, in: contexts.context(verifying: request.verifiesCertificate))
    } catch {
      return end("tls: \(error)")
    }
    unsent = bytes
    // Empty input makes the TLS session send its ClientHello.
    received([])
  }

  private var httpRequest: [UInt8] {
    var headers = request.headers.flatMap { name, values in values.map { HTTPHeader(name, $0) } }
    // Some servers and firewalls reject a request without a `User-Agent`.
    if !headers.contains(where: { $0.name.lowercased() == "user-agent" }) {
      headers.append(HTTPHeader("User-Agent", "nomadd"))
    }
    let isHost = { (header: HTTPHeader) in header.name.lowercased() == "host" }
    return HTTPClient.request(
      request.method, Self.target(request.path), host: headers.first(where: isHost)?.value ?? request.address,
      headers: headers.filter { !isHost($0) } + [HTTPHeader("Connection", "close")], body: Array(request.body.utf8))
  }

  /// Converts a check's `path` to a request target: drops the fragment, and percent-encodes the bytes that RFC 3986
  /// forbids in a path or query. Existing escapes are kept, and so are brackets, which are common in queries.
  static func target(_ path: String) -> String {
    let bytes = Array(path.utf8.prefix { $0 != UInt8(ascii: "#") })
    let digits = Array("0123456789ABCDEF".utf8)
    let isHexDigit = { (byte: UInt8) in Character(Unicode.Scalar(byte)).isHexDigit }
    var target: [UInt8] = []
    for (index, byte) in bytes.enumerated() {
      let isStrayPercent = byte == UInt8(ascii: "%") && bytes[(index + 1)...].prefix(2).count(where: isHexDigit) < 2
      if isStrayPercent || !(0x21...0x7E).contains(byte) || #""<>\^`{|}"#.utf8.contains(byte) {
        target += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
      } else {
        target.append(byte)
      }
    }
    return String(decoding: target, as: UTF8.self)
  }

  /// Only the status matters, but a short response is read to the end, so that the service logs no broken connection.
  private func received(_ bytes: [UInt8]) {
    if let tls {
      var ciphertext: [UInt8] = []
      tls.receive(bytes.bytes, into: &answer, replying: &ciphertext)
      if let grpc { unsent += grpc.exchange(exchange(&answer, with: [])) }
      // The peer is known once the handshake is complete.
      if tls.peer != nil {
        tls.send(unsent.bytes, into: &ciphertext)
        unsent = []
      }
      connection?.write(ciphertext)
    } else if let grpc {
      connection?.write(grpc.exchange(bytes))
    } else {
      answer += bytes
    }
    switch grpc?.outcome {
    // Field 1 is the status, and 1 is SERVING.
    case .success(let reply):
      return finish(reply.number(1) == 1 ? .connected : .failed("the gRPC service is not serving"))
    case .failure(let failure): return end(String(failure.text.prefix(256)))
    case nil: break
    }
    switch tls?.ending {
    case .closed: return end("closed without an answer")
    case .failed(let failure): return end("tls: \(failure)")
    case nil: break
    }
    if answer.count > Self.answerBytesMax { end("the answer is not valid HTTP") }
  }

  /// Nil if the bytes have no final HTTP status. The body, for the check's output, is empty if it is cut short or
  /// malformed.
  static func outcome(ofHTTP answer: [UInt8]) -> CheckOutcome? {
    var (parser, offset) = (HTTPClient(), 0)
    var response = try? parser.parse(answer.bytes, from: &offset)
    guard let status = parser.finalStatus else { return nil }
    if response == nil { response = try? parser.finish() }
    let body = status == 200 ? [] : response?.body ?? []
    return .answered(status: status, body: String(decoding: body.prefix(CheckRequest.outputBytesMax), as: UTF8.self))
  }

  /// Finishes with the HTTP status if one has arrived, and otherwise fails with `reason`.
  private func end(_ reason: String) {
    if request.kind == .http, let outcome = Self.outcome(ofHTTP: answer) { return finish(outcome) }
    finish(.failed("\(request.command.first ?? request.address): \(reason)"))
  }

  private func finish(_ outcome: CheckOutcome) {
    let completion = completion
    cancel()
    completion?(outcome)
  }
}
