import ACL
import ACLRecords
import Base
import State
import Wire
import Workload

/// The leader's ACL tasks besides plain reads and writes: the bootstrap, one-time tokens, logins, collecting expired
/// tokens, and replication from the authoritative region.
struct ACLService: Service {
  var lookups = Lookups()
  /// Anybody can ask for an exchange with an invented code, and each that runs occupies a thread of the pool.
  var exchanges = LookupQueue(runningMax: 2, refusal: "too many logins are waiting for their provider; try again")
  var replication = ACLReplication()
  /// Replaces the configuration's initial secrets, which follow from the CA that the server has started with.
  var rotatedSecrets: (management: String?, signIn: String?)?
  private var collectAt: Instant?
  /// When the leader next records in the state whether ACL replication is failing; nil in the authoritative region.
  private var recordStopAt: Instant?
  /// The authoritative region's replies to global writes, held until this region has replicated those writes.
  private var heldReplies: [HeldReply] = []
  /// When `heldReplies` is next checked for replies that can be sent.
  private var replyCheckAt: Instant?

  private struct HeldReply {
    let caller: CallerID
    let bytes: [UInt8]
    let table: ACLTableName
    /// The index of the write in the authoritative region.
    let index: UInt64
    let until: Instant
  }

  /// Limits on held replies. The write has succeeded, so beyond these limits its reply is sent without further waiting.
  private static let replyHoldMax = Interval.seconds(3), heldRepliesMax = 1024
  private static let replyCheckInterval = Interval.milliseconds(10)
  private static let collectionInterval = Interval.minutes(5)
  private static let recordStopInterval = Interval.seconds(1)
  private static let oneTimeLife = Interval.minutes(10)
  /// The first sign-in link lasts as long as the join tokens that are printed with it.
  private static let firstSignInLife = Interval.hours(1)

  func deadline(_ core: ServerCore) -> Instant? {
    guard core.region.isEstablished else { return replyCheckAt }
    return earliest(earliest(replyCheckAt, recordStopAt), earliest(collectAt, replication.deadline))
  }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.configuration.acl.isEnabled else { return }
    collectAt = core.now.instant + Self.collectionInterval
    recordStopAt = core.now.instant + Self.recordStopInterval
    guard ACLAuthority.isLocalRegion(core) else { return replication.start(&core, &effects) }
    let configuration = core.configuration
    let secrets = rotatedSecrets ?? (configuration.initialManagementSecret, configuration.initialSignInSecret)
    guard let secret = secrets.management, core.replica.state.bootstrapIndex == 0 else { return }
    if Self.hasLostAuthoritativeRegion(core) {
      return effects.log.log(
        .error, "nomad.acl",
        "ACLs are not replicated: this region's tokens are copies, but this server has no authoritative_region; run "
          + "`nomadd join` here with a token of a server that has it")
    }
    // Bootstrap before any request is served, so that no unauthenticated caller can do it first.
    let message = Self.bootstrap(secret, core, &effects)
    core.proposeInternal(MessageType.aclBootstrap.entry(message), &effects)
    if let secret = secrets.signIn {
      var signInToken = OneTimeToken()
      signInToken.accessorID = message.token.accessorID
      signInToken.secretID = secret
      signInToken.expiresAt = GoTime(core.now.wall + Self.firstSignInLife)
      core.proposeInternal(MessageType.oneTimeTokenUpsert.entry(signInToken), &effects)
    }
    core.recordChange(to: [.accessRules])
  }

  /// Whether this server considers its region authoritative, although the region has tokens and was never bootstrapped.
  /// The tokens must then be replicas, so the `authoritative_region` setting has gone missing.
  static func hasLostAuthoritativeRegion(_ core: ServerCore) -> Bool {
    core.configuration.acl.isEnabled && core.configuration.initialManagementSecret != nil
      && ACLAuthority.isLocalRegion(core)
      && core.replica.state.hasCopiedTokens
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    releaseReplies(&core, &effects)
    guard core.region.isEstablished else { return }
    replication.handleTimeout(&core, &effects)
    if core.isDue(recordStopAt) { recordReplicationStop(&core, &effects) }
    guard let due = collectAt, due <= core.now.instant else { return }
    collectAt = core.now.instant + Self.collectionInterval
    collect(olderThan: core.configuration.acl.tokenGCThreshold, &core, &effects)
  }

  /// Records or clears a failure of ACL replication, which suspends global tokens. It is cleared only after the missed
  /// deletions are replicated, so a deleted token never becomes valid again.
  private mutating func recordReplicationStop(_ core: inout ServerCore, _ effects: inout Effects) {
    let hasLostRegion = Self.hasLostAuthoritativeRegion(core)
    let ownsACLs = ACLAuthority.isLocalRegion(core) && !hasLostRegion
    recordStopAt = ownsACLs ? nil : core.now.instant + Self.recordStopInterval
    do {
      if let stop = hasLostRegion ? .interrupted : replication.stop(core.replica.state.access, at: core.now.instant) {
        try stop.record(&core, &effects)
      } else if ownsACLs || replication.isCurrent(core.replica.state.access) {
        try ReplicationStop.clear(&core, &effects)
      }
    } catch {
      effects.log.logRateLimited(
        .error, "nomad.acl",
        "cannot record whether ACLs are replicated, which decides whether global tokens are accepted",
        ["error": RequestError(error).text], at: core.now.instant)
    }
  }

  /// Deletes the expired tokens that were made at least `age` ago, and that this region owns.
  func collect(olderThan age: Interval, _ core: inout ServerCore, _ effects: inout Effects) {
    let now = core.now.wall
    let ownsGlobal = ACLAuthority.isLocalRegion(core)
    let latest = (Interval.nanoseconds(now.unixNanoseconds) - age).nanoseconds
    let accessors = core.replica.state.access.tokens.filter {
      $0.isExpired(at: now) && (ownsGlobal || !$0.isGlobal) && $0.createTime.wall.unixNanoseconds <= latest
    }.map(\.key)
    ACLAuthority.delete(accessors, of: ACLToken.self, &core, &effects)
  }

  // MARK: Global writes

  /// Keeps the reply to a relayed request if that was a global write which this region does not have yet. Its caller
  /// may use a new token here at once, or rely on a deleted one being refused.
  mutating func holdUntilReplicated(_ reply: RawSpan, to relay: Relay, _ core: ServerCore) -> Bool {
    guard let table = relay.method.replicatedTable, core.region.isEstablished, !ACLAuthority.isLocalRegion(core),
      relay.region == core.configuration.acl.authoritativeRegion, heldReplies.count < Self.heldRepliesMax,
      let index = try? WriteMeta(decoding: reply).index, !replication.hasApplied(table, through: index, core)
    else { return false }
    let now = core.now.instant
    heldReplies.append(
      HeldReply(caller: relay.caller, bytes: reply.copy(), table: table, index: index, until: now + Self.replyHoldMax))
    replyCheckAt = replyCheckAt ?? now + Self.replyCheckInterval
    return true
  }

  private mutating func releaseReplies(_ core: inout ServerCore, _ effects: inout Effects) {
    var kept: [HeldReply] = []
    for reply in heldReplies {
      if reply.until > core.now.instant, !replication.hasApplied(reply.table, through: reply.index, core) {
        kept.append(reply)
      } else {
        core.respond(reply.caller, &effects) { $0.append(contentsOf: reply.bytes) }
      }
    }
    heldReplies = kept
    replyCheckAt = kept.isEmpty ? nil : core.now.instant + Self.replyCheckInterval
  }

  // MARK: Bootstrap

  private static func bootstrap(_ secret: String, _ core: ServerCore, _ effects: inout Effects)
    -> ACLBootstrap
  {
    var token = ACLToken()
    token.accessorID = effects.random.uuid()
    token.secretID = secret
    token.createTime = GoTime(core.now.wall)
    token.name = "Bootstrap Token"
    token.type = ACLToken.management
    token.isGlobal = true
    token.hash = token.computedHash
    var message = ACLBootstrap()
    message.token = token
    message.resetIndex = core.replica.state.bootstrapIndex
    return message
  }

  /// `ACL.Bootstrap`. An operator may repeat it after writing the last bootstrap's index into the reset file on the
  /// leader.
  mutating func bootstrap(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    if core.deferIfWritePending(request, until: [.accessRules], &effects) { return }
    let last = core.replica.state.bootstrapIndex
    // A federated region whose authoritative region is permanently gone becomes authoritative through the same reset.
    if last > 0 || Self.hasLostAuthoritativeRegion(core) {
      guard let file = try lookups.answer(to: .bootstrapReset, within: .zero, for: request, &core) else { return }
      let text = String(decoding: try file.mapError { RequestError.refused($0.text) }.get(), as: UTF8.self)
      guard let index = text.split(whereSeparator: \.isWhitespace).first.flatMap({ UInt64($0) }) else {
        throw RequestError.invalid("ACL bootstrap already done (reset index: \(last))")
      }
      guard index == last else {
        throw RequestError.invalid("Invalid bootstrap reset index (specified \(index), reset index: \(last))")
      }
    } else if core.configuration.initialManagementSecret != nil {
      throw RequestError.invalid("this cluster makes its own management token; 'nomadd env' on a server prints it")
    }
    let own = try ACLBootstrap(decoding: request.body).secret
    guard own.isEmpty || RecordID<ACLToken>(own) != nil && core.replica.state.access.token(secret: own) == nil else {
      throw RequestError.invalid("invalid acl token")
    }
    let message = Self.bootstrap(own.isEmpty ? try ACLAdmitter.newSecret() : own, core, &effects)
    let answer = ACLAnswer.stored(.tokens, [message.token.key])
    core.propose(MessageType.aclBootstrap.entry(message), .access(answer), request.caller, &effects)
    core.recordChange(to: [.accessRules])
  }

  // MARK: One-time tokens

  /// `ACL.UpsertOneTimeToken`. Replaces the ACL token's previous one-time token, so each ACL token has at most one.
  static func makeOneTimeToken(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    guard case .token(let accessor) = request.from.identity, core.replica.state.access.tokens[accessor] != nil else {
      throw RequestError.forbidden(request.from.identity == .anonymous ? .missingToken : .unexplained)
    }
    if core.deferIfWritePending(request, until: [.oneTimeToken(accessor)], &effects) { return }
    var token = OneTimeToken()
    token.accessorID = accessor
    token.secretID = try ACLAdmitter.newSecret()
    token.expiresAt = GoTime(WallTime(unixNanoseconds: core.now.wall.unixNanoseconds + oneTimeLife.nanoseconds))
    core.propose(
      MessageType.oneTimeTokenUpsert.entry(token), .access(.oneTime(token.secretID)), request.caller, &effects)
    core.recordChange(to: [.oneTimeToken(accessor)])
  }

  /// `ACL.ExchangeOneTimeToken`. Of two requests at the same moment, the second waits and then finds nothing.
  static func exchange(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    // A request with the sign-in link of `nomadd init` may have waited for this leader, which has only just proposed
    // the link's token.
    if core.deferIfWritePending(request, until: [.accessRules], &effects) { return }
    let access = core.replica.state.access
    let now = core.now.wall
    guard let found = access.oneTimeToken(secret: try OneTimeToken(decoding: request.body).secretID),
      found.expiresAt.wall >= now, access.tokens[found.accessorID]?.isExpired(at: now) == false
    else { throw RequestError.forbidden(Denial(reason: "the one-time token is unknown, used or expired")) }
    if let denial = core.suspensionDenial(ofToken: access.tokens[found.accessorID]?.secretID ?? "") {
      throw RequestError.forbidden(denial)
    }
    let subjects: [PendingWrites.Subject] = [.token(found.accessorID), .oneTimeToken(found.accessorID)]
    if core.deferIfWritePending(request, until: subjects, &effects) { return }
    let entry = MessageType.oneTimeTokenDelete.entry(ACLDeletion<ACLToken>([found.accessorID]))
    core.propose(entry, .access(.exchange(found.accessorID)), request.caller, &effects)
    core.recordChange(to: [.oneTimeToken(found.accessorID)])
  }

  /// `ACL.ExpireOneTimeTokens`.
  static func expireOneTimeTokens(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var message = OneTimeToken.Expiry()
    message.time = GoTime(core.now.wall)
    core.propose(MessageType.oneTimeTokenExpiry.entry(message), .writeMeta, request.caller, &effects)
  }
}
