import Base
import Wire

/// What a task or a host has used in one step of time. Nodes sample every ten seconds, so a peak is the highest sample.
/// If a task has several instances, a mean is that of one instance, and a peak that of the highest.
public struct UsagePoint: Record, Hashable, Sendable {
  /// The start of the step, in Unix milliseconds like all times here.
  public var at: Int64 = 0
  /// For how long it was measured, summed over the instances. With 0, only the counts and a kill's peak are known.
  public var seconds: Int64 = 0
  /// Cores.
  public var cpu = 0.0, cpuPeak = 0.0, cpuReserved = 0.0
  /// A host's number of cores; 0 for a task.
  public var cpuLimit = 0.0
  /// The mean, in bytes. Files that the kernel merely caches do not count.
  public var memory = 0.0
  /// Bytes. The reservation and the limit are those at the time of the peak, and a limit of 0 means none.
  public var memoryPeak: Int64 = 0, memoryReserved: Int64 = 0, memoryLimit: Int64 = 0
  /// The highest size in bytes of the allocation's directory; for a host, what is used of the file system with those.
  public var disk: Int64 = 0
  /// The size of a host's file system; 0 for a task.
  public var diskLimit: Int64 = 0
  /// How often the task was restarted in its allocation, or the host has booted.
  public var restarts: Int64 = 0
  /// How often a task was killed for lack of memory.
  public var kills: Int64 = 0
  public var cpuPeakAt: Int64 = 0, memoryPeakAt: Int64 = 0

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("At", &at)
    field("Seconds", &seconds)
    field("CPU", &cpu)
    field("CPUPeak", &cpuPeak)
    field("CPUPeakAt", &cpuPeakAt)
    field("CPUReserved", &cpuReserved)
    field("CPULimit", &cpuLimit)
    field("Memory", &memory)
    field("MemoryPeak", &memoryPeak)
    field("MemoryPeakAt", &memoryPeakAt)
    field("MemoryReserved", &memoryReserved)
    field("MemoryLimit", &memoryLimit)
    field("Disk", &disk)
    field("DiskLimit", &diskLimit)
    field("Restarts", &restarts)
    field("Kills", &kills)
  }

  /// Brings every number into a range in which JSON can show it.
  public mutating func finishReading() throws(WireError) { self = Self(at: at.bounded, columns: columns) }

  /// The one rule by which samples become minutes, minutes become longer steps, and instances and nodes are joined.
  public mutating func add(_ other: Self) {
    let share = other.seconds == 0 ? 0 : Double(other.seconds) / (Double(seconds) + Double(other.seconds))
    cpu += (other.cpu - cpu) * share
    memory += (other.memory - memory) * share
    if other.seconds > 0, seconds == 0 || other.cpuPeak > cpuPeak {
      (cpuPeak, cpuPeakAt, cpuReserved, cpuLimit) = (other.cpuPeak, other.cpuPeakAt, other.cpuReserved, other.cpuLimit)
    }
    if other.memoryPeak > memoryPeak || memoryPeakAt == 0 {
      (memoryPeak, memoryPeakAt) = (other.memoryPeak, other.memoryPeakAt)
      (memoryReserved, memoryLimit) = (other.memoryReserved, other.memoryLimit)
    }
    disk = max(disk, other.disk)
    diskLimit = max(diskLimit, other.diskLimit)
    seconds = (seconds &+ other.seconds).bounded
    restarts = (restarts &+ other.restarts).bounded
    kills = (kills &+ other.kills).bounded
  }

  /// The stored form, without `at`. Cores are in millionths. New columns go at the end.
  public var columns: [Int64] {
    func whole(_ value: Double) -> Int64 { value > 0 ? Int64(min(value, 1e15).rounded()) : 0 }
    return [
      seconds, whole(cpu * 1e6), whole(cpuPeak * 1e6), whole(cpuReserved * 1e6), whole(cpuLimit * 1e6), whole(memory),
      memoryPeak, memoryReserved, memoryLimit, disk, diskLimit, restarts, kills, cpuPeakAt, memoryPeakAt,
    ]
  }

  /// Reads `columns`; those that are missing are zero.
  public init(at: Int64, columns: [Int64]) {
    func column(_ place: Int) -> Int64 { place < columns.count ? columns[place].bounded : 0 }
    func cores(_ place: Int) -> Double { Double(column(place)) / 1e6 }
    (self.at, seconds, cpu, cpuPeak, cpuReserved, cpuLimit) = (at, column(0), cores(1), cores(2), cores(3), cores(4))
    (memory, memoryPeak, memoryReserved, memoryLimit) = (Double(column(5)), column(6), column(7), column(8))
    (disk, diskLimit, restarts, kills) = (column(9), column(10), column(11), column(12))
    (cpuPeakAt, memoryPeakAt) = (column(13), column(14))
  }
}

/// The requests for a job that the ingress has answered in one step of time.
public struct TrafficPoint: Record, Hashable, Sendable {
  /// The start of the step, in Unix milliseconds.
  public var at: Int64 = 0
  /// How many minutes of the step were counted.
  public var minutes: Int64 = 0
  public var requests: Int64 = 0, errors: Int64 = 0
  /// The most in one minute.
  public var requestsPeak: Int64 = 0, errorsPeak: Int64 = 0
  /// Milliseconds: the mean, and the highest 95th percentile of a minute. Both are 0 if no request was timed.
  public var latency: Int64 = 0, latencyPeak: Int64 = 0
  /// Whether some requests may not have been counted, as when a proxy gave no counts or the issuer has moved.
  public var isPartial = false

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("At", &at)
    field("Minutes", &minutes)
    field("Requests", &requests)
    field("RequestsPeak", &requestsPeak)
    field("Errors", &errors)
    field("ErrorsPeak", &errorsPeak)
    field("Latency", &latency)
    field("LatencyPeak", &latencyPeak)
    field("IsPartial", &isPartial)
  }
}

extension Int64 {
  /// Within what a JavaScript number holds exactly, and what can be added without overflow.
  fileprivate var bounded: Int64 { Swift.min(Swift.max(0, self), 1 << 53) }
}
