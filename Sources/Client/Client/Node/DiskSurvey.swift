import Base
import Workload

/// Who takes the space of a file system that is getting full. Sizes are in MiB.
public struct DiskSurvey: Hashable, Sendable {
  /// Something that takes space.
  public enum User: Hashable, Sendable {
    /// An allocation's directory, without its logs.
    case directory(AllocationID)
    /// What its containers have written to their own file systems and to their images' volumes.
    case containers(AllocationID)
    case logs(AllocationID)
    /// By name.
    case volume(String)
    case image(String)
    /// What Docker keeps of the builds on this host.
    case buildCache
    case formerCopies
    /// The logs of allocations whose directories are gone.
    case keptLogs

    var allocation: AllocationID? {
      switch self {
      case .directory(let id), .containers(let id), .logs(let id): id
      case .volume, .image, .buildCache, .formerCopies, .keptLogs: nil
      }
    }
  }

  /// Tells the file system from others.
  public var device: UInt64
  public var capacity: Int
  public var used: Int
  public var users: [User: Int] = [:]
  /// Whether the file system had enough room since the last survey.
  public var isFirst = false
  /// Whether it is all but full, or will be within seconds.
  public var isCritical = false
  /// For a file system that was filled between two looks: by how much it has grown, and by each volume's name, the size
  /// of the files that were made meanwhile.
  public var jump: Int = 0
  public var newFiles: [String: Int] = [:]

  public init(device: UInt64, capacity: Int, used: Int) {
    self.device = device
    self.capacity = capacity
    self.used = used
  }
}

/// Finds who has grown on one file system since it became tight.
struct DiskLedger: Sendable {
  private(set) var latest: DiskSurvey
  /// The surveys since then, or since writers were last blamed; the newest first.
  private var history: [DiskSurvey] = []
  private(set) var hasBlamed = false

  private static let historyMax = 16

  init(_ survey: DiskSurvey) { latest = survey }

  /// Returns the writers to stop, with their growth in the shortest time of which they explain half of the disk's. So
  /// an earlier burst neither hides them nor is blamed in their place.
  mutating func add(_ survey: DiskSurvey) -> [DiskSurvey.User: Int] {
    latest = survey
    defer { history = [survey] + history.prefix(Self.historyMax - 1) }
    var growth: [DiskSurvey.User: Int] = [:]
    for (name, size) in survey.newFiles where survey.isCritical && size > max(0, survey.jump / 2) {
      growth[.volume(name)] = size
    }
    if !growth.isEmpty {
      hasBlamed = true
      return growth
    }
    for earlier in history where survey.isCritical {
      // One that is new counts from its first size, because a volume may have been moved here.
      for (user, size) in earlier.users where user != .formerCopies && user != .keptLogs {
        growth[user] = survey.users[user, default: 0] - size
      }
      guard let most = growth.values.max(), most > min(survey.capacity / 100, 256) else { continue }
      let writers = growth.filter { $0.value > most / 2 }
      guard writers.values.reduce(0, +) >= (survey.used - earlier.used) / 2 else { continue }
      history = []
      hasBlamed = true
      return writers
    }
    return [:]
  }
}
