import Wire

extension Overview {
  /// A host name that one of a job's services asks the ingress for.
  public struct HostName: Record, Hashable, Sendable {
    /// The name is empty if the service's tags cannot be read, and the URL if the name is refused.
    public var name = "", service = "", url = ""
    /// As `nomad ingress status` shows it: an `IngressReport.State`, `expired` or `unknown`.
    public var state = ""
    /// Why the name is not valid; may be empty.
    public var cause = ""
    /// When the certificate expires, and when it is due for renewal.
    public var expiresAt: Int64 = 0, renewAt: Int64 = 0
    /// As `IngressReport.Entry.isRouted`.
    public var isRouted = false

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Name", &name)
      field("Service", &service)
      field("URL", &url)
      field("State", &state)
      field("Cause", &cause)
      field("ExpiresAt", &expiresAt)
      field("RenewAt", &renewAt)
      field("Routed", &isRouted)
    }
  }

  /// The requests that the ingress has answered for a job in the last hour.
  public struct Traffic: Record, Hashable, Sendable {
    /// As `TrafficReport.Minute`.
    public struct Minute: Record, Hashable, Sendable {
      public var at: Int64 = 0
      public var requests: Int64 = 0, errors: Int64 = 0
      public var meanMilliseconds: Int64 = 0, p95Milliseconds: Int64 = 0

      public init() {}

      public mutating func declare(_ field: inout Fields) {
        field("At", &at)
        field("Requests", &requests)
        field("Errors", &errors)
        field("Mean", &meanMilliseconds)
        field("P95", &p95Milliseconds)
      }
    }

    /// Those with requests, the oldest first.
    public var minutes: [Minute] = []
    /// Whether requests go uncounted now, because the issuer does not work or a proxy gives no metrics.
    public var isPartial = false
    /// The starts of the minutes whose counts may be too low, in Unix milliseconds.
    public var partialMinutes: [Int64] = []

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Minutes", &minutes, .neverNil)
      field("IsPartial", &isPartial)
      field("PartialMinutes", &partialMinutes, .neverNil)
    }
  }
}
