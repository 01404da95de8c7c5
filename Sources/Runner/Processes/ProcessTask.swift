import Base
import Client
import Glibc
import Reactor
import Workload

/// A task that is a process of this machine, in a session of its own.
final class ProcessTask: DriverTask {
  private let specification: TaskSpecification
  private let recipe: any ProcessRecipe
  private let settings: RunnerSettings
  private let loop: Loop
  private let report: (TaskReport) -> Void
  private let directory: TaskDirectory
  private let output: LogPipe?
  private let errors: LogPipe?

  /// What the record said when the task was started or found.
  private var process: (id: Int32, start: UInt64)?
  private var watch: ProcessWatch?
  private var killTimer: DelayedCall?
  private var hasStarted = false
  private var hasEnded = false
  private var checkCount = 0

  init(
    _ specification: TaskSpecification, _ recipe: any ProcessRecipe, _ settings: RunnerSettings, on loop: Loop,
    report: @escaping (TaskReport) -> Void
  ) {
    self.specification = specification
    self.recipe = recipe
    self.settings = settings
    self.loop = loop
    self.report = report
    directory = TaskDirectory(settings.allocations, specification.id)
    let record = "\(settings.records)/\(specification.id.allocation).\(specification.id.task)"
    self.record = "\(record).\(specification.run)"
    let logs = directory.logs
    let pipe = { (stream: String) in
      LogPipe(path: "\(record).\(stream)", on: loop) {
        LogFile(
          directory: logs, name: "\(specification.id.task).\(stream)", filesMax: specification.logFiles,
          megabytesMax: specification.logFileMB)
      }
    }
    output = specification.keepsLogs ? pipe("stdout") : nil
    errors = specification.keepsLogs ? pipe("stderr") : nil
  }

  /// One file for each run, so that the end of the last one is never taken for the end of this one.
  private let record: String

  // MARK: Starting

  func start() {
    do throws(TaskFailure) {
      try directory.build(specification.files)
      let command = try recipe.command(specification, in: directory)
      var request = ProcessRequest(
        record: record, program: command.program, arguments: [command.program] + command.arguments,
        output: try writer(output), errors: try writer(errors))
      request.user = command.user
      request.directory = command.directory
      request.environment = command.environment.map { "\($0.name)=\($0.value)" }
      unsafe unlink(record)
      do throws(LoopError) {
        try loop.start(request, supervisor: supervisor) { [weak self] in self?.started($0) }
      } catch {
        throw TaskFailure(.driver, "\(error)", isFinal: false)
      }
    } catch {
      end(.failed(error))
    }
  }

  private func writer(_ pipe: LogPipe?) throws(TaskFailure) -> Int32 {
    if let pipe { return try pipe.open() }
    let nothing = unsafe open("/dev/null", O_WRONLY | O_CLOEXEC)
    guard nothing >= 0 else { throw TaskDirectory.failure("open /dev/null") }
    return nothing
  }

  private func started(_ line: String) {
    guard !hasEnded else { return }
    guard case .running(let id, let start, let parent, let parentStart) = ProcessRecord(line) else {
      let reason = line.hasPrefix("failed ") ? String(line.dropFirst(7).prefix { $0 != "\n" }) : "its parent exited"
      return end(.failed(TaskFailure(.driver, "failed to launch command: \(reason)")))
    }
    process = (id, start)
    hasStarted = true
    report(.started)
    follow(parent, parentStart)
    if let stop = pendingStop { self.stop(signal: stop.signal, within: stop.limit) }
  }

  func recover() {
    switch ProcessRecord(FileBytes.read(record) ?? "") {
    case .running(let id, let start, let parent, let parentStart):
      process = (id, start)
      output?.resume()
      errors?.resume()
      follow(parent, parentStart) { [self] in report(.recovered) }
    case .exited(let code, let signal):
      output?.resume()
      errors?.resume()
      end(.exited(recipe.exit(code: code, signal: signal)))
    case nil: end(.lost)
    }
  }

  // MARK: Ending

  /// The parent ends when the exit code is in the record and the output has been read.
  private func follow(_ parent: Int32, _ start: UInt64, found: () -> Void = {}) {
    watch = ProcessWatch(parent, start: start, on: loop) { [weak self] in self?.parentEnded() }
    if watch == nil { parentEnded() } else { found() }
  }

  private func parentEnded() {
    let wasFollowed = watch != nil || hasStarted
    watch = nil
    if case .exited(let code, let signal) = ProcessRecord(FileBytes.read(record) ?? "") {
      return end(.exited(recipe.exit(code: code, signal: signal)))
    }
    // The parent was killed. The task's exit can no longer be observed, and a second instance must not run alongside
    // it.
    if let process { HostSystem.signal(process.id, start: process.start, SIGKILL, wholeGroup: true) }
    guard wasFollowed else { return end(.lost) }
    end(.exited(TaskExit(code: -1, message: "exit code unknown: the task's parent process was killed")))
  }

  private func end(_ outcome: TaskReport) {
    guard !hasEnded else { return }
    hasEnded = true
    output?.finish()
    errors?.finish()
    killTimer?.cancel()
    watch?.close()
    report(outcome)
  }

  /// The stop arrived before the process started.
  private var pendingStop: (signal: String, limit: Interval)?

  func stop(signal: String, within limit: Interval) {
    guard let process else { return pendingStop = (signal, limit) }
    HostSystem.signal(process.id, start: process.start, SignalName.number(signal) ?? SIGINT)
    killTimer = DelayedCall(on: loop, after: limit) { [weak self] in self?.kill() }
  }

  func signal(_ name: String) {
    guard let process else { return }
    HostSystem.signal(process.id, start: process.start, SignalName.number(name) ?? SIGINT)
  }

  func kill() {
    if let command = recipe.killCommand(specification) {
      loop.submitWork {
        HostSystem.run(command)
      } completion: { _ in
      }
    } else if let process {
      HostSystem.signal(process.id, start: process.start, SIGKILL)
    }
  }

  func command(_ words: [String], hasTerminal: Bool) throws(TaskFailure) -> ProcessCommand {
    try recipe.command(words, hasTerminal: hasTerminal, beside: specification, in: directory)
  }

  var processes: TaskProcesses? { hasEnded ? nil : process.map { .below($0.id) } }

  /// What it starts is in the network of the task's group.
  var supervisor: [String] {
    settings.supervisor + (specification.network.map { [NetworkNamespace.supervisorOption, $0.path] } ?? [])
  }

  func check(_ words: [String], completion: @escaping (CheckOutcome) -> Void) -> () -> Void {
    checkCount += 1
    do throws(TaskFailure) {
      return try ExecSession.check(
        try command(words, hasTerminal: false), record: "\(record).check\(checkCount)", supervisor, on: loop,
        completion: completion
      ).close
    } catch {
      completion(.failed(error.text))
      return {}
    }
  }

  func leave() {
    hasEnded = true
    watch?.close()
    killTimer?.cancel()
    output?.close()
    errors?.close()
  }
}
