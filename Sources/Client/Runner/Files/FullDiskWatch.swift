import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Finds who takes the space on the file systems of the allocations and of Docker. That is costly, so it happens only
/// while one is tight or fills fast, and only after its usage has changed.
public final class FullDiskWatch {
  /// The host volumes that tasks can write to.
  public var volumes: () -> [(name: String, path: String)] = { [] }
  /// The directory that has the former copies of volumes.
  public let volumesDirectory: String

  private typealias Place = (user: DiskSurvey.User, path: String)

  private let directory: String
  private let store: DockerStore
  private let engine: DockerEngine
  private let loop: Loop
  private let report: (TaskID, TaskReport) -> Void
  /// By device: the usage at the last check, and the last survey of one that is tight.
  private var samples: [UInt64: (used: Int, at: Instant)] = [:]
  private var surveys: [UInt64: (disk: DiskSurvey, at: Instant)] = [:]
  /// By device: the usage and the time when it last had enough room.
  private var roomyAt: [UInt64: (used: Int, at: WallTime)] = [:]
  private var lastDuration = Interval.zero
  private var isSurveying = false

  /// An engine on a full disk may hang, and the others must still be measured.
  private static let engineTimeout = Interval.seconds(3)

  init(_ settings: RunnerSettings, on loop: Loop, report: @escaping (TaskID, TaskReport) -> Void) {
    directory = settings.allocations
    volumesDirectory = settings.volumes
    store = DockerStore(settings)
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    self.loop = loop
    self.report = report
  }

  /// Reports `.diskSurveyed` later, if a survey is due. Call it every few seconds.
  func check() {
    let now = loop.now
    for case let path? in [directory, volumesDirectory, store.directory, store.layers] {
      guard var disk = Self.usage(of: path), case let before = samples[disk.device], before?.at != now else { continue }
      samples[disk.device] = (disk.used, now)
      let perSecond = before.map { (disk.used - $0.used) / max(1, Int((now - $0.at).seconds)) } ?? 0
      let free = disk.capacity - disk.used
      let isTight = free <= disk.capacity / 10 + 1
      let last = surveys[disk.device]
      if disk.device == Self.device(of: volumesDirectory) { keepReserve(on: disk, in: path) }
      if !isTight { roomyAt[disk.device] = (disk.used, loop.wall) }
      guard isTight || free < perSecond * 60 else {
        // A writer may pause between its bursts.
        if let last, now - last.at > .minutes(1) { surveys[disk.device] = nil }
        continue
      }
      disk.isFirst = last == nil
      disk.isCritical = free <= min(disk.capacity / 50 + 1, 1024) || (isTight && free < perSecond * 10)
      if let last, !disk.isCritical || last.disk.isCritical {
        guard abs(disk.used - last.disk.used) > min(disk.capacity / 200, 256),
          now - last.at >= lastDuration * (disk.isCritical ? 2 : 10)
        else { continue }
      }
      if !isSurveying { survey(disk, at: path) }
    }
  }

  /// The reserve is given up only after a survey, which stops the writer that would take it too.
  private func keepReserve(on disk: DiskSurvey, in folder: String) {
    let reserve: DiskReserve = DiskReserve(in: folder)
    let size: Int = DiskReserve.megabytes(onDiskOf: disk.capacity)
    let free: Int = disk.capacity - disk.used
    let isSurveyed: Bool = surveys[disk.device].map { $0.disk.isCritical && loop.now - $0.at >= .seconds(2) } == true
    if volumes().isEmpty || (isSurveyed && free <= size) {
      reserve.release()
    } else if free > disk.capacity / 10 + 2 * size, size > 0, !reserve.exists {
      loop.submitWork(in: .disk, { reserve.make(megabytes: size) }, completion: {})
    }
  }

  private func survey(_ given: DiskSurvey, at path: String) {
    let start = loop.now
    isSurveying = true
    askEngine { [self] containers, stored in
      let places: [Place] = containers + volumes().map { (.volume($0.name), $0.path) }
      let roomy: (used: Int, at: WallTime)? = given.isCritical && given.isFirst ? roomyAt[given.device] : nil
      loop.submitWork(in: .outside) { [directory, volumesDirectory, store] () -> DiskSurvey in
        var disk = given
        if let roomy {
          disk.jump = given.used - roomy.used
          for case (.volume(let name), let path) in places where Self.device(of: path) == disk.device {
            disk.newFiles[name] = Self.megabytes(madeIn: path, since: roomy.at)
          }
        }
        let copies = FormerCopies(in: volumesDirectory).all.map {
          Place(.formerCopies, "\(volumesDirectory)/\($0.name)")
        }
        disk.users = Self.measure(places + copies + Self.places(in: directory), on: disk.device)
        if Self.device(of: store.layers ?? store.directory ?? containers.first?.path ?? "") == disk.device {
          disk.users.merge(stored) { $1 }
        }
        disk.used = Self.usage(of: path)?.used ?? 0
        // Space may have been freed meanwhile.
        if disk.used < given.used - disk.capacity / 100 { disk.isCritical = false }
        return disk
      } completion: { [self] disk in
        isSurveying = false
        lastDuration = loop.now - start
        surveys[disk.device] = (given, loop.now)
        // The outcome concerns no task, but needs some `TaskID`.
        guard let id = AllocationID("00000000-0000-0000-0000-000000000000") else { return }
        report(TaskID(allocation: id, task: ""), .hook(.diskSurveyed(disk)))
      }
    }
  }

  /// Finds the directories of the tasks' containers, and the MiB of each image and of the build cache. An engine that
  /// fails has none.
  private func askEngine(then next: @escaping ([Place], [DiskSurvey.User: Int]) -> Void) {
    guard !engine.socket.isEmpty else { return next([], [:]) }
    var places: [Place] = []
    var stored: [DiskSurvey.User: Int] = [:]
    var pendingCount = 0
    func ask(_ path: String, _ read: @escaping (JSONValue) -> Void) {
      pendingCount += 1
      engine.sendRequest("GET", path, within: Self.engineTimeout) { result in
        if let json = result.json { read(json) }
        pendingCount -= 1
        if pendingCount == 0 { next(places, stored) }
      }
    }
    ask("/containers/json") { [store] list in
      for container in list.array ?? [] {
        guard let owner = AllocationID(container["Labels"]?[ContainerRequest.label]?.string ?? ""),
          let id = container["Id"]?.string
        else { continue }
        if let logs = store.directory { places.append((.logs(owner), "\(logs)/\(id)")) }
        ask("/containers/\(id)/json") { description in
          let own = (description["Mounts"]?.array ?? []).filter {
            ImageVolume.owner(of: $0["Name"]?.string ?? "") != nil
          }
          for path in own.compactMap({ $0["Source"]?.string }) { places.append((.containers(owner), path)) }
          if let process = description["State"]?["Pid"]?.integer, let path = DockerStore.writableLayer(of: process) {
            places.append((.containers(owner), path))
          }
        }
      }
      ask("/images/json") { list in
        for image in list.array ?? [] {
          let name = image["RepoTags"]?.array?.first?.string ?? String((image["Id"]?.string ?? "").prefix(19))
          stored[.image(name)] = Int(clamping: (image["Size"]?.integer ?? 0) >> 20)
        }
        ask("/system/df?type=build-cache&verbose=1") { usage in
          // API 1.52 has replaced the second.
          let records: [JSONValue] = (usage["BuildCacheUsage"]?["Items"] ?? usage["BuildCache"])?.array ?? []
          let imagesMB = stored.values.reduce(0, +)
          stored[.buildCache] = Self.megabytes(ofCache: records, besideImages: imagesMB)
        }
      }
    }
  }

  /// A shared record should be part of an image. But with the containerd store, Docker 28.5.2 also calls those of
  /// earlier stages shared, so what exceeds all images counts too.
  private static func megabytes(ofCache records: [JSONValue], besideImages imagesMB: Int) -> Int {
    func size(isShared: Bool) -> Int {
      let sizes = records.filter { ($0["Shared"]?.bool == true) == isShared }.map { $0["Size"]?.integer ?? 0 }
      return Int(clamping: sizes.reduce(0, &+) >> 20)
    }
    return size(isShared: false) + max(0, size(isShared: true) - imagesMB)
  }

  /// The size of the files that are younger than this. A database changes its large files all the time, so the time of
  /// a change would blame it.
  private static func megabytes(madeIn path: String, since time: WallTime) -> Int {
    let words: [String] = ["find", path, "-xdev", "-type", "f", "-size", "+1M", "-newerct", "@\(time.unixSeconds - 1)"]
    let call: ProgramCall = ProgramCall(words + ["-exec", "stat", "--format=%W %b", "{}", "+"], within: .seconds(20))
    let files: [[Int64]] = String(decoding: call.output, as: UTF8.self).split(separator: "\n").map {
      $0.split(separator: " ").compactMap { Int64($0) }
    }
    // A file system that does not know when a file was made says 0.
    let made: [[Int64]] = files.filter { $0.count == 2 && ($0[0] == 0 || $0[0] >= time.unixSeconds - 1) }
    return Int(made.reduce(0) { $0 + $1[1] >> 11 })
  }

  /// The path whose disk is the fullest. Blocks.
  static func fullest(of paths: [String]) -> String? {
    func share(_ path: String) -> Double { usage(of: path).map { Double($0.used) / Double(max(1, $0.capacity)) } ?? 0 }
    return paths.max { share($0) < share($1) }
  }

  private static func device(of path: String) -> UInt64? {
    path.isEmpty ? nil : FileTree.status(path + "/").map { UInt64($0.st_dev) }
  }

  private static func usage(of path: String) -> DiskSurvey? {
    var usage = statvfs()
    guard unsafe statvfs(path, &usage) == 0, usage.f_blocks > usage.f_bfree, let device = device(of: path) else {
      return nil
    }
    let megabytes = { (blocks: UInt) in Int(Int32(clamping: (UInt128(blocks) * UInt128(usage.f_frsize)) >> 20)) }
    let used = megabytes(usage.f_blocks - usage.f_bfree)
    return DiskSurvey(device: device, capacity: used + megabytes(usage.f_bavail), used: used)
  }

  private static func places(in directory: String) -> [Place] {
    let own = FileTree.names(in: directory).compactMap { AllocationID($0) }.flatMap { id -> [Place] in
      // A link in the place of the logs must not make another directory count.
      let logs = "\(directory)/\(id)/alloc/logs"
      return [(.directory(id), "\(directory)/\(id)")] + (FileTree.isDirectory(logs) ? [(.logs(id), logs)] : [])
    }
    return own + [(.keptLogs, KeptLogs.directory(in: directory))]
  }

  private static func measure(_ places: [Place], on device: UInt64) -> [DiskSurvey.User: Int] {
    // Without the table of mounts, a volume could be taken for an allocation's own data.
    guard let mounts = MountPoint.all else { return [:] }
    let boundaries = mounts.map(\.path) + places.map(\.path)
    var seen = Set<String>()
    var users: [DiskSurvey.User: Int] = [:]
    for (user, path) in places where seen.insert(path).inserted && self.device(of: path) == device {
      let prefix = path + "/"
      let inner = boundaries.filter { $0.utf8.starts(with: prefix.utf8) }.map { BytePath($0) }
      users[user, default: 0] += FileTree.occupiedBytes(BytePath(path), without: inner) >> 20
    }
    return users
  }
}
