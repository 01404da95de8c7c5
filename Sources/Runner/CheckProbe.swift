import Base
import Client
import HTTP
import Reactor
import Workload

/// Runs one check once. Kept alive by its connection until it ends.
final class CheckProbe {
  private var connection: PipeEndpoint?
  private var timer: DelayedCall?
  private var completion: ((CheckOutcome) -> Void)?
  private var head: [UInt8] = []

  private static let maximumHeadBytes = 64 << 10

  func begin(_ request: CheckRequest, on loop: Loop, completion: @escaping (CheckOutcome) -> Void) {
    self.completion = completion
    let connection = PipeEndpoint(on: loop, isTCP: true) {
      self.received($0)
    } ended: {
      self.finish(.failed("\(request.address): \($0 ?? "closed without an answer")"))
    }
    self.connection = connection
    timer = DelayedCall(on: loop, after: request.timeout) { [weak self] in
      self?.finish(.failed("\(request.address): no answer within \(GoDuration.text(request.timeout))"))
    }
    if request.isHTTP { connection.write(Self.bytes(of: request)) }
    connection.connect(to: request.address) { if !request.isHTTP { self.finish(.connected) } }
  }

  /// Nothing is called any more.
  func cancel() {
    completion = nil
    connection?.close()
    connection = nil
    timer?.cancel()
    timer = nil
  }

  private static func bytes(of request: CheckRequest) -> [UInt8] {
    let headers = request.headers.flatMap { name, values in values.map { HTTPHeader(name, $0) } }
    let isHost = { (header: HTTPHeader) in header.name.lowercased() == "host" }
    return HTTPClient.request(
      request.method, request.path, host: headers.first(where: isHost)?.value ?? "\(request.address)",
      headers: headers.filter { !isHost($0) } + [HTTPHeader("Connection", "close")], body: Array(request.body.utf8))
  }

  /// Only the status counts, but a short answer is read to its end, so that the service logs no broken connection.
  private func received(_ bytes: [UInt8]) {
    head += bytes
    if head.count > Self.maximumHeadBytes { finish(.failed("the answer is not valid HTTP")) }
  }

  /// The first status that is not an interim one.
  private var status: Int? {
    guard head.starts(with: "HTTP/1.".utf8) else { return nil }
    return head.split(separator: 0x0A).lazy.filter { $0.starts(with: "HTTP/1.".utf8) }
      .compactMap { Int(String(decoding: $0.dropFirst("HTTP/1.1 ".count).prefix(3), as: UTF8.self)) }
      .first { $0 >= 200 }
  }

  private func finish(_ withoutStatus: CheckOutcome) {
    let completion = completion
    cancel()
    completion?(status.map { .answered(status: $0) } ?? withoutStatus)
  }
}
