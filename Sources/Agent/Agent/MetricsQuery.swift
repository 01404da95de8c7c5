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
