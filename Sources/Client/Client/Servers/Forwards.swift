import Base
import RPC
import Wire

/// The calls that the client makes for its HTTP interface.
struct Forwards: Sendable {
  private struct Forward {
    let method: String
    let body: [UInt8]
    let deadline: Instant
    /// Servers not asked yet.
    var queue: [SocketAddress]
    var call: CallID?
  }

  private var forwards: [ForwardID: Forward] = [:]

  /// In flight; further ones get an error.
  static let maximumCount = 2048

  mutating func start(
    _ method: String, body: [UInt8], deadline: Instant, _ core: inout ClientCore, _ effects: inout Effects
  ) -> ForwardID {
    let id = core.makeForwardID()
    if core.isStopped || core.servers.isEmpty {
      end(id, .error(core.lastFailure.isEmpty ? "no servers" : "no servers: \(core.lastFailure)"), &core)
    } else if forwards.count >= Self.maximumCount {
      let text = "this client agent is passing on \(Self.maximumCount) requests, its limit; ask a server directly"
      end(id, .error(RPCErrorText.coded(429, text)), &core)
    } else {
      forwards[id] = Forward(method: method, body: body, deadline: deadline, queue: core.servers.addresses)
      _ = askNext(id, &core, &effects)
    }
    return id
  }

  mutating func finish(
    _ id: ForwardID, _ answer: Answer, from server: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    switch answer {
    case .reply(let bytes): end(id, .reply(bytes), &core)
    case .remoteError(let text): end(id, .error(RPCErrorText.relayed(text)), &core)
    case .failure(.dial, _), .failure(.noStream, _):
      core.servers.moveToEnd(server)
      if core.now < forwards[id]?.deadline ?? core.now, askNext(id, &core, &effects) { return }
      end(id, .error(answer.errorText), &core)
    case .failure:
      // Go's texts name no address, and a wrong port is known only to the heartbeats.
      let detail = core.servers.first == nil && !core.lastFailure.isEmpty ? core.lastFailure : "server \(server)"
      end(id, .error("\(answer.errorText) (\(detail))"), &core)
    }
  }

  mutating func cancel(_ id: ForwardID, _ core: inout ClientCore, _ effects: inout Effects) {
    core.cancel(forwards.removeValue(forKey: id)?.call, &effects)
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for id in forwards.keys.sorted(by: { $0.number < $1.number }) { cancel(id, &core, &effects) }
  }

  /// False if all servers have been asked.
  private mutating func askNext(_ id: ForwardID, _ core: inout ClientCore, _ effects: inout Effects) -> Bool {
    guard var forward = forwards[id], !forward.queue.isEmpty else { return false }
    let (server, body) = (forward.queue.removeFirst(), forward.body)
    forward.call = core.call(
      forward.method, to: server, for: .forward(id), within: forward.deadline - core.now, &effects
    ) {
      $0 += body
    }
    forwards[id] = forward
    return true
  }

  private mutating func end(_ id: ForwardID, _ answer: ForwardAnswer, _ core: inout ClientCore) {
    forwards[id] = nil
    core.emit(.answered(id, answer))
  }
}
