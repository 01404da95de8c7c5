import Base
import Client
import Glibc
import HTTP
import Reactor

/// Copies a container's output from the engine into the task's log files, and records its position, so that the agent
/// resumes after a restart without losing or repeating a line.
final class ContainerLogs {
  private let sink: Sink
  private let mark: String
  private var request: EngineRequest?
  private(set) var hasEnded = false
  private var waiter: (() -> Void)?
  private var timer: DelayedCall?

  /// Parses the engine's frames: one byte for the stream, three unused, four for the length, then a timestamp, a space
  /// and the output. Terminal output has no frames or timestamps.
  private final class Sink {
    let output: TaskLog
    let errors: TaskLog
    let hasTerminal: Bool
    var buffer: [UInt8] = []
    private(set) var time = ""
    private(set) var byteCount = 0
    private var repeats = (output: RepeatedFrames(), errors: RepeatedFrames())

    init(_ specification: TaskSpecification, in directory: TaskDirectory, hasTerminal: Bool) {
      // Without its directory the output is dropped.
      let logs = try? directory.open(TaskDirectory.logs)
      defer { withExtendedLifetime(logs) {} }
      output = TaskLog(specification.logLayout("stdout"), in: logs?.descriptor ?? -1)
      errors = TaskLog(specification.logLayout("stderr"), in: logs?.descriptor ?? -1)
      self.hasTerminal = hasTerminal
    }

    /// A new response begins, perhaps with lines of the last one.
    func beginAgain() {
      buffer = []
      repeats.output.expectRepeats()
      repeats.errors.expectRepeats()
    }

    func take(_ bytes: [UInt8]) {
      if hasTerminal {
        // Without timestamps, the time of arrival stands in: the engine has the same clock.
        time = EngineTime.now.following
        return output.append(bytes)
      }
      buffer += bytes
      byteCount += bytes.count
      var offset = 0
      // Written at once and just before the mark, so that a killed agent hardly ever repeats a line.
      var lines = (output: [UInt8](), errors: [UInt8]())
      while buffer.count - offset >= 8 {
        let length = Int(buffer.bytes.uint32(at: offset + 4))
        guard buffer.count - offset - 8 >= length else { break }
        var part = buffer[(offset + 8)..<(offset + 8 + length)]
        let isError = buffer[offset] == 2
        offset += 8 + length
        if let space = part.prefix(40).firstIndex(of: UInt8(ascii: " ")) {
          let stamp = part[..<space]
          let line = part.last == UInt8(ascii: "\n") ? part.count : nil
          let isRepeat =
            isError ? repeats.errors.isRepeat(stamp, lineBytes: line) : repeats.output.isRepeat(stamp, lineBytes: line)
          if isRepeat { continue }
          time = String(decoding: stamp, as: UTF8.self)
          part = part[(space + 1)...]
        }
        if isError { lines.errors += part } else { lines.output += part }
      }
      buffer.removeFirst(offset)
      output.append(lines.output)
      errors.append(lines.errors)
    }
  }

  /// `mark` is the file that stores the timestamp of the last line.
  init(_ specification: TaskSpecification, in directory: TaskDirectory, mark: String, hasTerminal: Bool) {
    sink = Sink(specification, in: directory, hasTerminal: hasTerminal)
    self.mark = mark
  }

  /// Reads from the beginning, or after the last line that an earlier agent copied.
  func follow(_ container: String, resuming: Bool, _ engine: DockerEngine) {
    var since = "0.000000000"
    if resuming, let time = FileBytes.read(mark), !time.isEmpty {
      since = sink.hasTerminal ? time : EngineTime(time)?.following ?? since
    }
    if !resuming { unsafe unlink(mark) }
    let path =
      "/containers/\(container)/logs?follow=1&since=\(since)&stderr=1&stdout=1"
      + (sink.hasTerminal ? "" : "&timestamps=1")
    request = engine.ask(
      "GET", path, within: nil,
      stream: { [sink, mark] in
        sink.take($0)
        // Timestamps have one length, so the mark is whole at every moment, also on a full disk.
        FileBytes.overwrite(mark, with: Array(sink.time.utf8))
      }
    ) { [weak self] _ in self?.ended() }
  }

  /// Resumes after the engine has closed the response.
  func resume(_ container: String, _ engine: DockerEngine) {
    guard hasEnded else { return }
    request?.cancel()
    hasEnded = false
    sink.beginAgain()
    follow(container, resuming: true, engine)
  }

  private func ended() {
    hasEnded = true
    timer?.cancel()
    waiter.take()?()
  }

  /// The container has exited. Calls back when its last output has been copied.
  func drain(_ container: String, _ engine: DockerEngine, on loop: Loop, then next: @escaping () -> Void) {
    whenRead(within: .seconds(5), on: loop) { [self] in
      if mayBeIncomplete { resume(container, engine) }
      whenRead(within: .seconds(5), on: loop, next)
    }
  }

  /// Calls back at the end of the log, or when nothing has come for this long.
  private func whenRead(within limit: Interval, on loop: Loop, _ body: @escaping () -> Void) {
    guard !hasEnded else { return body() }
    waiter = body
    timer = DelayedCall(on: loop, after: limit) { [weak self, byteCount = sink.byteCount] in
      guard let self else { return }
      if sink.byteCount == byteCount { ended() } else { whenRead(within: limit, on: loop, body) }
    }
  }

  /// When a container exits, the engine may end the response without the last lines, or without the last file after a
  /// rotation. They can be asked for wherever lines have timestamps.
  private var mayBeIncomplete: Bool { !sink.hasTerminal && (sink.byteCount == 0 || EngineTime(sink.time) != nil) }

  func close() {
    request?.cancel()
    timer?.cancel()
    waiter = nil
  }
}

/// When Docker 20.10 rotates a log, it can send the beginning of the new file twice.
struct RepeatedFrames {
  /// The times of day of the last frames.
  private var recent: [UInt64] = []
  private var isRepeating = false
  private var lastLineBytes: Int?

  private static let memory = 4096

  /// The next frame may be the last one again: the two streams are not in the order of their timestamps.
  mutating func expectRepeats() { isRepeating = true }

  /// The parts of a long line are consecutive and have the same timestamp; a whole line that has the time and the
  /// size of the last one is that line again. `lineBytes` is nil for a frame that does not end its line.
  mutating func isRepeat(_ stamp: ArraySlice<UInt8>, lineBytes: Int? = nil) -> Bool {
    let mayRepeat = isRepeating || (lineBytes != nil && lineBytes == lastLineBytes)
    lastLineBytes = lineBytes
    let time = stamp.suffix(19).reduce(0 as UInt64) { (0x30...0x39).contains($1) ? $0 &* 10 &+ UInt64($1 - 0x30) : $0 }
    if let last = recent.last, time < last || (time == last && mayRepeat), recent.contains(time) {
      isRepeating = true
      return true
    }
    isRepeating = false
    if recent.count >= 2 * Self.memory { recent.removeFirst(Self.memory) }
    recent.append(time)
    return false
  }
}

/// A timestamp in the engine's format, `2026-12-18T17:54:29.727176745Z`.
struct EngineTime: Hashable {
  var seconds: Int64
  var nanoseconds: Int64

  init?(_ text: String) {
    let parts = text.split(omittingEmptySubsequences: false) { "-T:.Z".contains($0) }
    guard parts.count == 8, parts[6].count == 9, parts[7].isEmpty else { return nil }
    let numbers = parts.dropLast().compactMap { Int($0) }
    guard numbers.count == 7 else { return nil }
    let time = CalendarTime(
      year: numbers[0], month: numbers[1], day: numbers[2], hour: numbers[3], minute: numbers[4], second: numbers[5])
    guard time.isValid, time.year >= 1970 else { return nil }
    seconds = time.seconds
    nanoseconds = Int64(numbers[6])
  }

  static var now: EngineTime {
    var time = timespec()
    unsafe clock_gettime(CLOCK_REALTIME, &time)
    return EngineTime(time)
  }

  private init(_ time: timespec) { (seconds, nanoseconds) = (Int64(time.tv_sec), Int64(time.tv_nsec)) }

  /// One nanosecond later, formatted for the engine's `since`.
  var following: String {
    let next = nanoseconds + 1
    return "\(seconds + next / 1_000_000_000)." + (next % 1_000_000_000).digits(9)
  }
}
