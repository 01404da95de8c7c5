import Base
import JSON
import Workload

/// One request to Consul's ACL API.
public struct ConsulTokenCall: Hashable, Sendable {
  /// The path below `/v1/acl/`, with its query.
  public let path: String
  /// Empty for none.
  public var token = ""
  /// With a body the method is POST, otherwise GET. JSON null stands for an empty body.
  public var body: JSONValue? = .none
}

/// The life of the Consul token of one task or service: it logs in with a workload identity, and again if the token is
/// deleted or expires. Consul's tokens cannot be renewed. Does no I/O.
struct ConsulLogin: Sendable {
  enum Phase: Hashable {
    /// -> replicating
    case loggingIn
    /// Some of Consul's servers may not have the new token yet, and a task that met one would be denied. -> valid
    case replicating(String, until: Instant)
    /// -> loggingIn
    case valid
  }

  var identity: LoginIdentity
  /// Why there is no valid token.
  var problem: String?
  private(set) var phase: Phase
  /// The latest token that was handed out, valid or not.
  private(set) var secret: String?
  /// Nil while a call is under way.
  private var dueAt: Instant? = .start
  private var backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(15))
  private let request: IdentityRequest

  static let verificationInterval = Interval.minutes(1)
  private static let replicationTimeout = Interval.seconds(10)

  /// `secret` is the token from before an agent restart. It is used and verified at once.
  init(_ request: IdentityRequest, secret: String? = nil) {
    self.request = request
    self.secret = secret
    identity = LoginIdentity(request.name, of: request.subject)
    phase = secret == nil ? .loggingIn : .valid
  }

  var deadline: Instant? { phase != .loggingIn || identity.isPresent ? dueAt : nil }

  /// The token that exists in Consul, and must be logged out in the end.
  var issued: String? {
    switch phase {
    case .loggingIn: nil
    case .replicating(let token, _): token
    case .valid: secret
    }
  }

  /// Whether a token may be on its way, which would never be logged out if the login were dropped now.
  var isUnderWay: Bool { phase == .loggingIn ? dueAt == nil : phase != .valid }

  /// Call it at `deadline`, and `handle` with the reply.
  mutating func nextCall(_ settings: ConsulSettings, at now: Instant) -> ConsulTokenCall? {
    if let issued {
      dueAt = nil
      return ConsulTokenCall(path: phase == .valid ? "token/self" : "token/self?stale", token: issued)
    }
    guard let jwt = identity.use(at: now) else { return nil }
    dueAt = nil
    let method = JSONValue.string(settings.authMethod(for: request))
    let meta: JSONValue = ["requested_by": .string("nomad_" + request.subject)]
    return ConsulTokenCall(path: "login", body: ["AuthMethod": method, "BearerToken": .string(jwt), "Meta": meta])
  }

  mutating func handle(
    _ reply: ConsulMachine.Reply, _ settings: ConsulSettings, at now: Instant, using random: inout RandomSource
  ) {
    guard dueAt == nil else { return }
    dueAt = now + backoff.next(using: &random)
    switch (phase, reply) {
    case (.loggingIn, .success(let answer)):
      identity.discard()
      guard let token = answer["SecretID"]?.headerToken else {
        problem = "Consul has answered the login without a token"
        return
      }
      phase = .replicating(token, until: now + Self.replicationTimeout)
      problem = nil
      backoff.reset()
      dueAt = now
    case (.loggingIn, .failure(0, let reason)): problem = "cannot log in: \(reason)"
    case (.loggingIn, .failure(let status, let message)):
      // The job's `identity` block or the servers' key may have changed by the next attempt.
      identity.discard()
      let method = settings.authMethod(for: request).quoted
      problem = "cannot log in: \(message.withoutJWTs) (status \(status)); check Consul's auth method \(method)"
    case (.replicating(_, let end), .failure) where now < end: break
    case (.valid, .failure(403, _)): phase = .loggingIn
    // An outage says nothing about the token.
    case (.replicating, _), (.valid, _):
      secret = issued
      phase = .valid
      backoff.reset()
      dueAt = now + Self.verificationInterval
    }
  }
}

extension IdentityRequest {
  var isForService: Bool { workloadType != 0 }
  /// Names the task or the service, as Nomad 1.11.3 does in the metadata of its logins.
  var subject: String { isForService ? "service_" + interpolatedWorkload : "task_" + workload }
}

extension ConsulSettings {
  fileprivate func authMethod(for request: IdentityRequest) -> String {
    request.isForService ? serviceAuthMethod : taskAuthMethod
  }
}
