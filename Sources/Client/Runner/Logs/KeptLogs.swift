import Base
import Client
import Glibc
import History
import Reactor
import Wire
import Workload

/// The logs of allocations whose directories have been removed. They lie beside those directories, so that they can be
/// moved and need not be copied, and no task can reach them. The functions block.
///
///     kept-logs/<allocation>/alloc/logs    as in the allocation's directory
///     kept-logs/<allocation>/source        an `Entry`
///     kept-logs/deleted                    for each job, up to when output has been deleted
struct KeptLogs: Sendable {
  struct Entry: Record, Sendable {
    var allocation = LoggedAllocation()
    var keptAt = WallTime(unixNanoseconds: 0)
    /// All of its output, including what was rotated away, lies between these microseconds since 1970.
    var first = Int64.max, last: Int64 = 0
    /// The space that it takes on the disk; not stored.
    var bytes = 0

    mutating func declare(_ field: inout Fields) {
      field("Allocation", &allocation)
      field("First", &first)
      field("KeptAt", &keptAt)
      field("Last", &last)
    }
  }

  private struct Deletions: Record {
    struct Row: Record {
      var job = JobKey()
      var until: Int64 = 0

      mutating func declare(_ field: inout Fields) {
        field("Job", &job)
        field("Until", &until)
      }
    }

    var rows: [Row] = []

    mutating func declare(_ field: inout Fields) { field("Jobs", &rows) }
  }

  let directory: String
  private(set) var entries: [AllocationID: Entry] = [:]
  /// By `LoggedAllocation.family`: the time of the latest output that has been deleted, in microseconds since 1970.
  private(set) var deletedUntil: [JobKey: Int64] = [:]
  private let allocations: String

  private static let deletionsMax = 2000

  init(allocations: String) {
    self.allocations = allocations
    directory = Self.directory(in: allocations)
  }

  static func directory(in allocations: String) -> String { allocations + "/kept-logs" }

  var bytes: Int { entries.values.reduce(0) { $0 + $1.bytes } }

  /// Reads what an earlier run of the agent has kept. Returns a warning if some of it is damaged.
  mutating func load() -> String? {
    var damaged: [String] = []
    for id in FileTree.names(in: directory).compactMap({ AllocationID($0) }) {
      guard let bytes = FileBytes.readAll("\(directory)/\(id)/source"), var entry = try? Entry(decoding: bytes.bytes),
        entry.allocation.id == id
      else {
        // Without its namespace, nobody may read it.
        HostSystem.removeTree("\(directory)/\(id)")
        damaged.append("\(id)")
        continue
      }
      entry.bytes = measure(id)
      entries[id] = entry
    }
    if let bytes = FileBytes.readAll(directory + "/deleted") {
      let rows = (try? Deletions(decoding: bytes.bytes))?.rows
      for row in rows ?? [] { deletedUntil[row.job] = row.until }
      if rows == nil, unsafe unlink(directory + "/deleted") == 0 { damaged.append("deleted") }
    }
    return damaged.first.map { "removed \(damaged.count) damaged entries of \(directory), such as \($0)" }
  }

  // MARK: Keeping

  /// Moves the allocation's logs here. Returns a warning if that fails, as on a full disk; they then count as deleted.
  mutating func keep(_ allocation: LoggedAllocation, at now: WallTime) -> String? {
    guard let source = LogDirectory(of: allocation.id, in: allocations) else { return nil }
    var entry = entries[allocation.id] ?? Entry()
    entry.allocation = allocation
    entry.keptAt = now
    let files = source.files.filter { file in
      guard let opened = source.open(file), opened.size > 0 || file.number > 0 else { return false }
      let start = (file.number == 0 ? opened.time(at: 0) : nil) ?? allocation.createTime.microseconds
      entry.first = min(entry.first, start, opened.time(at: 0) ?? .max)
      entry.last = max(entry.last, start, opened.lastTime)
      return true
    }
    guard !files.isEmpty else { return nil }
    let root = "\(directory)/\(allocation.id)"
    let logs = root + "/alloc/logs"
    for path in [directory, root, root + "/alloc", logs, logs + "/.times"] { unsafe mkdir(path, 0o700) }
    var failure: String?
    if FileBytes.replaceAtomically(root + "/source", with: entry.packed) {
      for file in files {
        if !Self.move(file.name, from: source.logs, to: logs) { failure = TaskDirectory.reason }
        // A search says which lines have no times.
        if let times = source.times { _ = Self.move(file.name, from: times, to: logs + "/.times") }
      }
      entry.bytes = measure(allocation.id)
      entries[allocation.id] = entry
    } else {
      failure = TaskDirectory.reason
      remove(allocation.id)
    }
    guard let failure else { return nil }
    recordDeletion(of: entry, until: entry.last)
    storeDeletions()
    return "cannot keep the logs of allocation \(allocation.id): \(failure)"
  }

  /// The file is checked where no task can replace it any more.
  private static func move(_ name: String, from source: OpenedFile, to target: String) -> Bool {
    let path = "\(target)/\(name)"
    guard withExtendedLifetime(source, { unsafe renameat(source.descriptor, name, AT_FDCWD, path) }) == 0 else {
      return false
    }
    if let status = FileTree.status(path), status.st_mode & S_IFMT != S_IFREG || status.st_nlink != 1 {
      HostSystem.removeTree(path)
    }
    return true
  }

  private func measure(_ id: AllocationID) -> Int {
    FileTree.occupiedBytes(BytePath("\(directory)/\(id)"), without: []) + 4096
  }

  // MARK: Deleting

  /// What the logs may take of a disk, given that they take `bytes` now. They leave 15 % or 10 GiB free, and so are
  /// gone before the disk counts as tight. A little always stays, because a full disk is when tasks crash.
  static func allowance(bytes: Int, free: Int, capacity: Int, lacksInodes: Bool) -> Int {
    let least = min(capacity / 1000, 16 << 20)
    return lacksInodes ? least : max(least, bytes + free - min(capacity / 100 * 15, 10 << 30))
  }

  /// The `allowance` on the disk as it is now.
  var allowance: Int {
    var disk = statvfs()
    guard unsafe statvfs(directory, &disk) == 0, disk.f_blocks > 0 else { return .max }
    let size = { (blocks: UInt) in Int(min(UInt128(blocks) * UInt128(disk.f_frsize), 1 << 60)) }
    return Self.allowance(
      bytes: bytes, free: size(disk.f_bavail), capacity: size(disk.f_blocks),
      lacksInodes: disk.f_favail < disk.f_files / 10)
  }

  /// Deletes what was kept before `oldest`, and then the oldest files of the largest job until `bytesMax` holds.
  mutating func trim(to bytesMax: Int, oldest: WallTime) {
    let before = deletedUntil
    defer { if deletedUntil != before { storeDeletions() } }
    for (id, entry) in entries where entry.keptAt < oldest {
      recordDeletion(of: entry, until: entry.last)
      remove(id)
    }
    var excess = bytes - bytesMax
    guard excess > 0 else { return }
    // The newest come first, so that the oldest are cheap to take off.
    let sorted = entries.values.sorted { ($0.last, $0.allocation.id) > ($1.last, $1.allocation.id) }
    var jobs = Dictionary(grouping: sorted, by: \.allocation.family).mapValues { list in
      (bytes: list.reduce(0) { $0 + $1.bytes }, ids: list.map(\.allocation.id))
    }
    while excess > 0, let job = jobs.max(by: { ($0.value.bytes, $0.key) < ($1.value.bytes, $1.key) })?.key,
      let id = jobs[job]?.ids.last, let entry = entries[id]
    {
      deleteOldestFile(of: entry)
      let freed = entry.bytes - (entries[id]?.bytes ?? 0)
      excess -= freed
      jobs[job]?.bytes -= freed
      if entries[id] == nil { jobs[job]?.ids.removeLast() }
      if jobs[job]?.ids.isEmpty == true { jobs[job] = nil }
    }
  }

  /// Deletes the whole entry with its last file, or if a file cannot be deleted.
  private mutating func deleteOldestFile(of entry: Entry) {
    let id = entry.allocation.id
    let logs = LogDirectory(of: id, in: directory)
    let files = (logs?.files ?? []).map { (last: logs?.open($0)?.lastTime ?? 0, file: $0) }
    let path = "\(directory)/\(id)/alloc/logs"
    guard files.count > 1, let oldest = files.min(by: { ($0.last, $0.file) < ($1.last, $1.file) }),
      unsafe unlink("\(path)/\(oldest.file.name)") == 0
    else {
      recordDeletion(of: entry, until: entry.last)
      return remove(id)
    }
    unsafe unlink("\(path)/.times/\(oldest.file.name)")
    recordDeletion(of: entry, until: oldest.last)
    let bytes = measure(id)
    entries[id]?.bytes = bytes
  }

  private mutating func remove(_ id: AllocationID) {
    HostSystem.removeTree("\(directory)/\(id)")
    entries[id] = nil
  }

  private mutating func recordDeletion(of entry: Entry, until time: Int64) {
    let job = entry.allocation.family
    deletedUntil[job] = max(deletedUntil[job, default: 0], min(time, entry.keptAt.microseconds))
  }

  /// If the disk is too full for that, the deletions are still known until the agent stops.
  private mutating func storeDeletions() {
    let latest = deletedUntil.sorted { ($0.value, $0.key) > ($1.value, $1.key) }.prefix(Self.deletionsMax)
    deletedUntil = Dictionary(uniqueKeysWithValues: latest.map { ($0.key, $0.value) })
    let rows = latest.map { Deletions.Row(job: $0.key, until: $0.value) }
    _ = FileBytes.replaceAtomically(directory + "/deleted", with: Deletions(rows: rows).packed)
  }
}
