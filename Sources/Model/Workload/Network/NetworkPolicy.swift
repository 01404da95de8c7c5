import Wire

/// What only an operator can open to a job. None includes another.
public enum NetworkPrivilege: String, CaseIterable, Sendable {
  /// The cloud's metadata service.
  case metadata
  /// The ports of the cluster's hosts that are not public.
  case hosts
  /// All ports of all jobs.
  case jobs
  /// What gives a tenant's job control over its node: `raw_exec`, `privileged`, and archives of images.
  case root

  /// What the host's network gives.
  public static let network: Set<Self> = [.metadata, .hosts, .jobs]
}

/// The region's switch, as the catalog's feed carries it. A feed without this row is that of an open region.
public struct NetworkPolicy: Record, Hashable, Sendable {
  /// While false, nothing is refused, whatever jobs say.
  public var isClosed = false
  /// `SeparationSettings.tenants`.
  public var tenants: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Closed", &isClosed)
    field("Tenants", &tenants, .omitEmpty)
  }
}
