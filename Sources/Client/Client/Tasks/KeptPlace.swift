import Workload

/// A `KeptPath` on its client.
public struct KeptPlace: Hashable, Sendable {
  /// What has the files that the service has not written.
  public enum Source: Hashable, Sendable {
    case image
    case bundles([ImageReference])
    /// The path in the task's directory at which its templates are written.
    case templates(String)
  }

  public let kept: KeptPath
  /// The volume's directory on the host.
  public let directory: String
  public var volumeID: String = ""
  public var source: Source = .image
  public var isReadOnly: Bool = false

  /// The path in the container.
  public var destination: String { ("/" + kept.path).canonicalPath }
  /// Whether each replica has its own, as of a volume without a name.
  public var isOwn: Bool { source == .image && !kept.isTree }
}
