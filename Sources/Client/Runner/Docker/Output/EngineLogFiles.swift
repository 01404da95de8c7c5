import Base
import Glibc

/// Reads a container's log from the engine's own files, where a byte offset says exactly what has been copied.
///
/// The engine rotates its log without regard to readers. So each file gets a hard link beside it, `.nomadd-log.N`,
/// which keeps it until it has been read, even across a restart of the reader. The engine deletes the links with the
/// container.
///
/// - Docker 20.10.24 renames `LOG` to `LOG.1`, that to `LOG.2`, and so on. With `max-file = 1` it truncates `LOG`.
/// - conmon 2.1.6 and 2.2.1, which write Podman's logs, rename an empty file over `LOG`, and ignore `max-file`.
final class EngineLogFiles {
  private let path: String
  /// Whether the files hold `LocalLogRecord`s in place of lines.
  private let usesLocalDriver: Bool
  /// The container's directory in the engine's store.
  let directory: String
  private let output: ContainerOutput
  private var position: Position
  /// The numbers of the files that have a hard link. A number is left out where files may have been missed.
  private var linkedNumbers: [Int]
  /// The file that `position` is in.
  private var file: OpenedFile?

  private struct Position {
    var number: Int64 = 0
    var offset: Int64 = 0
    /// A hash of the bytes before `offset`, which shows whether the file has been truncated and rewritten.
    var tailHash: Int64 = 0

    var numbers: [Int64] { [number, offset, tailHash] }
  }

  private static let prefix = ".nomadd-log."
  /// The limit on hard links. A container that writes faster than its output can be copied must not fill the disk.
  static let keptMax = 8
  /// Larger than any record: the engines split lines at 16 KB, and an escape takes six bytes.
  private static let batchBytes = 256 << 10
  private static let tailHashBytes: Int64 = 64
  /// File timestamps come from a clock that lags by a tick of the kernel.
  private static let tickNanos: Int64 = 20_000_000
  private static let gapNote = "output may be missing here: the engine rotated its log before it was copied"

  /// Whether this process can keep and read the log at `path`. It cannot if the engine is another user's, or has
  /// another root directory. Creates the file if the container has yet to start.
  static func isReachable(_ path: String, of container: String) -> Bool {
    // A job can name a path of its own, which no removal of the container would clean up.
    let directory = Self.directory(of: path)
    guard path.isAbsolutePath, directory.pathParts.contains(container) else { return false }
    let descriptor = unsafe open(path, O_RDONLY | O_CREAT | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC, 0o640)
    guard descriptor >= 0 else { return false }
    close(descriptor)
    let trial = "\(directory)/\(prefix)trial"
    unsafe unlink(trial)
    defer { unsafe unlink(trial) }
    // The file is missing for a moment while Docker rotates it.
    return unsafe link(path, trial) == 0 || errno == ENOENT
  }

  init(_ path: String, to output: ContainerOutput) {
    self.path = path
    usesLocalDriver = path.hasSuffix(LocalLogRecord.pathSuffix)
    self.output = output
    directory = Self.directory(of: path)
    linkedNumbers = FileTree.numbers(in: directory, after: Self.prefix)
    let stored = output.position
    if stored.count == 3, stored[1] >= 0 {
      position = Position(number: stored[0], offset: stored[1], tailHash: stored[2])
    } else {
      position = Position(number: Int64(linkedNumbers.first ?? 0))
      output.write(ContainerOutput.Batch(), upTo: position.numbers)
    }
    while let first = linkedNumbers.first, first < position.number, linkedNumbers.count > 1 { releaseOldest() }
  }

  /// Copies one batch. Returns false if there was nothing to copy.
  func copy() -> Bool {
    // A file is complete once its successor exists, so look for new files before reading.
    linkNewFiles()
    if file == nil, linkedNumbers.contains(where: { $0 == position.number }) {
      file = OpenedFile(linkPath(Int(position.number)), in: AT_FDCWD)?.readable()
    }
    if let file, copy(from: file) { return true }
    guard let next = linkedNumbers.first(where: { $0 > position.number }) else { return false }
    let isSuccessor = file != nil && next == position.number + 1
    file = nil
    begin(at: Int64(next), afterGap: !isSuccessor)
    while linkedNumbers.first != next { releaseOldest() }
    return true
  }

  private func copy(from file: OpenedFile) -> Bool {
    let overlap = Int(min(position.offset, Self.tailHashBytes))
    let bytes = file.read(at: position.offset - Int64(overlap), overlap + Self.batchBytes)
    guard bytes.count >= overlap, Self.tailHash(bytes[..<overlap]) == position.tailHash else {
      begin(at: position.number, afterGap: true)
      return true
    }
    var batch = ContainerOutput.Batch()
    var end = overlap
    var lastMillisecond: ArraySlice<UInt8>?
    while let (line, next) = firstRecord(in: bytes[end...]) {
      end = next
      let millisecond = EngineLogRecord.millisecond(of: line)
      if millisecond == nil || millisecond != lastMillisecond, let time = EngineLogRecord.time(of: line) {
        batch.advance(to: time)
      }
      lastMillisecond = millisecond
      EngineLogRecord.decode(line, into: &batch)
    }
    // A full batch without a line break is not a record, but a hole left by a power failure or a truncation.
    if end == overlap, bytes.count == overlap + Self.batchBytes { end = bytes.count }
    guard end > overlap else { return false }
    position.offset += Int64(end - overlap)
    position.tailHash = Self.tailHash(bytes[..<end].suffix(Int(Self.tailHashBytes)))
    output.write(batch, upTo: position.numbers)
    return true
  }

  /// The first complete record, and the index after it.
  private func firstRecord(in bytes: ArraySlice<UInt8>) -> (record: ArraySlice<UInt8>, end: Int)? {
    usesLocalDriver ? LocalLogRecord.first(in: bytes) : bytes.firstIndex(of: 0x0A).map { (bytes[..<$0], $0 + 1) }
  }

  private func begin(at number: Int64, afterGap: Bool) {
    position = Position(number: number)
    if afterGap {
      output.writeNotice(Self.gapNote, upTo: position.numbers)
    } else {
      output.write(ContainerOutput.Batch(), upTo: position.numbers)
    }
  }

  // MARK: Hard links

  /// Creates a hard link to each file that is newer than the last one kept.
  private func linkNewFiles() {
    let last = linkedNumbers.last.flatMap { OpenedFile(linkPath($0), in: AT_FDCWD) }
    let lastInode = last?.status?.st_ino
    // Rotation moves files to higher numbers, so a search from the newest may meet one twice, but misses none.
    var found: [OpenedFile] = []
    var hasMetLast = false
    var absentCount = 0
    for age in 0... {
      guard let file = OpenedFile(age == 0 ? path : "\(path).\(age)", in: AT_FDCWD), let status = file.status else {
        absentCount += 1
        // One name can be missing during a rotation. Two in a row mean that there are no older files.
        if absentCount == 2 { break }
        continue
      }
      absentCount = 0
      hasMetLast = status.st_ino == lastInode
      if hasMetLast { break }
      if !found.contains(where: { $0.status?.st_ino == status.st_ino }) { found.append(file) }
    }
    guard let oldest = found.last else { return }
    var number = linkedNumbers.last.map { $0 + 1 } ?? Int(clamping: position.number)
    // Skip a number if a file may have been missed, which makes `copy` write a notice about the gap.
    if let last, !hasMetLast, found.count > 1 || wasBegun(oldest, afterRemovalOf: last) { number += 1 }
    for file in found.reversed() {
      // A failure, as on a full disk, is tried again with the next batch.
      guard file.withDescriptorPath({ unsafe linkat(AT_FDCWD, $0, AT_FDCWD, linkPath(number), AT_SYMLINK_FOLLOW) }) == 0
      else {
        break
      }
      linkedNumbers.append(number)
      number += 1
    }
    while linkedNumbers.count > Self.keptMax { releaseOldest() }
  }

  /// Whether a file was missed between `old` and `new`. The first line of a direct successor is the line that triggered
  /// the rotation, so it is no newer than the removal of `old`, which is that file's ctime.
  private func wasBegun(_ new: OpenedFile, afterRemovalOf old: OpenedFile) -> Bool {
    guard let removal = old.status?.st_ctim, let head = new.readable()?.read(at: 0, Self.batchBytes),
      let line = firstRecord(in: head[...])?.record, let first = EngineLogRecord.time(of: line)
    else { return false }
    return first > Int64(removal.tv_sec) &* 1_000_000_000 &+ Int64(removal.tv_nsec) &+ Self.tickNanos
  }

  private func releaseOldest() { unsafe unlink(linkPath(linkedNumbers.removeFirst())) }

  private func linkPath(_ number: Int) -> String { "\(directory)/\(Self.prefix)\(number)" }

  private static func directory(of path: String) -> String { "/" + path.pathParts.dropLast().joined(separator: "/") }

  /// Hashes the bytes; returns 0 if there are none.
  private static func tailHash(_ bytes: ArraySlice<UInt8>) -> Int64 {
    bytes.reduce(0) { ($0 ^ Int64($1)) &* 0x100_0000_01B3 }
  }
}
