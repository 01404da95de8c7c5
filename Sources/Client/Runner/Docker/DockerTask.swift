import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// A `docker` task: one container, named after the task and its allocation.
final class DockerTask: DriverTask {
  private let specification: TaskSpecification
  private let settings: DockerSettings
  private let directory: TaskDirectory
  private let pins: PinnedMounts
  private let record: ContainerRecord
  private let mark: String
  private let loop: Loop
  private let engine: DockerEngine
  private let images: ImageStore
  private let standby: StandbyLogger
  private let report: (TaskReport) -> Void

  private var config: DockerConfig?
  /// The contents of the seccomp profiles that it names, by path.
  private var profiles: [String: String] = [:]
  private var container = ""
  private var process: Int32?
  private var wait: EngineRequest?
  private var logs: ContainerLogs?
  private var timer: DelayedCall?
  /// Separate from `timer`, because the engine may be down while the task stops.
  private var stopTimer: DelayedCall?
  private var isRunning = false
  private var isStopped = false
  private var hasEnded = false
  private var creations = 0

  init(
    _ specification: TaskSpecification, _ settings: RunnerSettings, images: ImageStore, standby: StandbyLogger,
    on loop: Loop, report: @escaping (TaskReport) -> Void
  ) {
    self.specification = specification
    self.settings = settings.docker
    let records = TaskRecords(settings, specification.id)
    mark = records.logMark
    record = ContainerRecord(path: records.path(specification.run))
    self.images = images
    self.standby = standby
    self.loop = loop
    self.report = report
    directory = TaskDirectory(settings.allocations, specification.id)
    // With volumes, a job can name any directory anyway.
    let isExposed = settings.confinesTasks && specification.hasExposedPaths && !settings.docker.allowsVolumes
    pins = PinnedMounts(settings.allocations, specification.id, pins: isExposed)
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
  }

  private var name: String { ContainerRequest.name(specification.id) }

  // MARK: Starting: image, create, start

  func start() {
    do throws(TaskFailure) {
      try directory.build(specification.files)
      let config = try DockerConfig(of: specification)
      guard !directory.task.unicodeScalars.contains(":") else {
        throw TaskFailure(.driver, "the engine cannot mount \(directory.task), which has a colon; rename the task")
      }
      try record.reserve()
      self.config = config
      readProfiles(config)
    } catch {
      end(.failed(error))
    }
  }

  private func readProfiles(_ config: DockerConfig) {
    let paths = config.securityOptions.compactMap(DockerConfig.profilePath)
    guard !paths.isEmpty else { return findImage(config) }
    guard paths.count == 1 else { return fail("security_opt names \(paths.count) seccomp profiles; keep one") }
    loop.submitWork {
      FoundFile(onHost: paths[0])?.text(maximum: 1 << 20)
    } completion: { [self] profile in
      profiles[paths[0]] = profile
      if !hasEnded { findImage(config) }
    }
  }

  private func findImage(_ config: DockerConfig) {
    images.provide(config, in: directory) { [self] text in
      if !hasEnded { report(.message(text, details: ["image": config.image])) }
    } completion: { [self] result in
      switch result {
      case .success(let id):
        if !config.hostArchive.isEmpty { self.config?.image = id }
        create(image: id)
      case .failure(let failure): end(.failed(failure))
      }
    }
  }

  private func create(image: String) {
    guard let config, !isStopped, !hasEnded else { return end(.lost) }
    let request = ContainerRequest(
      specification: specification, config: config, settings: settings, directory: directory,
      readFile: { [profiles] in profiles[$0] })
    var body: JSONValue
    do throws(TaskFailure) {
      body = try request.body()
      if let hosts = try request.hostsFile() { try directory.write(hosts) }
      body = try pins.pinSources(in: body, allowsVolumes: settings.allowsVolumes)
    } catch {
      guard error.step == .driver else { return end(.failed(error)) }
      return fail(
        "Failed to create container configuration for image \"\(config.image)\" (\"\(image)\"): \(error.text)",
        isFinal: error.isFinal)
    }
    creations += 1
    engine.ask("POST", "/containers/create?name=\(name.percentEncoded())", body) { [self] result in
      switch result {
      case .success(let response):
        container = EngineRequest.json(response.body)?["Id"]?.string ?? name
        startContainer()
      case .failure(let failure) where failure.status == 409 && creations < 6:
        // Left over from an agent that died while starting the task.
        engine.ask("DELETE", "/containers/\(name.percentEncoded())?force=1") { [self] _ in
          later(.milliseconds(50) * (1 << creations)) { $0.create(image: image) }
        }
      case .failure(let failure) where failure.isTransient && creations < 6:
        later(.milliseconds(50) * (1 << creations)) { $0.create(image: image) }
      case .failure(let failure):
        let isRetryable = failure.isTransient || failure.status == 404 || failure.text.contains("Duplicate mount point")
        fail("failed to create container: \(failure.text)", isFinal: !isRetryable)
      }
    }
  }

  private func startContainer(attempt: Int = 1) {
    guard !isStopped else { return remove(.lost) }
    engine.ask("POST", "/containers/\(container)/start") { [self] result in
      if case .failure(let failure) = result, failure.status != 409 {
        if failure.isTransient, attempt < 6 {
          return later(.milliseconds(50) * (1 << attempt)) { $0.startAgain(attempt: attempt + 1) }
        }
        let text = "Failed to start container \(container): \(failure.text)"
        return remove(.failed(TaskFailure(.driver, text, isFinal: !failure.isTransient)))
      }
      guard specification.wantsAddress || getuid() != 0 else { return started() }
      engine.ask("GET", "/containers/\(container)/json") { [self] result in
        describe(result.json)
        started()
      }
    }
  }

  /// The engine may have started it without answering, and would run it a second time if it has exited since.
  private func startAgain(attempt: Int) {
    engine.ask("GET", "/containers/\(container)/json") { [self] result in
      if result.failure?.isUnanswered == true { return later(.seconds(1)) { $0.startAgain(attempt: attempt) } }
      let state = result.json
      guard let status = state?["State"]?["Status"]?.string, status != "created" else {
        return startContainer(attempt: attempt)
      }
      describe(state)
      started()
    }
  }

  private func started() {
    report(.started)
    follow(resuming: false)
  }

  private func describe(_ state: JSONValue?) {
    if getuid() != 0, let id = state?["State"]?["Pid"]?.integer, id > 0 { process = Int32(exactly: id) }
    let prefersIPv6 = specification.config["advertise_ipv6_address"] == .bool(true)
    guard specification.wantsAddress, let state, let address = ContainerAddress(state, prefersIPv6: prefersIPv6) else {
      return
    }
    report(.network(.container(address)))
  }

  private func fail(_ text: String, isFinal: Bool = true) {
    end(isStopped ? .lost : .failed(TaskFailure(.driver, text, isFinal: isFinal)))
  }

  // MARK: Running

  func recover() {
    if let exit = record.exit {
      container = name.percentEncoded()
      return remove(.exited(exit))
    }
    engine.ask("GET", "/containers/\(name.percentEncoded())/json") { [self] result in
      switch result {
      case .success(let response):
        let state = EngineRequest.json(response.body)
        container = state?["Id"]?.string ?? name
        if state?["State"]?["Status"]?.string == "created" { return remove(.lost) }
        describe(state)
        if state?["State"]?["Running"]?.bool == true { report(.recovered) }
        follow(resuming: true)
      case .failure(let failure) where failure.status == 404: end(.lost)
      // The container may still be running, so keep it while the engine is unreachable.
      case .failure: later(.seconds(2)) { $0.recover() }
      }
    }
  }

  private func follow(resuming: Bool) {
    isRunning = true
    if specification.keepsLogs {
      let hasTerminal = config?.flags.contains("tty") ?? (specification.config["tty"] == .bool(true))
      logs = ContainerLogs(specification, in: directory, mark: mark, hasTerminal: hasTerminal)
      logs?.follow(container, resuming: resuming, engine)
      if !hasTerminal, !hasEnded { standby.add(specification, container: container) }
    }
    awaitExit()
    if isStopped, let stop = pendingStop { sendStop(stop.signal, stop.limit) }
  }

  private func awaitExit() {
    wait = engine.ask("POST", "/containers/\(container)/wait?condition=not-running", within: nil) { [self] result in
      switch result {
      case .success(let response):
        inspect(code: EngineRequest.json(response.body)?["StatusCode"]?.integer.map { Int($0) })
      case .failure(let failure) where failure.status == 404: inspect(code: nil)
      // The engine is gone, not the container.
      case .failure:
        later(.seconds(1)) {
          $0.logs?.resume($0.container, $0.engine)
          $0.awaitExit()
        }
      }
    }
  }

  private func inspect(code: Int?) {
    engine.ask("GET", "/containers/\(container)/json") { [self] result in
      var exit = TaskExit(code: code ?? -1, message: code == nil ? "the container was removed" : "")
      switch result {
      case .success(let response):
        let state = EngineRequest.json(response.body)?["State"]
        if let known = state?["ExitCode"]?.integer { exit.code = Int(known) }
        exit.isOutOfMemory = state?["OOMKilled"]?.bool ?? false
      case .failure(let failure) where failure.isUnanswered: return later(.seconds(1)) { $0.inspect(code: code) }
      case .failure: break
      }
      if exit.isOutOfMemory {
        exit.message = "OOM Killed"
      } else if exit.code != 0, exit.message.isEmpty {
        exit.message = "Docker container exited with non-zero exit code: \(exit.code)"
      }
      // Output from a short-lived container may still be in flight after it exits.
      guard let logs else { return remove(.exited(exit)) }
      logs.whenRead(within: .seconds(5), on: loop) { [self] in
        if logs.mayBeIncomplete { logs.resume(container, engine) }
        logs.whenRead(within: .seconds(5), on: loop) { [self] in remove(.exited(exit)) }
      }
    }
  }

  private func remove(_ outcome: TaskReport) {
    // Once the container is gone, only the record keeps the next agent from running the task again.
    if case .exited(let exit) = outcome, !record.store(exit) {
      // Then the allocation's record has to, and the container is left to the sweeper or to the next run.
      return end(outcome)
    }
    engine.ask("DELETE", "/containers/\(container)?force=1") { [self] _ in
      unsafe unlink(mark)
      end(outcome)
    }
  }

  private func end(_ outcome: TaskReport) {
    guard !hasEnded else { return }
    leave()
    standby.remove(specification.id)
    pins.release()
    report(outcome)
  }

  // MARK: Stopping

  /// The stop arrived before the container started.
  private var pendingStop: (signal: String, limit: Interval)?

  func stop(signal: String, within limit: Interval) {
    isStopped = true
    pendingStop = (signal, limit)
    if isRunning { sendStop(signal, limit) }
    // A pull can take minutes, and continues without this task.
    if config != nil, creations == 0 { end(.lost) }
  }

  func check(_ words: [String], completion: @escaping (CheckOutcome) -> Void) -> () -> Void {
    engine.check(words, in: container, completion: completion)
  }

  /// Without an explicit signal, the engine sends the image's stop signal, waits, then kills.
  private func sendStop(_ signal: String, _ limit: Interval) {
    guard !signal.isEmpty else { return stopContainer(seconds: Int(limit.seconds)) }
    engine.ask("POST", "/containers/\(container)/kill?signal=\(signal.percentEncoded())") { _ in }
    later(limit, \.stopTimer) { $0.stopContainer(seconds: 0) }
  }

  private func stopContainer(seconds: Int, attempt: Int = 0) {
    engine.ask("POST", "/containers/\(container)/stop?t=\(seconds)") { [self] result in
      guard case .failure(let failure) = result, failure.status != 404, !hasEnded else { return }
      let pauses = [5, 20, 80, 120, 120] as [Int64]
      later(.seconds(pauses[min(attempt, pauses.count - 1)]), \.stopTimer) {
        $0.stopContainer(seconds: seconds, attempt: attempt + 1)
      }
    }
  }

  func signal(_ name: String) {
    guard isRunning else { return }
    engine.ask("POST", "/containers/\(container)/kill?signal=\(name.percentEncoded())") { [self] in
      if let failure = $0.failure, !hasEnded {
        report(.message("Failed to send \(name): \(failure.text)", details: [:]))
      }
    }
  }

  func command(_ words: [String], hasTerminal: Bool) throws(TaskFailure) -> ProcessCommand {
    ProcessCommand(
      program: "/proc/\(getpid())/exe",
      arguments: [ContainerRelay.word, settings.socket, container, "\(hasTerminal)"] + words,
      directory: "/", environment: [:])
  }

  var processes: TaskProcesses? { isRunning && !container.isEmpty ? .inGroup(container, first: process) : nil }

  /// The engine completes the removal even after the agent has exited.
  func kill() {
    pins.release()
    engine.ask("DELETE", "/containers/\(name.percentEncoded())?force=1") { _ in }
  }

  func leave() {
    hasEnded = true
    wait?.cancel()
    logs?.close()
    stopTimer?.cancel()
    timer?.cancel()
  }

  private func later(
    _ delay: Interval, _ timer: ReferenceWritableKeyPath<DockerTask, DelayedCall?> = \.timer,
    _ body: @escaping (DockerTask) -> Void
  ) {
    guard !hasEnded else { return }
    self[keyPath: timer]?.cancel()
    self[keyPath: timer] = DelayedCall(on: loop, after: delay) { [weak self] in
      if let self, !hasEnded { body(self) }
    }
  }
}
