import Base
import Diagnostics
import Glibc
import History
import Metrics
import Reactor
import Runner
import Wire

/// The host's resource usage, in the fields of Nomad's `HostStats`. It is read from `/proc` on request, and every few
/// seconds for the usage history.
struct HostStatistics {
  /// Minimum interval between CPU samples; earlier requests get the previous sample.
  private static let sampleIntervalMin = Interval.seconds(1)

  private struct Ticks {
    var user: UInt64 = 0
    var system: UInt64 = 0
    var idle: UInt64 = 0
    var total: UInt64 { user &+ system &+ idle }
  }

  private struct CPUUsage: Record {
    var name = ""
    var user = 0.0
    var system = 0.0
    var idle = 100.0
    var megahertz: Double { (user + system) * Double(HostDescription.megahertz) / 100 }

    mutating func declare(_ field: inout Fields) {
      field("CPU", &name)
      field("Idle", &idle)
      field("System", &system)
      field("User", &user)
      field.derived("TotalPercent", user + system)
      field.derived("TotalTicks", megahertz)
    }
  }

  struct Disk: Record {
    var device = ""
    var mountPoint = ""
    var size: UInt64 = 0
    var used: UInt64 = 0
    var available: UInt64 = 0
    var inodesUsedPercent = 0.0
    var isReadOnly = false
    var usedPercent: Double { used + available == 0 ? 0 : Double(used) * 100 / Double(used + available) }

    mutating func declare(_ field: inout Fields) {
      field("Available", &available)
      field("Device", &device)
      field("InodesUsedPercent", &inodesUsedPercent)
      field("Mountpoint", &mountPoint)
      field("Size", &size)
      field("Used", &used)
      field.derived("UsedPercent", usedPercent)
    }
  }

  private var ticks: [String: Ticks] = [:]
  private var cpuUsages: [CPUUsage] = []
  private var cpuSampledAt: Instant?
  /// When to call `sample` next.
  private(set) var nextSample = Instant.start
  /// All processors' ticks at the last `sample`. Requests for statistics have intervals of their own.
  private var sampledTicks: Ticks?
  /// Which of the host's resources are nearly exhausted.
  var pressure = Pressure()
  /// Prevents concurrent measurements of the host volumes, so that a hanging file system blocks one thread at most.
  var isMeasuringVolumes = false
  /// The attributes that list the former copies of volumes, and the kept images.
  var kept: [NodeAttribute] = []

  /// Measures the host, and updates `pressure`. `directory` is where the agent's data is stored, if anywhere. The
  /// result is nil the first time, which only begins the count of processor time, and if `/proc` cannot be read.
  mutating func sample(directory: String?, at now: Moment) -> UsagePoint? {
    nextSample = now.instant + UsageRecorder.interval
    refreshCPUUsages(at: now.instant)
    let memory = Self.memory()
    func bytes(_ name: String) -> UInt64 { memory.first { $0.0 == name }?.1 ?? 0 }
    let disk = directory.flatMap { Self.disk(device: "", mountPoint: $0) }
    recordUsage(disk)
    // Both values are 0 if `/proc/meminfo` cannot be read, as when the agent is out of descriptors.
    guard bytes("Available") > 0, bytes("Total") > 0 else { return nil }
    pressure.recordUsage(.memory, percent: 100 - Double(bytes("Available")) * 100 / Double(bytes("Total")))
    let present = ticks.values.reduce(Ticks()) {
      Ticks(user: $0.user &+ $1.user, system: $0.system &+ $1.system, idle: $0.idle &+ $1.idle)
    }
    defer { sampledTicks = present }
    guard let before = sampledTicks, present.total > before.total else { return nil }
    let idle = (Double(present.idle) - Double(before.idle)) / Double(present.total - before.total)
    let cores = Double(ticks.count)
    var point = UsagePoint(
      sampledAt: now.wall, cpu: cores * min(max(0, 1 - idle), 1), memory: Int64(clamping: bytes("Used")))
    point.seconds = Int64(UsageRecorder.interval.seconds)
    (point.cpuLimit, point.memoryLimit) = (cores, Int64(clamping: bytes("Total")))
    point.disk = Int64(clamping: disk?.used ?? 0)
    point.diskLimit = Int64(clamping: disk.map { $0.used &+ $0.available } ?? 0)
    return point
  }

  /// Records a measurement of the file system that holds the allocations.
  mutating func recordUsage(_ disk: Disk?) {
    pressure.recordUsage(.disk, percent: disk?.usedPercent ?? 0)
    pressure.recordUsage(.inodes, percent: disk?.inodesUsedPercent ?? 0)
    // A file system that has become read-only is reported as 100% used.
    pressure.recordUsage(.writes, percent: disk?.isReadOnly == true ? 100 : 0)
  }

  /// The combined usage of all processors.
  private var megahertz: Double { cpuUsages.reduce(0) { $0 + $1.megahertz } }

  /// Appends the reply of `ClientStats.Stats`. `directory` is where the agent's data is stored, if anywhere.
  mutating func pack(directory: String?, at now: Moment, into reply: inout [UInt8]) {
    refreshCPUUsages(at: now.instant)
    EncodedFields { outer in
      outer.group(ReplyField.hostStats.name) { field in
        field.derived("AllocDirStats", directory.flatMap { Self.disk(device: "", mountPoint: $0) })
        field.derived("CPU", cpuUsages, .neverNil)
        field.derived("CPUTicksConsumed", megahertz)
        field.derived("DeviceStats", Untyped())
        field.derived("DiskStats", Self.disks(), .neverNil)
        field.derived("Memory", Pairs(Self.memory()))
        field.derived("Timestamp", now.wall)
        field.derived("Uptime", Self.uptime)
      }
    }.pack(with: QueryMeta(), into: &reply)
  }

  mutating func report(_ labels: Metrics.Labels, into metrics: inout Metrics) {
    func add(_ group: String, _ name: String, _ values: KeyValuePairs<String, Double>) {
      for (key, value) in values { metrics.gauge("nomad.client.host.\(group).\(key)", value, labels + [(group, name)]) }
    }
    refreshCPUUsages(at: metrics.now)
    for usage in cpuUsages {
      let busy = usage.user + usage.system
      add("cpu", usage.name, ["idle": usage.idle, "system": usage.system, "user": usage.user])
      add("cpu", usage.name, ["total": busy, "total_percent": busy])
    }
    for disk in Self.disks() {
      add(
        "disk", disk.device,
        [
          "size": Double(disk.size), "used": Double(disk.used), "available": Double(disk.available),
          "used_percent": disk.usedPercent, "inodes_percent": disk.inodesUsedPercent,
        ])
    }
    for (name, bytes) in Self.memory() { metrics.gauge("nomad.client.host.memory." + name.lowercased(), bytes, labels) }
    metrics.gauge("nomad.client.uptime", Self.uptime, labels)
  }

  private static var uptime: UInt64 { UInt64(read("/proc/uptime").prefix(while: \.isNumber)) ?? 0 }

  // MARK: Processors

  private mutating func refreshCPUUsages(at now: Instant) {
    guard cpuSampledAt.map({ now - $0 >= Self.sampleIntervalMin }) ?? true else { return }
    cpuSampledAt = now
    cpuUsages = sampleCPUUsages()
  }

  /// The utilization of each processor since the previous call, or since boot.
  private mutating func sampleCPUUsages() -> [CPUUsage] {
    var result: [CPUUsage] = []
    for line in Self.read("/proc/stat").split(separator: "\n") {
      let fields = line.split(separator: " ")
      // Read the lines `cpu0`, `cpu1` and so on, and skip their sum, the line `cpu`.
      guard let name = fields.first, name.hasPrefix("cpu"), name.count > 3, fields.count > 4 else { continue }
      let numbers = fields.dropFirst().map { UInt64($0) ?? 0 }
      func sum(_ columns: [Int]) -> UInt64 { columns.reduce(0) { $0 &+ ($1 < numbers.count ? numbers[$1] : 0) } }
      // The columns are: user, nice, system, idle, iowait, irq, softirq, steal.
      let present = Ticks(user: sum([0, 1]), system: sum([2, 5, 6, 7]), idle: sum([3, 4]))
      let before = ticks.updateValue(present, forKey: String(name)) ?? Ticks()
      var usage = CPUUsage(name: String(name))
      let all = present.total > before.total ? Double(present.total - before.total) : 0
      if all > 0 {
        usage.user = present.user > before.user ? Double(present.user - before.user) * 100 / all : 0
        usage.system = present.system > before.system ? Double(present.system - before.system) * 100 / all : 0
        usage.idle = max(0, 100 - usage.user - usage.system)
      }
      result.append(usage)
    }
    return result
  }

  // MARK: Memory and disks

  private static func memory() -> [(String, UInt64)] {
    var bytes: [Substring: UInt64] = [:]
    for line in read("/proc/meminfo").split(separator: "\n") {
      let fields = line.split(whereSeparator: { $0 == " " || $0 == ":" })
      if fields.count > 1, let kibibytes = UInt64(fields[1]) { bytes[fields[0]] = kibibytes &* 1024 }
    }
    let total = bytes["MemTotal"] ?? HostSystem.memoryBytes
    let free = bytes["MemFree"] ?? 0
    let cached = (bytes["Buffers"] ?? 0) &+ (bytes["Cached"] ?? 0)
    return [
      ("Available", bytes["MemAvailable"] ?? free), ("Free", free), ("Total", total),
      ("Used", total > free &+ cached ? total - free - cached : 0),
    ]
  }

  /// The maximum number of devices whose file systems are reported.
  private static let disksMax = 64

  /// Mounted block devices, each once.
  private static func disks() -> [Disk] {
    var seen: Set<Substring> = []
    var result: [Disk] = []
    for line in read("/proc/self/mounts").split(separator: "\n") where result.count < disksMax {
      let fields = line.split(separator: " ")
      guard fields.count > 1, fields[0].hasPrefix("/dev/"), seen.insert(fields[0]).inserted else { continue }
      if let disk = disk(device: String(fields[0]), mountPoint: String(fields[1])) { result.append(disk) }
    }
    return result
  }

  static func disk(device: String, mountPoint: String) -> Disk? {
    var facts = statvfs()
    guard unsafe statvfs(mountPoint, &facts) == 0, facts.f_blocks > 0 else { return nil }
    let unit = UInt64(facts.f_frsize)
    let inodes = facts.f_files > 0 ? Double(facts.f_files - facts.f_ffree) * 100 / Double(facts.f_files) : 0
    return Disk(
      device: device, mountPoint: mountPoint, size: UInt64(facts.f_blocks) &* unit,
      used: UInt64(facts.f_blocks - facts.f_bfree) &* unit, available: UInt64(facts.f_bavail) &* unit,
      inodesUsedPercent: inodes, isReadOnly: UInt64(facts.f_flag) & UInt64(ST_RDONLY) != 0)
  }

  /// The contents of a kernel file; empty if it is missing.
  static func read(_ path: String) -> String {
    guard let file = unsafe fopen(path, "re") else { return "" }
    defer { unsafe fclose(file) }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 16_384)
    while bytes.count < 1 << 20 {
      let count = unsafe chunk.withUnsafeMutableBytes { unsafe fread($0.baseAddress, 1, $0.count, file) }
      if count == 0 { break }
      bytes += chunk[..<count]
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
