import Audit
import Base
import Descriptors
import Glibc
import Logging

/// Appends lines to the audit log, and rotates it. Every call blocks, so the agent uses a dedicated thread.
///
/// The files are opened for each batch, so they may be moved or deleted at any time. Only a line of priority `.change`
/// rotates the log. The other priorities have a quota in each file; lines beyond it go to the overflow file, which
/// rotates separately.
struct AuditFile: Sendable {
  let settings: AuditSettings
  /// The bytes that each priority has written to the current file since this agent started.
  private var usedBytes: [AuditPriority: Int] = [:]
  /// When this agent wrote its first change to the current file.
  private var firstChangeAt: WallTime?

  init(_ settings: AuditSettings) { self.settings = settings }

  private var sizeMax: Int { settings.rotateBytes > 0 ? settings.rotateBytes : AuditSettings.defaultRotateBytes }

  /// Returns the lines that must be tried again, and the error if there was one.
  mutating func write(_ batch: AuditBatch) -> (unwritten: [AuditBatch.Line], failure: String?) {
    var count = 0
    var skipped: [AuditBatch.Line] = []
    var failure: String?
    var overflow: AppendedFile?
    do throws(AppendedFile.Failure) {
      var file = try AppendedFile(settings.path, mode: settings.mode)
      if file.size == 0 { beginFile() }
      for line in batch.lines {
        if line.priority == .change, needsRotation(file, adding: line.bytes.count, at: batch.time) {
          // If rotation fails, keep writing: an oversized file is better than an unaudited change.
          do throws(AppendedFile.Failure) {
            file = try file.rotated(keeping: settings.rotateFiles)
            beginFile()
          } catch { failure = failure ?? error.text }
        }
        if fitsQuota(for: line, in: file) {
          try file.append(line.bytes)
          usedBytes[line.priority, default: 0] += line.bytes.count
          if line.priority == .change { firstChangeAt = min(firstChangeAt ?? batch.time, batch.time) }
        } else if skipped.isEmpty {
          // A failed overflow write must not hold up the `.change` lines behind it.
          do throws(AppendedFile.Failure) { try append(line, to: &overflow) } catch {
            failure = failure ?? error.text
            skipped.append(line)
          }
        } else {
          skipped.append(line)
        }
        count += 1
      }
      try file.synchronize()
    } catch {
      return (skipped + batch.lines[count...], error.text)
    }
    return (skipped, failure)
  }

  private mutating func beginFile() {
    usedBytes = [:]
    firstChangeAt = nil
  }

  private func needsRotation(_ file: AppendedFile, adding count: Int, at time: WallTime) -> Bool {
    guard file.size > 0 else { return false }
    if settings.rotateBytes > 0, file.size + count > settings.rotateBytes { return true }
    guard settings.rotateInterval > .zero, let firstChangeAt else { return false }
    return time.unixNanoseconds - firstChangeAt.unixNanoseconds >= settings.rotateInterval.nanoseconds
  }

  private func fitsQuota(for line: AuditBatch.Line, in file: AppendedFile) -> Bool {
    if line.priority == .change { return true }
    if settings.rotateBytes > 0, file.size + line.bytes.count > settings.rotateBytes { return false }
    // Lines of priority `.attempt` may fill 40% of a file, and each other priority 10%.
    let quota = sizeMax / 10 * (line.priority == .attempt ? 4 : 1)
    return usedBytes[line.priority, default: 0] + line.bytes.count <= quota
  }

  private func append(_ line: AuditBatch.Line, to overflow: inout AppendedFile?) throws(AppendedFile.Failure) {
    var file = if let overflow { overflow } else { try AppendedFile(settings.overflowPath, mode: settings.mode) }
    if file.size > 0, file.size + line.bytes.count > sizeMax { file = try file.rotated(keeping: 1) }
    overflow = file
    try file.append(line.bytes)
  }
}

/// An open file of whole lines.
private final class AppendedFile {
  struct Failure: Error {
    let text: String
  }

  private let path: String
  private let mode: UInt32
  private let descriptor: Int32
  private(set) var size = 0
  private var hasUnsynchronizedLines = false

  /// Creates the file and its directories if they are missing.
  init(_ path: String, mode: UInt32) throws(Failure) {
    // O_NONBLOCK makes a pipe without a reader fail instead of blocking the thread forever.
    let flags = O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK
    var descriptor = unsafe open(path, flags, mode)
    if descriptor < 0, errno == ENOENT {
      // If a directory cannot be created, the second `open` reports the error.
      for slash in path.indices.dropFirst() where path[slash] == "/" { _ = unsafe mkdir(String(path[..<slash]), 0o700) }
      descriptor = unsafe open(path, flags, mode)
    }
    guard descriptor >= 0 else { throw Self.failure("open", path) }
    self.path = path
    self.mode = mode
    self.descriptor = descriptor
    size = Int(max(0, lseek(descriptor, 0, SEEK_END)))
    var last: UInt8 = 0x0A
    // Terminate a line that a crash has truncated, so that the next line does not merge with it.
    if size > 0, unsafe pread(descriptor, &last, 1, off_t(size - 1)) == 1, last != 0x0A { try append([0x0A]) }
  }

  deinit { close(descriptor) }

  /// Writes all of `bytes`, or leaves the file as it was.
  func append(_ bytes: [UInt8]) throws(Failure) {
    let written = Descriptor.writeUntilFailure(bytes, to: descriptor)
    guard written == bytes.count else {
      let failure = Self.failure("write to", path)
      // If truncating fails too, the next batch terminates the partial line.
      if written > 0 { _ = ftruncate(descriptor, off_t(size)) }
      throw failure
    }
    size += bytes.count
    hasUnsynchronizedLines = true
  }

  func synchronize() throws(Failure) {
    // Pipes and terminals have nothing to synchronize.
    guard hasUnsynchronizedLines, fdatasync(descriptor) != 0, errno != EINVAL else { return }
    throw Self.failure("write to", path)
  }

  /// Renames this file, deletes all but `count` rotated files, and returns a new file at the original path.
  func rotated(keeping count: Int) throws(Failure) -> AppendedFile {
    try synchronize()
    // Use the current time rather than the batch's, because one batch may rotate several times.
    var time = timespec()
    unsafe clock_gettime(CLOCK_REALTIME, &time)
    let wall = WallTime(unixNanoseconds: Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec))
    do throws(LogFileError) { try LogRotation(filesKept: count).rotateFile(path, at: wall) } catch {
      throw Failure(text: "\(error)")
    }
    return try AppendedFile(path, mode: mode)
  }

  private static func failure(_ action: String, _ path: String) -> Failure {
    let reason = unsafe String(cString: strerror(errno))
    return Failure(text: "cannot \(action) \(path): \(reason)")
  }
}
