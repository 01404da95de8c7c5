import Base
import Configuration
import Crypto
import Daemon
import Durable
import Joining

/// `init --federate-with`: a new region obtains the first region's CA and gossip key, and its own ACL replication
/// token.
struct Federation {
  /// The reply to our join request (the grant), with the CA and the gossip key of the region that issued the token.
  let receivedGrant: ReceivedGrant
  /// The common CA, acting for the new region.
  let authority: ClusterAuthority
  /// Whether the local region is the authoritative one, and is only reconnecting to the others.
  let isAuthoritative: Bool
  private let replicationToken: String
  private let queries: JoinQueries

  /// The state of an existing federation.
  enum Condition {
    case working
    /// Replication has stopped. Carries the other region's grant, or nil if obtaining one requires the join token.
    case broken(ReceivedGrant?)
    case unknown(StartFailure)
  }

  /// Asks the other region whether ACL replication still works. Authenticates with the CA's key, so no token is spent.
  static func checkCondition(with own: ClusterAuthority, at token: JoinToken, _ setUp: SetUp) throws -> Condition {
    let given = try setUp.configuration()
    let queries = JoinQueries(servers: try token.servers(), given: given)
    let credential = try ClusterAuthority(pem: own.pem, region: given.acl.authoritativeRegion).ownCredential()
    let key = try setUp.directory.credentials?.key ?? .generate()
    let dialer = try queries.sendRequest(credential, key: key)
    // A server of a third region rejects a credential for the authoritative region.
    if dialer.isRefused { return .broken(nil) }
    if case .failure(let failure) = dialer.outcome {
      return .unknown(
        StartFailure(
          sentence: "this region was federated before, but the other one does not confirm that; run this command "
            + "again when it answers\n\(failure)"))
    }
    let admission = try dialer.admission(for: key)
    guard isValid(given.acl.replicationToken, in: admission.grant) else { return .broken(admission) }
    guard try setUp.isAgentRunning(), let identity = try given.serverIdentity() else { return .working }
    return try queries.absence(of: identity, credential, key: key) == nil ? .working : .broken(admission)
  }

  /// Redeems the token. A server that is set up presents its existing key, because repeats with one key count as one
  /// use.
  private static func redeemToken(_ token: JoinToken, with queries: JoinQueries, for setUp: SetUp) throws
    -> ReceivedGrant
  {
    guard let own = setUp.directory.credentials, own.certificate.identity.region(as: .server) != nil,
      setUp.directory.trustedAuthorities.contains(where: { $0.publicKey.fingerprint == token.pin }),
      !SmallFile.exists(setUp.directory.joiningKey)
    else { return try setUp.redeem(token, through: queries, avoiding: nil) }
    return try queries.sendRequest(.token(token), key: own.key).admission(for: own.key)
  }

  private static func isValid(_ secret: String, in grant: JoinGrant) -> Bool {
    grant.details.managementTokens.contains { $0.secret == secret }
  }

  /// Requests a grant from the other region unless one is `known`, and puts the resulting settings into `setUp`.
  /// `hasState` says whether this server has its region's state or a backup of it.
  init(_ token: JoinToken, known: ReceivedGrant?, region: String, hasState: Bool, _ setUp: inout SetUp) throws {
    guard token.terms.role == .server else {
      throw StartFailure(sentence: "--federate-with needs a token for a server; `nomadd join-token server` prints one")
    }
    let given = try setUp.configuration()
    queries = JoinQueries(servers: try token.servers(), given: given)
    receivedGrant = try known ?? Self.redeemToken(token, with: queries, for: setUp)
    let grant = receivedGrant.grant
    guard grant.region != region else {
      throw StartFailure(
        sentence: "the token is of the region \(region.quoted); name the new region with --region, or add this server "
          + "to that one with `nomadd join`. The token stays valid for both")
    }
    let details = grant.details
    authority = try receivedGrant.authority(for: region)
    isAuthoritative = details.authoritativeRegion == region
    if isAuthoritative {
      guard hasState else {
        throw StartFailure(
          sentence: "\(region.quoted) is the region from which the others copy their ACLs, and an empty one would "
            + "delete theirs; add --from-backup, or name another region")
      }
      replicationToken = ""
      return
    }
    // A non-authoritative region can neither create a replication token nor tell whether its own is still valid.
    guard details.authoritativeRegion.isEmpty else {
      throw StartFailure(
        sentence: "the token is of the region \(grant.region.quoted), which copies its ACLs from "
          + "\(details.authoritativeRegion.quoted); repeat this command with a token for a server of that region")
    }
    if Self.isValid(given.acl.replicationToken, in: grant) {
      replicationToken = given.acl.replicationToken
    } else {
      // The secret is random: deriving it from the CA's key would recreate a token that was deleted after a theft.
      guard let secret = SecureRandom.uuid() else {
        throw StartFailure(sentence: "cannot read random bytes from the system")
      }
      replicationToken = secret
      let request = NewRegion(name: region, replicationToken: replicationToken)
      let credential = try receivedGrant.authority(for: grant.region).ownCredential(uses: 1)
      _ = try queries.sendRequest(credential, key: receivedGrant.key, for: .federation(request)).admission(
        for: receivedGrant.key)
    }
    if !given.acl.replicationToken.isEmpty, given.acl.replicationToken != replicationToken {
      printNote("The replication token is a new one. Run `nomadd join` on the other servers of this region.")
    }
    try setUp.replicateACLs(
      authoritativeRegion: grant.region,
      replicationToken: replicationToken)
  }

  /// A management token for the new region, where only global tokens are valid.
  func managementSecret(preferring own: String?) -> String {
    let valid = receivedGrant.grant.details.managementTokens.filter(\.isGlobal).map(\.secret)
    return valid.first { $0 == own } ?? valid.first ?? replicationToken
  }

  /// Returns when the other region sees this server, and throws if it does not in time. A region of one server can
  /// copy the ACLs at once, so this also waits until it accepts the management token's `secret`.
  func confirm(_ setUp: SetUp, accepts secret: String) throws {
    let credential = try receivedGrant.authority(for: receivedGrant.grant.region).ownCredential()
    try setUp.awaitMembership {
      try queries.absence(of: setUp.configuration().serverIdentity(), credential, key: receivedGrant.key)
    }
    let given = try setUp.configuration()
    guard !isAuthoritative, given.server.region.bootstrapExpect == 1 else { return }
    let isAccepted = try waitUntil(within: .seconds(30)) {
      try given.ownServerDetails(authority)?.managementTokens.contains { $0.secret == secret } == true
    }
    if !isAccepted {
      printNote("Note: commands get status 403 until this region has a leader and has copied the ACLs.")
    }
  }
}
