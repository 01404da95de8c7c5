import Base
import Client
import HTTP
import Workload

/// The state machine for one run of a container, from fetching its image to removing it. It decides which request goes
/// to the engine next and interprets the responses. It does no I/O; `DockerTask` carries out its directives.
///
/// Each state waits for one response, and `deadline` says when a delayed retry is due. Any request may fail, and the
/// engine may have executed a request to which it did not respond.
struct ContainerMachine {
  /// A request to the engine about `container`.
  enum Call: Hashable {
    case create, start, inspect, wait, remove
    /// Inspects the container while a `wait` request is still pending although the container's process has exited.
    case reinspect
    /// Sends the image's stop signal, and SIGKILL after this many seconds.
    case stop(seconds: Int)
    /// The task's own stop signal.
    case interrupt(String)
    case signal(String)
    /// Resumes a container that was paused externally.
    case unpause
  }

  enum Directive: Hashable {
    /// Build the task's directory and fetch its image, then call `handleImage` or `handleFailure`.
    case prepare
    /// Send the request and pass the response to `handle(_:to:at:)`. If a `create` request cannot be built from the
    /// task, call `handleFailure`.
    case sendRequest(Call)
    /// Look at the created container or the host, and pass the result to `handle(_:at:)`.
    case probe(StartChecks.Probe)
    /// Start copying the container's output, unless that has begun. `path` is the engine's log file, or empty.
    case followLogs(path: String)
    /// Like `followLogs`, for Docker's log driver `local`, whose file path is missing from the inspect response.
    case followLocalLogs
    /// Emit a task event if the log configuration of the container that has just started can lose output.
    case checkLogs(driver: String, dropsWhenFull: Bool)
    /// Watch the container's first process, which has this PID, and call `handleProcessEnd` when it exits.
    case watchProcess(Int32)
    /// Watch the firewall rules and devices of the running container, which is in one of the engine's networks.
    case watchNetwork(EngineRules.Requirement)
    /// Record the names of the container's volumes for garbage collection.
    case recordVolumes([String])
    /// Copy the remaining output, then call `handleLogsDrained`.
    case drainLogs
    /// Write the exit to the run's record, then call `handleExitStored`.
    case store(TaskExit)
    case report(TaskReport)
    /// The last directive.
    case end(TaskReport)
  }

  /// The comment of each state lists the states that can follow it after `->`.
  private enum State: Hashable {
    /// -> creating, ended
    case preparing
    /// -> creating, removingNameConflict, locatingLog, checking, starting, removing, ended
    case creating(attempt: Int)
    /// Removes a container of the same name, left by an earlier run or agent. If there is no such container, the run
    /// fails with `refusal`, if set. -> creating, removing, ended
    case removingNameConflict(attempt: Int, refusal: TaskFailure?)
    /// Asks Podman for the log file before anything is written to it, since Podman keeps no file that it has rotated.
    /// -> checking, starting, removing
    case locatingLog
    /// Waits for a probe. The checks are repeated before each attempt to start. -> checking, starting, verifying,
    /// removing
    case checking(remaining: StartChecks, attempt: Int)
    /// -> verifying, describing, removing
    case starting(attempt: Int)
    /// Checks whether a start that reported an error has worked after all, since a retry would then run the task twice.
    /// -> verifying, checking, starting, running, removing
    case verifying(attempt: Int, error: String)
    /// Asks for the container's log file, address and PID. -> describing, running
    case describing
    /// Looks for the container of an earlier agent. -> recovering, running, draining, removing, ended
    case recovering
    /// -> running, inspecting, draining
    case running
    /// The container has exited; `code` is nil if it has been removed. -> inspecting, draining
    case inspecting(code: Int?)
    /// Waits for the container's last output. -> storing
    case draining(TaskExit)
    /// Saves the exit before the container is removed, or the next agent would run the task again. -> removing, ended
    case storing(TaskExit)
    /// -> ended
    case removing(TaskReport)
    case ended
  }

  /// The progress of a stop. It is separate from `State`, because the engine may be down while the task stops.
  private enum Stop: Hashable {
    /// The stop is pending, because the container is not running yet or the engine is unreachable.
    case wanted(signal: String, limit: Interval)
    /// The stop request goes to the engine at `dueAt`, which is nil once the request has been sent.
    case enforcing(seconds: Int, dueAt: Instant?, failures: Int)
  }

  /// The container's ID or, until the ID is known, its percent-encoded name.
  private(set) var container: String
  /// The PID of the container's first process; set only if `wantsProcess`.
  private(set) var process: Int32?
  @Shared private var task: TaskSpecification
  private let wantsProcess: Bool
  private let keepsExited: Bool
  /// Known from `handleImage` on. For a recovered run, the caller sets it when the engine has answered.
  var engine = EngineProfile.docker
  private var checks: [StartCheck] = []
  private var state = State.ended
  /// The current state's request is delayed until this time.
  private var requestDueAt: Instant?
  private var stop: Stop?
  /// The signals whose requests got no response. They and a pending stop are retried at `resendsAt`.
  private var unsentSignals: [String] = []
  private var resendsAt: Instant?
  /// When the container was first known to have exited, from its process or from the response to `wait`.
  private var endedAt: Instant?
  /// When the next `reinspect` request is due.
  private var reinspectsAt: Instant?
  /// The engine's `StartedAt` timestamp for this run. The value changes if somebody restarts the container.
  private var startedAt: String?
  /// The wait for the exit code has timed out, but the task must not end without the code.
  private var isAwaitingExitCode = false
  /// The last request failed without revealing the container's state.
  private var isEngineUnreachable = false
  /// The exit was decided without the engine, which is therefore not asked to remove the container either.
  private var hasEndedWithoutEngine = false
  /// The exit to report if the container of an earlier agent has been removed, as by `docker container prune`.
  private var exitIfGone: TaskExit?
  /// The engine lacks something that the container refers to, so no later start of it would work.
  private var isContainerBroken: Bool = false
  private var directives: [Directive] = []

  private static let attemptsMax = 6
  /// How long to wait for the engine to report on a container that has exited. If the engine is unreachable: `withCode`
  /// after it has answered `wait`, `unreachable` before that, and `atRecovery` after an agent start, when the engine
  /// may still be booting. `silent` applies while no request has failed, so the engine may only be busy.
  private static let exitTimeouts = (
    withCode: Interval.seconds(2), unreachable: Interval.seconds(10), atRecovery: Interval.seconds(30),
    silent: Interval.minutes(1)
  )
  /// Podman 4.3.1 does not end a wait when the container is restarted, so an open wait is trusted only this long.
  private static let reinspectionPause = Interval.seconds(2)
  private static let resendPause = Interval.seconds(1)
  private static let stopPauses: [Interval] = [.seconds(5), .seconds(20), .seconds(80), .seconds(120)]

  /// Call `start` or `recover` next. With `keepsExited`, a container that has run is not removed.
  init(_ task: TaskSpecification, wantsProcess: Bool, keepsExited: Bool = false) {
    self.keepsExited = keepsExited
    self.task = task
    self.wantsProcess = wantsProcess
    container = ContainerRequest.name(task.id).percentEncoded()
  }

  var isPreparing: Bool { state == .preparing }
  var isChecking: Bool { if case .checking = state { true } else { false } }
  var isStarting: Bool { if case .starting = state { true } else { false } }
  var isRunning: Bool { state == .running }

  var deadline: Instant? {
    let due = earliest(earliest(requestDueAt, exitReportDeadline), isRunning ? earliest(reinspectsAt, resendsAt) : nil)
    guard isRunning, case .enforcing(_, let dueAt, _) = stop else { return due }
    return earliest(due, dueAt)
  }

  /// The time at which to stop waiting for the engine to report the exit.
  private var exitReportDeadline: Instant? {
    guard let endedAt else { return nil }
    switch state {
    case .inspecting: return endedAt + (isEngineUnreachable ? Self.exitTimeouts.withCode : Self.exitTimeouts.silent)
    case _ where isAwaitingExitCode && stop == nil: return nil
    case .running: return endedAt + (isEngineUnreachable ? Self.exitTimeouts.unreachable : Self.exitTimeouts.silent)
    case .recovering: return endedAt + (isEngineUnreachable ? Self.exitTimeouts.atRecovery : Self.exitTimeouts.silent)
    case .preparing, .creating, .removingNameConflict, .locatingLog, .checking, .starting, .verifying, .describing,
      .draining, .storing, .removing, .ended:
      return nil
    }
  }

  mutating func nextDirective() -> Directive? { directives.isEmpty ? nil : directives.removeFirst() }

  // MARK: Commands

  mutating func start() { enter(.preparing) }

  /// Resumes a run after an agent restart. The arguments come from the run's state file, which gets the container's
  /// `id` just before the start. `standbyExit` is an exit that `StandbyLogger` saw while the agent was down.
  mutating func recover(exit: TaskExit?, id: String? = nil, standbyExit: TaskExit? = nil) {
    container = id ?? container
    // A lost task restarts regardless of its `restart` block. A run-once task may have finished its work, so it is
    // reported as exited instead.
    exitIfGone = standbyExit ?? (task.runsOnce && id != nil ? Self.exit(code: nil, .none) : nil)
    guard let exit else { return enter(.recovering) }
    state = .storing(exit)
    handleExitStored(true)
  }

  /// An empty `signal` means the image's stop signal.
  mutating func stop(signal: String, within limit: Interval, at now: Instant) {
    stop = .wanted(signal: signal, limit: limit)
    // A pull can take minutes, so the task does not wait for it.
    if state == .preparing { end(.lost) }
    if isRunning { beginStop(at: now) }
  }

  mutating func signal(_ name: String) { if isRunning { directives.append(.sendRequest(.signal(name))) } }

  /// Ends the state machine without touching the container, because the agent is shutting down.
  mutating func detach() {
    state = .ended
    requestDueAt = nil
    directives = []
  }

  // MARK: Input

  /// The task is prepared. Its container must pass `checks` before it starts.
  mutating func handleImage(on engine: EngineProfile = .docker, checks: [StartCheck] = []) {
    self.engine = engine
    self.checks = checks
    if state == .preparing { enter(.creating(attempt: 1)) }
  }

  /// Takes the answer to `.probe`.
  mutating func handle(_ answer: Result<StartChecks.Finding, HTTPRequestFailure>, at now: Instant) {
    guard case .checking(var remaining, let attempt) = state else { return }
    switch answer {
    case .failure(let failure): failedToStart(failure, attempt: attempt, at: now)
    case .success(let finding):
      do throws(TaskFailure) { try remaining.take(finding) } catch { return handleStartRefused(error) }
      enter(.checking(remaining: remaining, attempt: attempt))
    }
  }

  mutating func handleFailure(_ failure: TaskFailure) { end(stop == nil ? .failed(failure) : .lost) }

  /// Call it in place of a response to `.sendRequest(.start)` if the container's program could not be run. The
  /// container is removed.
  mutating func handleStartRefused(_ failure: TaskFailure) { enter(.removing(stop == nil ? .failed(failure) : .lost)) }

  /// The container's first process has ended. The engine usually reports this too, along with the exit code.
  mutating func handleProcessEnd(at now: Instant) {
    endedAt = endedAt ?? now
    reinspectsAt = now + Self.reinspectionPause
  }

  /// Podman's monitor process, `conmon`, has exited while the container still runs.
  mutating func handleMonitorEnd() { if isRunning { enter(.draining(Self.unmonitoredExit)) } }

  mutating func handleLogsDrained() { if case .draining(let exit) = state { enter(.storing(exit)) } }

  /// If the exit could not be stored, the container is its only record, and is left to `DockerGarbageCollector` or to
  /// the next run.
  mutating func handleExitStored(_ isStored: Bool) {
    guard case .storing(let exit) = state else { return }
    if isStored, !keepsExited, !hasEndedWithoutEngine { enter(.removing(.exited(exit))) } else { end(.exited(exit)) }
  }

  mutating func handleTimeout(at now: Instant) {
    if let due = exitReportDeadline, now >= due { return handleExitReportTimeout() }
    if let due = requestDueAt, now >= due { enter(state) }
    if isRunning, let due = resendsAt, now >= due {
      resendsAt = nil
      directives += unsentSignals.map { .sendRequest(.signal($0)) }
      unsentSignals = []
      beginStop(at: now)
    }
    if isRunning, let due = reinspectsAt, now >= due {
      reinspectsAt = nil
      directives.append(.sendRequest(.reinspect))
    }
    if isRunning, case .enforcing(let seconds, let due?, let failures) = stop, now >= due {
      stop = .enforcing(seconds: seconds, dueAt: nil, failures: failures)
      directives.append(.sendRequest(.stop(seconds: seconds)))
    }
  }

  /// `answer` is the body of the response; null if it has none.
  mutating func handle(_ answer: Result<JSONValue, HTTPRequestFailure>, to call: Call, at now: Instant) {
    switch (call, answer) {
    // `wait` and `reinspect` race each other, and the later response is ignored.
    case (.wait, _) where !isRunning, (.reinspect, _) where !isRunning: break
    case (.reinspect, .success(let body)) where isLaterRun(body) || body["State"]?["Status"]?.string == "exited":
      enter(.draining(exit(code: body["State"]?["ExitCode"]?.integer.map { Int($0) }, describedBy: body)))
    case (.reinspect, _): reinspectsAt = now + Self.reinspectionPause
    case (.create, _), (.start, _), (.inspect, _), (.wait, _), (.remove, _):
      isEngineUnreachable = false
      switch answer {
      case .success(let body): succeeded(body, at: now)
      case .failure(let failure): failed(failure, at: now)
      }
    case (.stop, .failure(let failure)) where failure.status != 404:
      guard case .enforcing(let seconds, _, let failures) = stop else { return }
      let pause = Self.stopPauses[failure.isUnanswered ? 0 : min(failures, Self.stopPauses.count - 1)]
      stop = .enforcing(seconds: seconds, dueAt: now + pause, failures: failures + 1)
      // Docker 20.10.24 stops a container that is paused. Podman 4.3.1 responds with 500, as for most errors.
      if failure.status == 500 { directives.append(.sendRequest(.unpause)) }
    case (.unpause, .success):
      guard case .enforcing(let seconds, .some, let failures) = stop else { return }
      stop = .enforcing(seconds: seconds, dueAt: now, failures: failures)
    // A container can outlive its engine. Retry, so that it misses neither a reload signal nor its graceful shutdown.
    case (.interrupt(let name), .failure(let failure)) where failure.isUnanswered && isRunning:
      guard case .enforcing(_, let due?, 0) = stop else { return }
      stop = .wanted(signal: name, limit: max(.zero, due - now))
      resendsAt = now + Self.resendPause
    case (.signal(let name), .failure(let failure)) where failure.isUnanswered && isRunning:
      if !unsentSignals.contains(name) { unsentSignals.append(name) }
      resendsAt = resendsAt ?? now + Self.resendPause
    case (.signal(let name), .failure(let failure)) where state != .ended:
      directives.append(.report(.message("Failed to send \(name): \(failure.text)", details: [:])))
    case (.stop, _), (.interrupt, _), (.signal, _), (.unpause, _): break
    }
  }

  private mutating func succeeded(_ body: JSONValue, at now: Instant) {
    let status = body["State"]?["Status"]?.string
    switch state {
    case .creating:
      container = body["Id"]?.string ?? container
      if engine.logWriter == .monitor { enter(.locatingLog) } else { beginChecks(attempt: 1) }
    case .removingNameConflict(let attempt, _): retry(.creating(attempt: attempt + 1), after: attempt, at: now)
    case .locatingLog:
      let path = Self.logPath(body)
      if !path.isEmpty { directives.append(.followLogs(path: path)) }
      beginChecks(attempt: 1)
    case .starting: enter(.describing)
    case .verifying(let attempt, let error) where status == "created":
      if attempt < Self.attemptsMax { beginChecks(attempt: attempt + 1) } else { failStart(error, isFinal: false) }
    case .verifying, .describing: enterRunning(body, .started, at: now)
    case .recovering:
      container = body["Id"]?.string ?? container
      if status == "created" { return enter(.removing(.lost)) }
      enterRunning(body, body["State"]?["Running"]?.bool == true ? .recovered : nil, at: now)
    case .running:
      endedAt = now
      enter(.inspecting(code: body["StatusCode"]?.integer.map { Int($0) }))
    // Podman 4.3.1 can answer a wait with 0 for a container that somebody is removing, which does not mean success.
    case .inspecting(0) where ["removing", "stopping"].contains(status): enter(.draining(Self.exit(code: nil, .none)))
    // Podman 5.8.2 answers a wait with 0 when the monitor is killed, although the container keeps running.
    case .inspecting(0) where status == "running" && startedAt != nil && !isLaterRun(body):
      enter(.draining(Self.unmonitoredExit))
    case .inspecting(let code): enter(.draining(exit(code: code, describedBy: body)))
    case .removing(let outcome): end(outcome)
    case .preparing, .checking, .draining, .storing, .ended: break
    }
  }

  private mutating func failed(_ failure: HTTPRequestFailure, at now: Instant) {
    let isGone = failure.status == 404
    switch state {
    case .creating(let attempt) where attempt < Self.attemptsMax && failure.status == 409:
      enter(.removingNameConflict(attempt: attempt, refusal: nil))
    case .creating(let attempt) where attempt < Self.attemptsMax && failure.isTransient:
      retry(.creating(attempt: attempt + 1), after: attempt, at: now)
    case .creating(let attempt):
      let isRetryable = failure.isTransient || isGone || failure.engineCode == .duplicateMountPoint
      let refusal = TaskFailure(.driver, "failed to create container: \(failure.text)", isFinal: !isRetryable)
      guard engine.hidesNameConflicts, failure.status == 500, attempt < Self.attemptsMax else {
        return handleFailure(refusal)
      }
      enter(.removingNameConflict(attempt: attempt, refusal: refusal))
    case .removingNameConflict(_, let refusal?) where isGone: handleFailure(refusal)
    case .starting(let attempt) where failure.status != 409: failedToStart(failure, attempt: attempt, at: now)
    case .verifying where isGone: failStart(failure.text, isFinal: false)
    case .recovering where isGone: if let exitIfGone { enter(.draining(exitIfGone)) } else { end(.lost) }
    case .running where isGone:
      endedAt = now
      enter(.inspecting(code: nil))
    case .inspecting(0) where isGone: enter(.draining(Self.exit(code: nil, .none)))
    // The engine is unreachable, but the container may still exist.
    case .verifying, .running: awaitEngine(until: now + .seconds(1))
    case .recovering: awaitEngine(until: now + .seconds(2))
    case .describing where failure.isUnanswered, .inspecting where failure.isUnanswered:
      awaitEngine(until: now + .seconds(1))
    // These states can continue without the engine's response.
    case .removingNameConflict, .locatingLog, .starting, .describing, .inspecting, .removing: succeeded(.null, at: now)
    case .preparing, .checking, .draining, .storing, .ended: break
    }
  }

  private mutating func failedToStart(_ failure: HTTPRequestFailure, attempt: Int, at now: Instant) {
    if failure.isTransient { return retry(.verifying(attempt: attempt, error: failure.text), after: attempt, at: now) }
    let remedy = ". The host's firewall has lost the engine's rules. \(engine.networkRemedy) on its node"
    let lacksChain = failure.engineCode == .missingFirewallChain
    isContainerBroken = failure.status == 404
    if isContainerBroken, task.keepsContainer { return failStart(failure.text, isFinal: false) }
    // In the private network, the chains are made again before the next start.
    failStart(failure.text + (lacksChain ? remedy : ""), isFinal: !lacksChain || task.privateAddress == nil)
  }

  // MARK: Steps

  private mutating func enter(_ next: State) {
    state = next
    requestDueAt = nil
    switch next {
    case .creating where stop != nil, .checking where stop != nil: enter(.removing(.lost))
    case .preparing: directives.append(.prepare)
    case .creating: directives.append(.sendRequest(.create))
    case .checking(var remaining, let attempt):
      do throws(TaskFailure) {
        guard let probe = try remaining.nextProbe(of: container) else { return enter(.starting(attempt: attempt)) }
        state = .checking(remaining: remaining, attempt: attempt)
        directives.append(.probe(probe))
      } catch {
        handleStartRefused(error)
      }
    case .starting: directives.append(.sendRequest(.start))
    case .locatingLog, .verifying, .describing, .recovering, .inspecting: directives.append(.sendRequest(.inspect))
    case .running: directives.append(.sendRequest(.wait))
    case .draining: directives.append(.drainLogs)
    case .storing(let exit): directives.append(.store(exit))
    case .removing(let outcome) where task.keepsContainer && !isContainerBroken: end(outcome)
    case .removingNameConflict, .removing: directives.append(.sendRequest(.remove))
    case .ended: break
    }
  }

  /// The only way to `.starting`.
  private mutating func beginChecks(attempt: Int) { enter(.checking(remaining: StartChecks(checks), attempt: attempt)) }

  private mutating func retry(_ next: State, after attempt: Int, at now: Instant) {
    state = next
    requestDueAt = now + .milliseconds(50) * (1 << attempt)
  }

  private mutating func awaitEngine(until time: Instant) {
    requestDueAt = time
    isEngineUnreachable = true
  }

  /// Handles the timeout for the engine to report the exit. The container is left to `DockerGarbageCollector` or to the
  /// next run.
  private mutating func handleExitReportTimeout() {
    if case .inspecting(let code) = state {
      hasEndedWithoutEngine = true
      return enter(.draining(Self.exit(code: code, .none)))
    }
    // An unknown exit code counts as a failure, and would rerun a task that may have succeeded.
    if task.runsOnce, stop == nil {
      isAwaitingExitCode = true
      let text = "The container has ended, and its engine does not answer. Waiting for the engine to tell the exit code"
      return directives.append(.report(.message(text, details: [:])))
    }
    hasEndedWithoutEngine = true
    var exit = TaskExit(code: -1)
    exit.message = "the container has ended, and its engine does not answer, so the exit code is unknown"
    enter(.draining(exit))
  }

  private mutating func failStart(_ text: String, isFinal: Bool) {
    enter(.removing(.failed(TaskFailure(.driver, "Failed to start container \(container): \(text)", isFinal: isFinal))))
  }

  /// `report` is nil for a container that has exited while the agent was down.
  private mutating func enterRunning(_ description: JSONValue, _ report: TaskReport?, at now: Instant) {
    // The engine's description overrides any conclusion drawn from the process that an earlier agent recorded.
    endedAt = nil
    reinspectsAt = nil
    isAwaitingExitCode = false
    startedAt = description["State"]?["StartedAt"]?.string
    if let id = description["State"]?["Pid"]?.integer.flatMap({ Int32(exactly: $0) }), id > 0 {
      if wantsProcess { process = id }
      directives.append(.watchProcess(id))
    }
    let prefersIPv6 = (try? task.config["advertise_ipv6_address"]?.flag("advertise_ipv6_address")) == true
    if task.wantsAddress, let address = ContainerAddress(description, prefersIPv6: prefersIPv6) {
      directives.append(.report(.network(.container(address))))
    }
    if let report { directives.append(.report(report)) }
    directives.append(
      Self.hasPlainLocalLog(description) ? .followLocalLogs : .followLogs(path: Self.logPath(description)))
    if report == .started, let log = description["HostConfig"]?["LogConfig"], let driver = log["Type"]?.string {
      directives.append(.checkLogs(driver: driver, dropsWhenFull: log["Config"]?["mode"]?.string == "non-blocking"))
    }
    if report != nil, let requirement = EngineRules.Requirement(description) {
      directives.append(.watchNetwork(requirement))
    }
    let volumes = (description["Mounts"]?.array ?? []).filter { $0["Type"]?.string == "volume" }
    if !volumes.isEmpty { directives.append(.recordVolumes(volumes.compactMap { $0["Name"]?.string })) }
    let unkept: [String] = ImageVolume.all(in: description).map(\.volume.path)
    if !unkept.isEmpty, report != nil { directives.append(.report(.imageVolumes(unkept))) }
    enter(.running)
    beginStop(at: now)
  }

  private mutating func beginStop(at now: Instant) {
    guard case .wanted(let signal, let limit) = stop else { return }
    if signal.isEmpty {
      // The engines count whole seconds.
      let seconds = max(Int(limit.seconds), limit > .zero ? engine.stopSecondsMin : 0)
      stop = .enforcing(seconds: seconds, dueAt: nil, failures: 0)
      directives.append(.sendRequest(.stop(seconds: seconds)))
    } else {
      stop = .enforcing(seconds: 0, dueAt: now + limit, failures: 0)
      directives.append(.sendRequest(.interrupt(signal)))
    }
  }

  private mutating func end(_ outcome: TaskReport) {
    guard state != .ended else { return }
    enter(.ended)
    directives.append(.end(outcome))
  }

  /// The log drivers that write a file that `EngineLogRecord` can read.
  static let fileLogDrivers = ["json-file", "k8s-file"]

  /// Empty unless the log driver is one of `fileLogDrivers`.
  private static func logPath(_ description: JSONValue) -> String {
    let driver = description["HostConfig"]?["LogConfig"]?["Type"]?.string ?? ""
    return fileLogDrivers.contains(driver) ? description["LogPath"]?.string ?? "" : ""
  }

  /// By default the driver `local` compresses the files that it rotates, and only the engine's API reads those.
  private static func hasPlainLocalLog(_ description: JSONValue) -> Bool {
    let log = description["HostConfig"]?["LogConfig"]
    return log?["Type"]?.string == "local" && log?["Config"]?["compress"]?.string == "false"
  }

  private func isLaterRun(_ description: JSONValue) -> Bool {
    guard let startedAt, let latest = description["State"]?["StartedAt"]?.string else { return false }
    return latest != startedAt
  }

  private static var unmonitoredExit: TaskExit {
    var exit = TaskExit(code: -1)
    exit.message = "the container's monitor (conmon) has ended, so its further output and its exit code are lost"
    return exit
  }

  private func exit(code: Int?, describedBy description: JSONValue) -> TaskExit {
    Self.exit(code: code, description["State"], isLaterRun: isLaterRun(description))
  }

  private static func exit(code: Int?, _ state: JSONValue?, isLaterRun: Bool = false) -> TaskExit {
    // After an external restart, the container's state has exit code 0, and the response to `wait` may have too.
    let runsAgain = isLaterRun || state?["Running"]?.bool == true || state?["Restarting"]?.bool == true
    let described = runsAgain ? -1 : state?["ExitCode"]?.integer.map { Int($0) }
    var exit = TaskExit(code: code.flatMap { $0 > 0 ? $0 : nil } ?? described ?? code ?? -1)
    // The engine's mark stays set after the kill of any process, which the first one may outlive.
    let hasLostProcess: Bool = state?["OOMKilled"]?.bool ?? false
    exit.isOutOfMemory = hasLostProcess && exit.code == 137
    if exit.isOutOfMemory {
      exit.message = "OOM Killed"
    } else if runsAgain {
      exit.message = "the container was restarted through its engine"
    } else if code == nil {
      exit.message = "the container was removed"
    } else if exit.code != 0 {
      exit.message = "Docker container exited with non-zero exit code: \(exit.code)"
      if hasLostProcess { exit.message += "; earlier, one of its processes was killed for lack of memory" }
    }
    return exit
  }
}
