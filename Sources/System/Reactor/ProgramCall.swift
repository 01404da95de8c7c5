import Base
import CSystem
import Glibc

/// A run of a program to its end. Blocks, so use it on the thread pool.
public struct ProgramCall: Sendable {
  /// The exit code, or 128 plus the signal; nil unless the program ended by itself.
  public private(set) var exitCode: Int32?
  /// The program's standard output; 64 KiB at most, unless the caller allows more.
  public private(set) var output: [UInt8] = []
  /// The program's standard error, or the reason why it did not run to completion.
  public private(set) var errors = ""

  /// Whether the exit code was 0.
  public var isSuccess: Bool { exitCode == 0 }

  private static let keptBytesMax = 64 << 10
  private static let printedBytesMax = 1 << 20

  /// A short run of a program that may read a request and print a response. It is killed after `limit`, or when it
  /// prints too much. The other arguments are `Subprocess`'s.
  @discardableResult
  public init(
    _ command: [String], input: [UInt8] = [], environment: [String] = [], within limit: Interval = .minutes(1),
    outputBytesMax: Int = 64 << 10, files: [MemoryFile] = []
  ) {
    do {
      let (request, response, messages) = try (Stream(input), Stream(), Stream())
      defer { withExtendedLifetime(request) {} }
      let child = try Subprocess(
        command, environment: environment, input: request.file, output: response.file, errors: messages.file,
        files: files)
      func checkSize() throws {
        guard response.size > outputBytesMax || messages.size > Self.printedBytesMax else { return }
        throw LoopError(-EFBIG, "it has printed too much")
      }
      let end = Loop.monotonicNow() + limit
      let code = try child.wait {
        try checkSize()
        if Loop.monotonicNow() >= end { throw LoopError(-ETIMEDOUT, Interruption(after: limit).description) }
      } orElse: {
        $0.kill()
      }
      try checkSize()
      exitCode = code
      output = response.read(outputBytesMax)
      errors = String(decoding: messages.read(Self.keptBytesMax), as: UTF8.self)
    } catch {
      errors = "\(error)"
    }
  }

  /// A longer run of a program that may print any amount. `output` stays empty, and `errors` has the end of both its
  /// streams. Its process group is killed after `limit`, or as soon as `isCancelled` returns true.
  public init(
    unattended command: [String], input: [UInt8] = [], environment: [String] = [], within limit: Interval,
    isCancelled: () -> Bool
  ) {
    let end = Loop.monotonicNow() + limit
    do {
      let request = try Stream(input)
      defer { withExtendedLifetime(request) {} }
      try runDetached(command, environment, input: request.file, output: nil, end: { $0.killGroup() }) { _ in
        if isCancelled() { throw Interruption(after: nil) }
        if Loop.monotonicNow() >= end { throw Interruption(after: limit) }
      }
    } catch {
      errors = "\(error)" + (lastLine.map { "; its last words: \($0.prefix(300))" } ?? "")
    }
  }

  /// The last line of `errors` that is not blank.
  public var lastLine: Substring? { errors.split(whereSeparator: \.isNewline).last }

  /// Like `init(unattended:)`, for a tool that streams through the caller's descriptors; -1 is `/dev/null`. Throws if
  /// the tool cannot start, or what `check` throws. The tool then gets SIGINT, and five seconds to clean up. The same
  /// happens when `isHopeless` says so of what it has printed. Then there is no `exitCode`, and `errors` has that text.
  public init(
    tool command: [String], environment: [String] = [], input: Int32 = -1, output: Int32? = nil,
    isHopeless: ((String) -> Bool)? = nil, check: () throws -> Void
  ) throws {
    do {
      try runDetached(command, environment, input: input, output: output, end: { $0.interrupt(within: .seconds(5)) }) {
        try check()
        if isHopeless?(String(decoding: $0.read(Self.keptBytesMax), as: UTF8.self)) == true {
          throw Interruption(after: nil)
        }
      }
    } catch is Interruption {
      exitCode = nil
    }
  }

  private mutating func runDetached(
    _ command: [String], _ environment: [String], input: Int32, output: Int32?, end: (Subprocess) -> Void,
    check: (_ printed: Stream) throws -> Void
  ) throws {
    let printed = try Stream()
    let child = try Subprocess(
      command, environment: environment, input: input, output: output ?? printed.file, errors: printed.file,
      isDetached: true)
    var earlier: [UInt8] = []
    func keepPrinted() {
      let last = earlier + printed.empty(returningLast: Self.keptBytesMax)
      errors = String(decoding: last.suffix(Self.keptBytesMax), as: UTF8.self)
    }
    exitCode = try child.wait {
      if printed.size > Self.printedBytesMax { earlier = printed.empty(returningLast: Self.keptBytesMax) }
      try check(printed)
    } orElse: {
      // What it says about the signal would hide its last words.
      keepPrinted()
      end($0)
    }
    keepPrinted()
  }

  private struct Interruption: Error, CustomStringConvertible {
    /// The time limit; nil for a cancellation.
    let after: Interval?

    var description: String { after.map { "it has not ended within \(Int($0.seconds)) seconds" } ?? "it was cancelled" }
  }

  /// A standard stream as a file in memory, so that the program never waits for this process.
  private final class Stream {
    let file: Int32

    init(_ bytes: [UInt8] = []) throws(LoopError) {
      let file = unsafe csystem_memory_file(bytes, bytes.count)
      guard file >= 0 else { throw LoopError(file, "cannot create a file in memory") }
      // Several processes may write at once, and the file may be emptied meanwhile.
      _ = fcntl(file, F_SETFL, O_APPEND)
      self.file = file
    }

    deinit { close(file) }

    var size: Int { max(0, lseek(file, 0, SEEK_END)) }

    func read(_ countMax: Int, from offset: Int = 0) -> [UInt8] {
      let count = min(countMax, size)
      var bytes = [UInt8](repeating: 0, count: count)
      let read = unsafe pread(file, &bytes, count, offset)
      return Array(bytes.prefix(max(0, read)))
    }

    func empty(returningLast count: Int) -> [UInt8] {
      defer { ftruncate(file, 0) }
      return read(count, from: max(0, size - count))
    }
  }
}
