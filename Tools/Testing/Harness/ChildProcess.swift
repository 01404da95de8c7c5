import Base
import Glibc

/// A process that the harness started, together with everything that it starts in turn (its process group). It never
/// outlives this value: `deinit` kills the group, and a `Leash` does so if this program dies first.
public final class ChildProcess {
  public enum End: Equatable, CustomStringConvertible {
    case exited(Int32)
    case killed(signal: Int32)

    public var description: String {
      switch self {
      case .exited(let status): "exited with status \(status)"
      case .killed(let signal): "was killed by signal \(signal)"
      }
    }
  }

  /// The process ID, which is also the ID of the process group.
  public let pid: Int32
  private var knownEnd: End?

  /// Starts `arguments[0]`. Output is appended to the named files; standard input is empty.
  /// - Throws: `HarnessError.system` when the program cannot be started.
  public init(
    _ arguments: [String], environment: [String: String] = [:], output: String, error: String? = nil
  ) throws(HarnessError) {
    let leash = try Leash.shared.get()
    pid = try Spawn.run(
      arguments, environment: environment, input: .null, output: .file(output), error: .file(error ?? output))
    leash.add(group: pid)
  }

  deinit {
    if knownEnd == nil { end() }
  }

  /// How the process exited; `nil` while it runs. Never blocks.
  public var result: End? {
    if let knownEnd { return knownEnd }
    return reap(options: WNOHANG)
  }

  /// Sends a signal to the process itself, not to its group. Ignored once it has exited.
  public func send(signal: Int32) {
    if result == nil { kill(pid, signal) }
  }

  /// Kills the whole group and waits for the process, which is brief because SIGKILL cannot be ignored.
  @discardableResult public func end() -> End {
    if let knownEnd { return knownEnd }
    kill(-pid, SIGKILL)
    return reap(options: 0) ?? .killed(signal: SIGKILL)
  }

  /// Resident memory in bytes (`VmRSS` of /proc), or `nil` once the process has exited.
  public var residentBytes: Int? { memory("VmRSS:") }

  /// The part of that which no file backs (`RssAnon`), so that the kernel can neither share nor drop it.
  public var anonymousBytes: Int? { memory("RssAnon:") }

  /// What all its threads and its running children have used so far; nil once it has ended.
  public var processorTime: Interval? {
    guard var sum = Self.processorTime(of: pid) else { return nil }
    // A thread or a child may end while they are listed.
    for thread in (try? FileText.names(in: "/proc/\(pid)/task")) ?? [] {
      let children = (try? FileText.read("/proc/\(pid)/task/\(thread)/children")) ?? ""
      for child in children.split(separator: " ").compactMap({ pid_t($0) }) {
        sum = sum + (Self.processorTime(of: child) ?? .zero)
      }
    }
    return sum
  }

  private static func processorTime(of pid: pid_t) -> Interval? {
    var clock = clockid_t()
    var time = timespec()
    guard unsafe clock_getcpuclockid(pid, &clock) == 0, unsafe clock_gettime(clock, &time) == 0 else { return nil }
    return .seconds(Int64(time.tv_sec)) + .nanoseconds(Int64(time.tv_nsec))
  }

  private func memory(_ field: String) -> Int? {
    guard result == nil, let status = try? FileText.read("/proc/\(pid)/status") else { return nil }
    for line in status.split(separator: "\n") where line.hasPrefix(field) {
      return line.split(separator: " ").dropFirst().first.flatMap { Int($0) }.map { $0 * 1024 }
    }
    return nil
  }

  private func reap(options: Int32) -> End? {
    var status: Int32 = 0
    while true {
      let answer = unsafe waitpid(pid, &status, options)
      if answer == 0 { return nil }
      if answer < 0, errno == EINTR { continue }
      break
    }
    // The macros of <sys/wait.h>: the low seven bits are the signal, zero when the process exited.
    let signal = status & 0x7F
    let end: End = signal == 0 ? .exited((status >> 8) & 0xFF) : .killed(signal: signal)
    knownEnd = end
    // Also kill what the process left behind in its group.
    kill(-pid, SIGKILL)
    if case .success(let leash) = Leash.shared { leash.remove(group: pid) }
    return end
  }
}
