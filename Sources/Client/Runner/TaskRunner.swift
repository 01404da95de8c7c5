import Base
import Client
import Glibc
import Reactor
import Wire
import Workload

/// A driver's handle on a task. `TaskRunner` calls it on the loop's thread.
protocol DriverTask: AnyObject {
  func start()
  /// Recovers a task that an earlier run of the agent started.
  func recover()
  func stop(signal: String, within: Interval)
  func signal(_ name: String)
  /// Runs a script check in the task. The returned closure cancels it.
  func check(_ words: [String], completion: @escaping (CheckOutcome) -> Void) -> () -> Void
  /// Kills the task immediately, without a report.
  func kill()
  /// The agent is shutting down; the task continues.
  func detach()
  /// How to find the task's processes; nil if the task is not running.
  var processes: TaskProcesses? { get }
  /// How to run a program in the task.
  func command(_ words: [String], hasTerminal: Bool) throws(TaskFailure) -> ProcessCommand
}

/// The I/O layer for tasks: carries out the client's decisions with processes, containers and files. Decides nothing.
public final class TaskRunner {
  /// The calls to CSI plugins.
  public private(set) lazy var csi = CSICalls(on: loop)
  private let loop: Loop
  private var settings: RunnerSettings
  private let portSearch = PortSearch()
  private let checkContexts = CheckContexts()
  private let checkLookups: CheckLookups
  /// The TLS credentials for future fetches of ephemeral disks.
  public var nodeCredentials: NodeCredentials? {
    get { hooks.nodeCredentials }
    set { hooks.nodeCredentials = newValue }
  }
  private let report: (TaskID, TaskReport) -> Void
  private let hooks: HookRunner
  public let diskWatch: FullDiskWatch
  private lazy var memory = MemoryRanks(on: loop)
  public let usage: UsageRecorder
  private let interpreters: InterpreterQueue
  /// The tasks whose `config` is being evaluated. `stop` is a directive that waits until the task is recovered.
  private var awaitingConfig: [TaskID: (task: TaskSpecification, isRecovered: Bool, stop: TaskDirective?)] = [:]
  /// A task starts only if the record of its allocation could be written.
  public let records: AllocationRecords
  /// Allocations that had no readable record when the agent started. Their tasks are searched for in the task records,
  /// the engine and the host's processes.
  public var unclaimed: Set<AllocationID> {
    get { images.garbageCollector.exemptAllocations }
    set { images.garbageCollector.exemptAllocations = newValue }
  }
  private let removal: AllocationRemoval
  /// Keeps and searches logs.
  public var logs: LogKeeper { removal.logs }
  /// The allocations that are being removed, each with the directives that wait for the removal. A restored backup can
  /// bring such an allocation back.
  private var removing: [AllocationID: [TaskDirective]] = [:]
  /// The allocations that did not get their ephemeral disk. Their tasks must not start with an empty one.
  private var diskFailures: [AllocationID: TaskFailure] = [:]
  private(set) var warn: (String) -> Void = { _ in }
  private let cores: SharedCores
  private var tasks: [TaskID: any DriverTask] = [:]
  private var probe: DriverProbe?
  /// Finds the host's cards and USB devices.
  public let devices: DeviceWatch
  /// The runs whose devices are being looked for.
  private var awaitingDevices: [TaskID: UInt64] = [:]
  private var checks: [Int: CheckProbe] = [:]
  private var checkCount = 0
  let pauses = TaskPauses()
  let copies = TaskCopies()
  /// The `raw_exec` tasks, which mount no volume.
  private var unconfined: Set<TaskID> = []
  private let networks: GroupNetworks
  private let images: ImageStore
  /// The blobs of pushed images.
  public var blobs: BlobStore { images.blobs }
  var directLinks: DirectLinks { blobs.links }
  /// Fetches images ahead of their tasks.
  public private(set) lazy var prefetcher = ImagePrefetcher(images)
  private let standby: StandbyLogger
  /// Configures tasks to use the client as their name server.
  public let dns: TaskDNS
  private let networkWatch: EngineNetworkWatch
  /// Nil unless the client takes part in a private network.
  public let privateNetwork: PrivateNetworkShell?
  private let engineNetwork = EngineNetwork()
  /// The runs that wait for the private network to close their ports.
  private var awaitingNetwork: [TaskID: UInt64] = [:]
  /// Called when a task without a container ends. Its `alloc exec` sessions must be killed explicitly, whereas those in
  /// a container end with it.
  var unconfinedTaskEnded: (TaskID) -> Void = { _ in }
  /// The Consul agent with which services are registered. If nil, those registrations are dropped.
  public var consul: ConsulAgent? {
    didSet { connect = consul.map { ConnectTasks(settings, $0, on: loop) } }
  }
  private var connect: ConnectTasks?
  /// Nil unless the agent's `vault` block is enabled.
  public var vault: VaultConnection?
  /// Serves the Task API. It receives the listening descriptor of `secrets/api.sock`, or the error from opening it, and
  /// returns a closure that closes the socket. If nil, tasks have no such socket.
  public var serveAPI: ((TaskID, Result<Int32, TaskFailure>) -> () -> Void)?

  /// `report` must not call back into the runner synchronously; it may do so later in the same turn.
  public init(
    on loop: Loop, settings: RunnerSettings, report: @escaping (TaskID, TaskReport) -> Void
  ) throws(TaskFailure) {
    self.loop = loop
    self.settings = settings
    let report = copies.filtering(report)
    self.report = report
    PinnedMounts.releaseCopies(in: settings.allocations)
    checkLookups = CheckLookups { name, completion in loop.resolve(name, completion: completion) }
    records = AllocationRecords(settings.allocationRecords, on: loop)
    try records.requireCurrentFormat()
    removal = AllocationRemoval(settings, on: loop)
    cores = SharedCores(settings, on: loop)
    devices = DeviceWatch(settings, on: loop)
    usage = UsageRecorder(settings, on: loop)
    hooks = HookRunner(on: loop, settings: settings, removal: removal) { id, outcome in report(id, .hook(outcome)) }
    diskWatch = FullDiskWatch(settings, on: loop, report: report)
    interpreters = InterpreterQueue(settings, on: loop, report: report)
    // Task users can traverse the directory of allocations but not list it.
    for (path, mode) in [(settings.allocations, 0o711 as mode_t), (settings.records, 0o700)] {
      let isNew = unsafe mkdir(path, mode) == 0
      // Restore the bits that the umask cleared.
      guard unsafe isNew ? chmod(path, mode) == 0 : errno == EEXIST else {
        throw TaskDirectory.failure("create \(path)")
      }
    }
    standby = StandbyLogger(settings, on: loop)
    dns = TaskDNS(settings, on: loop)
    networkWatch = EngineNetworkWatch(DockerEngine(on: loop, socket: settings.docker.socket), DockerStore(settings))
    networks = GroupNetworks(settings, on: loop) { allocation, outcome in
      // The network belongs to the whole allocation, so the report has an empty task name.
      report(TaskID(allocation: allocation, task: ""), .network(outcome))
    }
    images = ImageStore(settings, on: loop)
    privateNetwork = try PrivateNetworkShell(settings, on: loop)
    hooks.privateNetwork = privateNetwork
    images.privateNetwork = privateNetwork
    usage.report = report
    privateNetwork?.directLinks = images.blobs.links
    privateNetwork?.tasks = { [unowned self] in tasks.mapValues(\.processes) }
    images.garbageCollector.expected = { [unowned self] in
      Set((Array(tasks.keys) + awaitingConfig.keys).map(ContainerRequest.name))
    }
    interpreters.configEvaluated = { [unowned self] in resume($0, with: $1) }
    cores.processes = { [weak self] in self?.processes(of: $0) }
  }

  /// Nil unless the task is a container that is being started or runs.
  func container(of id: TaskID) -> DockerTask? { tasks[id] as? DockerTask }

  /// Looks for tasks that take too much of the host's disk or memory. Call it every few seconds.
  public func checkResources() {
    logs.check()
    diskWatch.check()
    memory.update()
  }

  /// Whether containers are known to be outside the limit of all tasks' memory.
  public var containersEscapeSharedLimit: Bool { probe?.escapesSharedLimit == true }

  /// Puts the tasks that start from now on into this subnet of the private network.
  public func use(_ subnet: PrivateNetwork.Subnet) {
    settings.network.privateSubnet = subnet
    networks.settings = settings
    dns.networks = settings.network
  }

  /// Finds a directory on the fullest disk with the engine's data. It reads files, so it is meant for another thread.
  public var findEngineDirectory: @Sendable () -> String? {
    let store = DockerStore(settings)
    return { FullDiskWatch.fullest(of: [store.directory, store.layers].compactMap(\.self)) }
  }

  /// `warn` receives failures that do not belong to a task.
  public func watchFailures(_ warn: @escaping (String) -> Void) {
    self.warn = warn
    networks.warn = warn
    records.warn = warn
    removal.warn = warn
    logs.warn = warn
    cores.warn = warn
    devices.warn = warn
    usage.warn = warn
    networkWatch.warn = warn
    networkWatch.repair.warn = warn
    dns.warn = warn
    privateNetwork?.warn = warn
    if settings.docker.hasSELinux, settings.confinesTasks {
      do { try ContainerLabel.apply(to: settings.allocations, isRecursive: false) } catch { warn(error.text) }
    }
    if settings.confinesTasks, settings.runsProcesses || settings.runtime != nil, !ControlGroup.enable("memory") {
      warn("plain processes have no memory limits: the agent cannot use the memory controller in /sys/fs/cgroup")
    }
  }

  /// Starts to carry out a directive of the client, after any removal of its allocation has finished.
  public func perform(_ directive: TaskDirective) {
    // The append succeeds only while the allocation is being removed; the directive is then performed later.
    if let id = directive.allocation, removing[id]?.append(directive) != nil { return }
    if waitsForConfig(directive) { return }
    switch directive {
    case .start(var specification):
      if let failure = diskFailures[specification.id.allocation] ?? records.failure(of: specification.id.allocation) {
        return report(specification.id, .failed(failure))
      }
      chooseNameServers(for: &specification)
      do throws(TaskFailure) {
        try settings.restrictions.check(specification)
        try CSICalls.prepare(specification, in: settings.csiDirectory)
        let directory = TaskDirectory(settings.allocations, specification.directoryOwner)
        if settings.confinesTasks { try directory.mountSecrets(megabytes: specification.secretsMB) }
        if settings.confinesTasks, specification.files.contains(where: { $0.path == TaskSpecification.vaultTokenPath })
        {
          try directory.mountPrivate()
        }
      } catch {
        return report(specification.id, .failed(error))
      }
      prepareConnect(for: specification)
    case .recover(var specification):
      // The servers may not know about the task's last restarts.
      if unclaimed.contains(specification.id.allocation), let run = TaskRecords(settings, specification.id).newestRun {
        specification.run = max(specification.run, run)
      }
      privateNetwork?.recover(specification)
      begin(specification, isRecovered: true)
    case .stop(let id, let signal, let limit):
      awaitingNetwork[id] = nil
      awaitingDevices[id] = nil
      guard let task = tasks[id] else {
        connect?.release(id)
        return report(id, .lost)
      }
      task.stop(signal: signal, within: limit)
    case .signal(let id, let name): tasks[id]?.signal(name)
    case .connect(let request): networks.connect(request)
    case .disconnect(let id): networks.disconnect(id)
    case .announce(let wanted): consul?.announce(wanted)
    case .check(let id, let number, let request):
      run(request, in: id) { [weak self] in self?.report(id, .checked(number: number, $0)) }
    case .findPorts(let id, let inGroupNetwork):
      let request = PortSearch.Request(processes: tasks[id]?.processes, inGroupNetwork: inGroupNetwork)
      portSearch.add(request, on: loop) { [report] in report(id, .openPorts($0.ports)) }
    case .probeReadiness(let id, let inGroupNetwork, let tried, let check):
      let request = PortSearch.Request(processes: tasks[id]?.processes, inGroupNetwork: inGroupNetwork, tried: tried)
      portSearch.add(request, on: loop) { [weak self] in self?.addImageCheck(check, of: id, to: $0) }
    case .write(let id, let file):
      do throws(TaskFailure) { try TaskDirectory(settings.allocations, id).write(file) } catch {
        report(id, .notWritten(error))
      }
    case .hook(let id, .watchConsul(let query, let token)):
      let notify = { [report] (answer: ConsulReader.Answer) in report(id, .hook(.readFromConsul(query, answer))) }
      guard let consul else { return notify(.failure(TaskFailure(.setup, ConsulAgent.absenceText))) }
      consul.reader.follow(
        .init(path: query.name, token: token), for: .init(task: id, query: "\(query)"), notify: notify)
    case .hook(let id, .callConsul(let identity, let call)):
      let notify = { [report] (reply: ConsulMachine.Reply) in report(id, .hook(.calledConsul(identity, reply))) }
      guard let consul else { return notify(.failure(status: 0, ConsulAgent.absenceText)) }
      consul.perform(call, completion: notify)
    case .hook(let id, .synchronise): records.synchronise { [report] in report(id, .hook(.synchronised)) }
    case .hook(let id, .callVault(let call)):
      let notify = { [report] (reply: VaultReply) in report(id, .hook(.calledVault(call.number, reply))) }
      guard let vault else { return notify(VaultReply(failure: "vault.enabled is not set on this client")) }
      vault.perform(call, completion: notify)
    case .hook(let id, .render(let work)): interpreters.render(work, for: id)
    case .hook(let id, .cancelRendering): interpreters.cancelRendering(of: id)
    case .hook(let id, let hook): hooks.perform(hook, for: id, in: tasks[id])
    case .moveData(let from, let to, let names): moveDisk(from: from, to: to, tasks: names)
    case .removeDirectory(let id):
      diskFailures[id] = nil
      CSICalls.removeSockets(of: id, in: settings.csiDirectory)
      networks.disconnect(id)
      standby.remove(allocation: id)
      removing[id] = []
      removal.remove(id, isUnclaimed: unclaimed.remove(id) != nil) { [unowned self] in
        for directive in removing.removeValue(forKey: id) ?? [] { perform(directive) }
      }
    }
  }

  /// Runs a check, and again if a backup has paused the task meanwhile.
  private func run(_ request: CheckRequest, in id: TaskID, completion: @escaping (CheckOutcome) -> Void) {
    if pauses.postpones(for: id, { [weak self] in self?.run(request, in: id, completion: completion) }) { return }
    checkCount += 1
    let check = CheckProbe(request, on: loop, contexts: checkContexts) {
      [weak self, checkCount, pauseCount = pauses.count] in
      self?.checks[checkCount] = nil
      if let self, pauses.hasPaused(id, since: pauseCount) { return run(request, in: id, completion: completion) }
      completion($0)
    }
    checks[checkCount] = check
    check.lack = { [privateNetwork] in privateNetwork?.lack(of: request.job, toCheck: $0) }
    check.begin(in: tasks[id], lookups: checkLookups)
  }

  private func addImageCheck(_ request: CheckRequest?, of id: TaskID, to finding: ReadinessFinding) {
    let finish = { [report] (outcome: CheckOutcome?) in
      var finding = finding
      finding.imageCheck = outcome
      report(id, .probed(finding))
    }
    guard let request, let container = tasks[id] as? DockerTask else { return finish(nil) }
    container.inspect { [weak self] result in
      if let failure = result.failure { return finish(.failed(failure.text)) }
      guard let check = request.runningHealthCheck(of: result.json) else { return finish(nil) }
      self?.run(check, in: id, completion: finish)
    }
  }

  private func moveDisk(from: AllocationID, to: AllocationID, tasks: [String]) {
    do throws(TaskFailure) {
      try DiskMove.perform(in: settings.allocations, from: from, to: to, tasks: tasks)
      removal.unmovedDisks.remove(from)
    } catch {
      let text = "the ephemeral disk of allocation \(from) was not moved: \(error.text)"
      warn(text)
      // It is final, because only the replacement of a task that never restarted looks further back for a disk.
      diskFailures[to] = TaskFailure(.setup, text)
      removal.unmovedDisks.insert(from)
    }
  }

  /// The keys of `config` that drivers read for a task that already runs.
  private static let recoveryKeys = ["advertise_ipv6_address", "cpuset_cpus", "image", "tty"]

  /// Whether the directive is put off until its task's `config` has been evaluated.
  private func waitsForConfig(_ directive: TaskDirective) -> Bool {
    switch directive {
    case .start(var task), .recover(var task):
      guard let work = task.configWork.take() else { return false }
      let isRecovered = if case .recover = directive { true } else { false }
      if isRecovered {
        // A running task has no Task API and cannot be stopped until it is recovered, so it waits only if it must.
        guard Self.recoveryKeys.contains(where: { work.config[$0] != nil && task.config[$0] == nil }) else {
          return false
        }
        dns.add(task)
      }
      awaitingConfig[task.id] = (task, isRecovered, nil)
      interpreters.evaluate(work, for: task.id)
      return true
    case .stop(let id, _, _) where awaitingConfig[id]?.isRecovered == true:
      awaitingConfig[id]?.stop = directive
      return true
    case .stop(let id, _, _):
      awaitingConfig[id] = nil
      interpreters.cancelConfig(of: id)
      return false
    default: return false
    }
  }

  private func resume(_ id: TaskID, with config: InterpreterQueue.Config) {
    guard var waiting = awaitingConfig.removeValue(forKey: id) else { return }
    switch config {
    case .success(let config): waiting.task.config = config
    case .failure(let failure) where waiting.isRecovered:
      report(id, .message("Recovering the task without the expressions in its config: \(failure.text)", details: [:]))
    case .failure(let failure): return report(id, .failed(failure))
    }
    perform(waiting.isRecovered ? .recover(waiting.task) : .start(waiting.task))
    if let stop = waiting.stop, tasks[id] != nil { perform(stop) }
  }

  func command(for request: ExecRequest) throws(TaskFailure) -> ProcessCommand {
    guard let task = tasks[request.task] else { throw TaskFailure(.driver, "task not found") }
    return try task.command(request.command, hasTerminal: request.hasTerminal)
  }

  func processes(of id: TaskID) -> TaskProcesses? { tasks[id]?.processes }

  /// A part of the name of the cgroup of each task that could mount a volume. Nil while one of them is starting.
  func cgroupNames(of allocations: Set<AllocationID>) -> [String]? {
    if awaitingConfig.keys.contains(where: { allocations.contains($0.allocation) }) { return nil }
    var names: [String] = []
    for (id, task) in tasks where allocations.contains(id.allocation) && !unconfined.contains(id) {
      switch task.processes {
      case nil: return nil
      case .inGroup(let name, _): names.append(name)
      case .below: names.append("\(id.allocation).\(id.task)")
      }
    }
    return names
  }

  /// Fingerprints the drivers now and every 30 seconds; `report` receives all of them on any change.
  public func watchDrivers(_ report: @escaping ([NodeDriver]) -> Void) {
    probe = DriverProbe(settings, on: loop) { [networkWatch, devices] drivers in
      devices.handleDriverChange()
      if getuid() == 0, drivers.contains(where: { $0.name == "docker" && $0.isHealthy }) { networkWatch.begin() }
      report(drivers)
    }
    probe?.begin()
    networkWatch.repair.subnet = { [weak self] in
      self?.probe?.hasRootDocker == true ? self?.settings.network.privateSubnet : nil
    }
    networkWatch.repair.report = { [weak self] fault in
      self?.privateNetwork?.engineFault = fault
      self?.probe?.networkFaults.engine = fault
    }
    privateNetwork?.reportFailure = { [weak self] in self?.probe?.networkFaults.all = $0 }
    privateNetwork?.compareOtherRules = { [networkWatch, networks] in
      networkWatch.repair.compare()
      networks.compareChangedRules()
    }
  }

  /// Call it when the agent shuts down. Tasks keep running unless `killingTasks` is set, which is meant for an agent
  /// that could not recover them later.
  public func close(killingTasks: Bool = false) {
    hooks.close()
    csi.close()
    interpreters.close()
    records.close()
    removal.close()
    cores.close()
    usage.close()
    probe?.close()
    devices.close()
    networkWatch.close()
    for check in checks.values { check.cancel() }
    checks = [:]
    for task in tasks.values {
      if killingTasks { task.kill() }
      task.detach()
    }
    tasks = [:]
    for name in killingTasks ? FileTree.names(in: settings.allocations) : [] {
      TaskDirectory.unmountSecrets(in: "\(settings.allocations)/\(name)")
    }
    connect?.close()
    consul?.close()
    vault?.close()
    images.tasks.close()
    images.trees.watch.close()
    privateNetwork?.close()
    standby.close(isNeeded: !killingTasks)
    networks.close(removingAll: killingTasks)
  }

  /// A container gets the client as its name server later, when its engine has reported the bridge's subnet.
  private func chooseNameServers(for task: inout TaskSpecification) {
    let warn = { [report, id = task.id] (text: String) in report(id, .message(text, details: [:])) }
    if task.driver == "exec", !task.hasResolver, let file = dns.file(for: task, warn: warn) {
      task.files.insert(file, at: 0)
    } else if let warning = HostResolver.complete(&task) {
      warn(warning)
    }
  }

  /// Admits a task when it has the files that Consul Connect needs, if any.
  private func prepareConnect(for task: TaskSpecification) {
    guard let setup = task.connect, let connect else { return admitWithDevices(task) }
    connect.prepare(setup, for: task.id) { [unowned self] result in
      var task = task
      do throws(TaskFailure) { task.files += try result.get() } catch { return report(task.id, .failed(error)) }
      admitWithDevices(task)
    }
  }

  /// Admits a task only if its devices are there, and its driver can hand them over.
  private func admitWithDevices(_ task: TaskSpecification) {
    guard !task.devices.isEmpty else { return admit(task) }
    awaitingDevices[task.id] = task.run
    devices.grant(to: task) { [unowned self] result in
      guard awaitingDevices[task.id] == task.run else { return }
      awaitingDevices[task.id] = nil
      var task = task
      do throws(TaskFailure) { task.deviceGrant = try result.get() } catch { return report(task.id, .failed(error)) }
      admit(task)
    }
  }

  /// Begins a task when the private network, if there is one, is ready for it.
  private func admit(_ task: TaskSpecification) {
    guard let privateNetwork else { return begin(task, isRecovered: false) }
    awaitingNetwork[task.id] = task.run
    privateNetwork.admit(task) { [unowned self] result in
      guard awaitingNetwork[task.id] == task.run else { return }
      awaitingNetwork[task.id] = nil
      var task = task
      do throws(TaskFailure) { task.privateAddress = try result.get() } catch {
        return report(task.id, .failed(error.blamingHost))
      }
      // The networks of a rootless engine are in a namespace of their own, so only its published ports are reached.
      if OpenedFile(onHost: settings.docker.socket)?.status?.st_uid ?? 0 != 0 { task.privateAddress = nil }
      begin(task, isRecovered: false)
    }
  }

  private func begin(_ given: TaskSpecification, isRecovered: Bool) {
    var specification = given
    let id = specification.id
    // An update in place can add a service of the group, which then needs the address.
    if privateNetwork != nil { specification.wantsAddress = true }
    if !given.publicPorts.isEmpty, !HostNetwork.hasIPv6 { specification.publicPorts = [] }
    // The name becomes a part of the paths of records and control groups.
    do throws(TaskFailure) { _ = try TaskDirectory(settings.allocations, id).path("") } catch {
      return report(id, .failed(error))
    }
    let serveAPI = given.copy == nil ? serveAPI : nil
    let closeSocket = serveAPI?(id, Result(catching: TaskDirectory(settings.allocations, id).listenForAPI))
    let finish = { [unowned self] (outcome: TaskReport) in
      switch outcome {
      case .exited, .failed, .lost:
        closeSocket?()
        connect?.release(id)
        tasks[id] = nil
        unconfined.remove(id)
        cores.remove(id)
        memory.set(given, processes: nil)
        usage.handleEnd(of: id, outcome)
        dns.remove(id)
        let hasFailed = if case .failed = outcome { true } else { false }
        privateNetwork?.release(id, hasFailed: hasFailed || given.copy != nil)
        if DriverCapabilities(of: given.driver).fileSystem == .host { unconfinedTaskEnded(id) }
      case .started, .recovered:
        cores.update()
        memory.set(given, processes: tasks[id]?.processes)
        usage.handleRunning(given, processes: tasks[id]?.processes, isRecovered: isRecovered)
        if given.copy == nil { privateNetwork?.handleRunning(given, processes: tasks[id]?.processes) }
      case .paused(let isFrozen): if pauses.explains(id, isFrozen: isFrozen) { return }
      case .network, .message, .hook, .checked, .openPorts, .probed, .consulStatuses, .notWritten, .imageVolumes: break
      }
      report(id, outcome)
    }
    do throws(TaskFailure) { if let setup = given.connect { try connect?.openSocket(setup, for: id) } } catch {
      guard isRecovered else { return finish(.failed(error)) }
      warn("task \(id.task.quoted) of allocation \(id.allocation) cannot reach Consul: \(error.text)")
    }
    // A rootless engine may have no cpusets.
    if DriverCapabilities(of: given.driver).runsOnHost || !given.cores.isEmpty || getuid() == 0 {
      specification.cores = cores.add(given, isRecovered: isRecovered)
    }
    let task: any DriverTask
    // A driver that has been disabled since a task started must still recover that task.
    switch specification.driver {
    case "raw_exec" where settings.runsProcesses || isRecovered:
      let launch = RawExecLaunch(deniedVariables: settings.restrictions.deniedVariables)
      task = ProcessTask(specification, launch, settings, on: loop, report: finish)
    case "exec" where settings.runtime != nil || isRecovered:
      let pins = PinnedMounts(settings.allocations, id, pins: settings.confinesTasks && specification.hasExposedPaths)
      settings.makeLateDirectories()
      let own = [settings.allocations, settings.records, settings.allocationRecords, settings.memory]
      let logs = AgentLogFiles.hiddenPaths(of: settings.logFiles, volumes: specification.mounts.map(\.source))
      let launch = ExecLaunch(
        runtime: settings.runtime ?? "runc", agentProgram: settings.supervisor.first ?? "",
        entrypointProgram: settings.docker.entrypointProgram,
        state: "\(settings.records)/runc", memory: settings.memory,
        hostPaths: settings.execPaths, hiddenPaths: settings.privatePaths + logs + own.compactMap(\.self),
        restrictions: settings.restrictions, pins: pins)
      task = ProcessTask(specification, launch, settings, on: loop, report: finish)
    case "docker" where !settings.docker.socket.isEmpty, "podman":
      let container = DockerTask(
        specification, settings, images: images, standby: standby, networks: networkWatch, dns: dns, on: loop,
        report: finish)
      container.onEngineUnreachable = { [weak self] in self?.probe?.recheckSoon() }
      if given.privateAddress != nil {
        container.privateNetwork = settings.network.privateSubnet.map { (engineNetwork, $0) }
      }
      task = container
    default:
      return finish(.failed(TaskFailure(.driver, "driver \"\(specification.driver)\" not found")))
    }
    tasks[id] = task
    if given.driver == "raw_exec" { unconfined.insert(id) } else { pauses.recordStart(of: id) }
    dns.add(specification)
    if isRecovered { return task.recover() }
    TaskRecords(settings, id).clear(for: specification.run)
    task.start()
  }
}

extension TaskDirective {
  /// The allocation whose directory or network the directive needs or changes.
  fileprivate var allocation: AllocationID? {
    switch self {
    case .start(let task): task.id.allocation
    case .stop(let id, _, _), .hook(let id, _): id.allocation
    case .connect(let request): request.allocation
    case .disconnect(let id), .moveData(_, let id, _), .removeDirectory(let id): id
    default: nil
    }
  }
}
