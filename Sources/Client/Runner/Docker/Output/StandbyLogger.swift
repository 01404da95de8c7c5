import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// The engine keeps only the end of a container's output. So while the agent has containers, one process stands by.
/// When the agent has gone, that process copies their logs and records their exits until the next agent ends it.
public final class StandbyLogger {
  /// The agent runs itself with this subcommand, the engine's socket, and the directories of allocations and records.
  public static let word = "container-logs"

  private let settings: RunnerSettings
  private let loop: Loop
  private let collector: LogCollector
  /// The standby process takes over when this socket closes. If it receives a byte first, it exits instead.
  private var standbySocket: PipeEndpoint?
  /// The tasks that have a container, whether or not its output is collected.
  private var watched: Set<TaskID> = []
  private var retry: DelayedCall?

  private static func record(_ settings: RunnerSettings) -> String { "\(settings.records)/\(word)" }

  /// Stops the standby process of the previous agent, and takes over its containers.
  init(_ settings: RunnerSettings, on loop: Loop) {
    self.settings = settings
    self.loop = loop
    let record = Self.record(settings)
    if case .running(let process, let start, _, _) = ProcessRecord(FileBytes.read(record) ?? "") {
      // Two writers would duplicate lines, so wait for the process to exit, up to a second after each signal.
      for attempt in 0..<1000 {
        guard HostSystem.signal(process, start: start, attempt == 0 ? SIGTERM : attempt == 500 ? SIGKILL : 0) else {
          break
        }
        usleep(2000)
      }
      ProgramRun.kill(record)
    }
    collector = LogCollector(settings, on: loop)
    DockerEngine(on: loop, socket: settings.docker.socket).killAbandonedChecks(records: settings.records)
    if !collector.isEmpty { start() }
  }

  /// The standby process records the exit of the task's container if the agent is down by then.
  func watch(_ id: TaskID) {
    watched.insert(id)
    if standbySocket == nil { start() }
  }

  /// Copies the output of a task's container from now on, in the agent or in the standby process.
  func follow(_ task: TaskSpecification, _ source: LogSource) {
    collector.follow(task, source)
    if standbySocket == nil { start() }
  }

  func followsThroughAPI(_ id: TaskID) -> Bool { collector.followsThroughAPI(id) }

  /// The task's container has exited. Calls back, possibly at once, when its last output has been copied.
  func drain(_ id: TaskID, then next: @escaping () -> Void) { collector.drain(id, then: next) }

  func remove(_ id: TaskID) {
    collector.stop(id, forGood: true)
    watched.remove(id)
    if collector.isEmpty, watched.isEmpty { release(isNeeded: false) }
  }

  /// Stops copying the logs of an allocation whose tasks were never recovered.
  func remove(allocation: AllocationID) {
    for id in collector.containers.keys where id.allocation == allocation { remove(id) }
  }

  /// With `isNeeded`, the standby process takes over now.
  func close(isNeeded: Bool) {
    collector.close()
    release(isNeeded: isNeeded)
  }

  private func release(isNeeded: Bool) {
    if !isNeeded { standbySocket?.write([0]) }
    standbySocket?.close()
    retry?.cancel()
    standbySocket = nil
  }

  private func start() {
    guard let (own, other) = ProgramRun.makeSocketPair() else { return startLater() }
    let program = settings.supervisor.first ?? ""
    let request = ProcessRequest(
      record: Self.record(settings), program: program,
      arguments: [program, Self.word, settings.docker.socket, settings.allocations, settings.records], output: other,
      errors: unsafe open("/dev/null", O_WRONLY | O_CLOEXEC))
    standbySocket = PipeEndpoint(on: loop) { _ in
    } ended: { [weak self] _ in
      self?.startLater()
    }
    let isAdopted = standbySocket?.adopt(own) == true
    do throws(LoopError) { try loop.start(request, supervisor: settings.supervisor) { _ in } } catch {
      return startLater()
    }
    if !isAdopted { startLater() }
  }

  private func startLater() {
    release(isNeeded: false)
    retry = DelayedCall(on: loop, after: .seconds(5)) { [weak self] in
      if self?.standbySocket == nil { self?.start() }
    }
  }

  /// The entry point of the standby process. Returns its exit status.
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
      StandbyLogCopier(settings, on: loop).run()
      return 0
    } catch {
      return 1
    }
  }
}

/// Copies the logs of all containers until they have exited, or until SIGTERM.
private final class StandbyLogCopier: LoopDelegate {
  private let loop: Loop
  private let engine: DockerEngine
  private let collector: LogCollector
  private let exits: [ContainerExitWatch]
  private var requests: [TaskID: EndpointRequest] = [:]
  private var timer: DelayedCall?

  /// How often the engine is asked which containers still run.
  private static let interval = Interval.seconds(5)

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    let engine = DockerEngine(on: loop, socket: settings.docker.socket)
    self.engine = engine
    collector = LogCollector(settings, on: loop)
    exits = FileTree.names(in: settings.records).compactMap {
      ContainerExitWatch(record: $0, in: settings.records, engine, on: loop)
    }
    engine.killAbandonedChecks(records: settings.records)
  }

  private var isDone: Bool { collector.isEmpty && exits.allSatisfy(\.hasEnded) }

  func run() {
    guard !isDone else { return }
    schedule()
    loop.run(self)
    timer?.cancel()
    for request in requests.values { request.cancel() }
    for watch in exits { watch.close() }
    collector.close()
  }

  func signal(_ signal: LoopSignal) { loop.stop() }

  func turnEnded() {
    if isDone { loop.stop() }
  }

  private func schedule() {
    timer = DelayedCall(on: loop, after: Self.interval) { [weak self] in
      guard let self else { return }
      for (id, container) in collector.containers where requests[id] == nil { inspect(container, of: id) }
      schedule()
    }
  }

  /// An engine that does not answer may still have running containers.
  private func inspect(_ container: String, of id: TaskID) {
    requests[id] = engine.ask("GET", "/containers/\(container)/json") { [self] result in
      guard result.failure?.status == 404 || result.json?["State"]?["Running"]?.bool == false else {
        requests[id] = nil
        return
      }
      collector.drain(id) { [self] in collector.stop(id, forGood: false) }
    }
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
