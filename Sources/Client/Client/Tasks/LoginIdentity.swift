import Base
import Templates

/// The workload identity (JWT) with which the client logs in to Vault or Consul. Watch `query`, and pass its answers to
/// `take`.
struct LoginIdentity: Hashable, Sendable {
  private let name: String
  private let subject: String
  private var jwt: String?
  private var endsAt = Instant.start
  private var discardedCount = 0

  /// How long an identity without `exp` is used. Vault accepts one for about three minutes.
  private static let defaultLifetime = Interval.minutes(1)

  /// `subject` tells apart identities of the same name that are watched together.
  init(_ name: String, of subject: String = "") {
    self.name = name
    self.subject = subject
  }

  var isPresent: Bool { jwt != nil }

  /// `choice` serves as a cache key here: it changes with each discarded identity, which fetches a fresh JWT.
  var query: TemplateQuery {
    var query = TemplateQuery(.identity, name)
    query.choice = "\(subject) login \(discardedCount)"
    return query
  }

  mutating func take(_ token: String, at now: Instant) {
    jwt = token
    // Use the JWT for 90% of its lifetime; `timeToRenewal` is 50%.
    endsAt = now + (NamedIdentity.timeToRenewal(of: token).map { $0 * 1.8 } ?? Self.defaultLifetime)
  }

  /// The JWT, or nil if it is too old and another must be fetched first.
  mutating func use(at now: Instant) -> String? {
    if now >= endsAt { discard() }
    return jwt
  }

  mutating func discard() {
    jwt = nil
    discardedCount += 1
  }
}
