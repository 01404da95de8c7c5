import Base

/// The block `acl`, and what the block `server` says about ACLs.
public struct ACLSettings: Hashable, Sendable {
  /// Must be the same on all agents.
  public var isEnabled = false
  /// How long a client remembers a token, a policy and a role.
  public var tokenTTL = Interval.seconds(30)
  /// `policy_ttl`: how long a client remembers a policy.
  public var policyTTL = Interval.seconds(30)
  /// `role_ttl`: how long a client remembers a role.
  public var roleTTL = Interval.seconds(30)
  /// The bounds for the life of a token that expires.
  public var tokenExpirationMin = Interval.minutes(1)
  /// `token_max_expiration_ttl`: the longest life that an expiring token may be given.
  public var tokenExpirationMax = Interval.hours(24)
  /// An expired token is deleted when it is this old.
  public var tokenGCThreshold = Interval.hours(1)
  /// A management token of the authoritative region.
  public var replicationToken = ""
  /// `replication_max_stale`: how long global tokens count while the authoritative region cannot be reached.
  public var replicationMaxStale = Interval.hours(24)
  /// This agent's own region unless another is named.
  public var authoritativeRegion = ""

  public init() {}
}

/// The block `client_introduction` of servers, and a client's `intro_token`.
public struct IntroductionSettings: Hashable, Sendable {
  /// What happens to a new node without a token: `none`, `warn` or `strict`.
  public var enforcement = "warn"
  /// The life of a token, unless another is asked for, and the longest that may be.
  public var defaultTTL = Interval.minutes(5)
  /// `max_identity_ttl`: the longest life that may be asked for an introduction token.
  public var maxTTL = Interval.minutes(30)
  /// What a client presents when it first registers.
  public var token = ""

  public init() {}
}
