import Base
import Crypto
import Glibc
import HTTP
import Harness

/// Sends the same request to several agents over and over, on one thread and without blocking.
final class Prober {
  private struct Target {
    var connection: HTTPCaller
    /// The path to request repeatedly; `nil` leaves the agent alone.
    var path: String?
    /// Makes the request a PUT.
    var body: [UInt8]?
    var due: Instant
  }

  private let pause: Interval
  private var targets: [Target] = []

  /// `pause` is the time between a response, or a refused dial, and the next request to the same agent.
  init(pause: Interval) { self.pause = pause }

  /// Returns the number that identifies the agent in `ask` and `turn`.
  func add(_ address: SocketAddress, tls: (context: TLSContext, name: String)? = nil, token: String = "") -> Int {
    let connection = HTTPCaller(to: address)
    connection.tls = tls
    connection.token = token
    targets.append(Target(connection: connection, path: nil, due: .start))
    return targets.count - 1
  }

  /// Changes the request for one agent. A pending response to an earlier one is dropped.
  func ask(_ number: Int, _ path: String?, putting body: [UInt8]? = nil) {
    guard targets[number].path != path else { return }
    if targets[number].connection.awaitedEvents != 0 { targets[number].connection.disconnect() }
    targets[number].path = path
    targets[number].body = body
    targets[number].due = .start
  }

  /// Waits for up to 20 ms until something is ready or due; returns the complete responses by agent.
  func turn() -> [(number: Int, answer: HTTPResponse)] {
    wait()
    var answers: [(Int, HTTPResponse)] = []
    for number in targets.indices {
      guard let path = targets[number].path else { continue }
      let connection = targets[number].connection
      let now = MonotonicClock.now()
      if connection.awaitedEvents == 0 {
        guard targets[number].due <= now else { continue }
        connection.send(targets[number].body == nil ? "GET" : "PUT", path, body: targets[number].body ?? [])
      }
      switch connection.advance() {
      case .waiting: continue
      case .answered(let answer): answers.append((number, answer))
      case .failed: break
      }
      targets[number].due = now + pause
    }
    return answers
  }

  private func wait() {
    var pollEntries: [pollfd] = []
    var wake = MonotonicClock.now() + .milliseconds(20)
    for target in targets where target.path != nil {
      let events = target.connection.awaitedEvents
      if events == 0 {
        wake = min(wake, target.due)
      } else {
        pollEntries.append(pollfd(fd: target.connection.descriptor, events: events, revents: 0))
      }
    }
    let remaining = wake - MonotonicClock.now()
    guard remaining > .zero else { return }
    // Rounded up to milliseconds, the resolution of poll(2), to avoid a busy loop.
    let millis = Int32(remaining.milliseconds.rounded(.up))
    unsafe poll(&pollEntries, nfds_t(pollEntries.count), millis)
  }
}
