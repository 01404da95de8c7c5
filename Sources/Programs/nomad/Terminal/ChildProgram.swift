import Glibc
import Synchronization

/// The target to which signals are forwarded: a process ID, or a process group if negative.
private let signalTarget = Atomic<Int32>(0)
private let hasForwardedSignal = Atomic<Bool>(false)

/// A program that a command has started.
protocol RunningProgram {
  /// The exit code as a shell reports it; nil if the program is still running after this time.
  func wait(milliseconds: Int) -> Int32?
}

/// A child process that inherits the CLI's standard streams and is forwarded its signals. Only one may run at a time.
/// As with `env` or `flock`, further descriptors from the CLI's caller are meant for the child, and stay open.
struct ChildProgram: RunningProgram {
  private(set) var id: pid_t = 0

  init(_ words: [String], environment: [String: String]) throws(SystemError) {
    let arguments = unsafe words.map { unsafe strdup($0) } + [nil]
    let assignments: [String] = environment.map { "\($0)=\($1)" }
    let variables = unsafe assignments.map { unsafe strdup($0) } + [nil]
    var attributes = posix_spawnattr_t()
    unsafe posix_spawnattr_init(&attributes)
    defer {
      unsafe posix_spawnattr_destroy(&attributes)
      unsafe (arguments + variables).forEach { unsafe free($0) }
    }
    // A separate process group lets signals reach the program's children, but would keep it from reading a terminal.
    let hasGroup = !isTerminal(0)
    if hasGroup { unsafe posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETPGROUP)) }
    let name = words.first ?? ""
    let code = unsafe posix_spawnp(&id, name, nil, &attributes, arguments, variables)
    if code == ENOENT { throw SystemError(text: "exec: \"\(name)\": executable file not found in $PATH") }
    guard code == 0 else { throw SystemError(text: "\(name): \(systemMessage(code))") }
    signalTarget.store(hasGroup ? -id : id, ordering: .relaxed)
    for number in Self.forwardedSignals {
      signal(number) {
        hasForwardedSignal.store(true, ordering: .relaxed)
        kill(signalTarget.load(ordering: .relaxed), $0)
      }
    }
  }

  static let forwardedSignals = [SIGINT, SIGTERM, SIGHUP]

  /// Throws if the CLI was told to end while a child ran. The child may have ended well all the same.
  static func requireNoInterruption() throws(ClientError) {
    if hasForwardedSignal.load(ordering: .relaxed) { throw ClientError(text: "interrupted; nothing was released") }
  }

  /// Sends a signal to the program, or to its process group if it has its own.
  func send(_ number: Int32) { kill(signalTarget.load(ordering: .relaxed), number) }

  func wait(milliseconds: Int) -> Int32? {
    guard let status = WaitStatus(of: id, withinMilliseconds: milliseconds) else { return nil }
    for number in Self.forwardedSignals { signal(number, SIG_DFL) }
    return status.exitCode
  }
}

/// How a process has ended.
struct WaitStatus {
  /// The low seven bits hold the signal that killed the process, if any; the next byte holds its exit code.
  let bits: Int32

  var isSignaled: Bool { bits & 0x7F != 0 }
  /// The exit code as a shell reports it.
  var exitCode: Int32 { isSignaled ? 128 + bits & 0x7F : bits >> 8 & 0xFF }
}

extension WaitStatus {
  /// Waits for a child; nil if it is still running after this time.
  init?(of child: pid_t, withinMilliseconds milliseconds: Int) {
    var bits: Int32 = 0
    var remaining = milliseconds
    while unsafe waitpid(child, &bits, WNOHANG) == 0 {
      guard remaining >= 0 else { return nil }
      sleep(milliseconds: 20)
      remaining -= 20
    }
    self.init(bits: bits)
  }
}
