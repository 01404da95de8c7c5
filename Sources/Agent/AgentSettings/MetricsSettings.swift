import Metrics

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
