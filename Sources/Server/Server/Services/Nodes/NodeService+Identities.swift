import ACL
import Base
import RPC
import Region
import State
import Wire
import Workload

/// The credential that a reply tells a node to present from now on.
enum NodeCredential: Hashable, Sendable {
  case unchanged
  /// A new JWT, issued only if the node still has this secret: another agent may take over the node before the reply.
  case newIdentity(secret: String)
  /// The node's secret, because this region cannot verify the node's current identity.
  case secret(String)
}

extension ServerConfiguration {
  /// Whether nodes get signed identities. Otherwise they present their secrets, and the region needs no root key for
  /// them. An identity that a node already has is always renewed.
  var issuesNodeIdentities: Bool { acl.isEnabled || introduction.enforcement == "strict" }
}

/// The identities of nodes, and the introduction of new ones.
extension NodeService {
  /// The first release of Nomad whose servers and clients support node identities.
  static let firstWithIdentities = "1.11.0"
  /// The minimum time between two identities for one node, unless it forces an early renewal.
  private static let identitySpacing = Interval.minutes(1)

  /// The fields of a registration that the router needs.
  struct Names {
    var id = ""
    var secret = ""

    init(ofRegistration body: RawSpan) throws(RequestError) {
      var reader = MessagePackReader(body)
      do throws(WireError) {
        try Fields.read(&reader) { request in
          request.group("Node") {
            $0("ID", &id)
            $0("SecretID", &secret)
          }
        }
      } catch {
        throw .undecodable(error)
      }
    }
  }

  /// Refuses a new node that lacks the token that `client_introduction` requires. With `strict`, a node that changes
  /// its pool counts as new. `signedPool` is the pool in the identity that the node presents.
  static func requireIntroduction(
    of change: PreparedChange, by caller: Caller, signedPool: String?, _ core: ServerCore,
    _ effects: inout Effects
  ) throws(RequestError) {
    let enforcement = core.configuration.introduction.enforcement
    guard enforcement != "none", let id = change.nodeID else { return }
    let name = change.registrant?.name ?? ""
    let pool = change.nodePool.isEmpty ? "default" : change.nodePool
    if enforcement != "strict", core.replica.state.status(ofNode: id) != nil { return }
    let storedPool = core.replica.state.node(id).map { $0.nodePool.isEmpty ? "default" : $0.nodePool }
    // A banned node counts as new too, because all that it can show is the secret that was stolen with its key.
    if storedPool == pool, !core.replica.state.isBanned(id) { return }
    let reason: String
    switch caller.identity {
    // The node was registered before, and has been garbage collected or is changing its pool.
    case .node(id, isSigned: true):
      if enforcement != "strict" || (storedPool == nil && signedPool == pool) { return }
      reason = "it was introduced to another node pool"
    case .introduction(let allowedPool, let allowedName):
      if allowedPool == pool, allowedName.isEmpty || allowedName == name { return }
      reason = "its introduction token is for another name or node pool"
    default:
      guard enforcement == "strict" else {
        if core.configuration.acl.isEnabled {
          effects.log.logRateLimited(
            .warn, "nomad.client", "node registration without introduction token", ["node_id": "\(id)"],
            at: core.now.instant)
        }
        return
      }
      reason = "it has no introduction token"
    }
    effects.log.logRateLimited(
      .warn, "nomad.client", "refused a new node; make a token for it with `nomad node intro create`",
      ["node_id": "\(id)", "from": "\(caller.address)", "reason": reason], at: core.now.instant)
    throw .denied
  }

  /// The credential to return for a registration. Its node secret is already verified, so `token` need not be valid.
  static func credential(forRegistrationWith token: String, secret: String, _ core: inout ServerCore)
    -> NodeCredential
  {
    if core.configuration.issuesNodeIdentities { return .newIdentity(secret: secret) }
    // This registration may change the node's key or secret, which invalidates its current identity.
    if let claims = core.authenticator.claims(of: token, in: core.replica.state), case .node = claims.subject,
      claims.clientKey != nil || core.configuration.rpc.tls != nil || !claims.isSigned(forSecret: secret)
    {
      return .newIdentity(secret: secret)
    }
    guard let token = JWT(token), core.replica.state.rootKey(token.keyID) == nil else { return .unchanged }
    return .secret(secret)
  }

  mutating func credential(forHeartbeat request: borrowing AuthorizedRequest, of id: NodeID?, _ core: inout ServerCore)
    -> NodeCredential
  {
    let token = request.options.authToken
    let claims = core.authenticator.claims(of: token, in: core.replica.state)
    let isDue = claims?.needsRenewal(at: core.now.wall) ?? core.configuration.issuesNodeIdentities
    guard let id, isDue || Self.forcesRenewal(request.body),
      identityIssuedAt[id].map({ core.now.instant - $0 >= (isDue ? Self.identitySpacing : .seconds(1)) }) ?? true,
      core.authenticator.isCredential(token, of: id, in: core.replica.state)
    else { return .unchanged }
    identityIssuedAt[id] = core.now.instant
    return .newIdentity(secret: core.replica.state.node(id)?.secretID ?? "")
  }

  private static func forcesRenewal(_ heartbeat: RawSpan) -> Bool {
    (try? heartbeat.field("ForceIdentityRenewal", or: false)) == true
  }

  /// Answers a registration or a heartbeat. If no identity can be signed now, the reply to a later heartbeat carries
  /// one.
  func send(
    _ response: NodeUpdateResponse, to caller: CallerID, node id: NodeID?, _ credential: NodeCredential,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var response = response
    let node = credential == .unchanged ? nil : id.flatMap { core.replica.state.node($0) }
    if case .secret(let secret) = credential { response.signedIdentity = secret }
    if id != nil {
      response.cluster = core.replica.state.cluster?.clusterID ?? ""
      response.raftCluster = core.region.raft.cluster ?? ""
    }
    if let node, credential == .newIdentity(secret: node.secretID), Self.takesIdentities(node, core) {
      core.keyringRequests.ensureRootKey(in: core.replica.state)
      if (try? core.keyringRequests.add(.nodeIdentity(node, reply: response, caller))) != nil { return }
    }
    core.respond(caller, &effects, with: response)
  }

  private static func takesIdentities(_ node: Node, _ core: ServerCore) -> Bool {
    guard let version = BuildNumber(node.version), let first = BuildNumber(firstWithIdentities) else { return false }
    return version >= first && (try? core.requireServers(since: firstWithIdentities)) != nil
  }
}
