import Glibc
import Subreaper
import Synchronization

/// A running program that can be stopped together with all processes that it has started.
protocol StoppableProgram: RunningProgram {
  /// Kills all processes after this time. Replaces the previous deadline.
  func setDeadline(seconds: Int64)
  /// Sends SIGTERM to all processes.
  func terminate()
}

/// The CLI's end of the socket to the watchdog. It is global for the signal handlers.
private let watchdogSocket = Atomic<Int32>(-1)

/// A message is a negated signal number, or a deadline in `millisecondsSinceBoot`. Sending fails only if the watchdog
/// has exited, which `WatchedProgram.wait` reports.
private func tellWatchdog(_ message: Int64) {
  var message = message
  _ = unsafe send(watchdogSocket.load(ordering: .relaxed), &message, MemoryLayout<Int64>.size, Int32(MSG_NOSIGNAL))
}

/// This clock also counts the time for which the host was suspended.
private func millisecondsSinceBoot() -> Int64 {
  var time = timespec()
  unsafe clock_gettime(CLOCK_BOOTTIME, &time)
  return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
}

/// A program that runs below a watchdog process, which enforces the deadline even if the CLI is stuck, stopped or
/// killed. The watchdog is forked, so the caller must have only one thread. Only one may run at a time.
struct WatchedProgram: StoppableProgram {
  private let watchdog: pid_t

  init(_ words: [String], environment: [String: String]) throws(SystemError) {
    var ends: [Int32] = [-1, -1]
    let type = Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue)
    // If the watchdog is killed, the program's processes become children of the CLI.
    try Descendants.adoptOrphans()
    guard unsafe socketpair(AF_UNIX, type, 0, &ends) == 0 else {
      throw SystemError(text: "socketpair: \(systemMessage(errno))")
    }
    watchdog = fork()
    guard watchdog >= 0 else { throw SystemError(text: "fork: \(systemMessage(errno))") }
    if watchdog == 0 {
      close(ends[0])
      _exit(ProgramWatchdog.run(words, environment: environment, socket: ends[1]))
    }
    close(ends[1])
    watchdogSocket.store(ends[0], ordering: .relaxed)
    for number in ChildProgram.forwardedSignals { signal(number) { tellWatchdog(-Int64($0)) } }
    tellWatchdog(.max)
    // The watchdog sends the reason why the program cannot start, or else shuts down its sending side.
    var failure = [UInt8](repeating: 0, count: 4096)
    let count = unsafe read(ends[0], &failure, failure.count)
    guard count > 0 else { return }
    for number in ChildProgram.forwardedSignals { signal(number, SIG_DFL) }
    throw SystemError(text: String(decoding: failure[..<count], as: UTF8.self))
  }

  func setDeadline(seconds: Int64) { tellWatchdog(millisecondsSinceBoot() + max(0, seconds) * 1000) }

  func terminate() { tellWatchdog(-Int64(SIGTERM)) }

  func wait(milliseconds: Int) -> Int32? {
    guard let status = WaitStatus(of: watchdog, withinMilliseconds: milliseconds) else { return nil }
    if status.isSignaled { Descendants.killAll() }
    for number in ChildProgram.forwardedSignals { signal(number, SIG_DFL) }
    return status.exitCode
  }
}

/// The process between the CLI and a `WatchedProgram`.
private struct ProgramWatchdog {
  let program: ChildProgram
  let socket: Int32
  var deadline = Int64.max
  var sentSignals: Set<Int32> = []
  /// How the program's first process has ended; nil while it runs.
  var status: WaitStatus?

  /// Returns the program's exit code.
  static func run(_ words: [String], environment: [String: String], socket: Int32) -> Int32 {
    // The first message says that the CLI forwards signals. Until then, one would end it before the program.
    var first: Int64 = 0
    guard unsafe read(socket, &first, MemoryLayout<Int64>.size) > 0 else { return 1 }
    guard first > 0 else { return 128 + Int32(-first) }
    let program: ChildProgram
    do throws(SystemError) {
      try Descendants.adoptOrphans()
      program = try ChildProgram(words, environment: environment)
    } catch {
      _ = unsafe write(socket, error.text, error.text.utf8.count)
      return 1
    }
    // A signal to the CLI's process group, such as that of Ctrl-Z, must not disable the watchdog.
    setpgid(0, 0)
    for number in ChildProgram.forwardedSignals { signal(number, SIG_IGN) }
    shutdown(socket, Int32(SHUT_WR))
    var watchdog = ProgramWatchdog(program: program, socket: socket)
    return watchdog.watch()
  }

  private mutating func watch() -> Int32 {
    while millisecondsSinceBoot() < deadline, receive() {
      let hasChildren = Descendants.reap { id, ended in if id == program.id { status = ended } }
      guard let status else { continue }
      // A program that ends by itself may leave a daemon behind on purpose. An interrupted shell leaves its work.
      guard hasChildren, status.isSignaled || !sentSignals.isEmpty else { return status.exitCode }
      if !sentSignals.contains(SIGTERM) { forward(SIGTERM) }
    }
    Descendants.killAll()
    return 128 + SIGKILL
  }

  /// Waits briefly for a message, and acts on it. Returns false if the CLI has exited.
  private mutating func receive() -> Bool {
    var request = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&request, 1, 20) > 0 else { return true }
    var message: Int64 = 0
    guard unsafe read(socket, &message, MemoryLayout<Int64>.size) > 0 else { return false }
    if message < 0 {
      forward(Int32(-message))
    } else {
      // Processes that outlive the first one get no extension.
      deadline = status == nil ? message : min(deadline, message)
    }
    return true
  }

  private mutating func forward(_ number: Int32) {
    sentSignals.insert(number)
    if number == SIGTERM || status != nil { Descendants.send(number) } else { program.send(number) }
  }
}

/// All processes below this one, whichever process group or session they have moved to.
enum Descendants {
  static func adoptOrphans() throws(SystemError) {
    guard fileExists("/proc/self/stat") else { throw SystemError(text: "cannot watch the command; mount /proc") }
    guard becomeSubreaper() else { throw SystemError(text: "prctl: \(systemMessage(errno))") }
    // If the caller of the CLI has left SIGCHLD ignored, the kernel discards exit codes.
    signal(SIGCHLD, SIG_DFL)
  }

  static func send(_ number: Int32) {
    var children: [pid_t: [pid_t]] = [:]
    for id in listDirectory("/proc").compactMap({ pid_t($0.prefix { $0 != "/" }) }) {
      if let parent = parent(of: id) { children[parent, default: []].append(id) }
    }
    var pending = children.removeValue(forKey: getpid()) ?? []
    while let id = pending.popLast() {
      kill(id, number)
      pending += children.removeValue(forKey: id) ?? []
    }
  }

  /// Repeats until no child is left, because a process can fork between the listing and the signal.
  static func killAll() {
    repeat {
      send(SIGKILL)
      sleep(milliseconds: 20)
    } while reap({ _, _ in })
  }

  /// Collects the children that have ended, and returns whether any are left.
  static func reap(_ ended: (pid_t, WaitStatus) -> Void) -> Bool {
    while true {
      var bits: Int32 = 0
      let id = unsafe waitpid(-1, &bits, WNOHANG)
      guard id > 0 else { return id == 0 }
      ended(id, WaitStatus(bits: bits))
    }
  }

  /// Nil if the process has ended. Its `stat` begins with `ID (NAME) STATE PARENT`, and the name may hold any byte.
  private static func parent(of id: pid_t) -> pid_t? {
    guard let line = try? readFile("/proc/\(id)/stat"), let nameEnd = line.lastIndex(of: UInt8(ascii: ")")) else {
      return nil
    }
    let fields = String(decoding: line[nameEnd...], as: UTF8.self).split(separator: " ")
    return fields.count > 2 ? pid_t(fields[2]) : nil
  }
}
