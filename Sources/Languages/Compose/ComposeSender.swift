/// Brings the mounted files of a checkout to the cluster, outside the job. The caller of a conversion provides it.
public protocol ComposeSender {
  /// Whether the folder has files to send. One that has none is a volume.
  func hasFiles(in mount: ComposeBundle) -> Bool
  /// Returns `MountedFiles.bundles`.
  func send(_ mount: ComposeBundle) throws -> [String]
}

/// A file or a folder of this machine that services mount.
public struct ComposeBundle: Hashable, Sendable {
  /// See `ComposeMount.source`.
  public let source: String
  /// Absolute.
  public let path: String
  /// Whether any service may write to it.
  public var isWritable: Bool
  /// The paths inside that no service sees, because other mounts cover them. Each begins with a slash.
  public var covered: Set<String> = []
  /// The paths inside at which some service mounts something else, each with whether that is a folder.
  public var mountPoints: [String: Bool] = [:]

  public init(source: String, path: String, isWritable: Bool) {
    self.source = source
    self.path = path
    self.isWritable = isWritable
  }
}
