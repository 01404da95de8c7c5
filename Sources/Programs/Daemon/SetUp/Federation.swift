import Base
import Configuration
import Crypto
import Joining

/// `init --federate-with`: a further region gets the CA and the gossip key of the first, and a token of its own with
/// which it copies the ACLs.
struct Federation {
  /// From a server of the region that made the token.
  let admission: ReceivedGrant
  /// The common CA, acting for the new region.
  let authority: ClusterAuthority
  private let replicationToken: String
  private let inquiry: JoinInquiry

  /// Asks the other region, and puts what follows from its answer into the drafts.
  init(_ token: JoinToken, region: String, _ setUp: inout SetUp) throws {
    guard token.terms.role == .server else {
      throw StartFailure(sentence: "--federate-with needs a token for a server; `nomadd join-token server` prints one")
    }
    inquiry = JoinInquiry(servers: try JoinShell.addresses(in: token), given: try setUp.configuration())
    admission = try inquiry.useToken(token, for: setUp)
    let grant = admission.grant
    guard grant.region != region else {
      throw StartFailure(
        sentence: "the token is of the region \(region.quoted); name the new region with --region, or add this server "
          + "to that one with `nomadd join`. The token stays valid for both")
    }
    guard let details = grant.details else {
      throw StartFailure(sentence: "\(admission.server) is too old to admit a region; upgrade its servers first")
    }
    authority = try admission.authority(for: region)
    guard details.authoritativeRegion != region else {
      throw StartFailure(
        sentence: "\(region.quoted) is the region from which the others copy their ACLs; remove --federate-with, and "
          + "connect it to them afterwards with `nomad server join`")
    }
    if details.authoritativeRegion.isEmpty {
      replicationToken = try authority.replicationSecret()
      let request = NewRegion(name: region, replicationToken: replicationToken)
      let credential = try admission.authority(for: grant.region).ownCredential(uses: 1)
      _ = try inquiry.ask(credential, key: admission.key, for: .federation(request)).admission(for: admission.key)
    } else {
      replicationToken = details.replicationToken
    }
    try setUp.follow(
      authoritativeRegion: details.authoritativeRegion.isEmpty ? grant.region : details.authoritativeRegion,
      replicationToken: replicationToken)
  }

  /// A management token that is valid in the new region, which only global ones are.
  func managementSecret(preferring own: String?) -> String {
    let valid = admission.grant.details?.managementTokens.filter(\.isGlobal).map(\.secret) ?? []
    return valid.first { $0 == own } ?? valid.first ?? replicationToken
  }

  /// Returns when the other region sees this server, and throws if it does not in time.
  func confirm(_ given: AgentConfiguration) throws {
    let credential = try admission.authority(for: admission.grant.region).ownCredential()
    try inquiry.confirm(credential, key: admission.key) { try given.serverIdentity() }
  }
}
