import Base
import JSON
import Templates
import Workload

/// The life of a task's Vault token: it logs in with the task's identity, renews, and logs in again before the token
/// ends, or when it has been revoked. Does no I/O.
///
/// Calling order: follow `identityQuery` and pass its answers to `handle(identity:)`; call `nextCall` at `deadline`,
/// and `handle` with the reply to that call.
struct VaultToken: Hashable, Sendable {
  /// What a reply has led to.
  enum Outcome: Hashable {
    case nothing, loggedIn
    /// The call failed and will be retried. Not reported again while the reason stays the same.
    case delayed(String)
    /// Vault has rejected the first login for a reason that is not transient.
    case refused(String)
  }

  /// The latest token, valid or not.
  private(set) var secret: String?
  /// The lease to renew. Nil if the token is left to expire, because it is not renewable or the job sets
  /// `allow_token_expiration`.
  private(set) var lease: VaultLease?
  /// The lease of a token that is left to expire; nil if the token never expires, or was saved by a version of nomadd
  /// that did not record its lease.
  private(set) var expiry: VaultLease?
  /// The task's start is waiting for the replacement of a token that was left to expire.
  private var isStartWaiting = false
  /// The task's restart count when the token was last verified for a start.
  private var verifiedRun: UInt64 = 0
  /// Until when a restart waits for Vault to confirm or replace the token; nil if none waits.
  private var verificationEndsAt: Instant?
  /// Whether Vault has yet to answer since that wait began.
  private var awaitsVerification = false
  private(set) var isRevoked = false
  private(set) var schedule: VaultSchedule
  private let loginPath: String
  private let role: String
  private let allowsExpiration: Bool
  private var identity: LoginIdentity
  private var loggedInAt: Instant?
  /// The backoff between logins after revocations, since each new token may restart the task.
  private var loginBackoff = Backoff(minimum: .seconds(1), maximum: .minutes(1))

  private static let verificationTimeout = Interval.seconds(10)

  init(_ block: VaultBlock, _ settings: VaultSettings) {
    loginPath = "auth/\(settings.authPath.pathParts.joined(separator: "/").percentEncoded(isPath: true))/login"
    role = block.role.isEmpty ? settings.role : block.role
    allowsExpiration = block.allowsExpiration
    identity = LoginIdentity(block.identityName)
    schedule = VaultSchedule(settings)
  }

  /// The token to call Vault with.
  var usable: String? { isRevoked ? nil : secret }
  var deadline: Instant? { earliest(nextCallAt, verificationEndsAt) }
  private var nextCallAt: Instant? { schedule.renews || identity.isPresent ? schedule.dueAt : nil }

  /// The query for the workload identity (JWT) to log in with. It is always watched, so that a login needs no Nomad
  /// server.
  var identityQuery: TemplateQuery { identity.query }

  /// Restores the token after an agent restart. Renewals are not stored, so the first one is due at once.
  mutating func restore(_ secret: String, _ lease: VaultLease?, expiry: VaultLease?) {
    self.secret = secret
    self.lease = lease
    self.expiry = expiry
    schedule.renews = lease != nil
    schedule.dueAt = lease == nil ? nil : .start
  }

  mutating func handle(identity token: String, at now: Instant) { identity.take(token, at: now) }

  /// Whether the task may start with `written`, the token that it has been given. A token that is not renewed must last
  /// through startup. If under half its TTL remains, it is replaced first, at most once per start.
  mutating func allowsTaskStart(with written: String?, at now: Moment) -> Bool {
    if isStartWaiting {
      isStartWaiting = written != usable
      return !isStartWaiting
    }
    guard let expiry, expiry.endsAt - now.wall < expiry.term / 2 else { return true }
    isStartWaiting = true
    isRevoked = true
    schedule.replace(at: now.instant)
    return false
  }

  /// Whether the task may begin run number `run` with `written`. An operator who revokes a token restarts its task, so
  /// a restart renews the token first, and waits for another if Vault refuses. It does not wait for a Vault that fails.
  mutating func allowsRestart(_ run: UInt64, with written: String?, at now: Instant) -> Bool {
    if run != verifiedRun {
      verifiedRun = run
      verificationEndsAt = now + Self.verificationTimeout
      awaitsVerification = schedule.renews && schedule.problem == nil
      check(at: now)
    }
    if let end = verificationEndsAt, now < end, awaitsVerification || written != usable { return false }
    verificationEndsAt = nil
    return true
  }

  /// Call it when Vault has denied a request. Renews the token at once, which shows whether it is still valid.
  mutating func check(at now: Instant) {
    if schedule.renews, schedule.call == nil, schedule.problem == nil { schedule.dueAt = now }
  }

  mutating func nextCall(at now: Instant, using random: inout RandomSource) -> VaultCall? {
    if let end = verificationEndsAt, end <= now { verificationEndsAt = nil }
    guard let nextCallAt, nextCallAt <= now else { return nil }
    if schedule.renews, let secret, let lease {
      let call = VaultCall("auth/token/renew-self", token: secret, body: .object(lease.increment))
      return schedule.send(call, at: now, using: &random)
    }
    guard let jwt = identity.use(at: now) else { return nil }
    return schedule.send(
      VaultCall(loginPath, body: ["jwt": .string(jwt), "role": .string(role)]), at: now, using: &random)
  }

  mutating func handle(_ reply: VaultReply, at now: Moment, using random: inout RandomSource) -> Outcome {
    let start = schedule.finish(at: now)
    awaitsVerification = false
    if reply.isSuccess, let grant = reply.body["auth"], let token = grant.clientToken {
      defer { schedule.scheduleRenewal(lease, at: now) }
      guard !schedule.renews else {
        lease?.renew(grant, from: start)
        return .nothing
      }
      if !isRevoked { loginBackoff.reset() }
      secret = token
      isRevoked = false
      loggedInAt = now.instant
      // A token that cannot be renewed is left to expire: the task is assumed to need it only at startup.
      let granted = VaultLease(grant, from: start)
      lease = granted?.isRenewable == true && !allowsExpiration ? granted : nil
      expiry = lease == nil ? granted : nil
      return .loggedIn
    }
    if schedule.renews, reply.isRefusal {
      // Vault has revoked the token. Log in again, with a backoff if the previous login was recent.
      let recentLogin = loggedInAt.flatMap { now.instant - $0 < loginBackoff.maximum * 2 ? $0 : nil }
      if recentLogin == nil { loginBackoff.reset() }
      isRevoked = true
      lease = nil
      schedule.replace(at: recentLogin.map { max(now.instant, $0 + loginBackoff.next(using: &random)) } ?? now.instant)
      return .nothing
    }
    let verb = schedule.renews ? "renew the token" : "log in"
    let isNewError = schedule.retry(after: reply, lease, at: now, using: &random)
    if reply.isRefusal {
      identity.discard()
      if secret == nil, reply.loginErrorCode == .denied { return .refused(reply.problem) }
    }
    return isNewError ? .delayed("cannot \(verb), and will keep trying: \(reply.problem)") : .nothing
  }
}

extension JSONValue {
  /// The token in the `auth` of Vault's answer.
  var clientToken: String? { self["client_token"]?.headerToken }

  /// The value as a token of Vault or Consul. It goes into a header, so it must be one word.
  var headerToken: String? {
    string.flatMap { !$0.isEmpty && $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F } ? $0 : nil }
  }
}
