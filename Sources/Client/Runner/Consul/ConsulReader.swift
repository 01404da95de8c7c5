import Base
import Client
import HTTP
import Reactor
import Templates

/// Watches what templates read from Consul. Tasks with the same query and token share one blocking request.
final class ConsulReader {
  typealias Answer = Result<JSONValue, TaskFailure>

  struct Source: Hashable {
    /// What follows `/v1/`. It must end with a query string, which may be empty.
    let path: String
    /// Nil for the agent's token, and empty for none.
    let token: String?
  }

  struct Reader: Hashable {
    let task: TaskID
    /// Part of the key, because different template functions can need the same URL.
    let query: String
  }

  private final class Watch {
    var readers: [(id: Reader, expiresAt: Instant, notify: (Answer) -> Void)] = []
    var answer: Answer?
    var index: UInt64 = 0
    var timer: DelayedCall?
  }

  private let loop: Loop
  private let connection: ConsulConnection
  private var watches: [Source: Watch] = [:]
  private var blockingCount = 0

  /// A reader expires after this long. The client renews its queries every minute.
  private static let readerLifetime = Interval.seconds(90)
  /// Consul accepts 200 connections per address. Further queries are polled.
  private static let blockingMax = 100
  private static let pollInterval = Interval.seconds(5)
  private static let byteCountMax = 4 << 20

  init(_ connection: ConsulConnection, on loop: Loop) {
    self.loop = loop
    self.connection = connection
  }

  /// Calls `notify` with Consul's answer, and again whenever it changes.
  func follow(_ source: Source, for reader: Reader, notify: @escaping (Answer) -> Void) {
    let watch = watches[source] ?? Watch()
    watch.readers.removeAll { $0.id == reader }
    watch.readers.append((reader, loop.now + Self.readerLifetime, notify))
    if let answer = watch.answer { notify(answer) }
    if watches.updateValue(watch, forKey: source) == nil { sendQuery(source) }
  }

  func close() {
    for watch in watches.values { watch.timer?.cancel() }
    watches = [:]
  }

  private func sendQuery(_ source: Source) {
    guard let watch = watches[source] else { return }
    watch.readers.removeAll { $0.expiresAt < loop.now }
    guard !watch.readers.isEmpty else {
      watches[source] = nil
      return
    }
    let blocks = watch.index > 0 && blockingCount < Self.blockingMax
    if blocks { blockingCount += 1 }
    let target = "/v1/\(source.path)" + (blocks ? "&index=\(watch.index)&wait=60s" : "")
    let headers = connection.headers(for: source.token)
    connection.endpoint.send("GET", target, headers: headers, within: .seconds(blocks ? 75 : 15)) { [self] result in
      if blocks { blockingCount -= 1 }
      finish(source, result)
    }
  }

  private func finish(_ source: Source, _ result: Result<HTTPResponse, HTTPRequestFailure>) {
    guard let watch = watches[source] else { return }
    var answer = Self.answer(result, to: source.path)
    if source.token == "", case .success(let response) = result, response.status == 403 {
      let remedy = "give the task an identity for Consul, or set client { template { use_client_consul_token = true } }"
      answer = .failure(TaskFailure(.setup, "Consul returned 403 to a template without a token; \(remedy)"))
    }
    watch.index = 0
    if case .success = answer, case .success(let response) = result {
      watch.index =
        response.headers.first { $0.name.lowercased() == "x-consul-index" }.flatMap { UInt64($0.value) } ?? 0
    }
    let canBlock = watch.index > 0 && blockingCount < Self.blockingMax
    watch.timer = DelayedCall(on: loop, after: canBlock ? .milliseconds(250) : Self.pollInterval) { [weak self] in
      self?.sendQuery(source)
    }
    guard answer != watch.answer else { return }
    watch.answer = answer
    for reader in watch.readers { reader.notify(answer) }
  }

  static func answer(_ result: Result<HTTPResponse, HTTPRequestFailure>, to path: String) -> Answer {
    let problem: String
    switch result {
    case .failure(let failure): problem = "did not respond: \(failure.text)"
    case .success(let response) where response.status == 404 && path.hasPrefix("kv/"): return .success(.null)
    case .success(let response) where response.status == 500 && path.hasSuffix("&" + TemplateQuery.optionalParameter):
      return .success(.null)
    case .success(let response) where response.status / 100 == 3:
      // The body is left out because it echoes the path in another encoding, and the path may contain a secret.
      problem = "returned \(response.status), a redirect; check its address, and the name for \"//\" and \"..\""
    case .success(let response) where response.status != 200:
      problem = "returned \(response.status): \(String(decoding: response.body.prefix(100), as: UTF8.self))"
    case .success(let response):
      if response.body.count <= byteCountMax, let value = result.json { return .success(value) }
      problem = "did not return JSON of at most \(byteCountMax >> 20) MiB"
    }
    return .failure(TaskFailure(.setup, "Consul \(problem)"))
  }
}
