import Client
import Metrics
import Region
import Server

/// What the shell must measure for a request to `/v1/metrics`, besides its own process.
public struct MetricsQuery: Sendable {
  let call: LocalCallID
  let isPrometheus: Bool
  /// The labels of the host's metrics; nil if they are not published.
  public let host: Metrics.Labels?
  public let tasks: [(id: TaskID, labels: Metrics.Labels)]
}

/// The `telemetry` block.
public struct MetricsSettings: Sendable {
  /// `host`, as every metric of Nomad carries it.
  public var labels: Metrics.Labels = []
  public var publishesHost = false
  public var publishesTasks = false
  public var publishesDispatchedJobs = true
  public var prefixFilter: [String] = []
  public var filterDefault = true
}
