import Base
import Client
import Reactor
import Wire
import Workload

/// Receives what `AllocationFiles` reads.
public protocol FileReceiver: AnyObject {
  /// The complete reply, or the failure.
  func answerFiles(_ id: FileQueryID, _ result: Result<[UInt8], FileFailure>)
  /// Sends a chunk. A result of false pauses the stream until `.resume` says that the reader can take more.
  func sendFile(_ id: FileReaderID, _ payload: [UInt8]) -> Bool
  /// The program of an `alloc exec` session has consumed `count` more bytes of its standard input.
  func recordRead(_ count: Int, by id: FileReaderID)
  func endFile(_ id: FileReaderID, _ failure: FileFailure?)
}

/// Serves allocation files, logs, resource usage, disk snapshots and `alloc exec` sessions. Files are read on the
/// loop's thread pool, one chunk at a time, and only as fast as the readers consume them.
public final class AllocationFiles {
  let loop: Loop
  let allocations: String
  private let runner: TaskRunner
  /// The speed of one core.
  private let megahertz: Int64
  private unowned let receiver: any FileReceiver
  /// The last sample of each queried allocation, so that the next reply covers the time since.
  private var usages: [AllocationID: [String: TaskUsage]] = [:]
  private var sessions: [FileReaderID: ExecSession] = [:]
  /// The copy of each `job exec -new`, and the input that came before it was ready.
  private var copies: [FileReaderID: (task: TaskID, input: ExecInput)] = [:]
  private let settings: RunnerSettings
  private var sessionCount = 0
  private var snapshots: [FileReaderID: DiskSnapshot] = [:]
  private var snapshotCount = 0
  private var readers: [FileReaderID: Reader] = [:]

  private struct Reader {
    /// Nil while a pool thread is reading.
    var file: FileReader?
    var isPaused = false
    var hasTaskEnded = false
    var timer: DelayedCall?
    /// When an idle follower gets a heartbeat.
    var heartbeatAt: Instant
  }

  /// How often a followed file is polled.
  static let pollInterval = Interval.milliseconds(200)
  static let heartbeatInterval = Interval.seconds(1)

  /// Serves the allocations' directory of `settings`. Replies and file contents go to `receiver`.
  public init(on loop: Loop, settings: RunnerSettings, runner: TaskRunner, receiver: any FileReceiver) {
    self.loop = loop
    self.runner = runner
    self.settings = settings
    allocations = settings.allocations
    megahertz = settings.docker.cpuTotal / max(1, settings.docker.coreCount)
    self.receiver = receiver
    runner.unconfinedTaskEnded = { [weak self] id in
      guard let self else { return }
      for session in sessions.values where session.task == id { session.endWithTask() }
    }
  }

  /// Starts to carry out a directive of the client. Results go to the receiver.
  public func perform(_ directive: FileDirective) {
    switch directive {
    case .ask(let id, .usage(let allocation, let tasks)): measure(allocation, tasks, for: id)
    case .ask(let id, .written(let task, let path)):
      guard let container: DockerTask = runner.container(of: task) else {
        return receiver.answerFiles(id, .failure(FileFailure(500, "Task not running")))
      }
      container.written(at: path) { [weak self] result in
        self?.receiver.answerFiles(id, result.map(FileListing.reply).mapError { FileFailure(500, "\($0)") })
      }
    case .ask(let id, let query):
      let allocations = allocations
      loop.submitWork(in: .replies) {
        Result { () throws(FileFailure) in try Self.answer(query, in: allocations) }
      } completion: { [weak self] in
        self?.receiver.answerFiles(id, $0)
      }
    case .snapshot(let id, let allocation, let tasks): snapshot(allocation, tasks, for: id)
    case .open(let id, let request):
      readers[id] = Reader(
        file: FileReader(request, in: request.isCollected ? KeptLogs.directory(in: allocations) : allocations),
        heartbeatAt: loop.now + Self.heartbeatInterval)
      readNext(id)
    case .execute(let id, let request): execute(request, for: id)
    case .input(let id, let input):
      if let session = sessions[id] { session.take(input) } else { copies[id]?.input.append(input) }
    case .resume(let id):
      sessions[id]?.resume()
      readers[id]?.isPaused = false
      snapshots[id]?.resume()
      if readers[id]?.timer == nil { readNext(id) }
    case .stopFollowing(let id): readers[id]?.hasTaskEnded = true
    case .close(let id):
      snapshots.removeValue(forKey: id)?.close()
      readers.removeValue(forKey: id)?.timer?.cancel()
      sessions.removeValue(forKey: id)?.closeWithChildren()
      if let copy = copies.removeValue(forKey: id)?.task, runner.copies.contains(copy) {
        runner.perform(.stop(copy, signal: "", within: .zero))
      }
    }
  }

  /// Has the runner make the container, and then serves the request as one for that task.
  private func prepare(_ copy: TaskSpecification, _ request: ExecRequest, for id: FileReaderID) throws(TaskFailure) {
    var copy = copy
    copy.id = try runner.copies.add(of: request.task, at: loop.wall) { [weak self] report in
      guard let self, let (task, input) = copies[id] else { return }
      if case .failed(let failure) = report { receiver.endFile(id, FileFailure(500, failure.text)) }
      guard report == .started else { return }
      var request = request
      request.task = task
      request.target = .task
      execute(request, for: id)
      sessions[id]?.take(input)
    }
    copies[id] = (copy.id, ExecInput())
    runner.perform(.start(copy))
  }

  private func execute(_ request: ExecRequest, for id: FileReaderID) {
    sessionCount += 1
    do throws(TaskFailure) {
      let command: ProcessCommand
      switch request.target {
      case .task: command = try runner.command(for: request)
      case .copy(let copy): return try prepare(copy, request, for: id)
      case .port(let port, let isTrial, let names):
        let tasks = names.compactMap { runner.processes(of: TaskID(allocation: request.task.allocation, task: $0)) }
        command = PortRelay.command(port: port, isTrial: isTrial, tasks: tasks)
      }
      let record = "\(settings.records)/exec.\(sessionCount)\(command.isRelay ? ".relay" : "")"
      let session = try ExecSession(
        command, hasTerminal: request.hasTerminal, record: record, settings.supervisor, on: loop
      ) { [weak self] in
        self?.receiver.sendFile(id, $0) ?? false
      } ended: { [weak self] in
        self?.sessions[id] = nil
        self?.receiver.endFile(id, $0)
      }
      session.consumed = { [weak self] in self?.receiver.recordRead($0, by: id) }
      if request.target == .task { session.task = request.task }
      sessions[id] = session
    } catch {
      receiver.endFile(id, FileFailure(500, error.text))
    }
  }

  /// Ends all streams and sessions. Call it when the agent shuts down.
  public func close() {
    for snapshot in snapshots.values { snapshot.close() }
    snapshots = [:]
    for reader in readers.values { reader.timer?.cancel() }
    readers = [:]
    for session in sessions.values { session.closeAtShutdown() }
    sessions = [:]
    copies = [:]
  }

  private func snapshot(_ allocation: AllocationID, _ tasks: [String], for id: FileReaderID) {
    snapshotCount += 1
    do throws(TaskFailure) {
      snapshots[id] = try DiskSnapshot(of: allocation, tasks: tasks, number: snapshotCount, settings, on: loop) {
        [weak self] in
        self?.receiver.sendFile(id, $0) ?? false
      } ended: { [weak self] in
        self?.snapshots[id] = nil
        // The other node sees only a broken connection.
        if let failure = $0 { self?.runner.warn("allocation \(allocation): \(failure.text)") }
        self?.receiver.endFile(id, $0)
      }
    } catch {
      receiver.endFile(id, FileFailure(500, error.text))
    }
  }

  private static func answer(_ query: FileQuery, in allocations: String) throws(FileFailure) -> [UInt8] {
    switch query {
    case .list(let id, let path): try FileListing.list(path, in: AllocationTree(allocations, id))
    case .stat(let id, let path): try FileListing.describe(path, in: AllocationTree(allocations, id))
    case .usage, .written: throw FileFailure(500, "not a file request")
    }
  }

  private func measure(_ allocation: AllocationID, _ names: [String], for id: FileQueryID) {
    let tasks = names.map {
      (name: $0, where: runner.processes(of: TaskID(allocation: allocation, task: $0)))
    }
    loop.submitWork(in: .replies) {
      TaskUsage.measureOneOfMany(tasks)
    } completion: { [weak self] usages in
      guard let self else { return }
      let reply = UsageReply(usages, since: self.usages[allocation] ?? [:], megahertz: megahertz, at: loop.wall)
      if self.usages.count >= Self.usagesMax { self.usages = [:] }
      for usage in usages { self.usages[allocation, default: [:]][usage.task] = usage }
      receiver.answerFiles(id, .success(reply.packed))
    }
  }

  private static let usagesMax = 1000

  private func readNext(_ id: FileReaderID) {
    guard let file = readers[id]?.file, readers[id]?.isPaused == false else { return }
    readers[id]?.file = nil
    loop.submitWork(in: .replies) {
      var file = file
      let step = file.next()
      return (file, step)
    } completion: { [weak self] (file: FileReader, step: FileReader.Step) in
      self?.finish(id, file, step)
    }
  }

  private func finish(_ id: FileReaderID, _ file: FileReader, _ step: FileReader.Step) {
    // The reader may have disconnected.
    guard readers[id] != nil else { return }
    readers[id]?.file = file
    switch step {
    case .content(let payload):
      readers[id]?.heartbeatAt = loop.now + Self.heartbeatInterval
      readers[id]?.isPaused = !receiver.sendFile(id, payload)
      readNext(id)
    case .waiting where readers[id]?.hasTaskEnded == true: finish(id, file, .ended(nil))
    case .waiting: wait(id, isPlain: file.request.isPlain)
    case .ended(let failure):
      readers[id] = nil
      receiver.endFile(id, failure)
    }
  }

  private func wait(_ id: FileReaderID, isPlain: Bool) {
    if !isPlain, let due = readers[id]?.heartbeatAt, due <= loop.now {
      readers[id]?.heartbeatAt = loop.now + Self.heartbeatInterval
      readers[id]?.isPaused = !receiver.sendFile(id, Array("{}".utf8))
    }
    readers[id]?.timer = DelayedCall(on: loop, after: Self.pollInterval) { [weak self] in
      self?.readers[id]?.timer = nil
      self?.readNext(id)
    }
  }
}
