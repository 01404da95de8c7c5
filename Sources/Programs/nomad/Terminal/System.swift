// All system calls of the CLI, except those for sockets and files.
import Base
import Descriptors
import Glibc
import HTTP
import MessagePack
import Peek
import Synchronization

enum StandardStream: Int32 {
  case output = 1
  case error = 2
}

extension StandardStream {
  var isOnTerminal: Bool { isTerminal(rawValue) }
}

/// Writes all bytes, and returns the error number if that fails.
func writeBytes(_ bytes: [UInt8], to stream: StandardStream) -> Int32? {
  var rest = bytes
  while true {
    let count = Descriptor.writeUntilFailure(rest, to: stream.rawValue)
    if count == rest.count { return nil }
    guard errno == EAGAIN else { return errno }
    // Another process that shares the pipe or terminal has made it non-blocking.
    rest.removeFirst(count)
    var event = pollfd(fd: stream.rawValue, events: Int16(POLLOUT), revents: 0)
    if unsafe poll(&event, 1, -1) < 0, errno != EINTR { return errno }
  }
}

func isTerminal(_ descriptor: Int32) -> Bool { isatty(descriptor) == 1 }

/// Whether the next line of a file, pipe or socket is "n" or "no". It takes nothing away, because the input may be a
/// script's own, and it waits at most a second, because nothing may ever come.
func isNoWaiting(on descriptor: Int32) -> Bool {
  let bytes = peek(at: descriptor, withinMilliseconds: 1000)
  let line = String(decoding: bytes.prefix { $0 != 0x0A }, as: UTF8.self)
  return ["n", "no"].contains(line.filter { !$0.isWhitespace }.lowercased())
}

struct TerminalSize: Equatable {
  var rows: Int
  var columns: Int
}

/// The size of the terminal; `nil` when input or output is not a terminal.
func terminalSize() -> TerminalSize? {
  guard isTerminal(0), isTerminal(1) else { return nil }
  var size = winsize()
  guard unsafe ioctl(1, UInt(TIOCGWINSZ), &size) == 0 else { return nil }
  return TerminalSize(rows: Int(size.ws_row), columns: Int(size.ws_col))
}

/// Puts the terminal in raw mode while `body` runs, if requested and standard input is a terminal.
func withRawTerminal<Failure: Error>(_ isEnabled: Bool, _ body: () throws(Failure) -> Void) throws(Failure) {
  var settings = termios()
  guard isEnabled, isTerminal(0), unsafe tcgetattr(0, &settings) == 0 else { return try body() }
  let before = settings
  unsafe cfmakeraw(&settings)
  _ = unsafe tcsetattr(0, TCSANOW, &settings)
  defer {
    var before = before
    _ = unsafe tcsetattr(0, TCSANOW, &before)
  }
  try body()
}

/// Ends the program after an error, so that no command stores an empty value in place of its input.
/// The default limit is that of an archive or a snapshot.
func readStandardInput(bytesMax: Int = 1 << 30) -> [UInt8] {
  do { return try readAll(descriptor: 0, name: "stdin", bytesMax: bytesMax) } catch {
    _ = writeBytes(Array("Error reading standard input: \(error.text)\n".utf8), to: .error)
    // For `job plan`, 1 would mean that the plan has changes.
    exit(255)
  }
}

/// Opens a file that can be read in chunks, and more than once. A pipe is read into memory.
func openSpool(_ path: String) throws(SystemError) -> Spool {
  var status = stat()
  guard unsafe stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
    return Spool(try readFile(path, bytesMax: 1 << 30))
  }
  let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
  guard descriptor >= 0 else { throw SystemError(text: "open \(path): \(systemMessage(errno))") }
  return Spool(file: InputFile(path: path, descriptor: descriptor), count: Int(status.st_size))
}

/// Lets a `Spool` read an existing file. The writing methods of `SpoolFile` are not used.
private final class InputFile: SpoolFile {
  private let path: String
  private let descriptor: Int32
  let waitingBytes = 0

  init(path: String, descriptor: Int32) {
    self.path = path
    self.descriptor = descriptor
  }
  deinit { close(descriptor) }

  func append(_ bytes: RawSpan) { preconditionFailure("\(path) is only read") }
  func spill() {}

  func read(_ range: Range<Int>) throws(SpoolError) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: range.count)
    let count = unsafe pread(descriptor, &bytes, range.count, off_t(range.lowerBound))
    guard count == range.count else {
      throw SpoolError("read \(path): \(count < 0 ? systemMessage(errno) : "unexpected EOF")")
    }
    return bytes
  }
}

/// Returns random bytes from the kernel, for keys.
func randomBytes(_ count: Int) -> [UInt8] {
  var generator = SystemRandomNumberGenerator()
  return (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
}

/// Sleeps for a tenth of a second, between two polls.
func sleepBriefly() { usleep(100_000) }

/// Seconds since 1970.
func unixNow() -> Int { time(nil) }

/// Nanoseconds since 1970.
func unixNanosecondsNow() -> Int64 {
  var now = timespec()
  _ = unsafe clock_gettime(CLOCK_REALTIME, &now)
  return Int64(now.tv_sec) &* 1_000_000_000 &+ Int64(now.tv_nsec)
}

func sleep(milliseconds: Int) {
  var time = timespec(tv_sec: max(0, milliseconds) / 1000, tv_nsec: max(0, milliseconds) % 1000 * 1_000_000)
  unsafe nanosleep(&time, nil)
}

/// The environment that this process was started with.
func allEnvironmentVariables() -> [String: String] {
  guard let bytes = try? readFile("/proc/self/environ") else { return [:] }
  var variables: [String: String] = [:]
  for entry in bytes.split(separator: 0) {
    let halves = entry.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
    guard halves.count == 2 else { continue }
    variables[String(decoding: halves[0], as: UTF8.self)] = String(decoding: halves[1], as: UTF8.self)
  }
  return variables
}

func currentDirectory() -> String {
  guard let text = unsafe getcwd(nil, 0) else { return "/" }
  defer { unsafe free(text) }
  return unsafe String(cString: text)
}

/// The process forked by `runConcurrently`, or 0.
private let forkedChild = Atomic<pid_t>(0)

/// Runs two long-running tasks concurrently, the second in a forked process.
func runConcurrently(_ first: () -> Void, _ second: () -> Void) {
  let child = fork()
  if child == 0 {
    second()
    _exit(0)
  }
  forkedChild.store(max(0, child), ordering: .relaxed)
  first()
  // If the fork failed, the two tasks run one after the other.
  guard child > 0 else { return second() }
  _ = waitpid(child, nil, 0)
}

/// Formats a time as RFC 3339 in the local zone, in whole seconds.
func localTime(_ unixSeconds: Int) -> String {
  var seconds = time_t(unixSeconds)
  var parts = unsafe tm()
  guard unsafe localtime_r(&seconds, &parts) != nil else { return "<none>" }
  let offset = unsafe parts.tm_gmtoff
  let text = CalendarTime(seconds: Int64(unixSeconds + offset)).text
  if offset == 0 { return text + "Z" }
  let size = abs(offset) / 60
  return text + (offset < 0 ? "-" : "+") + (size / 60).digits(2) + ":" + (size % 60).digits(2)
}

/// How many seconds the local clock is ahead of UTC at a time.
func utcOffset(at unixSeconds: Int64) -> Int64 {
  var seconds = time_t(unixSeconds)
  var parts = unsafe tm()
  return unsafe localtime_r(&seconds, &parts) == nil ? 0 : Int64(unsafe parts.tm_gmtoff)
}

/// Reads an RFC 3339 time as seconds since 1970; `nil` for anything else.
func unixSeconds(_ text: String) -> Int? { GoTime(text: text).map { Int($0.unixSeconds) } }

/// Exits with 0 on an interrupt, the usual way to end an endless stream.
func exitQuietlyOnInterrupt() {
  for number in [SIGINT, SIGTERM] {
    signal(number) { _ in exitWithForkedChild(0) }
  }
}

/// Runs `body`, which only watches the servers' work. An interrupt meanwhile says that it has not cancelled that work.
func watchingServers<Value>(_ body: () -> Value) -> Value {
  var former = sigaction()
  unsafe sigaction(SIGINT, nil, &former)
  defer { unsafe sigaction(SIGINT, &former, nil) }
  // A shell's background job ignores interrupts.
  if unsafe unsafeBitCast(former.__sigaction_handler, to: Int.self) == 0 {
    signal(SIGINT) { number in
      let text: StaticString = "\nThis has cancelled nothing: the servers go on. 'nomad status' shows the outcome.\n"
      _ = unsafe write(STDERR_FILENO, text.utf8Start, text.utf8CodeUnitCount)
      signal(number, SIG_DFL)
      raise(number)
    }
  }
  return body()
}

/// Ends this process and the one that `runConcurrently` has forked. It is safe in a signal handler.
func exitWithForkedChild(_ code: Int32) -> Never {
  let child = forkedChild.load(ordering: .relaxed)
  if child > 0 { kill(child, SIGTERM) }
  _exit(code)
}

/// Replaces this process with another program from the same directory; returns only when that fails.
func replaceProcess(withSibling name: String, arguments: [String]) {
  var buffer = [CChar](repeating: 0, count: 4096)
  let count = unsafe readlink("/proc/self/exe", &buffer, buffer.count - 1)
  guard count > 0 else { return }
  let own = String(decoding: buffer[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
  guard let slash = own.lastIndex(of: "/") else { return }
  let path = own[...slash] + name
  var words = unsafe ([name] + arguments).map { unsafe strdup($0) }
  unsafe words.append(nil)
  _ = unsafe execv(String(path), words)
  unsafe words.forEach { unsafe free($0) }
}
