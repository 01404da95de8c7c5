import APIClient
import Base
import HTTP

/// Sends requests to the HTTP APIs of all servers in turn, over connections that stay open.
final class APIPool {
  typealias Request = HTTPLoad.Request

  /// Nomad allows an address 100 connections, and the operator needs some of them.
  static let connectionsPerEndpoint = 24

  let endpoints: [APIEndpoint]
  private let loop: BenchLoop
  private var turn = 0

  init(_ cluster: TargetCluster, on loop: BenchLoop) {
    self.loop = loop
    endpoints = cluster.apis.map { APIEndpoint($0, on: loop) }
  }

  /// Makes one attempt at the next server that is not lost.
  func send(_ request: Request, then done: @escaping ReplyHandler) {
    let usable = endpoints.contains { !$0.isLost } ? endpoints.filter { !$0.isLost } : endpoints
    turn += 1
    usable[turn % usable.count].send(request, then: done)
  }

  /// Repeats the request through a change of leader.
  func insist(_ request: Request, then done: @escaping ReplyHandler) {
    loop.retry(until: loop.now + BenchLoop.patience, { self.send(request, then: $0) }, then: done)
  }

  /// Runs the loop until the request is answered. An empty answer is null.
  @discardableResult
  func ask(_ request: Request) throws -> JSONValue {
    var body: [UInt8] = []
    try loop.perform(0..<1, width: 1) { _, done in
      insist(request) { result in
        if case .success(let bytes) = result { body = bytes }
        done(result)
      }
    }
    return body.isEmpty ? .null : try JSONValue(parsing: body)
  }
}

/// The connections to one agent's HTTP API, and the requests that wait for one.
final class APIEndpoint {
  let api: TargetCluster.API
  var isLost = false
  fileprivate let loop: BenchLoop
  fileprivate var connections: [APIConnection] = []
  private var queue: ArraySlice<(request: APIPool.Request, handler: ReplyHandler)> = []

  /// Bounds the tool's memory when the rate is far above what the servers manage.
  private static let queueMax = 10_000

  init(_ api: TargetCluster.API, on loop: BenchLoop) {
    self.api = api
    self.loop = loop
  }

  var isIdle: Bool { connections.allSatisfy { $0.handler == nil } }

  func send(_ request: APIPool.Request, then done: @escaping ReplyHandler) {
    guard queue.count < Self.queueMax else {
      return done(.failure(BenchFailure("\(Self.queueMax) requests wait for \(api.address)", isFinal: true)))
    }
    queue.append((request, done))
    advance()
  }

  /// Fails the requests that have not been sent.
  func dropQueue(_ failure: BenchFailure) {
    for waiting in exchange(&queue, with: []) { waiting.handler(.failure(failure)) }
  }

  /// Fails all requests.
  func disconnect(_ failure: BenchFailure) {
    dropQueue(failure)
    for connection in connections { connection.end(failure) }
  }

  fileprivate func advance() {
    while !queue.isEmpty {
      let idle = connections.first { $0.handler == nil }
      guard idle != nil || connections.count < APIPool.connectionsPerEndpoint else { return }
      let connection = idle ?? APIConnection(self)
      if idle == nil { connections.append(connection) }
      let next = queue.removeFirst()
      connection.send(next.request, then: next.handler)
    }
  }
}

/// Carries one request at a time.
private final class APIConnection: BenchConnection {
  private(set) var handler: ReplyHandler?
  private let endpoint: APIEndpoint
  private var id = ConnectionID(number: 0)
  private var isOpen = false
  private var unsent: [UInt8] = []
  private var parser = HTTPClient()
  private var sentCount = 0

  init(_ endpoint: APIEndpoint) {
    self.endpoint = endpoint
    id = endpoint.loop.dial(endpoint.api.address, securing: endpoint.api.handshake, for: self)
  }

  func send(_ request: APIPool.Request, then done: @escaping ReplyHandler) {
    handler = done
    unsent = endpoint.api.client.request(request.method, request.path, [], body: request.body)
      .encoded(connection: "keep-alive")
    sentCount += 1
    endpoint.loop.timeout(BenchLoop.attemptTimeout) { [self, number = sentCount] in
      if number == sentCount, handler != nil { end(BenchFailure("\(endpoint.api.address) did not answer in time")) }
    }
    if isOpen { connected() }
  }

  func connected() {
    isOpen = true
    endpoint.loop.send(unsent, over: id)
  }

  func received(_ bytes: RawSpan) {
    var offset = 0
    do {
      guard let response = try parser.parse(bytes, from: &offset) else { return }
      guard response.status != 200 else { return finish(.success(response.body)) }
      let text = String(decoding: response.body.prefix(300), as: UTF8.self).split(whereSeparator: \.isWhitespace)
      let failure = BenchFailure(
        "\(text.joined(separator: " ")) (HTTP \(response.status))",
        isFinal: response.status < 500 && response.status != 429)
      finish(.failure(failure))
    } catch {
      end(BenchFailure("the response of \(endpoint.api.address) is \(error)"))
    }
  }

  func end(_ failure: BenchFailure) {
    endpoint.loop.close(id)
    endpoint.connections.removeAll { $0 === self }
    finish(.failure(failure))
  }

  private func finish(_ result: Result<[UInt8], BenchFailure>) {
    let done = handler.take()
    done?(result)
    endpoint.advance()
  }
}
