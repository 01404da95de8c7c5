import Base
import Client
import Glibc
import Reactor
import Workload

/// The name of one of a task's numbered log files, `<task>.<stream>.<number>`.
struct LogFile: Hashable, Comparable {
  let task: String, stream: String
  let number: Int

  var name: String { "\(task).\(stream).\(number)" }

  /// Nil for any other name. The name of a task may have dots.
  init?(name: String) {
    let parts = name.fields(separatedBy: ".")
    guard parts.count > 2, let number = UInt32(parts[parts.count - 1]), "\(number)" == parts[parts.count - 1],
      ["stdout", "stderr"].contains(parts[parts.count - 2])
    else { return nil }
    task = parts.dropLast(2).joined(separator: ".")
    stream = String(parts[parts.count - 2])
    self.number = Int(number)
  }

  static func < (a: Self, b: Self) -> Bool { (a.task, a.stream, a.number) < (b.task, b.stream, b.number) }
}

/// The open `alloc/logs` of an allocation. Its tasks can put anything there, so no link is followed.
struct LogDirectory {
  /// An open log file. Times are microseconds since 1970.
  struct Opened {
    let log: OpenedFile
    let timesFile: OpenedFile?
    let size: Int64

    var times: Int32 { timesFile?.descriptor ?? -1 }
    var hasAllTimes: Bool { withExtendedLifetime(self) { LogScanner.areComplete(times: times) } }
    var modified: Int64 { (Int64(UInt32(clamping: log.status?.st_mtim.tv_sec ?? 0)) + 1) * 1_000_000 }

    /// Nil if the file has no times.
    func time(at offset: Int64) -> Int64? {
      let time = withExtendedLifetime(self) { LogScanner.time(at: offset, times: times) }
      return time > 0 ? time : nil
    }

    /// No output in the file is later than this.
    var lastTime: Int64 { (hasAllTimes ? time(at: size) : nil) ?? modified }
  }

  let logs: OpenedFile
  let times: OpenedFile?

  /// More files of one allocation are neither searched nor kept. Those with the lowest numbers are left out.
  static let filesMax = 1000

  /// `root` holds a directory for each allocation.
  init?(of id: AllocationID, in root: String) {
    guard let logs = try? AllocationTree(root, id).find("alloc/logs", for: "open", links: .refused),
      logs.kind == S_IFDIR
    else { return nil }
    self.logs = logs
    times = OpenedFile(".times", in: logs.descriptor).flatMap { $0.kind == S_IFDIR ? $0 : nil }
  }

  var files: [LogFile] {
    let names = logs.withDescriptorPath { FileTree.names(in: $0, maximum: FileTree.listedMax) }
    let all = names.compactMap(LogFile.init)
    guard all.count > Self.filesMax else { return all.sorted() }
    // Each stream keeps its newest files, however many the others have.
    let newest = Dictionary(all.map { ([$0.task, $0.stream], $0.number) }, uniquingKeysWith: max)
    let ranked = all.map { (age: newest[[$0.task, $0.stream], default: 0] - $0.number, file: $0) }
    return ranked.sorted { ($0.age, $0.file) < ($1.age, $1.file) }.prefix(Self.filesMax).map(\.file).sorted()
  }

  /// Nil if it is gone, or is not a plain file.
  func open(_ file: LogFile) -> Opened? {
    guard let log = Self.plainFile(file.name, in: logs)?.readable() else { return nil }
    return Opened(log: log, timesFile: times.flatMap { Self.plainFile(file.name, in: $0)?.readable() }, size: log.size)
  }

  /// A second name could be that of a file of the host.
  static func plainFile(_ name: String, in directory: OpenedFile) -> OpenedFile? {
    guard let file = withExtendedLifetime(directory, { OpenedFile(name, in: directory.descriptor) }),
      let status = file.status, status.st_mode & S_IFMT == S_IFREG, status.st_nlink == 1
    else { return nil }
    return file
  }
}

extension WallTime {
  var microseconds: Int64 { unixNanoseconds / 1000 }
}
