import Base
import Harness
import RPC
import Reactor
import Wire

/// Clients that register fake nodes through every server, each with a growing version number, and remember what was
/// acknowledged.
///
/// A write without a response may still be applied later. It is retried unchanged until it is acknowledged, and its
/// node is never written again, so the stored version is never older than the acknowledged one.
final class Writers: LoopDelegate {
  /// Longer than a server holds a request while there is no leader.
  private static let answerTimeout = Interval.seconds(8)

  private struct Stream {
    var node: Int
    var version = 1
    var isDoubtful = false
    var isDone = false
  }

  private struct Line {
    var target: SocketAddress
    var connection: LoadConnection?
    var streams: [Stream]
    /// Why the last write failed.
    var obstacle = "no connection"
  }

  private let loop: Loop
  private let network: NetworkShell
  private let requests: LoadRequests
  private let handshake: TLSHandshake?
  private let versions: Int
  private let pause: Interval
  private var outbox = Outbox()
  private var lines: [Line]
  private var positions: [ConnectionID: Int] = [:]
  private var nextNode: Int
  private var isFinishing = false
  /// The newest acknowledged version of each node.
  private(set) var acknowledged: [Int: Int] = [:]

  init(
    _ targets: [SocketAddress], requests: LoadRequests, streams: Int, versions: Int, pause: Interval,
    access: BenchAccess
  ) throws(LoopError) {
    self.requests = requests
    loop = try Loop()
    network = try NetworkShell(loop: loop)
    network.tls = access.context
    handshake = access.handshake
    self.versions = versions
    self.pause = pause
    nextNode = targets.count * streams
    lines = targets.enumerated().map { position, target in
      Line(target: target, streams: (0..<streams).map { Stream(node: position * streams + $0) })
    }
  }

  func end() {
    network.close()
    loop.shutDown()
  }

  func run(for time: Interval) {
    tick()
    network.perform(&outbox)
    _ = loop.run(self, within: time, until: { false })
  }

  /// Waits until every started write is acknowledged; false when that takes too long.
  func finish(within limit: Interval) -> Bool {
    isFinishing = true
    return loop.run(self, within: limit, until: { [self] in lines.allSatisfy { $0.streams.allSatisfy(\.isDone) } })
  }

  /// Why the last writes are not acknowledged, by server.
  var obstacles: String {
    lines.filter { !$0.streams.allSatisfy(\.isDone) }.map { "\($0.target): \($0.obstacle)" }.joined(separator: "; ")
  }

  // MARK: Events

  /// Dials lost connections and writes on idle streams.
  private func tick() {
    let now = MonotonicClock.now()
    for position in lines.indices {
      guard let connection = lines[position].connection else {
        let id = outbox.connect(to: lines[position].target, within: .seconds(2), securing: handshake)
        positions[id] = position
        lines[position].connection = LoadConnection(
          id: id, firstNumber: 0, streams: lines[position].streams.count)
        continue
      }
      guard connection.isOpen else { continue }
      if connection.streams.contains(where: { $0.isBusy && now - $0.sentAt > Self.answerTimeout }) {
        lines[position].obstacle = "no answer"
        outbox.abort(connection.id)
        lose(connection.id)
        continue
      }
      outbox.send(connection.id) { output in
        for stream in connection.streams.indices where !connection.streams[stream].isBusy {
          write(position, stream, now, &output)
        }
      }
    }
    loop.setDeadline(now + pause)
  }

  private func write(_ position: Int, _ stream: Int, _ now: Instant, _ output: inout [UInt8]) {
    let next = lines[position].streams[stream]
    guard !next.isDone else { return }
    lines[position].connection?.streams[stream].body = requests.registration(
      number: next.node, nodeClass: "\(next.version)")
    lines[position].connection?.call("Node.Register", on: stream, at: now, output: &output)
  }

  private func succeeded(_ stream: inout Stream) {
    acknowledged[stream.node] = stream.version
    if stream.isDoubtful || stream.version == versions {
      stream = Stream(node: nextNode)
      nextNode += 1
    } else {
      stream.version += 1
    }
    stream.isDone = isFinishing
  }

  func connected(_ id: ConnectionID) {
    guard let position = positions[id], lines[position].connection?.id == id else { return }
    outbox.send(id) { output in lines[position].connection?.open(at: MonotonicClock.now(), output: &output) }
  }

  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    guard let position = positions[id], lines[position].connection?.id == id else { return }
    let now = MonotonicClock.now()
    var offset = 0
    var hasEnded = false
    outbox.send(id) { output in
      while !hasEnded,
        let answer = lines[position].connection?.receive(bytes, at: &offset, now: now, output: &output)
      {
        switch answer {
        case .success(let stream, _): succeeded(&lines[position].streams[stream])
        case .failure(let stream, let text):
          lines[position].streams[stream].isDoubtful = true
          lines[position].obstacle = text
        case .ended(let text):
          hasEnded = true
          lines[position].obstacle = text
        }
      }
    }
    if hasEnded {
      outbox.abort(id)
      lose(id)
    }
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) { lose(id) }

  private func lose(_ id: ConnectionID) {
    guard let position = positions.removeValue(forKey: id) else { return }
    for (stream, state) in (lines[position].connection?.streams ?? []).enumerated() where state.isBusy {
      lines[position].streams[stream].isDoubtful = true
    }
    lines[position].connection = nil
  }

  func deadlineReached() { tick() }
  func turnEnded() { network.perform(&outbox) }
  func makeConnectionID() -> ConnectionID { outbox.makeConnectionID() }
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func signal(_ signal: LoopSignal) {}
}
