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
    case formerCopies

    var allocation: AllocationID? {
      switch self {
      case .directory(let id), .containers(let id), .logs(let id): id
      case .volume, .image, .formerCopies: nil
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

  public init(device: UInt64, capacity: Int, used: Int) {
    self.device = device
    self.capacity = capacity
    self.used = used
  }
}

/// Finds who has grown on one file system since it became tight.
struct DiskLedger: Sendable {
  private(set) var latest: DiskSurvey
  /// The least that the disk and each of its users have had since then, or since writers were last blamed.
  private var least: DiskSurvey
  private(set) var hasBlamed = false

  init(_ survey: DiskSurvey) {
    latest = survey
    least = survey
  }

  /// Returns the writers to stop, with their growth. There are none unless jobs explain half of the disk's growth.
  mutating func add(_ survey: DiskSurvey) -> [DiskSurvey.User: Int] {
    latest = survey
    least.used = min(least.used, survey.used)
    // One that is new counts from its first size, because a volume may have been moved here.
    least.users = survey.users.merging(least.users.filter { survey.users[$0.key] != nil }, uniquingKeysWith: min)
    var growth: [DiskSurvey.User: Int] = [:]
    for (user, size) in survey.users where user != .formerCopies { growth[user] = size - least.users[user, default: 0] }
    guard survey.isCritical, let most = growth.values.max(), most > min(survey.capacity / 100, 256) else { return [:] }
    let writers = growth.filter { $0.value > most / 2 }
    guard writers.values.reduce(0, +) >= (survey.used - least.used) / 2 else { return [:] }
    least = survey
    hasBlamed = true
    return writers
  }
}
