import Base
import Client
import Glibc
import Reactor
import Workload

/// Writes a container's output to the task's log files, each byte exactly once, even if the copying process is killed.
///
/// A checkpoint is stored before each write. It holds the position in the engine's log that the bytes come from, and
/// how long the task's files were. The next process reads from that position again, and skips as many bytes as the
/// files have grown by.
final class ContainerOutput {
  /// The output from one read of the engine's log.
  struct Batch {
    var output: [UInt8] = []
    var errors: [UInt8] = []
    /// When the engine received the bytes. Bytes without an entry get the current time.
    var outputTimes: [OutputTime] = []
    var errorTimes: [OutputTime] = []

    /// Sets the timestamp of the bytes added next. Each entry costs a write, so entries within a millisecond are
    /// merged.
    mutating func advance(to time: Int64) {
      guard time / 1_000_000 != outputTimes.last.map({ $0.time / 1_000_000 }) else { return }
      outputTimes.append(OutputTime(offset: output.count, time: time))
      errorTimes.append(OutputTime(offset: errors.count, time: time))
    }
  }

  /// The position in the engine's log up to which everything is written; the log's reader defines the meaning of the
  /// numbers. Empty at the beginning.
  private(set) var position: [Int64] = []
  private let source: String
  private let checkpoint: String
  private let output: GrowingLog
  private let errors: GrowingLog

  /// Checkpoints have a fixed length, so that each overwrites the last, which works on a full disk.
  private static let checkpointBytes = 512

  /// Resumes from the file `checkpoint` if it was written for the same `source`, which identifies the engine's log.
  init(_ task: TaskSpecification, in directory: TaskDirectory, source: String, checkpoint: String) {
    self.source = source
    self.checkpoint = checkpoint
    // Without its directory the output is dropped.
    let logs = try? directory.open(TaskDirectory.logs)
    output = GrowingLog("stdout", of: task, in: logs)
    errors = GrowingLog("stderr", of: task, in: logs)
    let lines = (FileBytes.read(checkpoint) ?? "").split(separator: "\n", omittingEmptySubsequences: false)
    guard lines.count > 3, lines[0] == source else { return }
    let numbers = lines[1...3].map { $0.split(separator: " ").compactMap { Int64($0) } }
    position = numbers[0]
    output.resume(after: numbers[1])
    errors.resume(after: numbers[2])
  }

  /// Appends what lies between `position` and `next` in the engine's log.
  func write(_ batch: Batch, upTo next: [Int64]) {
    if !batch.output.isEmpty || !batch.errors.isEmpty {
      store(output.plannedWrite(toAppend: batch.output.count), errors.plannedWrite(toAppend: batch.errors.count))
      output.append(batch.output, batch.outputTimes)
      errors.append(batch.errors, batch.errorTimes)
    }
    position = next
    store(output.plannedWrite(toAppend: 0), errors.plannedWrite(toAppend: 0))
  }

  /// Writes a notice from nomadd, such as a warning about lost output, to both of the task's logs.
  func writeNotice(_ text: String, upTo next: [Int64]) {
    let line = Array("\n[nomadd: \(text)]\n".utf8)
    write(Batch(output: line, errors: line), upTo: next)
  }

  private func store(_ outputWrite: [Int64], _ errorsWrite: [Int64]) {
    let lines = [position, outputWrite, errorsWrite].map { $0.map { "\($0)" }.joined(separator: " ") }
    let text = Array(([source] + lines).joined(separator: "\n").utf8)
    let padding = [UInt8](repeating: UInt8(ascii: "\n"), count: max(1, Self.checkpointBytes - text.count))
    // If this fails, the next process may repeat output, which is better than to drop it now.
    _ = FileBytes.overwriteInPlace(checkpoint, with: text + padding)
  }
}

/// One of a task's two logs, and how far it has grown.
private final class GrowingLog {
  private let log: TaskLog
  private let directory: OpenedFile?
  private let prefix: String
  /// The number of the newest log file, as of the last lookup.
  private var newest: Int64
  /// How many of the next bytes to skip because they are already in the files.
  private var skipCount: Int64 = 0

  init(_ stream: String, of task: TaskSpecification, in directory: OpenedFile?) {
    let prefix = "\(task.id.task).\(stream)."
    self.prefix = prefix
    self.directory = directory
    log = TaskLog(task.logLayout(stream), in: directory?.descriptor ?? -1)
    newest = Int64(directory?.withDescriptorPath { FileTree.numbers(in: $0, after: prefix).last } ?? 0)
  }

  /// Describes a write for the checkpoint as `[bytes to skip, bytes to write, newest file's number, its size]`.
  func plannedWrite(toAppend count: Int) -> [Int64] {
    let newByteCount = max(0, Int64(count) - skipCount)
    guard newByteCount > 0 else { return [skipCount, 0, 0, 0] }
    // With `max_files = 1`, two rotations leave neither the known file nor its successor. After a deletion, the log
    // continues with a higher number than any that is left.
    if size(of: newest) == nil {
      newest = max(newest, Int64(directory?.withDescriptorPath { FileTree.numbers(in: $0, after: prefix).last } ?? 0))
    }
    while size(of: newest + 1) != nil { newest += 1 }
    return [skipCount, newByteCount, newest, size(of: newest) ?? 0]
  }

  /// Measures how much of a `plannedWrite` reached the files, so that those bytes are skipped when they are read again.
  func resume(after plannedWrite: [Int64]) {
    guard plannedWrite.count == 4, plannedWrite.allSatisfy({ (0..<1 << 48).contains($0) }) else { return }
    let count = plannedWrite[1]
    var written = count
    // If the checkpoint's log file has been deleted, the write cannot be measured and counts as complete.
    if let first = size(of: plannedWrite[2]) {
      written = first - plannedWrite[3]
      var number = plannedWrite[2] + 1
      while written < count, let size = size(of: number) {
        // A task can create sparse files of any size.
        written += min(size, count - written)
        number += 1
      }
    }
    skipCount = plannedWrite[0] + max(0, min(written, count))
  }

  func append(_ bytes: [UInt8], _ times: [OutputTime]) {
    let skipped = Int(min(skipCount, Int64(bytes.count)))
    skipCount -= Int64(skipped)
    var part = OutputTime(offset: skipped, time: 0)
    for next in times + [OutputTime(offset: bytes.count, time: 0)] {
      if next.offset > part.offset { log.append(Array(bytes[part.offset..<next.offset]), at: part.time) }
      part = OutputTime(offset: max(next.offset, skipped), time: next.time)
    }
  }

  private func size(of number: Int64) -> Int64? {
    directory?.withDescriptorPath { FileTree.status("\($0)/\(prefix)\(number)") }.map { Int64($0.st_size) }
  }
}
