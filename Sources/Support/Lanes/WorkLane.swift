/// The one table of shares for the thread pool. Blocking work is sorted by what it waits for, so that work which hangs
/// holds up only its own kind.
///
/// Each lane has one thread that no other can take. Beyond that it borrows spare threads, up to `threadsMax`. A spare
/// thread that becomes free goes to the first lane, in this order, that can use it.
public enum WorkLane: Int, CaseIterable, Sendable {
  /// Computing that a job waits for: admission, plans and signatures.
  case planning
  /// Short work on local files and in `/proc`.
  case disk
  /// The host's programs that tasks need, such as `runc`, `iptables` and the interpreter of templates.
  case host
  /// What a caller of the API waits for: lists, JSON, compression, metrics and the files of tasks.
  case replies
  /// Work that grows with the data, and may take minutes: snapshots, layers of images and whole directories.
  case bulk
  /// Name servers.
  case names
  /// Other machines: clouds, identity providers, receivers of alerts and network file systems.
  case outside
  /// The credential helpers of registries.
  case credentials
  /// The backup directory, its copy command and restic, which may take hours.
  case backups

  /// The most threads that this lane occupies at a time.
  public var threadsMax: Int {
    switch self {
    case .planning, .disk, .replies: 6
    case .host, .names, .outside: 5
    case .bulk, .backups: 4
    case .credentials: 3
    }
  }

  /// The size of the pool.
  public static let threadCount = allCases.count + spareThreads
  static let spareThreads = 7
}
