import Base
import RPC
import Region
import State
import Wire
import Workload

extension NodeCall {
  /// Calls the node over its connection here, or else through the server that has one. `finish` runs exactly once, and
  /// never before this method returns. By then this server may no longer lead. `within` replaces the usual time
  /// to wait for the answer, which is 15 seconds more than `patience`. Finding the server takes seconds if another is
  /// silent, so `isStillWanted` is asked afterwards.
  func send(
    _ request: Request, to node: NodeID, within: Interval? = nil, _ core: inout ServerCore, _ effects: inout Effects,
    isStillWanted: (@Sendable (ServerCore) -> Bool)? = nil,
    then finish: @escaping Continuation<Result<Reply, NodeFailure>>
  ) {
    var request = request
    request.nodeID = "\(node)"
    let body = body(request, decidedAt: core.hasPlantedBug(.lateRemovalObeyed) ? 0 : core.replica.state.lastIndex)
    let limit = within ?? .seconds(15) + patience
    let answered: Continuation<PeerResponse> = { finish(&$0, Self.result(of: $1), &$2) }
    if let session = core.connection(of: node) {
      let now = core.now.instant
      let id = core.rpc.call(method, overSession: session.id, deadline: now + limit, at: now, effects: &effects) {
        $0 += body
      }
      core.calls[id] = .then(answered)
      return
    }
    let relay: Continuation<ConnectionLookups.Connection?> = { server, found, effects in
      guard let address = found?.server, let relayed = RPCMethod(rawValue: "Client" + method.name),
        isStillWanted?(server.core) != false
      else {
        return finish(&server, .failure(.notConnected), &effects)
      }
      server.core.call(relayed, to: address, within: limit, body, &effects, then: answered)
    }
    if core.connectionLookup(node, for: .newest, &effects, then: relay) { return }
    // There is no server to ask. The empty piece of work only postpones the failure to a later turn.
    core.offLoop("node", in: .replies, { nil }, then: relay)
  }

  private static func result(of answer: PeerResponse) -> Result<Reply, NodeFailure> {
    switch answer {
    case .reply(let bytes):
      guard let reply = try? Reply(decoding: bytes.bytes) else {
        return .failure(.refused("the client's answer cannot be read"))
      }
      return .success(reply)
    case .none(let text): return .failure(.silent(text))
    // In Nomad's protocol, a server that relays a call reports its own failures like those of the node.
    case .refused(let text) where RPCErrorCode(parsing: text) == .noPathToNode: return .failure(.notConnected)
    case .refused(let text) where text == RPCFailure.ended.text(address: nil): return .failure(.silent(text))
    case .refused(let text): return .failure(.refused(text))
    }
  }
}
