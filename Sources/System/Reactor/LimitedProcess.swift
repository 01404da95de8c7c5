import Base
import CLibUV
import CSystem
import Glibc

/// A child process that evaluates untrusted programs, such as job files and templates. Counting their steps only
/// estimates what they cost, so the kernel enforces the limits, and a crash ends only the child. All methods block.
public struct LimitedProcess: Sendable {
  /// Why the child has not replied.
  public enum Failure: Error, Hashable, Sendable {
    case outOfTime
    /// The child has run out of memory or stack, or has crashed otherwise.
    case crashed
    /// The request may not be at fault, as when an operator kills the child. The text follows the child's name.
    case interrupted(String)
  }

  /// The limit on the child's heap.
  public static let memoryBytesMax = 512 << 20
  /// The limit on each part of a reply.
  public static let replyBytesMax = 16 << 20
  /// Ends the wait for a child that uses no processor time, such as a stopped one.
  private static let waitSecondsMax = 120
  private static let unlimitedExitCode: Int32 = 3

  private let child: Subprocess
  private let channel: MessageChannel

  /// Starts `command`, which must call `enter`. The caller must `stop` it, unless `exchange` has thrown.
  public init(_ command: [String]) throws(Failure) {
    var ends: [Int32] = [-1, -1]
    guard unsafe socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
      throw .interrupted("cannot get a socket: \(unsafe String(cString: strerror(errno)))")
    }
    var limit = timeval(tv_sec: Self.waitSecondsMax, tv_usec: 0)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      unsafe setsockopt(ends[0], SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
    }
    do throws(LoopError) {
      defer { close(ends[1]) }
      child = try Subprocess(command, environment: ["SWIFT_BACKTRACE=enable=no"], input: ends[1])
    } catch {
      close(ends[0])
      throw .interrupted("has not started: \(error)")
    }
    channel = MessageChannel(socket: ends[0])
  }

  /// Sends a message and returns the child's next one. The child is killed as soon as `isCancelled` returns true. If
  /// this throws, the child is gone.
  public func exchange(
    _ first: [UInt8], _ second: [UInt8], isCancelled: () -> Bool
  ) throws(Failure) -> ([UInt8], [UInt8]) {
    guard channel.send(first, second) else { throw collectFailure() }
    guard channel.awaitMessage(within: .seconds(Int64(Self.waitSecondsMax)), isCancelled: isCancelled) else {
      stop()
      throw .interrupted("does not answer")
    }
    guard let reply = channel.receive(byteCountMax: Self.replyBytesMax) else { throw collectFailure() }
    return reply
  }

  /// This process, or nil if it has ended while it was idle, which is no fault of the next request.
  public func ifRunning() -> LimitedProcess? {
    var entry = pollfd(fd: channel.socket, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&entry, 1, 0) > 0 else { return self }
    stop()
    return nil
  }

  /// Kills the child and collects it.
  public func stop() {
    close(channel.socket)
    child.kill()
  }

  /// Ends a child that has not replied, and says why it has not.
  private func collectFailure() -> Failure {
    guard let code = child.wait(within: .seconds(5)) else {
      stop()
      return .interrupted("does not answer")
    }
    close(channel.socket)
    switch code {
    case Self.unlimitedExitCode:
      return .interrupted("cannot limit itself without the system calls prlimit64 and setitimer")
    case ..<128: return .interrupted("has exited with code \(code)")
    case 128 + SIGPROF: return .outOfTime
    case 128 + SIGABRT, 128 + SIGBUS, 128 + SIGFPE, 128 + SIGILL, 128 + SIGSEGV, 128 + SIGTRAP: return .crashed
    default: return .interrupted("was ended by signal \(code - 128)")
    }
  }

  // MARK: In the child

  /// Limits the memory of the calling process, and returns the channel to its parent. Exits if it cannot.
  public static func enter() -> MessageChannel {
    guard lowerLimit(RLIMIT_CORE, to: 0), lowerLimit(RLIMIT_DATA, to: memoryBytesMax) else { _exit(unlimitedExitCode) }
    // On a host with less free memory than the limit, the OOM killer should take this process rather than the agent or
    // a task. The limits hold without that, so a failure is ignored.
    let score = unsafe open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC)
    if score >= 0 {
      unsafe write(score, "1000", 4)
      close(score)
    }
    HostSystem.returnLargeBlocks()
    return MessageChannel(socket: STDIN_FILENO)
  }

  /// Has the kernel end the calling process once it has used this much more processor time. Exits if it cannot.
  public static func limitProcessorTime(toSeconds seconds: Int) {
    var timer = itimerval()
    timer.it_value.tv_sec = seconds
    guard unsafe setitimer(__itimer_which_t(ITIMER_PROF.rawValue), &timer, nil) == 0 else { _exit(unlimitedExitCode) }
  }
}

/// Lowers a resource limit of this process, unless it is lower already. Returns false on failure.
private func lowerLimit(_ resource: __rlimit_resource, to value: Int) -> Bool {
  let kind = __rlimit_resource_t(resource.rawValue)
  var limit = rlimit()
  guard unsafe getrlimit(kind, &limit) == 0 else { return false }
  limit.rlim_cur = min(limit.rlim_cur, rlim_t(value))
  limit.rlim_max = limit.rlim_cur
  return unsafe setrlimit(kind, &limit) == 0
}
