import Base
import Crypto
import HTTP
import Reactor

/// Why a request to the container engine, Consul or Vault failed.
struct HTTPRequestFailure: Error {
  /// The HTTP status; 0 if there was no response.
  var status: Int
  var text: String

  /// The peer is unreachable or closed the connection, so the outcome is unknown.
  var isUnanswered: Bool { status == 0 }
}

/// A part of a request's body: some bytes, and then a whole file.
struct UploadPart {
  var bytes: [UInt8] = []
  var file: OpenedFile?
}

/// One request to the engine, to Consul or to Vault. Kept alive by its connection until it ends.
final class EndpointRequest {
  /// Delivers an error status as a normal response, for callers that need its headers.
  var acceptsAnyStatus = false
  /// Set this for `HEAD`, whose response may declare the length of a body that does not follow.
  var expectsOnlyHead = false
  /// Names the peer in connection errors, since the system's error message does not.
  var connectionErrorPrefix = ""
  /// The `CONNECT` that asks a proxy for a tunnel, before TLS begins. Set it before `begin`.
  var tunnelRequest: [UInt8]?
  /// A request that has to end before this one begins, and is cancelled with it.
  var preliminary: EndpointRequest?
  /// The proxy's response so far; nil once the tunnel is open, or if there is no proxy.
  private var tunnelAnswer: [UInt8]?
  private let loop: Loop
  private var parser: HTTPClient
  private var tls: TLSSession?
  /// The request bytes, buffered until the TLS handshake is done.
  private var unsent: [UInt8] = []
  private let stream: (([UInt8]) -> Void)?
  private var completion: ((Result<HTTPResponse, HTTPRequestFailure>) -> Void)?
  private var connection: PipeEndpoint?
  private var timer: DelayedCall?
  private var silence: (limit: Interval, timer: DelayedCall)?

  init(
    on loop: Loop, bodyBytesMax: Int = 64 << 20, stream: (([UInt8]) -> Void)?,
    completion: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void
  ) {
    parser = HTTPClient(bodyBytesMax: bodyBytesMax)
    self.loop = loop
    self.stream = stream
    self.completion = completion
  }

  /// `socket` is a path, or an IP address with a port.
  func begin(
    _ socket: String, _ bytes: [UInt8], within limit: Interval?, securing security: (TLSHandshake, TLSContext)? = nil
  ) {
    do throws(TLSFailure) { if let security { tls = try TLSSession(security.0, in: security.1) } } catch {
      return ended("tls: \(error)")
    }
    let address = SocketAddress(socket)
    // These closures retain the request; ending it releases them.
    let connection = PipeEndpoint(on: loop, isTCP: address != nil) {
      guard let tls = self.tls else { return self.received($0) }
      if self.tunnelAnswer == nil { self.decrypt($0, tls) } else { self.openTunnel($0, tls) }
    } ended: {
      self.ended($0)
    }
    self.connection = connection
    if let tls {
      unsent = bytes
      if let tunnelRequest {
        tunnelAnswer = []
        connection.write(tunnelRequest)
      } else {
        // Empty input makes the TLS session send its ClientHello.
        decrypt([], tls)
      }
    } else {
      connection.write(bytes)
    }
    if let limit {
      timer = DelayedCall(on: loop, after: limit) { [weak self] in
        self?.finish(.failure(HTTPRequestFailure(status: 0, text: "context deadline exceeded")))
      }
    }
    if let address { connection.connect(to: address) {} } else { connection.connect(to: socket) }
  }

  /// Continues the request with these parts, as fast as the engine reads them.
  func send(_ parts: ArraySlice<UploadPart>) {
    guard let part = parts.first else { return }
    if !part.bytes.isEmpty { connection?.write(part.bytes) }
    if let file = part.file { send(file, 0..<file.size, then: parts.dropFirst()) } else { send(parts.dropFirst()) }
  }

  private func send(_ file: OpenedFile, _ range: Range<Int64>, then rest: ArraySlice<UploadPart>) {
    guard connection != nil else { return }
    guard !range.isEmpty else { return send(rest) }
    loop.submitWork(in: .disk) {
      file.read(at: range.lowerBound, Int(min(range.upperBound - range.lowerBound, 1 << 20)))
    } completion: { [self] chunk in
      guard !chunk.isEmpty else {
        return finish(.failure(HTTPRequestFailure(status: 0, text: "the file was cut short")))
      }
      connection?.whenSent = { [self] in
        send(file, (range.lowerBound + Int64(chunk.count))..<range.upperBound, then: rest)
      }
      connection?.write(chunk)
    }
  }

  /// Ends the request when the peer has sent nothing for this long.
  func fail(afterSilence limit: Interval) {
    guard completion != nil else { return }
    silence?.timer.cancel()
    let failure = HTTPRequestFailure(status: 0, text: "context canceled")
    silence = (limit, DelayedCall(on: loop, after: limit) { [weak self] in self?.finish(.failure(failure)) })
  }

  /// No callbacks follow.
  func cancel() {
    completion = nil
    preliminary.take()?.cancel()
    connection?.close()
    connection = nil
    timer?.cancel()
    timer = nil
    silence.take()?.timer.cancel()
  }

  /// The peer is silent until the handshake begins, so nothing follows the headers of a successful `CONNECT` response.
  private func openTunnel(_ bytes: [UInt8], _ tls: TLSSession) {
    let answer = (tunnelAnswer ?? []) + bytes
    tunnelAnswer = answer
    guard answer.count <= 16 << 10 else { return ended("the proxy's answer is too large") }
    guard let lineEnd = answer.firstIndex(of: 0x0D) else { return }
    let line = String(decoding: answer[..<lineEnd].prefix(100), as: UTF8.self)
    guard line.split(separator: " ").dropFirst().first == "200" else {
      return ended("the proxy has refused a tunnel: \(line.quoted)")
    }
    guard answer.suffix(4).elementsEqual("\r\n\r\n".utf8) else { return }
    tunnelAnswer = nil
    decrypt([], tls)
  }

  private func decrypt(_ bytes: [UInt8], _ tls: TLSSession) {
    var plain = [UInt8]()
    var reply = [UInt8]()
    tls.receive(bytes.bytes, into: &plain, replying: &reply)
    // The peer is known once the handshake is complete.
    if tls.peer != nil {
      tls.send(unsent.bytes, into: &reply)
      unsent = []
    }
    connection?.write(reply)
    received(plain)
    if case .failed(let failure) = tls.ending { ended("tls: \(failure)") }
  }

  private func received(_ bytes: [UInt8]) {
    if let silence { fail(afterSilence: silence.limit) }
    var offset = 0
    do throws(HTTPClient.Failure) {
      let response = try parser.parse(bytes.bytes, from: &offset) ?? (expectsOnlyHead ? parser.head : nil)
      if let stream, response == nil, let part = parser.takePartialBody(), !part.isEmpty { stream(part) }
      if let response { deliver(response) }
    } catch {
      finish(
        .failure(
          HTTPRequestFailure(status: 0, text: "the response is \(error == .tooLarge ? "too large" : "not valid HTTP")"))
      )
    }
  }

  private func ended(_ error: String?) {
    if let error { return finish(.failure(HTTPRequestFailure(status: 0, text: connectionErrorPrefix + error))) }
    do throws(HTTPClient.Failure) { deliver(try parser.finish()) } catch {
      finish(.failure(HTTPRequestFailure(status: 0, text: "EOF")))
    }
  }

  private func deliver(_ response: HTTPResponse) {
    guard response.status < 400 || acceptsAnyStatus else {
      var text = String(decoding: response.body, as: UTF8.self)
      if let message = Self.json(response.body)?["message"]?.string { text = message }
      return finish(.failure(HTTPRequestFailure(status: response.status, text: "Error response from daemon: \(text)")))
    }
    if let stream, !response.body.isEmpty, response.status == 200 { stream(response.body) }
    finish(.success(response))
  }

  /// Ends the request with this result.
  func finish(_ result: Result<HTTPResponse, HTTPRequestFailure>) {
    let completion = completion
    cancel()
    completion?(result)
  }

  static func json(_ bytes: [UInt8]) -> JSONValue? {
    do throws(JSONError) { return try JSONValue(parsing: bytes) } catch { return nil }
  }
}

extension JSONValue {
  var serialized: [UInt8] {
    var writer = JSONWriter()
    writer.write(self)
    return writer.finish()
  }
}

extension Result<HTTPResponse, HTTPRequestFailure> {
  /// The body of a successful response.
  var json: JSONValue? { if case .success(let response) = self { EndpointRequest.json(response.body) } else { .none } }
  var isSuccessOrNotFound: Bool { failure == nil || failure?.status == 404 }
  var failure: HTTPRequestFailure? { if case .failure(let failure) = self { failure } else { nil } }
}
