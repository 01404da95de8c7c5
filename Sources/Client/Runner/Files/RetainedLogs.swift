import Client
import Glibc
import Reactor
import Workload

/// The last output of failed tasks whose directories were removed, laid out like those directories.
struct RetainedLogs {
  let directory: String
  private let allocations: String

  static let bytesMax: Int64 = 64 << 10
  static let allocationsMax = 200

  init(_ settings: RunnerSettings) {
    directory = settings.records + "/failed"
    allocations = settings.allocations
  }

  /// Saves the end of the task's logs, and deletes the oldest saved allocations beyond `allocationsMax`. Write errors
  /// are ignored, so that a full disk cannot hold up garbage collection. Blocks.
  func keep(_ id: TaskID) {
    guard AllocationPath(task: id.task) != nil else { return }
    let root = "\(directory)/\(id.allocation)"
    for path in [directory, root, root + "/alloc", root + "/alloc/logs"] { unsafe mkdir(path, 0o700) }
    for stream in ["stdout", "stderr"] {
      var request = FileRequest(
        id.allocation, .log(task: id.task, stream: stream), offset: Self.bytesMax, isFromEnd: true)
      request.limit = Self.bytesMax
      var reader = FileReader(request, in: allocations)
      var bytes: [UInt8] = []
      while case .content(let chunk) = reader.next() { bytes += chunk }
      // These copies are a courtesy, and must not keep an allocation from being removed.
      _ = FileBytes.truncateAndWrite("\(root)/alloc/logs/\(id.task).\(stream).0", with: bytes)
    }
    let all = FileTree.names(in: directory).map { "\(directory)/\($0)" }.map {
      (FileTree.status($0)?.st_mtim.tv_sec ?? 0, $0)
    }
    for (_, path) in all.sorted(by: <).dropLast(Self.allocationsMax) { HostSystem.removeTree(path) }
  }
}
