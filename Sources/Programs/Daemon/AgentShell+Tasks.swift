import Agent
import Base
import Client
import Configuration
import Glibc
import History
import Reactor
import Runner
import Wire
import Workload

/// The entry point of the supervisor, a subprocess that is the parent of all process tasks. It keeps their exit codes
/// while the agent is down.
public func runTaskSupervisor() -> Int32 { runSupervisor() }

/// The supervisor runs this subcommand to prepare the mounts of an `exec` task before the task's runtime starts.
public func runMountPreparation(arguments: ArraySlice<String>) -> Int32 { runTaskMounts(arguments: Array(arguments)) }

/// The entry point of the subprocess that copies the logs of containers while the agent is down.
public func runStandbyLogger(arguments: ArraySlice<String>) -> Int32 { StandbyLogger.run(Array(arguments)) }

/// The client's tasks: the state machine decides, and `TaskRunner` executes.
extension AgentShell {
  /// Creates the task runner. The tasks that the state machine has restored are reattached in the loop's first
  /// iteration.
  func runTasks(_ storage: ClientStorage) throws(StartFailure) {
    var settings = RunnerSettings(
      allocations: configuration.allocationsDirectory(storage), records: storage.taskRecords)
    settings.allocationRecords = storage.allocationRecords
    settings.memory = agent.client.flatMap { storage.memoryDirectory($0.persisted) }
    settings.csiDirectory = AgentConfiguration.csiDirectory(storage)
    settings.reservedCores = configuration.node.reservedCores
    settings.keptLogs = configuration.client.rules.keptLogs
    configuration.apply(to: &settings)
    if let directory = configuration.dataDirectory { makeTraversableByTasks(through: directory) }
    // `raw_exec` tasks have the agent's privileges, so the operator must opt in, except in development mode.
    settings.runsProcesses =
      configuration.options["driver.raw_exec.enable"]?.isOptionOn ?? configuration.developmentMode
    settings.confinesTasks = getuid() == 0
    settings.privatePaths = configuration.privatePaths
    settings.lateDirectories = [configuration.server.backup.directory, configuration.volumesDirectory]
      .compactMap(\.self).filter { path in configuration.dataDirectory.flatMap { path.path(below: $0) } == nil }
    settings.logFiles = configuration.logFiles
    let home = (storage.keepsTasks ? configuration.dataDirectory : nil) ?? storage.taskDirectory
    settings.volumes = configuration.volumesDirectory ?? home + "/host_volumes"
    settings.docker.coreCount = Int64(HostDescription.coreCount)
    settings.docker.cpuTotal = configuration.node.cpu ?? HostDescription.megahertz * settings.docker.coreCount
    do throws(TaskFailure) {
      try settings.restrictions.apply(configuration.options)
      try settings.devices.apply(configuration.options)
      try configureEngineAndNetworks(&settings)
      let runner = try TaskRunner(on: loop, settings: settings) { [unowned self] id, report in
        agent.handleTask(id, report, at: loop.moment)
      }
      self.runner = runner
      runner.nodeCredentials = configuration.nodeCredentials
      runner.serveAPI = { [unowned self] task, socket in serveAPI(to: task, at: socket) }
      runner.unclaimed = agent.client?.unclaimedAllocations ?? []
      let files = AllocationFiles(on: loop, settings: settings, runner: runner, receiver: self)
      self.files = files
      let workers = VolumeWorkers(settings, runner: runner, on: loop) { [unowned self] in
        agent.client?.writers(at: $0) ?? []
      }
      volumeWorkers = workers
      do { try workers.resumeSwitches() } catch {
        agent.effects.log.log(
          .error, "client.host_volume_manager", "cannot finish a restore; repeat it", ["error": "\(error)"])
      }
      runner.diskWatch.volumes = { [unowned self] in agent.client?.writableVolumes ?? [] }
      runner.logs.present = { [unowned self] in agent.client?.loggedAllocations ?? [] }
      runner.usage.open(storage.taskDirectory + "/usage.db", boot: HostSystem.bootID)
      let holder = AddressHolder(on: loop) { [unowned self] address in
        let held = address.map { [NodeAttribute(AddressOrder.attribute, "\($0)")] } ?? []
        agent.setAttributes(held, of: .floatingAddress, at: loop.moment)
      } warn: { [unowned self] text in
        agent.effects.log.logRateLimited(.warn, "client", "floating address", ["problem": text], at: loop.now)
      }
      addressHolder = holder
      handlers = NodeHandlers(
        fetchImages: runner.prefetcher.fetch, resolveImage: runner.prefetcher.resolve,
        imageWork: { [blobs = runner.blobs] order, answer in blobs.perform(order) { answer(.success($0)) } },
        volumeWork: workers.perform,
        reboot: { [unowned self] order, answer in HostReboot.perform(order, on: loop, answer: answer) },
        holdAddress: holder.perform,
        lastWords: { [unowned self] request, answer in
          files.lastWords(request, redacting: { self.agent.client?.redacted($0, of: $1) ?? [] }, completion: answer)
        }, searchLogs: runner.logs.search, readUsage: runner.usage.read,
        sampleTasks: runner.usage.sampleTasks, keepTraffic: runner.usage.keep)
      volumes = VolumePlugins(
        volumes: settings.volumes,
        plugins: configuration.volumePluginDirectory ?? (configuration.dataDirectory ?? home) + "/host_volume_plugins",
        settings, on: loop)
      findVolumePlugins()
      syncServicesWithConsul()
      try connectVault()
      runner.watchFailures { [unowned self] text in agent.effects.log.log(.warn, "client", text) }
      runner.devices.begin { [unowned self] devices in
        guard var node = agent.client?.configuration.node else { return }
        node.devices = devices
        agent.setHost(node, at: loop.moment)
      }
      runner.watchDrivers { [unowned self] in agent.setDrivers($0, at: loop.moment) }
    } catch {
      throw StartFailure(sentence: error.text)
    }
    networkLink = PrivateNetworkLink(self)
    imageLink.connect(self)
    inspection = try HostInspection(configuration)
    reportHostFlaws()
  }

  /// Fingerprints the host volume plugins. Called at startup and on every reload.
  func findVolumePlugins() {
    volumes?.fingerprint { [unowned self] in
      agent.setVolumePlugins($0, at: loop.moment)
    } warn: { [unowned self] name, error in
      agent.effects.log.log(.warn, "client", "a plugin for host volumes is not used", ["plugin": name, "error": error])
    }
  }

  private func connectVault() throws(TaskFailure) {
    let settings = configuration.client.rules.vault
    guard settings.isEnabled else { return }
    runner?.vault = try VaultConnection(settings, on: loop)
    runner?.vault?.fingerprint { [unowned self] in
      agent.setAttributes($0, of: .vault, at: loop.moment)
    } warn: { [unowned self] in
      agent.effects.log.logRateLimited(
        .warn, "client", "Vault is not available; this node takes no new tasks that need it", ["error": $0],
        at: loop.now)
    }
  }

  /// Serves the Task API on the socket, and returns a closure that stops serving. If listening fails, the task runs
  /// without the API.
  private func serveAPI(to task: TaskID, at socket: Result<Int32, TaskFailure>) -> () -> Void {
    taskSocketCount += 1
    // A Unix socket has no IP address, so a unique placeholder address identifies this listener.
    let peer = SocketAddress.taskSocket(taskSocketCount)
    do { try network.listen(adopting: try socket.get(), as: peer) } catch {
      agent.effects.log.log(
        .warn, "client", "a task runs without secrets/api.sock",
        ["alloc_id": "\(task.allocation)", "task": task.task, "error": (error as? TaskFailure)?.text ?? "\(error)"])
    }
    return { [network] in network.stopListening(as: peer) }
  }
}

extension AgentShell: FileReceiver {
  func answerFiles(_ id: FileQueryID, _ result: Result<[UInt8], FileFailure>) {
    agent.answerFiles(id, result, at: loop.moment)
  }

  func sendFile(_ id: FileReaderID, _ payload: [UInt8]) -> Bool { agent.sendFile(id, payload, at: loop.moment) }

  func recordRead(_ count: Int, by id: FileReaderID) { agent.recordRead(count, by: id, at: loop.moment) }

  func endFile(_ id: FileReaderID, _ failure: FileFailure?) { agent.endFile(id, failure, at: loop.moment) }
}

extension AgentConfiguration {
  /// The parent of the allocation directories, by default `alloc` in the data directory. Symbolic links are resolved,
  /// because `runc` rejects a root path that contains one, and the kernel lists mounts by their resolved paths.
  func allocationsDirectory(_ storage: ClientStorage) -> String {
    let home = (storage.keepsTasks ? dataDirectory : nil) ?? storage.taskDirectory
    return Self.resolvingLinks(in: allocationDirectory ?? home + "/alloc")
  }

  /// In development mode this lies beside the temporary directory, whose removal would reach into mounted volumes.
  static func csiDirectory(_ storage: ClientStorage) -> String {
    resolvingLinks(in: storage.taskDirectory + (storage.keepsTasks ? "/csi" : "-csi"))
  }

  /// Resolves the symbolic links in `path`, whose last components need not exist yet.
  private static func resolvingLinks(in path: String) -> String {
    if let resolved = unsafe realpath(path, nil) {
      defer { unsafe free(resolved) }
      return unsafe String(cString: resolved)
    }
    let parts = path.pathParts
    guard path.isAbsolutePath, let name = parts.last else { return path }
    return (resolvingLinks(in: "/" + parts.dropLast().joined(separator: "/")) + "/" + name).canonicalPath
  }
}

extension ClientStorage {
  var allocationRecords: String { taskDirectory + "/allocations" }
  var taskRecords: String { Self.taskRecords(in: taskDirectory) }
  package static func taskRecords(in directory: String) -> String { directory + "/tasks" }

  /// The node's directory on a tmpfs, which survives a restart of the agent. Nil in development mode.
  func memoryDirectory(_ state: ClientPersistedState) -> String? {
    keepsTasks ? MemoryDirectory.path(forNode: state.firstSecret) : nil
  }

  /// Restores the allocations of the agent's previous run into the client.
  func restore(
    _ client: inout ClientMachine, _ configuration: AgentConfiguration, at now: Moment, _ effects: inout Effects
  ) {
    var directories = [allocationRecords, taskRecords]
    // An allocation directory counts as this client's only if neither another agent nor Nomad can have created it. A
    // custom `alloc_dir` may be shared, and `state.db` is the state file of a Nomad client.
    if configuration.allocationDirectory == nil, unsafe access(taskDirectory + "/state.db", F_OK) != 0 {
      directories.append(configuration.allocationsDirectory(self))
    }
    client.restore(
      allocations: AllocationRecords.load(from: allocationRecords), traces: AllocationRecords.traces(in: directories),
      at: now, effects: &effects)
  }
}
