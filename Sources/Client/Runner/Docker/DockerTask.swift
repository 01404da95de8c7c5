import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// A `docker` task: one container, named after the task and its allocation. Carries out what its `ContainerMachine`
/// decides.
final class DockerTask: DriverTask {
  private let specification: TaskSpecification
  private let settings: DockerSettings
  private let allocations: String
  private let directory: TaskDirectory
  private let pins: PinnedMounts
  /// Host ports that no container may take, even while nothing listens on them.
  private let trustedPorts: [PortHolder]
  private let record: ContainerRecord
  private let recordDirectory: String
  private let store: DockerStore
  private let loop: Loop
  private let engine: DockerEngine
  private let images: ImageStore
  private let standby: StandbyLogger
  private let direct: DirectOutput
  /// Watches the firewall rules and bridges on which the container's ports and network depend.
  private let networkWatch: EngineNetworkWatch
  private let dns: TaskDNS
  private let report: (TaskReport) -> Void
  /// Called whenever the engine does not answer.
  var onEngineUnreachable: () -> Void = {}
  /// Set if the container has an address in the private network.
  var privateNetwork: (network: EngineNetwork, subnet: PrivateNetwork.Subnet)?

  private var machine: ContainerMachine
  private var outages: DockerOutages
  private var blame = EngineBlame()
  private var isPerforming = false
  /// The request and the image that `prepare` has produced.
  private var prepared: (request: ContainerRequest, image: ImageStore.LocalImage)?
  /// Reported only if the container starts, so that it is not mistaken for the cause of a failure.
  private var volumeWarning: String?
  /// See `KeptMounts.Outcome.mounts`.
  private var keptMounts: [TaskMount] = []
  /// What a restart takes over from the instance's former container: its own files, and its volumes.
  private var ownFiles: ContainerFiles?
  private var inheritedVolumes: [ImageVolume] = []
  private var cancelImage: (() -> Void)?
  private var wait: EndpointRequest?
  private var timer: DelayedCall?
  private var processWatch: ContainerProcessWatch?
  private var monitorWatch: ContainerProcessWatch?
  private var freezeWatch: ContainerFreezeWatch?

  init(
    _ specification: TaskSpecification, _ settings: RunnerSettings, images: ImageStore, standby: StandbyLogger,
    networks: EngineNetworkWatch, dns: TaskDNS, on loop: Loop, report: @escaping (TaskReport) -> Void
  ) {
    var settings = settings
    settings.docker = settings.docker.applying(to: specification.driver)
    self.specification = specification
    // A privileged container could mount anything by itself, so that permission covers what a CSI plugin is given.
    if specification.plugin?.mountsVolumes == true, settings.docker.allowsPrivileged {
      settings.docker.allowsVolumes = true
    }
    self.settings = settings.docker
    let records = TaskRecords(settings, specification.id)
    record = ContainerRecord(path: records.path(specification.run))
    outages = DockerOutages(socket: settings.docker.socket, record: records.daemonRunIDPath)
    recordDirectory = settings.records
    store = DockerStore(settings)
    direct = DirectOutput(specification, settings, on: loop)
    self.images = images
    self.standby = standby
    networkWatch = networks
    self.dns = dns
    self.loop = loop
    self.report = report
    allocations = settings.allocations
    trustedPorts = settings.trustedPorts
    directory = TaskDirectory(settings.allocations, specification.directoryOwner)
    // Mount sources are protected against symlink swaps, unless volumes are enabled and a job may mount anything.
    let needsPinning = specification.hasExposedPaths && !settings.docker.allowsVolumes
    pins = PinnedMounts(settings.allocations, specification.id, owner: directory.id, pins: needsPinning)
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    machine = ContainerMachine(
      specification, wantsProcess: getuid() != 0, keepsExited: !settings.docker.removesExitedContainers)
  }

  // MARK: Commands

  func start() {
    images.trees.begin(specification)
    step { $0.start() }
  }

  func recover() {
    images.trees.begin(specification)
    if let process = record.process { watch(process) }
    if record.container != nil { standby.watch(specification.id) }
    direct.resume()
    step { $0.recover(exit: record.exit, id: record.container, standbyExit: record.standbyExit) }
  }

  func stop(signal: String, within limit: Interval) {
    step { $0.stop(signal: signal, within: limit, at: now) }
    if isLeftToRelay { step { $0.handleStartRefused(TaskFailure(.driver, "the session has ended")) } }
  }

  func signal(_ name: String) { step { $0.signal(name) } }

  func check(_ words: [String], completion: @escaping (CheckOutcome) -> Void) -> () -> Void {
    engine.check(words, in: machine.container, records: recordDirectory, completion: completion)
  }

  func inspect(completion: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void) {
    engine.sendRequest("GET", "/containers/\(machine.container)/json", completion: completion)
  }

  /// See `WrittenFiles.list`.
  func written(at path: String, completion: @escaping (Result<[FileListing], any Error>) -> Void) {
    images.tasks.start { [self] in
      try await WrittenFiles.list(at: path, of: specification, in: machine.container, images.trees, engine)
    } completion: {
      completion($0)
    }
  }

  func command(_ words: [String], hasTerminal: Bool) throws(TaskFailure) -> ProcessCommand {
    ProcessCommand(
      program: "/proc/\(getpid())/exe",
      arguments: [ContainerRelay.subcommand, settings.socket, machine.container, "\(hasTerminal)"]
        + (isLeftToRelay ? [] : words),
      directory: "/", environment: [:], isRelay: true)
  }

  var processes: TaskProcesses? {
    machine.isRunning || isLeftToRelay ? .inGroup(machine.container, first: machine.process) : nil
  }

  /// The engine completes the removal even after the agent has exited.
  func kill() {
    images.trees.end(specification, tidies: true, warn: networkWatch.warn)
    pins.release()
    standby.remove(specification.id)
    direct.remove()
    sendRequest(.remove)
  }

  func detach() {
    machine.detach()
    direct.close()
    cancelImage.take()?()
    wait?.cancel()
    networkWatch.remove(machine.container)
    images.garbageCollector.onDisconnect[machine.container] = nil
    processWatch?.close()
    monitorWatch?.close()
    freezeWatch?.close()
    timer?.cancel()
  }

  // MARK: Directives

  private var now: Instant { loop.moment.instant }
  /// The container of a copy is started and awaited by its `ContainerRelay`.
  private var isLeftToRelay: Bool { specification.copy != nil && machine.isStarting }
  private var profile: EngineProfile { machine.engine }

  /// Feeds an input to the state machine and performs its directives. A reentrant call leaves its directives to the
  /// outer call.
  private func step(_ input: (inout ContainerMachine) -> Void) {
    input(&machine)
    guard !isPerforming else { return }
    isPerforming = true
    while let directive = machine.nextDirective() { perform(directive) }
    isPerforming = false
    timer?.cancel()
    timer = machine.deadline.flatMap { due in
      DelayedCall(on: loop, after: due - now) { [weak self] in
        if let self { step { $0.handleTimeout(at: self.now) } }
      }
    }
  }

  private func perform(_ directive: ContainerMachine.Directive) {
    switch directive {
    case .prepare: do throws(TaskFailure) { try prepare() } catch { machine.handleFailure(error) }
    case .sendRequest(let call): sendRequest(call)
    case .probe(let probe):
      probes.look(probe) { [self] answer in
        if case .failure(let failure) = answer, failure.isUnanswered { onEngineUnreachable() }
        step { $0.handle(answer, at: now) }
      }
    case .followLogs(let path): followLogs(at: path)
    case .followLocalLogs: followLogs(at: store.localLog(of: machine.container) ?? "")
    case .checkLogs(let driver, let dropsWhenFull): checkLogs(driver: driver, dropsWhenFull: dropsWhenFull)
    case .watchProcess(let id):
      processWatch?.close()
      guard let process = ContainerProcess(id, of: machine.container) else { return }
      record.save(process, of: machine.container)
      watch(process)
      freezeWatch = ContainerFreezeWatch(process, on: loop) { [report] in report(.paused($0)) }
      if profile.logWriter == .monitor { watchMonitor(of: process) }
    case .watchNetwork(let need): watchNetwork(for: need)
    case .recordVolumes(let names): images.garbageCollector.adopt(volumes: names.filter(specification.isAnonymous))
    case .drainLogs where direct.isActive: direct.drain { [self] in step { $0.handleLogsDrained() } }
    case .drainLogs: standby.drain(specification.id) { [self] in step { $0.handleLogsDrained() } }
    case .store(let exit): machine.handleExitStored(record.store(exit))
    case .report(let taskReport):
      if taskReport == .started, let volumeWarning { report(.message(volumeWarning, details: [:])) }
      if taskReport == .started { removeFormerContainers() }
      report(taskReport)
    case .end(var outcome):
      // With cgroups v1, an engine notices only a kill for the container's own limit.
      if case .exited(var exit) = outcome, exit.isOutOfMemory || exit.code == 128 + Int(SIGKILL) {
        exit.blameHostMemory(forCgroup: machine.container)
        outcome = .exited(exit)
      }
      detach()
      images.garbageCollector.images.held[specification.id] = nil
      // The services that follow a successful step need the tree as the step has left it.
      var isFinishedStep: Bool = false
      if case .exited(let exit) = outcome { isFinishedStep = specification.runsOnce && exit.code == 0 }
      images.trees.end(specification, tidies: !isFinishedStep, warn: networkWatch.warn)
      standby.remove(specification.id)
      // Copying from a container that is kept needs the sources of its mounts, though not their content.
      pins.release(leavingMountPoints: specification.keepsContainer)
      var isKept: Bool = specification.keepsContainer
      if case .exited = outcome, !settings.removesExitedContainers { isKept = true }
      if isKept { direct.close() } else { direct.remove() }
      let judged = blame.judge(outcome, daemonRun: outages.daemonRunID, at: now)
      guard case .failed(let failure) = judged else { return report(judged) }
      report(.failed(failure.namingPlugin(of: specification.driver)))
    }
  }

  /// The engine refuses to remove one that still runs, which is then left to `DockerGarbageCollector`.
  private func removeFormerContainers() {
    for predecessor in specification.service?.predecessors ?? [] {
      let name: String = ContainerRequest.name(TaskID(allocation: predecessor.id, task: specification.id.task))
      engine.sendRequest("DELETE", "/containers/\(name.percentEncoded())?v=1") { _ in }
    }
  }

  private func watch(_ process: ContainerProcess) {
    store.noteLayers(of: Int64(process.id))
    processWatch = ContainerProcessWatch(process, on: loop) { [weak self] in
      if let self { step { $0.handleProcessEnd(at: self.now) } }
    }
  }

  /// The parent of a container's first process is `conmon`, without which its output and its exit code are lost. Podman
  /// 4.3.1 still reports such a container as running.
  private func watchMonitor(of process: ContainerProcess) {
    let ended = { [weak self] in
      if let self, process.isAlive { step { $0.handleMonitorEnd() } }
    }
    guard let parent = ProcessStatus(of: process.id)?.parent, let start = ProcessStatus(of: parent)?.start else {
      return
    }
    // A process that init has adopted has lost its monitor while the agent was down.
    if parent == 1 { return ended() }
    monitorWatch = ContainerProcessWatch(ContainerProcess(id: parent, start: start), on: loop, ended: ended)
  }

  private func watchNetwork(for need: EngineRules.Requirement) {
    let isDocker = profile.dialect == .docker
    // Podman needs no callback: a disconnected container loses its firewall rules, which is detected below.
    if isDocker {
      images.garbageCollector.onDisconnect[machine.container] = { [weak self] in
        if let self, machine.isRunning { report(.network(.disconnected)) }
      }
    }
    guard getuid() == 0 else { return }
    resetConntrack()
    var need = need
    need.isDocker = isDocker
    // The rules that stand in for Docker's are those of iptables.
    if store.usesNftables { need.privatePorts = nil }
    networkWatch.add(machine.container, need, process: processWatch?.process, wasMapped: record.wasMapped) {
      [weak self] event in
      guard let self else { return }
      switch event {
      case .mapped: record.recordMapped()
      case .cutOff(let fault): if machine.isRunning { reportCutOff(by: fault) }
      }
    }
  }

  private func reportCutOff(by fault: EngineNetworkFault) {
    let problem: String
    switch fault {
    case .detached: return report(.network(.detached))
    case .unrouted(_, isDetached: true) where profile.rebuildsNetworkAtStart: return report(.network(.detached))
    case .rulesLost where profile.rebuildsNetworkAtStart: return report(.network(.portsLost))
    case .rulesLost: problem = "the host's firewall has lost the engine's rules"
    case .unrouted(let text, _): problem = text
    }
    let text = "The container is cut off from its network: \(problem). \(profile.networkRemedy) on its node"
    networkWatch.warn("\(machine.container): \(text)")
    report(.message(text, details: [:]))
  }

  /// Deletes the UDP conntrack entries of the mapped ports. With Podman 5.8.2, a sender that began before the container
  /// would never reach it, and with Docker 20.10.24 only through the proxy, which hides the sender's address.
  /// Does nothing for a recovered container, for which `prepared` is nil.
  private func resetConntrack() {
    let numbers = prepared?.request.mappedPorts.compactMap { UInt16(exactly: $0.value) } ?? []
    guard !numbers.isEmpty else { return }
    loop.submitWork(in: .host) { () -> String? in
      do throws(LoopError) { try Conntrack.deleteUDP(from: 0, orTo: numbers) } catch { return "\(error)" }
      return nil
    } completion: { [networkWatch] failure in
      if let failure { networkWatch.warn(failure) }
    }
  }

  private func sendRequest(_ call: ContainerMachine.Call) {
    let path = "/containers/\(machine.container)"
    let finish = { [self] (result: Result<HTTPResponse, HTTPRequestFailure>) in
      if prepared == nil, let found = result.engine { machine.engine = found }
      if result.failure?.isUnanswered == true { onEngineUnreachable() }
      if profile.logWriter == .daemon, call != .remove { blame.handle(result.failure, at: now) }
      reportOutage(after: call, failure: result.failure)
      step { $0.handle(result.map { EndpointRequest.json($0.body) ?? .null }, to: call, at: now) }
    }
    if call == .wait, profile.logWriter == .daemon { blame.awaitedRun = outages.daemonRunID }
    switch call {
    case .create:
      do throws(TaskFailure) {
        let body = try makeCreateBody()
        create(volumes: (prepared?.request.volumesToCreate ?? [])[...], failed: finish) { [self] in
          guard specification.keepsContainer else {
            engine.sendRequest("POST", "/containers/create?name=\(machine.container)", body, completion: finish)
            return
          }
          images.tasks.start { [self] in
            let made = try await ContainerReuse(body).create(named: machine.container, engine)
            finish(try await ownFiles?.copy(to: machine.container, after: made, through: directory.allocation) ?? made)
          }
        }
      } catch {
        machine.handleFailure(error)
      }
    case .start where isLeftToRelay: report(.started)
    case .start:
      record.save(container: machine.container)
      if profile.logWriter == .daemon { outages.begin() }
      standby.watch(specification.id)
      startContainer(then: finish)
    case .inspect, .reinspect: inspect(completion: finish)
    case .wait: wait = engine.sendRequest("POST", path + "/wait?condition=not-running", within: nil, completion: finish)
    case .remove: engine.remove(container: machine.container, completion: finish)
    case .stop(let seconds):
      // The response arrives only when the container has exited, and a retry would signal it a second time.
      let limit = DockerEngine.limit + .seconds(Int64(Int32(clamping: seconds)))
      engine.sendRequest("POST", path + "/stop?t=\(seconds)", within: limit, completion: finish)
    case .unpause: engine.sendRequest("POST", path + "/unpause", completion: finish)
    case .interrupt(let name), .signal(let name):
      engine.sendRequest("POST", path + "/kill?signal=\(name.percentEncoded())", completion: finish)
    }
  }

  /// Starts the container, and waits until its program runs. With `DirectOutput` the engine starts a wrapper, and so
  /// does not notice that the real program is missing.
  private func startContainer(then finish: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void) {
    engine.sendRequest("POST", "/containers/\(machine.container)/start") { [self] result in
      guard result.failure == nil else { return finish(result) }
      direct.awaitProgram { [self] reason in
        guard let reason, machine.isStarting else { return finish(result) }
        let text = "Failed to start container \(machine.container): unable to start container process: \(reason)"
        step { $0.handleStartRefused(TaskFailure(.driver, text, isFinal: true)) }
      }
    }
  }

  private var probes: ContainerProbes {
    ContainerProbes(
      container: machine.container, ports: prepared?.request.mappedPorts ?? [], trustedPorts: trustedPorts,
      engine: engine, loop: loop
    ) { [self] in machine.isChecking }
  }

  /// Creates the volumes in turn. The engine leaves an existing volume unchanged.
  private func create(
    volumes: ArraySlice<JSONValue>, failed: @escaping (Result<HTTPResponse, HTTPRequestFailure>) -> Void,
    then next: @escaping () -> Void
  ) {
    guard let volume = volumes.first else { return next() }
    engine.sendRequest("POST", "/volumes/create", volume) { [self] in
      if $0.failure == nil { create(volumes: volumes.dropFirst(), failed: failed, then: next) } else { failed($0) }
    }
  }

  private func prepare() throws(TaskFailure) {
    guard specification.plugin?.mountsVolumes != true || settings.allowsVolumes else {
      throw TaskFailure(.driver, "a CSI plugin that mounts volumes needs allow_privileged in the client's plugin block")
    }
    try settings.requireOperatorOptIn(to: specification.mounts)
    try directory.build(specification.files)
    var config = try DockerConfig(of: specification)
    config.refusesStaleImage = specification.service?.needsFreshImage == true
    try config.requireOperatorOptIn(of: settings, in: directory, of: specification.id.allocation)
    guard !directory.task.unicodeScalars.contains(":") else {
      throw TaskFailure(.driver, "the engine cannot mount \(directory.task), which has a colon; rename the task")
    }
    if let copy = specification.copy { config.adapt(to: copy) } else { try record.reserve() }
    let paths = config.securityOptions.compactMap(DockerConfig.profilePath)
    guard let path = paths.first else { return findImage(config, seccomp: nil) }
    guard paths.count == 1 else {
      throw TaskFailure(.driver, "security_opt names \(paths.count) seccomp profiles; keep one")
    }
    loop.submitWork(in: .disk) {
      OpenedFile(onHost: path)?.text(maximum: 1 << 20)
    } completion: { [self] seccomp in
      if machine.isPreparing { findImage(config, seccomp: seccomp) }
    }
  }

  /// `seccomp` is the content of the seccomp profile that the task names.
  private func findImage(_ config: DockerConfig, seccomp: String?) {
    cancelImage.take()?()
    let reserved = images.takeReservation(of: specification)
    cancelImage = images.tasks.start { [self] () -> ImageStore.LocalImage in
      let warn = { [self] (text: String) in
        if machine.isPreparing { report(.message(text, details: ["image": config.image])) }
      }
      let image: ImageStore.LocalImage = try await images.provide(
        config, for: specification.identity.owner, pushed: specification.pushedImage, reserved: reserved, in: directory,
        emitEvent: warn)
      await ContainerLabel.provide(
        for: specification.mounts, in: directory, images.runnerSettings, on: loop, warn: warn)
      guard let service: ServiceInstance = specification.service else { return image }
      if specification.pushedImage == nil {
        images.garbageCollector.images.kept.add(image.id, named: config.image, for: service)
      }
      let kept: KeptMounts = KeptMounts(task: specification, config: config, allocations: allocations, engine: engine)
      let hasFiles: Bool = !specification.keptPaths.isEmpty || !image.volumes.isEmpty || service.isRestart
      let former: KeptMounts.FormerContainer? = hasFiles ? try await kept.formerContainer() : nil
      let outcome: KeptMounts.Outcome = try await kept.provide(from: image, after: former, images.trees)
      keptMounts = outcome.mounts
      ownFiles = ContainerFiles(of: former, for: specification, image: image.id, engine, warn: warn)
      inheritedVolumes = (former?.imageVolumes ?? []).map(\.volume)
      for remark in outcome.remarks { warn(remark) }
      await ContainerLabel.provide(for: outcome.mounts, in: directory, images.runnerSettings, on: loop, warn: warn)
      return image
    } completion: { [self] result in
      switch result {
      case .success(let image):
        var config = config
        var specification = specification
        specification.mounts += keptMounts
        config.volumes.removeAll { bind in
          keptMounts.contains { bind.fields(separatedBy: ":").dropFirst().first == $0.destination }
        }
        // Use the image's ID, because another archive may take its name before the container is created.
        let isLoaded = !config.hostArchive.isEmpty || config.texts["load"]?.isEmpty == false
        if isLoaded || specification.pushedImage != nil { config.image = image.id }
        if !image.hasValidHealthCheck, !config.hasNoHealthCheck, machine.isPreparing {
          config.hasNoHealthCheck = true
          report(.message("The image's HEALTHCHECK is malformed, and is turned off", details: [:]))
        }
        let request = ContainerRequest(
          specification: specification, config: config, settings: settings, directory: directory,
          readFile: { _ in seccomp }, submounts: { [allocations] in Submounts(in: $0, allocations: allocations) },
          isMissing: { OpenedFile(onHost: $0) == nil && errno == ENOENT }, engine: image.engine,
          canAccessDockerStore: store.directory != nil, imageUser: image.user,
          needsPingSysctl: !image.engine.allowsPing && PingSysctl.isSupportedByPodman(at: settings.socket),
          cgroupParent: store.cgroupParent)
        if machine.isPreparing { images.garbageCollector.images.held[specification.id] = image.id }
        guard let (network, subnet) = privateNetwork else { return finishPreparing(request, image) }
        networkWatch.repair.compare { [self] in
          network.provide(subnet, on: engine, isPodman: request.isPodman) { [self] failure in
            if let failure { step { $0.handleFailure(failure.blamingHost) } } else { finishPreparing(request, image) }
          }
        }
      case .failure(let error):
        // Only an engine that answers can have found fault with the image.
        cancelImage =
          engine.sendRequest("GET", "/_ping", within: .seconds(5)) { [self] ping in
            blame.handle(ping.failure, at: now)
            step { $0.handleFailure(error as? TaskFailure ?? TaskFailure(.driver, "\(error)")) }
          }.cancel
      }
    }
  }

  private func finishPreparing(_ request: ContainerRequest, _ image: ImageStore.LocalImage) {
    let warn = { [self] (text: String) in
      if machine.isPreparing { report(.message(text, details: [:])) }
    }
    dns.findFile(for: request, engine, warn: warn) { [self] file in
      var request = request
      request.clientResolver = file
      prepared = (request, image)
      for case let warning? in [request.warning, request.resolverWarning] { warn(warning) }
      let checks = request.engine.startChecks(
        allowsPrivileged: settings.allowsPrivileged,
        isRootless: OpenedFile(onHost: settings.socket)?.status.map { $0.st_uid != 0 } ?? false,
        hasPorts: !request.mappedPorts.isEmpty)
      step { $0.handleImage(on: image.engine, checks: checks) }
    }
  }

  /// The body of `POST /containers/create`.
  private func makeCreateBody() throws(TaskFailure) -> JSONValue {
    guard let (request, image) = prepared else {
      preconditionFailure("the state machine creates only what is prepared")
    }
    do throws(TaskFailure) {
      let body = try request.body()
      if let hosts = try request.hosts() { try directory.share(hosts) }
      if var resolver = request.resolverFile() {
        // Copies share their original's file, and replacing it would take it from one that is starting.
        resolver.overwrites = specification.directoryOwner == specification.id
        try directory.write(resolver)
      }
      directory.recordMounts(of: request.config.hostSources)
      if settings.collectsLogs(of: specification) {
        for stream in ["stdout", "stderr"] { directory.createLogFile(specification.logLayout(stream)) }
      }
      let pinned = try pins.pinSources(
        in: body, allowsVolumes: settings.allowsVolumes, hostVolumes: specification.mounts.map(\.source),
        keptVolumes: specification.keptPaths.map(\.directory), on: request.engine)
      try request.rejectSeparatorsInMounts(in: pinned)
      let complete = addDirectOutput(to: try pins.provide(request.tmpfsMounts, in: pinned), of: request, image: image)
      let volumes = ImageVolume.all(
        image.volumes, missingIn: complete, of: directory.id, isPodman: request.isPodman
      ).map { own in inheritedVolumes.first { $0.path == own.path } ?? own }
      images.garbageCollector.adopt(volumes: volumes.map(\.name))
      // The status names those of a Compose service, and its next deploy takes them over.
      volumeWarning = specification.service == nil ? volumes.warning : nil
      return specification.addingTrees(among: keptMounts, to: volumes.mounted(in: complete))
    } catch {
      guard error.step == .driver else { throw error }
      let subject = "image \"\(request.config.image)\" (\"\(image.id)\")"
      throw TaskFailure(
        .driver, "Failed to create container configuration for \(subject): \(error.text)", isFinal: error.isFinal)
    }
  }

  private func addDirectOutput(to body: JSONValue, of request: ContainerRequest, image: ImageStore.LocalImage)
    -> JSONValue
  {
    direct.remove()
    guard request.suitsDirectOutput, settings.wantsDirectOutput, store.supportsDirectOutput,
      let program = settings.entrypointProgram
    else { return body }
    do throws(TaskFailure) { return try direct.begin(body, image: image, program: program) } catch {
      direct.remove()
      networkWatch.warn(
        "the output of \(machine.container) is read from Docker's log, which can lose lines: \(error.text)")
      return body
    }
  }

  private func followLogs(at path: String) {
    guard !direct.isActive, settings.collectsLogs(of: specification) else { return }
    let hasTerminal = (try? specification.config["tty"]?.flag("tty")) == true
    let source = LogSource(
      container: machine.container, path: path, mayRepeat: profile.logWriter == .daemon, hasTerminal: hasTerminal)
    standby.follow(specification, source)
  }

  /// Warns with a task event if the log configuration can lose output, since such a loss cannot be marked in the logs.
  private func checkLogs(driver: String, dropsWhenFull: Bool) {
    guard !direct.isActive, settings.collectsLogs(of: specification), driver != "none" else { return }
    let viaAPI = "through the engine's API, which skips what the log has dropped"
    let reason: String
    if standby.followsThroughAPI(specification.id), !ContainerMachine.fileLogDrivers.contains(driver) {
      reason = "the log driver \(driver.quoted) is read \(viaAPI); the default one is read from its files"
    } else if standby.followsThroughAPI(specification.id) {
      reason = "the agent cannot keep the engine's log file, and reads it \(viaAPI)"
    } else if dropsWhenFull {
      reason = "in the mode \"non-blocking\", the engine drops output when its buffer is full"
    } else {
      return
    }
    report(.message("The task's logs may miss lines: \(reason)", details: [:]))
  }

  /// Reports a dockerd outage with a task event. The logs get no marker, because the position of the loss is unknown.
  private func reportOutage(after call: ContainerMachine.Call, failure: HTTPRequestFailure?) {
    guard profile.logWriter == .daemon, !direct.isActive, settings.collectsLogs(of: specification) else { return }
    let time = now
    if let failure {
      guard call == .wait, machine.isRunning, failure.status != 404, outages.handleFailedWait(at: time) else { return }
    } else {
      guard call == .inspect, outages.handleInspection() else { return }
    }
    report(.message(DockerOutages.message, details: [:]))
  }
}
