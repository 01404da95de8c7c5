/// A volume or a file that a service mounts.
public struct ComposeMount: Hashable, Sendable {
  /// A file that travels with the job, as its `template` block has it.
  public struct File: Hashable, Sendable {
    /// What follows the mount's target in the file's path; empty if the mount is this one file.
    public var suffix: String
    /// The template, or the value of a secret.
    public var text: String
    public var delimiter: String?
    public var isExecutable = false
    /// The name of the secret that is the file's content.
    public var secret: String?

    public init(suffix: String, text: String) {
      self.suffix = suffix
      self.text = text
    }
  }

  public var service: String
  /// The path in the container.
  public var target: String
  /// A volume's key, or a path that is the same in every checkout: `./data`, `~/data` or `/srv/data`. Empty if unknown.
  public var source = ""
  /// As the Compose file has it.
  public var isReadOnly = false
  /// The volume's name inside the job; nil for files.
  public var label: String?
  /// Only a mount of `ComposeRunning` has these two; see `MountedFiles.bundles` for the second.
  public var files: [File] = [], bundles: [String] = []

  public init(service: String, target: String) {
    self.service = service
    self.target = target
  }

  /// Whether a source is a folder inside this mount's.
  public func encloses(_ other: String) -> Bool { !source.isEmpty && other != source && other.isWithin(source) }
}

/// What the application is in the cluster. It is believed over every guess from the checkout.
///
/// Anybody who may deploy in the namespace can have written it, so it never makes the conversion send a local file.
public struct ComposeRunning {
  /// In the job's order.
  public var services: [String] = []
  public var mounts: [ComposeMount] = []
  /// By label, the source of each volume that any release has made.
  public var sources: [String: String] = [:]
  /// The full names of volumes that belong to other applications. A new volume gets none of them.
  public var foreignVolumes: Set<String> = []
  /// The values of `-host` that this version was released with. They apply unless others are given.
  public var hosts: [String] = []
  /// By host name, where its requests go.
  public var routes: [String: (service: String, port: Int)] = [:]
  /// By source, the lines of a mounted configuration that say what a web server does. They stand in for a missing file.
  public var proxyRules: [String: String] = [:]
  /// A planted bug; see `PlantedBugs`.
  public var followsOrderOfFile = false

  public init() {}
}
