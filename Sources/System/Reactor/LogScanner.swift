import CLogSearch

/// Finds the lines of log files that match a pattern, a block at a time, so that its memory does not depend on the
/// files. Its functions block. `log` and `times` are descriptors, the latter in the format of `LogTimes.h` or -1. Times
/// are microseconds since 1970, and 0 if unknown.
@safe public final class LogScanner {
  /// A matching line.
  public struct Line {
    /// Where it is in the file, including its newline.
    public let range: Range<Int64>
    /// When its first byte was written.
    public let time: Int64
    /// At most `lineBytesMax` bytes, and then a note of how many are left out.
    public let text: String
  }

  /// A longer line is searched, but not returned whole.
  public static let lineBytesMax = 64 << 10

  private let search: OpaquePointer
  private let lines: UnsafeMutablePointer<clogsearch_line>
  private let linesMax: Int32

  /// Nil if `pattern` is not in RE2's syntax. The empty pattern matches every line.
  public init?(pattern: String, ignoresCase: Bool, linesMax: Int) {
    guard !pattern.utf8.contains(0), let search = unsafe clogsearch_open(pattern, ignoresCase) else { return nil }
    unsafe self.search = search
    self.linesMax = Int32(clamping: max(1, linesMax))
    unsafe lines = .allocate(capacity: max(1, linesMax))
  }

  deinit {
    unsafe clogsearch_close(search)
    unsafe lines.deallocate()
  }

  /// Searches the first or last block of `range`, and takes what it has searched out of it. Returns at most `linesMax`
  /// matches, in the direction of the search; nil, with `errno` set, if the file cannot be read.
  public func scan(_ range: inout Range<Int64>, of log: Int32, times: Int32, isBackward: Bool) -> [Line]? {
    var (low, high) = (range.lowerBound, range.upperBound)
    let count = unsafe clogsearch_scan(search, log, times, &low, &high, isBackward, lines, linesMax)
    guard count >= 0 else { return nil }
    range = low..<max(low, high)
    let found = (0..<Int(count)).map { index in
      let line = unsafe lines[index]
      let excess = max(0, unsafe line.count - Self.lineBytesMax)
      let text = unsafe String(
        decoding: UnsafeBufferPointer(start: line.text, count: line.count - excess), as: UTF8.self)
      return unsafe Line(
        range: line.start..<line.end, time: line.time,
        text: excess > 0 ? "\(text) [nomadd: the line has \(excess) more bytes]" : text)
    }
    return isBackward ? found.reversed() : found
  }

  /// The first offset from `offset` on at which a line begins or the file ends.
  public func lineStart(from offset: Int64, of log: Int32) -> Int64 {
    unsafe clogsearch_line_start(search, log, offset)
  }

  /// When the byte at `offset` was written. Where the recording of times has stopped, it is the last known time.
  public static func time(at offset: Int64, times: Int32) -> Int64 { clogsearch_time_at(times, offset) }

  /// The offset of the first output that was written at `time` or later; `Int64.max` if there is none.
  public static func offset(at time: Int64, times: Int32) -> Int64 { clogsearch_offset_at(times, time) }

  /// Whether the times reach to the end of the log.
  public static func areComplete(times: Int32) -> Bool { clogsearch_has_times(times) }
}
