import Base
import RPC
import Wire

/// A call that the client makes for its HTTP interface.
struct Forward: Sendable {
  let id: ForwardID
  let method: String
  let body: [UInt8]
  let deadline: Instant
  /// Servers not asked yet.
  var queue: [SocketAddress]
  var address: SocketAddress?
  var call: CallID?
}

extension ClientMachine {
  /// Limit of forwards in flight; further ones get an error.
  public static let maximumForwards = 2048

  /// Forwards a request to a server; `body` is its encoded argument. If the server cannot be reached, so that nothing
  /// was sent, the next one is tried; any other result is reported. The answer arrives as `.answered`.
  public mutating func forward(
    _ method: String, body: [UInt8], deadline: Instant, at now: Instant, effects: inout Effects
  ) -> ForwardID {
    let id = ForwardID(number: nextForward)
    nextForward += 1
    guard !isStopped, !servers.isEmpty else {
      emit(.answered(id, .error(lastFailure.isEmpty ? "no servers" : "no servers: \(lastFailure)")))
      return id
    }
    guard forwards.count < Self.maximumForwards else {
      let text = "this client agent is passing on \(Self.maximumForwards) requests, its limit; ask a server directly"
      emit(.answered(id, .error(RPCErrorText.coded(429, text))))
      return id
    }
    var forward = Forward(id: id, method: method, body: body, deadline: deadline, queue: servers.addresses)
    send(&forward, at: now, effects: &effects)
    forwards.append(forward)
    return id
  }

  /// Cancels a forward; no event follows.
  public mutating func cancel(_ id: ForwardID, at now: Instant, effects: inout Effects) {
    guard let position = forwards.firstIndex(where: { $0.id == id }) else { return }
    if let call = forwards[position].call { rpc.cancel(call, at: now, effects: &effects) }
    forwards.remove(at: position)
  }

  mutating func finishForward(
    _ call: CallID, _ outcome: RPCOutcome, _ batch: borrowing RPCEventBatch, at now: Instant, effects: inout Effects
  ) {
    guard let position = forwards.firstIndex(where: { $0.call == call }) else { return }
    let answer = Answer(outcome, batch, from: forwards[position].address)
    switch answer {
    case .reply(let bytes): end(position, .reply(bytes))
    case .remoteError(let text): end(position, .error(RPCErrorText.relayed(text)))
    case .failure(.dial, _), .failure(.noStream, _):
      if let address = forwards[position].address { servers.moveToEnd(address) }
      guard !forwards[position].queue.isEmpty, now < forwards[position].deadline else {
        return end(position, .error(answer.errorText))
      }
      var forward = forwards[position]
      send(&forward, at: now, effects: &effects)
      forwards[position] = forward
    case .failure:
      // Go's texts name no address, and a wrong port is known only to the heartbeats.
      let server = forwards[position].address?.description ?? ""
      let detail = servers.first == nil && !lastFailure.isEmpty ? lastFailure : "server \(server)"
      end(position, .error("\(answer.errorText) (\(detail))"))
    }
  }

  /// Precondition: the queue is not empty.
  private mutating func send(_ forward: inout Forward, at now: Instant, effects: inout Effects) {
    let address = forward.queue.removeFirst()
    let body = forward.body
    forward.address = address
    forward.call = rpc.call(
      named: forward.method, to: address, deadline: forward.deadline, at: now, effects: &effects
    ) { $0.append(contentsOf: body) }
  }

  private mutating func end(_ position: Int, _ answer: ForwardAnswer) {
    emit(.answered(forwards[position].id, answer))
    forwards.remove(at: position)
  }
}
