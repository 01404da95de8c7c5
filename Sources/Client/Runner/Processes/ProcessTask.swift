import Base
import Client
import Glibc
import Reactor
import Workload

/// A task that is a local process, in its own session.
final class ProcessTask: DriverTask {
  private let specification: TaskSpecification
  private let launch: any LaunchSpecification
  private let settings: RunnerSettings
  private let loop: Loop
  private let report: (TaskReport) -> Void
  private let directory: TaskDirectory
  private let record: String
  private let output: LogPipe
  private let errors: LogPipe

  private let group: ControlGroup?
  private var process: RecordedProcess?
  private var killTimer: DelayedCall?
  private var hasStarted = false
  private var hasEnded = false
  private var hasLostRecord = false
  private var checkCount = 0

  init(
    _ specification: TaskSpecification, _ launch: any LaunchSpecification, _ settings: RunnerSettings, on loop: Loop,
    report: @escaping (TaskReport) -> Void
  ) {
    self.specification = specification
    self.launch = launch
    self.settings = settings
    self.loop = loop
    self.report = report
    directory = TaskDirectory(settings.allocations, specification.id)
    record = TaskRecords(settings, specification.id).path(specification.run)
    group = settings.confinesTasks ? ControlGroup(specification.id) : nil
    output = LogPipe("stdout", of: specification, settings, on: loop)
    errors = LogPipe("stderr", of: specification, settings, on: loop)
  }

  // MARK: Starting

  func start() {
    do throws(TaskFailure) {
      try directory.build(specification.files)
      let command = try launch.command(specification, in: directory)
      try directory.grantAccess(command.user)
      // A command with a PID file is runc, which creates the cgroups itself.
      let groups = command.pidFile.isEmpty ? try group?.make(for: specification) : group.map { ($0.memory, $0.cpu) }
      var request = ProcessRequest(
        record: record, program: command.program, arguments: [command.program] + command.arguments,
        output: try writer(output), errors: -1)
      do throws(TaskFailure) { request.errors = try writer(errors) } catch {
        close(request.output)
        throw error
      }
      if specification.keepsLogs, let user = HostUser(named: command.user) {
        for pipe in [request.output, request.errors] { user.takeOwnership(ofPipe: pipe) }
      }
      if let groups { request.groups = groups }
      request.pidFile = command.pidFile
      request.network = specification.network?.path ?? ""
      request.user = command.user
      request.directory = command.directory
      request.environment = command.environment.map { "\($0.name)=\($0.value)" }
      do throws(LoopError) {
        try loop.start(request, supervisor: settings.supervisor) { [weak self] in self?.started($0) }
      } catch {
        throw TaskFailure(.driver, "\(error)", isFinal: false)
      }
    } catch {
      end(.failed(error))
    }
  }

  private func writer(_ pipe: LogPipe) throws(TaskFailure) -> Int32 {
    if specification.keepsLogs { return try pipe.open() }
    let devNull = unsafe open("/dev/null", O_WRONLY | O_CLOEXEC)
    guard devNull >= 0 else { throw TaskDirectory.failure("open /dev/null") }
    return devNull
  }

  /// Whether a launch that the supervisor process reported as failed may be retried: if the disk was full, or if the
  /// line is empty because the supervisor was killed.
  private static func isRetryable(launchFailure line: String) -> Bool {
    line.isEmpty || RecordedProcess.reason(line).hasSuffix(AllocationTree.Failure.system(ENOSPC).reason)
  }

  private func started(_ line: String) {
    guard !hasEnded else { return }
    // A supervisor that was killed before it could answer may have started the task.
    process = RecordedProcess(line.isEmpty ? FileBytes.read(record) ?? "" : line, record: record, on: loop)
    guard process != nil else {
      let text = "failed to launch command: \(RecordedProcess.reason(line))"
      return end(.failed(TaskFailure(.driver, text, isFinal: !Self.isRetryable(launchFailure: line))))
    }
    hasStarted = true
    report(.started)
    if let stop = pendingStop { self.stop(signal: stop.signal, within: stop.limit) }
    watchExit()
  }

  func recover() {
    let line = FileBytes.read(record) ?? ""
    output.resume()
    errors.resume()
    guard let found = ProcessRecord(line) else {
      // Without the record, surviving processes cannot be tracked, and they must not run beside the next attempt.
      hasLostRecord = FileTree.isDirectory(directory.task)
      let unknown = TaskExit(code: -1, message: "exit code unknown: the task's record was damaged")
      return end(FileTree.status(record) == nil ? .lost : .exited(unknown))
    }
    if case .exited(let code, let signal) = found { return exited(TaskExit(code: code, signal: signal)) }
    process = RecordedProcess(line, record: record, on: loop)
    watchExit()
    hasStarted = true
    if !hasEnded { report(.recovered) }
  }

  // MARK: Stopping

  private func watchExit() {
    process?.successor = { [launch, specification] in launch.detachedProcess(specification) }
    process?.watchExit { [weak self] in self?.exited($0) }
  }

  private func exited(_ exit: TaskExit?) {
    guard var exit else {
      let unknown = TaskExit(code: -1, message: "exit code unknown: the task supervisor was killed or could not write")
      return end(hasStarted ? .exited(unknown) : .lost)
    }
    exit.isOutOfMemory = exit.code == 128 + Int(SIGKILL) && group?.wasOOMKilled == true
    if exit.isOutOfMemory { exit.blameHostMemory(forCgroup: "\(specification.id.allocation).\(specification.id.task)") }
    end(.exited(exit))
  }

  /// Reports only after this run is cleaned up, because the next one uses the same names.
  private func end(_ outcome: TaskReport) {
    guard !hasEnded else { return }
    hasEnded = true
    killTimer?.cancel()
    process?.close()
    let command = launch.removalCommand(specification)
    if command == nil, !hasLostRecord, group?.remove() != false { return finishLogs(outcome) }
    loop.submitWork(in: .host) { [group, hasLostRecord, directory] in
      if hasLostRecord { RecordedProcess.killUnrecorded(below: directory.task) }
      Self.remove(group, with: command)
    } completion: { [weak self] _ in
      self?.finishLogs(outcome)
    }
  }

  private func finishLogs(_ outcome: TaskReport) {
    launch.release()
    output.finish { [self] in errors.finish { [self] in report(outcome) } }
  }

  /// Runs the runtime's removal command, if any, and removes the cgroup. Blocks the calling thread.
  private static func remove(_ group: ControlGroup?, with command: [String]?) {
    if let command { ProgramCall(command, within: .seconds(10)) }
    group?.removeAndWait()
  }

  /// A stop that was requested before the process had started.
  private var pendingStop: (signal: String, limit: Interval)?

  func stop(signal: String, within limit: Interval) {
    guard !hasEnded else { return }
    guard let process else {
      pendingStop = (signal, limit)
      return
    }
    self.signal(signal)
    killTimer = DelayedCall(on: loop, after: limit) { process.signal(SIGKILL) }
  }

  func signal(_ name: String) { process?.signal(SignalName.number(name) ?? SIGINT) }

  func kill() {
    process?.signal(SIGKILL)
    // The exit code is not needed, and the directory is about to be deleted.
    unsafe unlink(record)
    Self.remove(group, with: launch.removalCommand(specification))
    launch.release()
  }

  func command(_ words: [String], hasTerminal: Bool) throws(TaskFailure) -> ProcessCommand {
    var command = try launch.command(words, hasTerminal: hasTerminal, beside: specification, in: directory)
    command.network = specification.network?.path ?? ""
    return command
  }

  var processes: TaskProcesses? { hasEnded ? nil : process.map { .below($0.id) } }

  func check(_ words: [String], completion: @escaping (CheckOutcome) -> Void) -> () -> Void {
    checkCount += 1
    do throws(TaskFailure) {
      return try ExecSession.check(
        try command(words, hasTerminal: false), record: "\(record).check\(checkCount)", settings.supervisor, on: loop,
        completion: completion
      ).closeWithChildren
    } catch {
      completion(.failed(error.text))
      return {}
    }
  }

  func detach() {
    hasEnded = true
    process?.close()
    killTimer?.cancel()
    output.close()
    errors.close()
  }
}
