import Base
import Region
import Security
import State
import Wire
import Workload

/// Clients may always present their secret, so nomadd gives no node its first identity. But one that a Nomad server has
/// signed must stay valid, or its client would be refused when a Nomad server leads again.
extension NodeService {
  /// A registration proves the secret. If it comes with an identity that this region cannot verify, the reply hands the
  /// secret back as the token to use from now on.
  mutating func checkIdentity(of id: NodeID?, _ request: borrowing Request, _ core: borrowing ServerCore) {
    guard let id, let token = WebToken(request.options.authToken), core.replica.state.rootKey(token.keyID) == nil
    else { return }
    unverifiable[id] = request.caller
  }

  mutating func send(
    _ response: NodeUpdateResponse, to caller: Caller, node id: NodeID?, presenting token: String,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var response = response
    // Most tokens are secrets of 36 characters, and not worth parsing.
    if let id, !unverifiable.isEmpty, unverifiable[id] == caller {
      unverifiable[id] = nil
      response.signedIdentity = core.replica.state.node(id)?.secretID ?? ""
    } else if let id, token.utf8.count > 36, let identity = WebToken(token), identity.needsRenewal(at: core.now.wall),
      core.replica.state.rootKey(identity.keyID) != nil, let node = core.replica.state.node(id)
    {
      var reply: [UInt8] = []
      response.encode(into: &reply)
      // If too much is waiting to be signed, the next heartbeat tries again.
      if (try? core.order(.renew(token: token, node, reply: reply, caller), &effects)) != nil { return }
    }
    core.respond(caller, &effects) { response.encode(into: &$0) }
  }
}

extension StateStore {
  /// What an allocation's client shows to the client of its predecessor to get the ephemeral disk.
  func migrateToken(for allocation: Allocation) -> String? {
    guard let previous = allocation.previousAllocation.flatMap({ self.allocation($0) }), !allocation.isTerminal,
      allocation.group?.disk.migrates == true, previous.nodeID != allocation.nodeID,
      let source = previous.nodeID.flatMap({ node(NodeID($0)) })
    else { return nil }
    return Self.migrateToken(of: "\(previous.id)", secret: source.secretID)
  }

  static func migrateToken(of allocation: String, secret: String) -> String? {
    BLAKE2b.digest(Array(allocation.utf8), key: Array(secret.utf8)).map { Base64.encodeForURL($0) + "==" }
  }
}
