import ACL
import Base
import RPC
import State
import Wire
import Workload

/// The connection over which a request has arrived.
struct Origin: Sendable {
  let host: IPAddress
  let certificate: CertificateRole
  /// Nil for a request of this agent's own HTTP API.
  let session: SessionID?
}

/// The access check that every request passes, whether it is local, remote or a stream (docs/internals/access.md).
///
/// The check has two halves. `admit` checks the connection. It runs on every server before the request is forwarded,
/// because the next server sees only our address and our certificate. `authorize` checks the token. It runs on the
/// server that answers, right before the handler and on the same state, and again whenever the request has waited.
extension ServerCore {
  func origin(of caller: CallerID) -> Origin {
    switch caller {
    case .remote(_, let session): origin(of: session)
    case .local(let id): origin(ofLocal: id.host)
    }
  }

  /// A session that has already closed gets an origin without any privileges.
  func origin(of session: SessionID) -> Origin {
    guard let peer = rpc.peer(of: session) else { return Origin(host: .any4, certificate: .other, session: session) }
    return Origin(host: peer.host, certificate: rpc.certificateRole(of: session), session: session)
  }

  /// The origin of a request to this agent's HTTP API. With ACLs it gets the client role, so that it cannot call
  /// methods that are reserved for servers.
  func origin(ofLocal host: IPAddress) -> Origin {
    Origin(host: host, certificate: configuration.acl.isEnabled ? .client : .unchecked, session: nil)
  }

  // MARK: The connection

  /// Refuses a request whose connection does not entitle it to the method.
  mutating func admit(
    _ method: RPCMethod, _ options: QueryOptions, _ body: RawSpan, from origin: Origin
  ) throws(RequestError) {
    let permission = method.permission
    switch permission {
    case .server, .node, .registration:
      let caller = Caller(address: origin.host, certificate: origin.certificate, identity: .unchecked, rights: .none)
      guard caller.may(permission) else { throw .denied }
    default: break
    }
    try requireUnbanned(origin)
    if body.byteCount > Self.unauthenticatedBytesMax, configuration.acl.isEnabled, method.isDecodedUnauthenticated {
      throw .invalid("the request has \(body.byteCount) bytes, the limit is \(Self.unauthenticatedBytesMax)")
    }
    if permission == .node { try RequestError.checkSize(body.byteCount, of: "the request", limit: Self.nodeBytesMax) }
    // RPCs between servers are not protected by a token, so the address check applies to them even with ACLs.
    if !configuration.acl.isEnabled || permission == .server { try admitByAddress(method, options, body, from: origin) }
  }

  /// Twice the size of the largest registration. Decoding runs on the event loop, so an unauthenticated caller must not
  /// control how long it takes.
  static let unauthenticatedBytesMax = 512 << 10
  /// The size limit of a node's request. nomadd clients send 1 MiB at a time, but Nomad clients report all allocations
  /// at once, with a few KiB for each.
  private static let nodeBytesMax = 16 << 20

  /// Rejects an unknown method unless a Nomad leader would check the request's token. The leader would authorize any
  /// other method by this server's certificate, so only servers may call those.
  mutating func admit(unknown name: String, from origin: Origin) throws(RequestError) {
    try requireUnbanned(origin)
    if origin.session == nil || origin.certificate == .server || origin.certificate == .unchecked { return }
    guard RPCService(ofMethod: name).checksTokens else { throw .denied }
  }

  // MARK: The token

  /// Resolves `token` to a caller. With ACLs disabled, every caller has management rights.
  mutating func caller(presenting token: String, from origin: Origin) throws(Authenticator.Failure) -> Caller {
    var caller = Caller(
      address: origin.host, certificate: origin.certificate, identity: .unchecked, rights: .management)
    guard configuration.acl.isEnabled else { return caller }
    // After a restart the state may be only the snapshot. Later log entries may have deleted the token, and the restart
    // must not make it valid again.
    if lacksState, !token.isEmpty, region.raft.snapshotIndex > 0 { throw .unknown }
    (caller.identity, caller.rights) = try authenticator.identify(token, in: replica.state, at: now.wall)
    if case .token = caller.identity, suspensionDenial(ofToken: token) != nil { throw .suspended }
    caller.rights.isTenant = configuration.privateNetwork != nil && caller.isTenant(in: replica.state)
    return caller
  }

  /// The caller of a request, if it has the method's permission.
  mutating func authorize(
    _ method: RPCMethod, _ options: QueryOptions, _ body: RawSpan, from origin: Origin
  ) throws(RequestError) -> Caller {
    let permission = method.permission
    if method == .aclResolveToken, let denial = suspensionDenial(ofToken: body.text(at: "SecretID")) {
      throw .forbidden(denial)
    }
    switch permission {
    case .anyone, .server: return Caller(address: origin.host, identity: .anonymous, rights: .none)
    case .registration: return try registrant(presenting: options.authToken, body, from: origin)
    case .node: return try node(calling: method, presenting: options.authToken, body, from: origin)
    default: break
    }
    let caller = try? caller(presenting: options.authToken, from: origin)
    if var caller, caller.identity == .unchecked {
      // The Task API socket requires a workload identity even without ACLs, and verifies it with this method.
      if method == .aclWhoAmI, JWT(options.authToken) != nil {
        caller.identity =
          (try? authenticator.identify(options.authToken, in: replica.state, at: now.wall))?.0 ?? .unchecked
      }
      return caller
    }
    try Self.requireUnambiguous(body)
    if let caller, try isAllowed(caller, method, options, body) {
      try requireLeaderOrLocalCaller(for: method, from: origin)
      return caller
    }
    // A caller who may not read an allocation does not learn that it exists.
    if method == .allocationGetAllocation, caller != nil { throw .unknownAllocation(body.text(at: .allocationID)) }
    guard let caller else { throw .forbidden(suspensionDenial(ofToken: options.authToken) ?? .invalidToken) }
    var named = Caller.Target(namespace: options.namespace)
    if permission.object == .namespace { named.namespace = body.text(at: .name) }
    if permission.object == .nodePool { named.name = body.text(at: .name) }
    throw .forbidden(caller.denial(lacking: permission, on: named))
  }

  /// The ACL replication failure that currently suspends global tokens and logins; nil while they are accepted.
  var replicationSuspension: ReplicationStop? {
    guard !ACLAuthority.isLocalRegion(self) || ACLService.hasLostAuthoritativeRegion(self) else { return nil }
    // A Nomad leader replicates ACLs but never deletes the variables that record a failure, so they are ignored.
    if case .leader(let address) = route, let leader = region.directory.server(address: address),
      isVerifiedNomad(leader)
    {
      return nil
    }
    if replica.state.variable(ReplicationStop.refused.variable) != nil { return .refused }
    if replica.state.variable(ReplicationStop.restored.variable) != nil { return .restored }
    guard let since = replica.state.variable(ReplicationStop.interrupted.variable)?.createTime else { return nil }
    return now.wall - since >= configuration.acl.replicationMaxStale ? .interrupted : nil
  }

  /// The denial for `secret` if it belongs to a suspended global token; otherwise nil.
  func suspensionDenial(ofToken secret: String) -> Denial? {
    guard let stop = replicationSuspension, replica.state.access.token(secret: secret)?.isGlobal == true else {
      return nil
    }
    return stop.denial
  }

  /// How long a server without a leader still serves `methodsWithSecrets` to callers on other hosts.
  private static let leaderlessGrace = Interval.minutes(1)

  /// The methods that return secrets or their metadata, and that a server without a leader can answer.
  private static let methodsWithSecrets: [RPCMethod] = [
    .allocationsExec, .operatorSnapshotSave, .variablesRead, .aclGetToken, .aclGetTokens, .aclListTokens,
    .aclGetAuthMethod, .aclGetAuthMethods, .keyringList,
  ]

  private func requireLeaderOrLocalCaller(for method: RPCMethod, from origin: Origin) throws(RequestError) {
    guard leaderlessSince != nil, Self.methodsWithSecrets.contains(method) else { return }
    try requireLeaderOrLocalCaller(for: method.name, from: origin.host)
  }

  /// A server that is cut off from the others does not learn that a token was deleted. It goes on answering operators
  /// who investigate the outage, but returns secrets and runs commands only for callers on its own host.
  func requireLeaderOrLocalCaller(for action: String, from host: IPAddress) throws(RequestError) {
    guard configuration.acl.isEnabled, let since = leaderlessSince, now.instant - since >= Self.leaderlessGrace,
      !route.hasReadyLeader, !host.isLoopback, host != region.configuration.gossipAdvertise.host
    else { return }
    throw .refused(
      "No cluster leader: this server cannot tell whether the token is still valid, and allows \(action) only "
        + "from its own host; run the command there")
  }

  private func isAllowed(
    _ caller: Caller, _ method: RPCMethod, _ options: QueryOptions, _ body: RawSpan
  ) throws(RequestError) -> Bool {
    let permission = method.permission
    let asked = Caller.Target(namespace: options.namespace.isEmpty ? "default" : options.namespace)
    guard let target = target(permission.object, of: body, asked) else { return true }
    // Only ASCII names are allowed. Swift compares strings by Unicode canonical equivalence (the Kelvin sign equals
    // "K") and policy patterns do not, so another spelling could find an object while escaping the rule that denies it.
    guard (target.namespace + target.name).utf8.allSatisfy({ $0 < 0x80 }) else { return false }
    // These reads need the permission in the request's namespace as well as in the object's.
    if case .anyReplica = method.row, [.evaluation, .deployment].contains(permission.object) {
      guard caller.may(permission, on: asked) else { return false }
    }
    return caller.may(permission, on: target)
  }

  /// The object that a request targets. Nil if the object does not exist; the handler reports that to any caller.
  func target(_ object: Permission.Object, of body: RawSpan, _ asked: Caller.Target) -> Caller.Target? {
    var target = asked
    switch object {
    case .request: break
    case .content:
      target.namespace = "*"
      target.name = "*"
    case .namespace: target.namespace = body.text(at: .name)
    case .nodePool: target.name = body.text(at: .name)
    case .node: target.node = try? NodeID(body.text(at: .nodeID))
    case .allocation:
      let id = AllocationID(body.text(at: .allocationID))
      guard let id, let found = replica.state.allocation(id) else { return nil }
      target.namespace = found.jobKey.namespace
    case .evaluation:
      let found = EvaluationID(body.text(at: .evaluationID)).flatMap { replica.state.evaluation($0) }
      target.namespace = found?.jobKey.namespace ?? asked.namespace
    case .deployment:
      let found = DeploymentID(body.text(at: .deploymentID)).flatMap { replica.state.deployment($0) }
      target.namespace = found?.jobKey.namespace ?? asked.namespace
    case .service:
      // A client retries the deletion until it is told that the service is gone.
      guard let found = replica.state.service(ScopedName(body.text(at: .id), in: asked.namespace)) else { return nil }
      target.node = try? NodeID(found.nodeID)
    }
    return target
  }

  /// Rejects a body with duplicate map keys, since the access check could read one value and the handler the other.
  private static func requireUnambiguous(_ body: RawSpan) throws(RequestError) {
    var reader = MessagePackReader(body)
    do throws(WireError) {
      let count = try reader.readMapHeader()
      var seen = Set<String>(minimumCapacity: min(count, fieldsMax))
      for _ in 0..<count {
        guard seen.count < fieldsMax, seen.insert(try reader.readString().lowercased()).inserted else {
          throw .malformed
        }
        try reader.skip()
      }
    } catch {
      throw .undecodable(error)
    }
  }

  static let fieldsMax = 256
}

extension RPCMethod {
  /// Whether the method's request is decoded even for an unauthenticated caller.
  fileprivate var isDecodedUnauthenticated: Bool {
    switch permission {
    case .anyone, .filtered, .variables, .registration: true
    // A heartbeat may be that of a node which is gone, and an ACL write may belong to another region.
    default: self == .nodeUpdateStatus || service == .acl
    }
  }
}

extension Caller {
  /// A caller without any rights.
  static let nobody = Caller(address: .any4, certificate: .other, identity: .anonymous, rights: .none)

  /// Checks a permission that only the request's handler can determine.
  func require(_ permission: Permission, on target: Target = Target()) throws(RequestError) {
    guard may(permission, on: target) else { throw .forbidden(denial(lacking: permission, on: target)) }
  }

  func require(_ capability: VariableCapability, onVariable key: ScopedName) throws(RequestError) {
    if may(capability, onVariable: key) { return }
    let variable = "the variable \(Denial.quote(key.name)) in the namespace \(Denial.quote(key.namespace))"
    throw .forbidden(denial(lacking: "\(capability.name) on \(variable)"))
  }

  func may(_ capability: VariableCapability, onVariable key: ScopedName) -> Bool {
    rights.isManagement
      || key.namespace.utf8.allSatisfy { $0 < 0x80 } && key.name.utf8.allSatisfy { $0 < 0x80 }
        && rights.allows(capability, variable: key.name, in: key.namespace)
  }
}

extension RequestError {
  static let denied = RequestError.forbidden(.unexplained)

  var isDenial: Bool { if case .forbidden = self { true } else { false } }

  static func unknownAllocation(_ id: String) -> RequestError { .refused("Unknown allocation \(id.quoted)") }
}

extension ServerMachine {
  /// Resolves a token presented to this agent's HTTP API; nil if it is invalid. With ACLs disabled, every caller has
  /// management rights.
  public mutating func caller(presenting token: String, from host: IPAddress, at now: Moment) -> Caller? {
    core.advance(to: now)
    return try? core.caller(presenting: token, from: core.origin(ofLocal: host))
  }

  /// The reason why `caller(presenting:from:at:)` rejected `token`.
  public func denial(ofToken token: String) -> Denial { core.suspensionDenial(ofToken: token) ?? .invalidToken }

  /// Throws if this server has been without a leader for too long to trust a token from `host` with a secret. The agent
  /// calls this for endpoints that it serves without an RPC; the error names `action`.
  public mutating func requireLeaderOrLocalCaller(for action: String, from host: IPAddress, at now: Moment)
    throws(RequestError)
  {
    core.advance(to: now)
    try core.requireLeaderOrLocalCaller(for: action, from: host)
  }
}
