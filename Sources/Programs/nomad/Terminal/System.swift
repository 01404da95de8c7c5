// All system calls of the CLI, except those for sockets.
import Base
import Descriptors
import Glibc
import HTTP
import MessagePack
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

/// The value of an environment variable; `nil` when it is not set.
func environment(_ name: String) -> String? {
  guard let value = unsafe getenv(name) else { return nil }
  return unsafe String(cString: value)
}

/// Returns the text of an error number, in lower case as Go writes it.
func systemMessage(_ code: Int32) -> String {
  guard let text = unsafe strerror(code) else { return "errno \(code)" }
  let message = unsafe String(cString: text)
  return message.prefix(1).lowercased() + message.dropFirst()
}

func isTerminal(_ descriptor: Int32) -> Bool { isatty(descriptor) == 1 }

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
func readStandardInput() -> [UInt8] {
  if let bytes = readAll(descriptor: 0) { return bytes }
  let reason = systemMessage(errno)
  _ = writeBytes(Array("Error reading standard input: \(reason)\n".utf8), to: .error)
  // For `job plan`, 1 would mean that the plan has changes.
  exit(255)
}

private func readAll(descriptor: Int32) -> [UInt8]? {
  var bytes: [UInt8] = []
  var chunk = [UInt8](repeating: 0, count: 64 << 10)
  while true {
    let count = unsafe chunk.withUnsafeMutableBytes { unsafe read(descriptor, $0.baseAddress, $0.count) }
    if count < 0 {
      if errno == EINTR { continue }
      return nil
    }
    if count == 0 { return bytes }
    bytes.append(contentsOf: chunk[..<count])
  }
}

struct SystemError: Error {
  /// The message, such as `open x: no such file or directory`.
  var text: String
}

func readFile(_ path: String) throws(SystemError) -> [UInt8] {
  let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
  guard descriptor >= 0 else { throw SystemError(text: "open \(path): \(systemMessage(errno))") }
  defer { close(descriptor) }
  guard let bytes = readAll(descriptor: descriptor) else {
    throw SystemError(text: "read \(path): \(systemMessage(errno))")
  }
  return bytes
}

func fileExists(_ path: String) -> Bool { unsafe access(path, F_OK) == 0 }

/// Creates a file's missing parent directories with mode 0700. Errors surface when the file is written.
func makeDirectories(above path: String) {
  for slash in path.indices.dropFirst() where path[slash] == "/" { _ = unsafe mkdir(String(path[..<slash]), 0o700) }
}

func removeFile(_ path: String) throws(SystemError) {
  guard unsafe unlink(path) == 0 else { throw SystemError(text: "remove \(path): \(systemMessage(errno))") }
}

func renameFile(_ path: String, to destination: String) throws(SystemError) {
  guard unsafe rename(path, destination) == 0 else {
    throw SystemError(text: "rename \(path) \(destination): \(systemMessage(errno))")
  }
}

/// Writes a temporary file next to the destination and renames it, so that the destination is never half written.
func writeFile(_ path: String, _ bytes: [UInt8], mode: mode_t = 0o600) throws(SystemError) {
  let file = try NewFile(path, mode: mode)
  file.append(bytes)
  try file.commit()
}

/// A file that is written in chunks under a temporary name, and removed unless it is committed.
final class NewFile {
  let temporaryPath: String
  private let path: String
  private let descriptor: Int32
  private var failure: Int32?

  init(_ path: String, mode: mode_t = 0o600) throws(SystemError) {
    let temporary = path + ".tmp"
    // An existing file would keep its owner and mode, so another user could prepare one to receive a key or a snapshot.
    unsafe unlink(temporary)
    let descriptor = unsafe open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
    guard descriptor >= 0 else { throw SystemError(text: "open \(temporary): \(systemMessage(errno))") }
    self.path = path
    self.temporaryPath = temporary
    self.descriptor = descriptor
  }

  deinit {
    close(descriptor)
    unsafe unlink(temporaryPath)
  }

  /// Appends the bytes. A write error is deferred until `synchronize`.
  func append(_ bytes: [UInt8]) {
    if failure == nil, !Descriptor.writeAll(bytes, to: descriptor) { failure = errno }
  }

  func synchronize() throws(SystemError) {
    guard failure == nil, fsync(descriptor) == 0 else {
      throw SystemError(text: "write \(temporaryPath): \(systemMessage(failure ?? errno))")
    }
  }

  /// Syncs the file and renames it to its final path.
  func commit() throws(SystemError) {
    try synchronize()
    try renameFile(temporaryPath, to: path)
  }
}

/// Opens a file that can be read in chunks, and more than once. A pipe is read into memory.
func openSpool(_ path: String) throws(SystemError) -> Spool {
  var status = stat()
  guard unsafe stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return Spool(try readFile(path)) }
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

/// Overwrites a file in place, preserving its owner, mode and links.
func overwriteFile(_ path: String, _ bytes: [UInt8]) throws(SystemError) {
  let descriptor = unsafe open(path, O_WRONLY | O_CLOEXEC)
  guard descriptor >= 0 else { throw SystemError(text: "open \(path): \(systemMessage(errno))") }
  defer { close(descriptor) }
  // Detect a full disk before overwriting the old content.
  let code = bytes.isEmpty ? 0 : posix_fallocate(descriptor, 0, bytes.count)
  if code == ENOSPC || code == EDQUOT { throw SystemError(text: "write \(path): \(systemMessage(code))") }
  guard Descriptor.writeAll(bytes, to: descriptor), ftruncate(descriptor, bytes.count) == 0 else {
    throw SystemError(text: "write \(path): \(systemMessage(errno))")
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

/// Returns the names in a directory, those of directories with a slash at the end; none if it cannot be read.
func listDirectory(_ directory: String) -> [String] {
  guard let stream = unsafe opendir(directory) else { return [] }
  defer { unsafe closedir(stream) }
  var names: [String] = []
  while let entry = unsafe readdir(stream) {
    let isDirectory = unsafe entry.pointee.d_type == UInt8(DT_DIR)
    let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) {
      unsafe $0.withMemoryRebound(to: CChar.self, capacity: 256) { unsafe String(cString: $0) }
    }
    if name != ".", name != ".." { names.append(isDirectory ? name + "/" : name) }
  }
  return names
}

/// Returns the paths of all files below a directory, relative to it.
func listFiles(below directory: String, levels: Int = 32) -> [String] {
  guard levels > 0 else { return [] }
  return listDirectory(directory).flatMap { name in
    name.utf8.last == UInt8(ascii: "/")
      ? listFiles(below: directory + "/" + name.dropLast(), levels: levels - 1).map { name + $0 } : [name]
  }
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

/// Reads an RFC 3339 time as seconds since 1970; `nil` for anything else.
func unixSeconds(_ text: String) -> Int? { GoTime(text: text).map { Int($0.unixSeconds) } }

/// Like `unixSeconds`, but in nanoseconds, including the fraction.
func unixNanoseconds(_ text: String) -> Int64? {
  // A time that does not fit into 64 bits has been clamped to `.min` or `.max`.
  GoTime(text: text).map(\.wall.unixNanoseconds).flatMap { $0 == .min || $0 == .max ? nil : $0 }
}

/// Exits with 0 on an interrupt, the usual way to end an endless stream.
func exitQuietlyOnInterrupt() {
  for number in [SIGINT, SIGTERM] {
    signal(number) { _ in exitWithForkedChild(0) }
  }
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
