import Base

/// The server settings that affect job admission.
public struct AdmissionSettings: Sendable {
  /// A workload identity for the tasks or services that use Vault or Consul, and have none of their own.
  public struct DefaultIdentity: Sendable {
    /// The token's `aud` claim. While it is empty, no identity is added.
    public var audience: [String] = []
    /// The identity's TTL; 0 means that it does not expire.
    public var lifetime = Interval.zero
    /// Whether the JWT is also exposed to the task in an environment variable, and in a file.
    public var isInEnvironment = false, isInFile = false
    /// The path of the JWT file; empty for the default.
    public var path = ""
    /// Signed into every identity for Vault, with variables such as `${job.id}` replaced.
    public var extraClaims: [(name: String, value: String)] = []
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
  /// The block `default_identity`.
  public var vaultIdentity = DefaultIdentity()
  /// The blocks `service_identity` and `task_identity`.
  public var consulServiceIdentity = DefaultIdentity(), consulTaskIdentity = DefaultIdentity()
  /// From the scheduler's configuration.
  public var allowsMemoryOversubscription = false
  /// Whether the private network does the work of Connect's sidecars, so that a job gets no task or port for them.
  public var omitsSidecars = false

  public init() {}
}
