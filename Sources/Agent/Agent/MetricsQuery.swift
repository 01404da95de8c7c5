import Client
import Metrics
import Region
import Server

/// The resources that the I/O layer must measure for requests to `/v1/metrics`, besides its own process.
public struct MetricsQuery: Sendable {
  let scrapes: [(call: LocalCallID, format: ScrapeQueue.Format)]
  /// The labels of the host's metrics; nil if they are not published.
  public let host: Metrics.Labels?
  /// The tasks whose usage is to be measured, each with the labels of its metrics.
  public let tasks: [(id: TaskID, labels: Metrics.Labels)]
}

/// The `telemetry` block.
public struct MetricsSettings: Sendable {
  /// The `host` label, which is added to every `nomad.` metric.
  public var labels: Metrics.Labels = []
  /// `publish_node_metrics`: the resources of a client.
  public var publishesHost = false
  /// `publish_allocation_metrics`: the resources of the client's tasks.
  public var publishesTasks = false
  /// The opposite of `disable_dispatched_job_summary_metrics`.
  public var publishesDispatchedJobs = true
  /// `prefix_filter`: prefixes of metric names, each after `+` to show or `-` to hide.
  public var prefixFilter: [String] = []
  /// `filter_default`: whether metrics that no prefix matches are shown.
  public var filterDefault = true
}
