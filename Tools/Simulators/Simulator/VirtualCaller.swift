import Base
import HTTP

/// Identifies a request to the HTTP API of one agent.
public struct VirtualRequest: Hashable, Sendable {
  let number: UInt64
}

/// The other end of a connection to the HTTP API: an operator, a script. It has no latency.
struct VirtualCaller {
  var parser = HTTPClient()
  /// In the order in which they were sent.
  var waiting: [VirtualRequest]
}

extension Simulation {
  /// Sends requests to the HTTP API of an agent over one connection, all at once, as pipelining clients do. The
  /// responses appear in `responses`. `host` is where the connection comes from.
  @discardableResult
  public func request(
    _ agent: VirtualAgent, _ lines: [(method: String, target: String, body: [UInt8])], headers: [HTTPHeader] = [],
    from host: IPAddress = .loopback
  ) -> [VirtualRequest] {
    guard let process = agent.process else { return [] }
    let headers: [HTTPHeader] = headers + (operatorToken.map { [HTTPHeader("X-Nomad-Token", $0)] } ?? [])
    var bytes: [UInt8] = []
    var requests: [VirtualRequest] = []
    for line in lines {
      bytes += HTTPClient.request(line.method, line.target, host: "127.0.0.1", headers: headers, body: line.body)
      requests.append(VirtualRequest(number: agent.nextRequest))
      agent.nextRequest += 1
    }
    let id = process.machine.effects.outbox.makeConnectionID()
    agent.callers[id] = VirtualCaller(waiting: requests)
    nextPort = nextPort == .max ? 30_000 : nextPort + 1
    let from = SocketAddress(host, port: nextPort)
    turn(agent) {
      $0.handleAccepted(id, from: from, on: .http, at: $1)
      $0.handleReceived(id, bytes.bytes, at: $1)
    }
    return requests
  }

  public func request(
    _ agent: VirtualAgent, _ method: String, _ target: String, _ body: String = ""
  ) -> VirtualRequest? {
    request(agent, [(method, target, Array(body.utf8))]).first
  }

  func receive(_ bytes: [UInt8], _ id: ConnectionID, _ agent: VirtualAgent) {
    guard var caller = agent.callers[id] else { return }
    agent.respondedBytes += bytes.count
    var offset = 0
    do throws(HTTPClient.Failure) {
      while let response = try caller.parser.parse(bytes.bytes, from: &offset) {
        guard !caller.waiting.isEmpty else { break }
        agent.responses[caller.waiting.removeFirst()] = response
      }
    } catch {
      checker.violation("\(agent.plan.name) answers an HTTP request with something else: \(error)")
    }
    agent.callers[id] = caller
    guard caller.waiting.isEmpty else { return }
    // The caller is done.
    agent.callers[id] = nil
    after(.zero) { [self] in turn(agent) { $0.handleDisconnected(id, .finished, at: $1) } }
  }
}
