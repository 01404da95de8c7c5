import Workload

/// A `KeptPath` on its client.
public struct KeptPlace: Hashable, Sendable {
  public let kept: KeptPath
  /// The volume's directory on the host.
  public let directory: String

  /// The path in the container.
  public var destination: String { ("/" + kept.path).canonicalPath }
}
