import Base

/// The server settings that affect job admission.
public struct AdmissionSettings: Sendable {
  /// A workload identity that every task with a `vault` block gets.
  public struct DefaultIdentity: Sendable {
    /// The token's `aud` claim.
    public var audience: [String]
    public var lifetime: Interval

    public init(audience: [String], lifetime: Interval) {
      self.audience = audience
      self.lifetime = lifetime
    }
  }

  /// The region of the agent that received the request.
  public var region = "global"
  /// `job_default_priority`
  public var defaultPriority: Int64 = 50
  /// `job_max_priority`
  public var priorityMax: Int64 = 100
  /// `job_max_count`; 0 = no limit
  public var countMax: Int64 = 50_000
  /// `job_max_total_size`: the size of a job times the number of its allocations; 0 = no limit
  public var totalBytesMax: Int64 = 1 << 30
  /// Whether a `vault` block can work.
  public var isVaultEnabled = false
  /// Nil adds none.
  public var vaultIdentity: DefaultIdentity?
  /// From the scheduler's configuration.
  public var allowsMemoryOversubscription = false

  public init() {}
}
