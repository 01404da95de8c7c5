import Base

/// The `acl` block, and the ACL settings of the `server` block.
public struct ACLSettings: Hashable, Sendable {
  /// Must be the same on all agents.
  public var isEnabled = false
  /// `token_ttl`: how long a client caches a token.
  public var tokenTTL = Interval.seconds(30)
  /// `policy_ttl`: how long a client caches a policy.
  public var policyTTL = Interval.seconds(30)
  /// `role_ttl`: how long a client caches a role.
  public var roleTTL = Interval.seconds(30)
  /// `token_min_expiration_ttl`: the shortest TTL that an expiring token may be given.
  public var tokenExpirationMin = Interval.minutes(1)
  /// `token_max_expiration_ttl`: the longest TTL that an expiring token may be given.
  public var tokenExpirationMax = Interval.hours(24)
  /// An expired token is deleted when it is this old.
  public var tokenGCThreshold = Interval.hours(1)
  /// A management token of the authoritative region.
  public var replicationToken = ""
  /// `replication_max_stale`: how long global tokens stay valid while the authoritative region cannot be reached.
  public var replicationMaxStale = Interval.hours(24)
  /// This agent's own region unless another is named.
  public var authoritativeRegion = ""

  public init() {}
}

/// The block `client_introduction` of servers, and a client's `intro_token`.
public struct IntroductionSettings: Hashable, Sendable {
  /// What happens to a new node without a token: `none`, `warn` or `strict`.
  public var enforcement = "warn"
  /// The TTL of an introduction token whose request specifies none.
  public var defaultTTL = Interval.minutes(5)
  /// `max_identity_ttl`: the longest TTL that may be requested for an introduction token.
  public var maxTTL = Interval.minutes(30)
  /// The introduction token that a client presents when it first registers.
  public var token = ""

  public init() {}
}
