import ACL
import ACLRecords
import Base
import Crypto
import State
import Wire
import Workload

/// Resolves a token to its owner. Verified JWTs are cached, because checking a signature takes longer than ten
/// heartbeats. Whether an identity is still valid is checked against the state every time.
struct Authenticator {
  /// Why a token is rejected.
  enum Failure: Error {
    case unknown
    case expired
    /// The identity was signed for a node that has since been removed.
    case nodeIsGone
    /// The token belongs to a node whose key is banned, or to a task on that node.
    case banned
    /// The identity was signed for a node that has since registered with another TLS key.
    case keyReplaced
    /// The identity was signed for a node that has since replaced its secret.
    case secretReplaced
    /// The token is global, and the region would not learn of its deletion (`ReplicationStop`).
    case suspended
  }

  /// Clocks may differ by this many seconds.
  private static let leewaySeconds: Int64 = 60
  /// The capacity of each of the cache's two generations, in addition to one entry for each node.
  private static let cachedMax = 8192
  private static let pruneThresholdMin = 64

  /// Counts as a management token until the ACLs are bootstrapped, so that a region can be inspected while it forms.
  var initialSecret: String?
  /// The cache of verified JWTs. When `recent` is full it replaces `older`, which evicts the entries not used since.
  private var recent: [String: IdentityClaims] = [:]
  private var older: [String: IdentityClaims] = [:]
  /// The size of `recent` at which it is pruned next. It is twice what was left, so pruning costs O(1) for each entry.
  private var pruneThreshold = Authenticator.pruneThresholdMin

  /// The number of verified JWTs in the cache.
  var cachedCount: Int { recent.count + older.count }

  /// Whether the token is `initialSecret`, and that still counts.
  func isInitialSecret(_ token: String, in state: borrowing StateStore) -> Bool {
    guard state.bootstrapIndex == 0, let initialSecret else { return false }
    return Array(token.utf8).isEqualInConstantTime(to: Array(initialSecret.utf8))
  }

  /// Resolves `token` to the caller's identity and rights.
  mutating func identify(
    _ token: String, in state: borrowing StateStore, at now: WallTime
  ) throws(Failure) -> (Caller.Identity, Rights) {
    if token.isEmpty { return (.anonymous, state.access.anonymous) }
    // ACL tokens and node secrets are UUIDs. Anything longer can only be a JWT.
    guard token.utf8.count > NodeID.textLength else {
      if let found = state.access.token(secret: token) {
        guard !found.isExpired(at: now) else { throw .expired }
        return (.token(accessorID: found.accessorID), state.access.rights(of: found))
      }
      if isInitialSecret(token, in: state) { return (.token(accessorID: ""), .management) }
      guard let node = state.nodeID(withSecret: token) else { throw .unknown }
      if state.isBanned(node) { throw .banned }
      return (.node(node, isSigned: false), .none)
    }
    guard let claims = claims(of: token, in: state) else { throw .unknown }
    // `nbf` is ignored for an identity that never expires. It is never renewed, so if a wrong clock had dated it in the
    // future, it would stay unusable.
    guard claims.expiry == .max || claims.notBefore <= now.unixSeconds + Self.leewaySeconds else { throw .unknown }
    guard claims.expiry >= now.unixSeconds - Self.leewaySeconds else { throw .expired }
    switch claims.subject {
    case .node(let id):
      // Any client's key can register the ID of a removed node, so the next node with this ID may be another host.
      guard let created = state.createIndex(ofNode: id), claims.nodeCreateIndex ?? created == created else {
        throw .nodeIsGone
      }
      if state.isBanned(id, signedFor: claims.clientKey) { throw .banned }
      guard state.hasKey(of: claims, node: id) else { throw .keyReplaced }
      guard isForPresentSecret(token, claims, of: id, in: state) else { throw .secretReplaced }
      return (.node(id, isSigned: true), .none)
    case .workload(let id, var scope):
      guard let allocation = state.allocation(id), !allocation.clientStatus.hasEnded else { throw .expired }
      if state.isEndedByBan(allocation) { throw .banned }
      let job = allocation.jobKey
      guard claims.isMeantForAPI, scope.namespace == job.namespace,
        scope.job == job.id || scope.job == allocation.job?.parentKey?.id
      else {
        throw .unknown
      }
      scope.group = allocation.groupName
      return (.workload(scope), state.access.rights(of: scope))
    case .introduction(let pool, let name): return (.introduction(pool: pool, name: name), .none)
    }
  }

  /// Whether `token` is the secret of the node, or an identity that was signed for its present key, however long ago.
  mutating func isCredential(_ token: String, of node: NodeID, in state: borrowing StateStore) -> Bool {
    if let claims = claims(of: token, in: state), case .node(node) = claims.subject {
      return state.hasKey(of: claims, node: node) && isForPresentSecret(token, claims, of: node, in: state)
    }
    return !token.isEmpty && state.secret(ofNode: node) == token
  }

  /// A node's secret gets an identity, and an identity gets the next one, so they must all end with that secret.
  private mutating func isForPresentSecret(
    _ token: String, _ claims: IdentityClaims, of node: NodeID, in state: borrowing StateStore
  ) -> Bool {
    guard let secret = state.secret(ofNode: node) else { return false }
    if claims.matchedSecret == secret { return true }
    guard claims.isSigned(forSecret: secret) else { return false }
    recent[token]?.matchedSecret = secret
    return true
  }

  /// Nil unless `token` is an identity that one of the region's root keys has signed. Its times are not checked.
  mutating func claims(of token: String, in state: borrowing StateStore) -> IdentityClaims? {
    // Check the length before the cache. Swift compares strings by Unicode canonical equivalence, so a token with more
    // bytes could match a cached one.
    guard token.utf8.count > NodeID.textLength, token.utf8.count <= Caller.tokenBytesMax else { return nil }
    if let known = recent[token] { return state.rootKey(known.keyID) == nil ? nil : known }
    guard let claims = older.removeValue(forKey: token) ?? JWT(token)?.verified(in: state) else { return nil }
    if recent.count >= pruneThreshold { forgetEndedWorkloads(in: state) }
    if recent.count >= Self.cachedMax + state.nodeCount {
      older = recent
      recent = [:]
      pruneThreshold = Self.pruneThresholdMin
    }
    recent[token] = claims
    return state.rootKey(claims.keyID) == nil ? nil : claims
  }

  /// Every allocation brings new identities, so even a small cluster would fill the cache with those of ended ones.
  private mutating func forgetEndedWorkloads(in state: borrowing StateStore) {
    var ended: [String] = []
    for (token, known) in recent {
      guard case .workload(let id, _) = known.subject else { continue }
      if state.allocation(id)?.clientStatus.hasEnded != false { ended.append(token) }
    }
    for token in ended { recent[token] = nil }
    pruneThreshold = max(Self.pruneThresholdMin, 2 * recent.count)
  }
}
