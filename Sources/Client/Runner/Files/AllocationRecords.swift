import Base
import Client
import Glibc
import Reactor
import Wire
import Workload

/// Allocation state saved for the next run of the agent, in one small file per allocation.
///
/// A file has the record, zeros, and then `magic`, the record's length and its CRC-32. The zeros reserve space for when
/// the disk is full and the file must be overwritten in place.
///
/// A file that cannot be updated is emptied, which needs no space. Its stale record might lack a task's exit. Without
/// the record, the next agent asks the servers before it starts the task.
///
/// The loop does not wait for the disk: files are fsynced on another thread, within a second or on request.
public final class AllocationRecords {
  /// Receives a warning when an allocation cannot be saved.
  var warn: (String) -> Void = { _ in }
  private let directory: String
  private let loop: Loop
  /// The records whose write has failed. They are retried every second.
  private var unwritten: [AllocationID: (record: [UInt8], failure: TaskFailure)] = [:]
  private var awaitingFsync: Set<AllocationID> = []
  private var timer: DelayedCall?
  private var isFsyncRunning = false
  /// The callbacks that wait for the next fsync.
  private var waiting: [() -> Void] = []

  /// The last byte numbers the format of all files that a client keeps about its tasks.
  private static let magic = Array("nomadd:2".utf8)
  private static let trailerBytes = 16
  private static let spareBytes = 16 << 10

  init(_ directory: String, on loop: Loop) {
    self.directory = directory
    self.loop = loop
  }

  /// Throws if a record has another format, since the state files of its tasks would be misread too.
  func requireCurrentFormat() throws(TaskFailure) {
    for name in FileTree.names(in: directory) where AllocationID(name) != nil {
      guard let file = OpenedFile(onHost: "\(directory)/\(name)")?.readable() else { continue }
      let mark = file.read(at: max(0, file.size - Int64(Self.trailerBytes)), Self.magic.count)
      guard mark.starts(with: Self.magic.dropLast()), mark != Self.magic else { continue }
      throw TaskFailure(
        .setup,
        "\(directory) was written by a build of nomadd whose format this one does not read; "
          + "drain the node with that build, and then delete the directory")
    }
  }

  /// The records that can be read, sorted by ID.
  public static func load(from directory: String) -> [[UInt8]] {
    FileTree.names(in: directory).compactMap { name in
      AllocationID(name) == nil ? nil : FileBytes.readAll("\(directory)/\(name)", maximum: 1 << 30).flatMap(unwrap)
    }
  }

  /// The allocations that have a file in one of these directories, readable or not.
  public static func traces(in directories: [String]) -> Set<AllocationID> {
    let names = directories.flatMap { FileTree.names(in: $0) }
    // The ID is the first or second dot-separated part of a name, as in `ID.task.0` and `network.ID`.
    return Set(names.compactMap { $0.fields(separatedBy: ".").prefix(2).compactMap { AllocationID($0) }.first })
  }

  /// Saves the allocation's record, or removes it if `record` is nil.
  public func store(_ id: AllocationID, _ record: [UInt8]?) {
    let hadFailed = unwritten.removeValue(forKey: id) != nil
    guard let record else {
      for suffix in ["", FileBytes.draftSuffix] { unsafe unlink("\(directory)/\(id)\(suffix)") }
      return
    }
    do throws(TaskFailure) {
      try write(record, to: "\(directory)/\(id)")
    } catch {
      unsafe truncate("\(directory)/\(id)", 0)
      unwritten[id] = (record, error)
      if !hadFailed { warn("cannot save allocation \(id), and will keep trying: \(error.text)") }
    }
    awaitingFsync.insert(id)
    guard timer == nil else { return }
    timer = DelayedCall(on: loop, after: .seconds(1)) { [weak self] in self?.retryAndFlush() }
  }

  /// Retries a failed write, and returns the error if the record is still stale. With a stale record, the next agent
  /// would start the tasks a second time.
  func failure(of id: AllocationID) -> TaskFailure? {
    if let record = unwritten[id]?.record { store(id, record) }
    return unwritten[id]?.failure
  }

  func close() {
    for (id, entry) in unwritten { store(id, entry.record) }
    timer?.cancel()
    timer = nil
    unwritten = [:]
    awaitingFsync = []
    waiting = []
  }

  /// Calls `completion` when every record stored so far is on disk. Concurrent requests share one round of fsyncs.
  func synchronise(_ completion: @escaping () -> Void) {
    waiting.append(completion)
    flush()
  }

  private func retryAndFlush() {
    timer = nil
    for (id, entry) in unwritten { store(id, entry.record) }
    flush()
  }

  private func flush() {
    guard !isFsyncRunning, !awaitingFsync.isEmpty || !waiting.isEmpty else { return }
    let paths = awaitingFsync.map { "\(directory)/\($0)" } + [directory]
    let completions = waiting
    isFsyncRunning = true
    awaitingFsync = []
    waiting = []
    loop.submitWork(in: .disk) {
      for path in paths {
        let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { continue }
        fsync(descriptor)
        Glibc.close(descriptor)
      }
    } completion: { [weak self] _ in
      guard let self else { return }
      isFsyncRunning = false
      for completion in completions { completion() }
      if timer == nil || !waiting.isEmpty { flush() }
    }
  }

  private func write(_ record: [UInt8], to path: String) throws(TaskFailure) {
    let bytes = Self.wrap(record, size: record.count + Self.spareBytes)
    if FileBytes.replaceAtomically(path, with: bytes) { return }
    if errno == ENOENT, unsafe mkdir(directory, 0o700) == 0, FileBytes.replaceAtomically(path, with: bytes) { return }
    let failure = TaskDirectory.failure("write \(path)")
    guard let size = FileTree.status(path)?.st_size, size >= record.count + Self.trailerBytes,
      FileBytes.overwriteInPlace(path, with: Self.wrap(record, size: Int(size)))
    else { throw failure }
  }

  private static func wrap(_ record: [UInt8], size: Int) -> [UInt8] {
    var bytes = record + [UInt8](repeating: 0, count: size - record.count - trailerBytes) + magic
    bytes.append(bigEndian: UInt32(clamping: record.count))
    bytes.append(bigEndian: CRC32.checksum(record.bytes))
    return bytes
  }

  /// Nil if the record is corrupt. A file that was cut short has no trailer, and is left to the decoder.
  private static func unwrap(_ bytes: [UInt8]) -> [UInt8]? {
    if bytes.isEmpty { return nil }
    guard bytes.count >= trailerBytes, bytes.suffix(trailerBytes).starts(with: magic) else { return bytes }
    let record = Array(bytes.prefix(Int(bytes.bytes.uint32(at: bytes.count - 8))))
    return CRC32.checksum(record.bytes) == bytes.bytes.uint32(at: bytes.count - 4) ? record : nil
  }
}
