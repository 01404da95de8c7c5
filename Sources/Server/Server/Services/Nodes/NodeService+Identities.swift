import ACL
import Base
import RPC
import Region
import State
import Wire
import Workload

/// What the reply to a node tells it to present from now on.
enum NodeCredential: Hashable, Sendable {
  case unchanged
  /// Given only if the node still has this secret, because it may change hands before the reply.
  case newIdentity(secret: String)
  /// Its secret, because this region cannot verify the identity that it has.
  case secret(String)
}

extension ServerConfiguration {
  /// Otherwise nodes present their secrets, and the region needs no root key for them. An identity that a node already
  /// has is always renewed.
  var issuesNodeIdentities: Bool { acl.isEnabled || introduction.enforcement == "strict" }
}

/// The identities of nodes, and the introduction of new ones.
extension NodeService {
  /// The release of Nomad from which servers and clients know them.
  static let firstWithIdentities = "1.11.0"
  private static let identitySpacing = Interval.minutes(1)

  /// What the router has to know of a registration.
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

  /// Refuses a new node that lacks what `client_introduction` demands. With `strict`, a node is new to every pool but
  /// its own. `signedPool` is the pool in the identity that it presents.
  static func requireIntroduction(
    of change: PreparedChange, by caller: Caller, signedPool: String?, _ core: borrowing ServerCore,
    _ effects: inout Effects
  ) throws(RequestError) {
    let enforcement = core.configuration.introduction.enforcement
    guard enforcement != "none", let id = change.nodeID else { return }
    let name = change.registrant?.name ?? ""
    let pool = change.nodePool.isEmpty ? "default" : change.nodePool
    let storedPool = core.replica.state.node(id).map { $0.nodePool.isEmpty ? "default" : $0.nodePool }
    if let storedPool, storedPool == pool || enforcement != "strict" { return }
    let reason: String
    switch caller.identity {
    // It was here before, and has been collected.
    case .node(id, isSigned: true):
      if enforcement != "strict" || (storedPool == nil && signedPool == pool) { return }
      reason = "it was introduced to another node pool"
    case .introduction(let allowedPool, let allowedName):
      if allowedPool == pool, allowedName.isEmpty || allowedName == name { return }
      reason = "its introduction token is for another name or node pool"
    default:
      guard enforcement == "strict" else {
        if core.configuration.acl.isEnabled {
          effects.log.logSparingly(
            .warn, "nomad.client", "node registration without introduction token", ["node_id": "\(id)"],
            at: core.now.instant)
        }
        return
      }
      reason = "it has no introduction token"
    }
    effects.log.logSparingly(
      .warn, "nomad.client", "refused a new node; make a token for it with `nomad node intro create`",
      ["node_id": "\(id)", "from": "\(caller.address)", "reason": reason], at: core.now.instant)
    throw .denied
  }

  /// A registration has proved the node's secret, whatever its token is.
  static func credential(forRegistrationWith token: String, secret: String, _ core: inout ServerCore)
    -> NodeCredential
  {
    if core.configuration.issuesNodeIdentities { return .newIdentity(secret: secret) }
    // This registration may change the node's key, which ends the identity that it has.
    if let claims = core.authenticator.claims(of: token, in: core.replica.state), case .node = claims.subject,
      claims.clientKey != nil || core.configuration.rpc.tls != nil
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
      identityTimes[id].map({ core.now.instant - $0 >= (isDue ? Self.identitySpacing : .seconds(1)) }) ?? true,
      core.authenticator.isProof(token, of: id, in: core.replica.state)
    else { return .unchanged }
    identityTimes[id] = core.now.instant
    return .newIdentity(secret: core.replica.state.node(id)?.secretID ?? "")
  }

  private static func forcesRenewal(_ heartbeat: RawSpan) -> Bool {
    (try? heartbeat.field("ForceIdentityRenewal", or: false)) == true
  }

  /// Answers a registration or a heartbeat. Where no identity can be signed now, a later heartbeat gets it.
  func send(
    _ response: NodeUpdateResponse, to caller: CallerID, node id: NodeID?, _ credential: NodeCredential,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var response = response
    let node = credential == .unchanged ? nil : id.flatMap(core.replica.state.node)
    if case .secret(let secret) = credential { response.signedIdentity = secret }
    if id != nil {
      response.cluster = core.replica.state.cluster?.clusterID ?? ""
      response.raftCluster = core.region.raft.cluster ?? ""
    }
    if let node, credential == .newIdentity(secret: node.secretID), Self.takesIdentities(node, core) {
      core.keyringRequests.wantKey(in: core.replica.state)
      if (try? core.keyringRequests.add(.nodeIdentity(node, reply: response, caller))) != nil { return }
    }
    core.respond(caller, &effects, with: response)
  }

  private static func takesIdentities(_ node: Node, _ core: borrowing ServerCore) -> Bool {
    guard let version = BuildNumber(node.version), let first = BuildNumber(firstWithIdentities) else { return false }
    return version >= first && (try? core.requireServers(since: firstWithIdentities)) != nil
  }
}
