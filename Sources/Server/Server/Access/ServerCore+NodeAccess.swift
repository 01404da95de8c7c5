import ACL
import Base
import RPC
import State
import Wire
import Workload

/// A client agent may act only for its own node, and may read only the allocations of that node.
extension ServerCore {
  /// The caller of a method that is for nodes only.
  mutating func node(
    calling method: RPCMethod, presenting token: String, _ body: RawSpan, from origin: Origin
  ) throws(RequestError) -> Caller {
    let caller = try? caller(presenting: token, from: origin)
    if let caller, caller.identity == .unchecked {
      // Even without ACLs, the identities of tasks and the secrets of volumes are given to their own node only.
      guard method == .allocationGetAllocations || method == .allocationSignIdentities || method == .csiVolumeClaim
      else { return caller }
      for id in try nodes(referencedIn: body) where !authenticator.isCredential(token, of: id, in: replica.state) {
        throw .denied
      }
      return caller
    }
    if let caller, let own = caller.node, try nodes(referencedIn: body, besides: own).isEmpty { return caller }
    guard method == .nodeUpdateStatus else { throw .denied }
    // A client registers again only when it reads "node not found", so that error lets it recover after a purge, after
    // its identity has expired, and after the root key that signed it was deleted.
    let isKnown = try nodes(referencedIn: body).contains { replica.state.status(ofNode: $0) != nil }
    // For an unknown node the handler itself replies "node not found".
    guard isKnown else { return .nobody }
    guard caller == nil, JWT(token) != nil else { throw .denied }
    throw .refused("the node's identity is no longer valid: " + NodeService.notFoundText(for: body))
  }

  /// The caller of `Node.Register`. A known node authenticates with the secret in its record, so an expired identity is
  /// treated as no token. `NodeService` decides whether a new node is admitted.
  mutating func registrant(presenting token: String, _ body: RawSpan, from origin: Origin) throws(RequestError)
    -> Caller
  {
    var caller = Caller(address: origin.host, certificate: origin.certificate, identity: .anonymous, rights: .none)
    if let claims = authenticator.claims(of: token, in: replica.state), case .node(let id) = claims.subject {
      if claims.expiry >= now.wall.unixSeconds, !replica.state.isBanned(id, signedFor: claims.clientKey) {
        caller.identity = .node(id, isSigned: true)
      }
      return caller
    }
    if let (identity, _) = try? authenticator.identify(token, in: replica.state, at: now.wall) {
      caller.identity = identity
      if caller.may(.registration) { return caller }
    }
    // Clients before 1.11 present the secret that they are about to register.
    if configuration.acl.isEnabled {
      let secret = try NodeService.Names(ofRegistration: body).secret
      guard token == secret else { throw .denied }
    }
    caller.identity = .anonymous
    return caller
  }

  /// The nodes other than `own` that a request acts for, or whose allocations it asks for. Map keys may be repeated, so
  /// every occurrence counts. IDs that resolve to no node are left to the handler. Leaving out `own` spares an ordinary
  /// heartbeat a heap allocation.
  func nodes(referencedIn body: RawSpan, besides own: NodeID? = nil) throws(RequestError) -> Set<NodeID> {
    var ids: Set<NodeID> = []
    func add(_ id: NodeID?) { if let id, id != own { ids.insert(id) } }
    func add(nodeOf allocation: Allocation?) { add(allocation?.nodeID.map { NodeID($0) }) }
    func allocation(_ text: String) -> Allocation? { AllocationID(text).flatMap { replica.state.allocation($0) } }
    var reader = MessagePackReader(body)
    do throws(WireError) {
      for _ in 0..<(try reader.readMapHeader()) {
        switch try reader.readRaw() {
        case "NodeID":
          let text = try reader.readRaw()
          add(RecordID<NodeProfile>(text).map { NodeID($0) } ?? (try? NodeID(text.text())))
        case "NodeEvents":
          for text in try NameMap<Untyped>(&reader).names { add(try? NodeID(text)) }
        case "Services":
          for _ in 0..<(try reader.readArrayHeader()) {
            let text = try ServiceRegistration(&reader).nodeID
            add(try? NodeID(text))
          }
        case "Alloc":
          for _ in 0..<(try reader.readArrayHeader()) {
            add(nodeOf: replica.state.allocation(try Allocation(&reader).id))
          }
        case "AllocIDs":
          for _ in 0..<(try reader.readArrayHeader()) {
            let found = allocation(try reader.readString())
            let isSecret = found?.hasIdentities == true || found?.awaitsSignatures == true
            if configuration.acl.isEnabled || isSecret { add(nodeOf: found) }
          }
        case "Identities":
          for _ in 0..<(try reader.readArrayHeader()) {
            add(nodeOf: allocation(try IdentityRequest(&reader).allocationID))
          }
        default: try reader.skip()
        }
      }
    } catch {
      throw .undecodable(error)
    }
    return ids
  }
}
