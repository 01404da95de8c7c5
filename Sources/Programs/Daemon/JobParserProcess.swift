import API
import Agent
import Base
import Descriptors
import Glibc
import JSON
import Reactor

/// The child process `nomadd job-parser`, which evaluates job files one after the other. A job file is a program, and
/// counting its steps only estimates what it costs, so the kernel enforces the limits. All methods block.
///
/// A request is a job file and a variable file. Its reply is the job as JSON and an error, one of which is empty.
struct JobParserProcess: Sendable {
  fileprivate static let memoryBytesMax = 512 << 20
  fileprivate static let processorSecondsMax = 10
  fileprivate static let outputBytesMax = 16 << 20
  /// Ends the wait for a child that uses no processor time, such as a stopped one.
  private static let waitSecondsMax = 120
  private static let noAnswer = APIFailure("the parser's process does not answer; try again", status: 500)

  private let child: Subprocess
  private let channel: ParserChannel

  /// Evaluates the file in `kept`, or in a new process. Afterwards `kept` is a process for the next file, or nil.
  /// The process is killed as soon as `isCancelled` returns true.
  static func parse(
    _ file: APIJobFile, in kept: inout JobParserProcess?, isCancelled: () -> Bool
  ) -> Result<JSONObject, APIFailure> {
    // A process that was killed while it was idle is no fault of this file.
    if kept?.channel.send(file.source, file.variables) == false { kept.take()?.stop() }
    let process: JobParserProcess
    do throws(APIFailure) {
      process = if let running = kept.take() { running } else { try JobParserProcess(sending: file) }
    } catch {
      return .failure(error)
    }
    guard process.channel.awaitMessage(within: .seconds(Int64(waitSecondsMax)), isCancelled: isCancelled) else {
      process.stop()
      return .failure(noAnswer)
    }
    guard let (job, message) = process.channel.receive(byteCountMax: outputBytesMax) else {
      return .failure(process.collectFailure())
    }
    kept = process
    guard message.isEmpty else { return .failure(APIFailure(message.bytes.text(), status: 400)) }
    return Result { () throws(JSONError) in try JSONValue(parsing: job).object ?? JSONObject() }
      .mapError { APIFailure($0.text, status: 400) }
  }

  private init(sending file: APIJobFile) throws(APIFailure) {
    var ends: [Int32] = [-1, -1]
    guard unsafe socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
      throw APIFailure("cannot create a socket for the parser: \(unsafe String(cString: strerror(errno)))", status: 500)
    }
    var limit = timeval(tv_sec: Self.waitSecondsMax, tv_usec: 0)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      unsafe setsockopt(ends[0], SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
    }
    do throws(LoopError) {
      defer { close(ends[1]) }
      child = try Subprocess(
        ["/proc/self/exe", "job-parser"], environment: ["SWIFT_BACKTRACE=enable=no"], input: ends[1])
    } catch {
      close(ends[0])
      throw APIFailure("\(error)", status: 500)
    }
    channel = ParserChannel(socket: ends[0])
    guard channel.send(file.source, file.variables) else { throw collectFailure() }
  }

  func stop() {
    close(channel.socket)
    child.kill()
  }

  /// Ends a process that has not replied, and says why it has not.
  private func collectFailure() -> APIFailure {
    guard let code = child.wait(within: .seconds(5)) else {
      stop()
      return Self.noAnswer
    }
    close(channel.socket)
    guard code >= 128 else { return APIFailure("the parser's process has exited with code \(code)", status: 500) }
    // The limits end the process with other signals than these, which come from an operator or the OOM killer.
    if [SIGHUP, SIGINT, SIGKILL, SIGTERM].contains(code - 128) {
      return APIFailure("the parser's process was ended by signal \(code - 128); try again", status: 500)
    }
    let limits = "\(Self.memoryBytesMax >> 20) MiB of memory and \(Self.processorSecondsMax) seconds"
    return APIFailure("a job file is limited to \(limits); simplify it, or use `nomad job run`", status: 400)
  }
}

/// A blocking socket for messages of two parts. A message begins with their lengths, of four bytes each.
private struct ParserChannel {
  let socket: Int32

  private static let cancellationPollMilliseconds: Int32 = 50

  func send(_ first: [UInt8], _ second: [UInt8]) -> Bool {
    var lengths: [UInt8] = []
    lengths.append(bigEndian: UInt32(clamping: first.count))
    lengths.append(bigEndian: UInt32(clamping: second.count))
    return Descriptor.writeAll(lengths + first + second, to: socket)
  }

  /// Waits until a message begins or the stream ends. False after `limit`, or once `isCancelled` returns true.
  func awaitMessage(within limit: Interval, isCancelled: () -> Bool) -> Bool {
    let end = Loop.monotonicNow() + limit
    var entry = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
    while !isCancelled(), Loop.monotonicNow() < end {
      if unsafe poll(&entry, 1, Self.cancellationPollMilliseconds) > 0 { return true }
    }
    return false
  }

  /// Nil at the end of the stream, after an error, or if a part is too long.
  func receive(byteCountMax: Int) -> ([UInt8], [UInt8])? {
    guard let header = read(8) else { return nil }
    let firstCount = Int(header.bytes.uint32(at: 0))
    let secondCount = Int(header.bytes.uint32(at: 4))
    guard max(firstCount, secondCount) <= byteCountMax, let first = read(firstCount), let second = read(secondCount)
    else { return nil }
    return (first, second)
  }

  private func read(_ count: Int) -> [UInt8]? {
    var bytes = [UInt8](repeating: 0, count: count)
    var offset = 0
    while offset < count {
      let received = unsafe bytes.withUnsafeMutableBytes { buffer in
        unsafe Glibc.read(socket, buffer.baseAddress?.advanced(by: offset), count - offset)
      }
      if received < 0, errno == EINTR { continue }
      guard received > 0 else { return nil }
      offset += received
    }
    return bytes
  }
}

/// `nomadd job-parser`: answers the agent's requests on the socket that is its standard input, until that is closed.
/// Returns the exit status.
public func runJobParser() -> Int32 {
  let channel = ParserChannel(socket: STDIN_FILENO)
  let isLimited = lowerLimit(RLIMIT_CORE, to: 0) && lowerLimit(RLIMIT_DATA, to: JobParserProcess.memoryBytesMax)
  HostSystem.returnLargeBlocks()
  while let (source, variables) = channel.receive(byteCountMax: JobParserProcess.memoryBytesMax) {
    // The timer counts processor time, and its signal ends the process.
    var timer = itimerval()
    timer.it_value.tv_sec = JobParserProcess.processorSecondsMax
    var reply = (job: "", error: "the parser cannot limit itself; allow the system calls prlimit64 and setitimer")
    if isLimited, unsafe setitimer(__itimer_which_t(ITIMER_PROF.rawValue), &timer, nil) == 0 {
      reply = evaluate(APIJobFile(source: source, variables: variables))
    }
    let error = reply.error.utf8.prefix(JobParserProcess.outputBytesMax)
    guard channel.send(Array(reply.job.utf8), Array(error)) else { return 1 }
  }
  return 0
}

private func evaluate(_ file: APIJobFile) -> (job: String, error: String) {
  switch file.parse(seed: .random(in: .min ... .max)) {
  case .success(let job):
    let text = JSONValue.object(job).text()
    if text.utf8.count <= JobParserProcess.outputBytesMax { return (text, "") }
    return ("", "a job is limited to \(JobParserProcess.outputBytesMax >> 20) MiB of JSON; split it")
  case .failure(let failure): return ("", failure.text)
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
