import Base
import Client
import Workload

/// Reads the timestamps of one log file, whose format is in `LogTimes.h`. A task may have replaced them, so no link is
/// followed, and the work is bounded whatever they hold.
struct LogTimes {
  private let file: OpenedFile

  private static let entryBytes = 16
  static let countMax = 4096

  /// Nil for a log without times.
  init?(ofLog name: String, in tree: AllocationTree) {
    guard let path = AllocationPath.root.appending("alloc/logs/.times/\(name)"),
      path.parts.dropLast() == ["alloc", "logs", ".times"],
      let found = try? tree.resolve(path, links: .refused), found.status?.st_nlink == 1, let file = found.readable()
    else { return nil }
    self.file = file
  }

  /// Adds the timestamps to `output`. If there are too many, its text is shortened, but never to nothing.
  func fill(_ output: inout TimedOutput) {
    for entry in entries(from: lastIndex(notAfter: output.offset), count: Self.countMax) {
      let offset = Int(clamping: max(0, entry.offset - output.offset))
      guard offset < output.text.count, offset >= output.times.last?.offset ?? 0 else { break }
      output.times.append(OutputTime(offset: offset, time: entry.time))
    }
    guard output.times.count == Self.countMax, let end = output.times.last?.offset, end > 0 else { return }
    output.text.removeSubrange(end...)
    output.times.removeAll { $0.offset == end }
  }

  private func lastIndex(notAfter offset: Int64) -> Int64 {
    var low: Int64 = 0
    var high = file.size / Int64(Self.entryBytes)
    while high - low > 1 {
      let middle = (low + high) / 2
      if entries(from: middle, count: 1).first?.offset ?? .max <= offset { low = middle } else { high = middle }
    }
    return low
  }

  /// Reads entries, each a byte offset in the log and a time, as big-endian 64-bit numbers. Negative numbers become 0.
  private func entries(from index: Int64, count: Int) -> [(offset: Int64, time: Int64)] {
    let bytes = file.read(at: index * Int64(Self.entryBytes), count * Self.entryBytes)
    func number(at start: Int) -> Int64 {
      max(0, bytes[start..<start + 8].reduce(0) { (sum: Int64, byte: UInt8) in sum << 8 | Int64(byte) })
    }
    return stride(from: 0, through: bytes.count - Self.entryBytes, by: Self.entryBytes).map {
      (number(at: $0), number(at: $0 + 8))
    }
  }
}
