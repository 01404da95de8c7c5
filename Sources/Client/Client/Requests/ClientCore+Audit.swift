import ACL
import Audit
import Base
import RPC
import Wire

/// A request that a server has sent to this client.
enum ServedRequestKey: Hashable, Sendable {
  case call(RequestID)
  case stream(FileReaderID)
}

/// Audit log entries for the requests that servers forward to this client. A nomadd server audits them itself, and
/// shows that by sending a delegation token. Nomad's servers audit nothing, and forward the caller's own token.
extension ClientCore {
  mutating func beginAudit(_ key: ServedRequestKey, _ method: RPCMethod, _ body: RawSpan, from session: SessionID) {
    guard configuration.isAudited, method.isAudited else { return }
    let token = (try? QueryOptions(decoding: body))?.authToken ?? ""
    // Without ACLs no server delegates and no token is checked, so such a prefix is the caller's own choice.
    if configuration.acl.isEnabled, token.hasPrefix(Caller.delegationPrefix) { return }
    var entry = AuditEntry(
      action: method.name, method: method, token: token, from: rpc.peer(of: session)?.host ?? .any4, over: .rpc,
      at: clock.wall)
    entry.isForwarded = true
    entry.describe(request: body, ownRegion: configuration.region)
    audits.begin(entry, for: key, at: now)
  }

  /// Applies `change` to the pending audit entries, and emits those that are complete afterwards.
  mutating func changeAudits(_ change: (inout PendingAuditEntries<ServedRequestKey>) -> Void) {
    if audits.isEmpty { return }
    change(&audits)
    for entry in audits.takeFinished() { emit(.audited(entry)) }
  }
}

extension ClientMachine {
  /// The token's owner according to the token cache; nil if the token is not cached.
  public func actor(presenting token: String) -> AuditActor? { access.tokens.actor(presenting: token) }
}
