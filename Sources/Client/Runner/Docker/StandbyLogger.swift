import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// The engine keeps only the last megabytes of a container's output. So while containers run, one process stands by.
/// When the agent has gone, it copies their logs until the next agent ends it.
public final class StandbyLogger {
  /// The agent runs itself with this subcommand, the engine's socket, and the directories of allocations and records.
  public static let word = "container-logs"

  private let settings: RunnerSettings
  private let loop: Loop
  private var tasks: Set<TaskID> = []
  /// The process waits for this to close. After a byte it has nothing to do.
  private var lifeline: PipeEndpoint?
  private var retry: DelayedCall?

  /// The file with a container's ID and the layout of its logs ends with this.
  fileprivate static let suffix = ".follow"

  private var record: String { "\(settings.records)/\(Self.word)" }

  /// Ends the process of the previous agent, between two lines if it answers within a second.
  init(_ settings: RunnerSettings, on loop: Loop) {
    self.settings = settings
    self.loop = loop
    guard case .running(let process, let start, _, _) = ProcessRecord(FileBytes.read(record) ?? "") else { return }
    for attempt in 0..<500 {
      guard HostSystem.signal(process, start: start, attempt == 0 ? SIGTERM : 0) else { break }
      usleep(2000)
    }
    ProgramRun.kill(record)
  }

  func add(_ task: TaskSpecification, container: String) {
    let entry: JSONValue = [
      "allocation": .string("\(task.id.allocation)"), "task": .string(task.id.task), "container": .string(container),
      "files": .integer(Int64(task.logFiles)), "megabytes": .integer(Int64(task.logFileMB)),
    ]
    FileBytes.replace(TaskRecords(settings, task.id).prefix + Self.suffix, with: entry.serialized)
    tasks.insert(task.id)
    if lifeline == nil { start() }
  }

  func remove(_ id: TaskID) {
    guard tasks.remove(id) != nil else { return }
    unsafe unlink(TaskRecords(settings, id).prefix + Self.suffix)
    if tasks.isEmpty { close(isNeeded: false) }
  }

  /// With `isNeeded`, the process takes over now.
  func close(isNeeded: Bool) {
    if !isNeeded { lifeline?.write([0]) }
    lifeline?.close()
    retry?.cancel()
    lifeline = nil
  }

  private func start() {
    guard let (own, other) = ProgramRun.makePipe() else { return startLater() }
    let program = settings.supervisor.first ?? ""
    let request = ProcessRequest(
      record: record, program: program,
      arguments: [program, Self.word, settings.docker.socket, settings.allocations, settings.records], output: other,
      errors: unsafe open("/dev/null", O_WRONLY | O_CLOEXEC))
    lifeline = PipeEndpoint(on: loop) { _ in
    } ended: { [weak self] _ in
      self?.startLater()
    }
    let isAdopted = lifeline?.adopt(own) == true
    do throws(LoopError) { try loop.start(request, supervisor: settings.supervisor) { _ in } } catch {
      return startLater()
    }
    if !isAdopted { startLater() }
  }

  private func startLater() {
    close(isNeeded: false)
    retry = DelayedCall(on: loop, after: .seconds(5)) { [weak self] in
      if self?.lifeline == nil { self?.start() }
    }
  }

  /// The process itself. Returns its exit status.
  public static func run(_ arguments: [String]) -> Int32 {
    guard arguments.count == 3 else { return 2 }
    var byte: UInt8 = 0
    guard unsafe read(STDOUT_FILENO, &byte, 1) == 0 else { return 0 }
    var settings = RunnerSettings(allocations: arguments[1], records: arguments[2])
    settings.docker.socket = arguments[0]
    do throws(LoopError) {
      let loop = try Loop()
      defer { _ = loop.shutDown() }
      try loop.watchSignals([.terminate])
      StandbyCopy(settings, on: loop).run()
      return 0
    } catch {
      return 1
    }
  }
}

/// Copies the logs of all containers until they have exited, or until SIGTERM.
private final class StandbyCopy: LoopDelegate {
  private let loop: Loop
  private var logs: [ContainerLogs] = []

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    let engine = DockerEngine(on: loop, socket: settings.docker.socket)
    for name in FileTree.names(in: settings.records) where name.hasSuffix(StandbyLogger.suffix) {
      guard let entry = FileBytes.readAll("\(settings.records)/\(name)").flatMap(EngineRequest.json),
        let allocation = AllocationID(entry["allocation"]?.string ?? ""), let container = entry["container"]?.string
      else { continue }
      var task = TaskSpecification(id: TaskID(allocation: allocation, task: entry["task"]?.string ?? ""))
      task.logFiles = Int(entry["files"]?.integer ?? 1)
      task.logFileMB = Int(entry["megabytes"]?.integer ?? 1)
      let log = ContainerLogs(
        task, in: TaskDirectory(settings.allocations, task.id), mark: TaskRecords(settings, task.id).logMark,
        hasTerminal: false)
      log.follow(container, resuming: true, engine)
      logs.append(log)
    }
  }

  func run() {
    loop.run(self)
    for log in logs { log.close() }
  }

  func signal(_ signal: LoopSignal) { loop.stop() }

  func turnEnded() {
    if logs.allSatisfy(\.hasEnded) { loop.stop() }
  }

  // MARK: Events that do not occur here

  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func connected(_ id: ConnectionID) {}
  func received(_ id: ConnectionID, _ bytes: RawSpan) {}
  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {}
  func deadlineReached() {}

  func makeConnectionID() -> ConnectionID {
    var outbox = Outbox()
    return outbox.makeConnectionID()
  }
}
