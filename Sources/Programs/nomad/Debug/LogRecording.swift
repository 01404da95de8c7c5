import Base
import Glibc
import HTTP

/// What one agent logs during `nomad operator debug`.
final class LogRecording {
  static let bytesMax = 8 << 20

  let name: String
  /// Filtered lines of JSON.
  private(set) var lines: [UInt8] = []
  /// Why the recording is missing or incomplete.
  private(set) var problem: String?

  /// Chooses the agent; nil for the one that is asked.
  private let target: Parameter?
  private var connection: AgentConnection?
  private var parser = HTTPClient()
  private var hasAnswered = false
  private var receivedBytes = 0
  private var partialLine: [UInt8] = []

  init(_ name: String, _ target: Parameter?) {
    self.name = name
    self.target = target
  }

  /// Follows all logs at once. A log never ends, so this reads the connections itself, and closes them after
  /// `duration`.
  static func record(_ recordings: [LogRecording], through client: APIClient, level: String, for duration: Interval) {
    for each in recordings { each.open(client, level: level) }
    let start = ContinuousClock.now
    while ContinuousClock.now - start < .nanoseconds(duration.nanoseconds) {
      // `poll` skips negative descriptors.
      var events = recordings.map { pollfd(fd: $0.connection?.descriptor ?? -1, events: Int16(POLLIN), revents: 0) }
      guard events.contains(where: { $0.fd >= 0 }) else { break }
      guard unsafe poll(&events, nfds_t(events.count), 100) > 0 else { continue }
      for (each, event) in zip(recordings, events) where event.revents != 0 { each.receive() }
    }
    for each in recordings where each.connection != nil {
      each.end(each.hasAnswered ? nil : "it did not answer in time")
    }
  }

  private func open(_ client: APIClient, level: String) {
    let query: [Parameter] = [("plain", "true"), ("log_json", "true"), ("log_level", level)]
    let request = client.request("GET", "/v1/agent/monitor", query + (target.map { [$0] } ?? []))
    do throws(TransportError) {
      connection = try AgentConnection(for: request)
      try connection?.send(request.encoded())
    } catch {
      end(error.text)
    }
  }

  private func receive() {
    do {
      guard let received = try connection?.receive() else { return end("the connection was closed early") }
      guard !received.isEmpty else { return }
      var offset = 0
      if let response = try parser.parse(received.bytes, from: &offset) {
        guard response.status == 200 else { return end(ClientError(response).text) }
        take(response.body)
        return end("it ended early")
      }
      if let part = parser.takePartialBody() { take(part) }
    } catch {
      end((error as? TransportError)?.text ?? "malformed HTTP response")
    }
  }

  private func take(_ part: [UInt8]) {
    hasAnswered = true
    let pieces = (partialLine + part).split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    partialLine = Array(pieces.last ?? [])
    for piece in pieces.dropLast() where !piece.isEmpty {
      // What is not JSON cannot be filtered.
      let line = (try? JSONValue(parsing: Array(piece)))?.object.map(DebugFilter.logLine) ?? ["@message": "[omitted]"]
      lines += (line.text() + "\n").utf8
    }
    receivedBytes += part.count
    if receivedBytes > Self.bytesMax { end("all after its first \(Self.bytesMax >> 20) MiB; raise -log-level") }
  }

  private func end(_ problem: String?) {
    self.problem = problem
    connection = nil
  }
}
