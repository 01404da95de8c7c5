import Base
import Client
import Glibc
import HTTP
import History
import Reactor
import Workload

/// Removes the processes, containers and files that allocations have left on the host, even for tasks unknown to the
/// agent.
///
/// A task can leave any number of files, so the removal runs off the event loop, one step at a time and in order.
final class AllocationRemoval {
  var warn: (String) -> Void = { _ in }
  /// The allocations whose ephemeral disk could not be moved. Their directories are set aside instead of deleted.
  var unmovedDisks: Set<AllocationID> = []
  let logs: LogKeeper
  private let settings: RunnerSettings
  private let loop: Loop
  private let steps = SerialSteps()

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.settings = settings
    self.loop = loop
    logs = LogKeeper(settings, on: loop)
  }

  /// A removal that is requested later waits for this. It does not wait for earlier ones, because an agent that stops
  /// meanwhile no longer knows whose logs they are.
  func keepLogs(of allocation: LoggedAllocation) {
    var isKept = false
    var isAwaited = false
    logs.keep(allocation) { [self] in
      isKept = true
      if isAwaited { steps.next() }
    }
    steps.enqueue { [self] in
      if isKept { steps.next() } else { isAwaited = true }
    }
  }

  /// Removes everything that the allocation has left. `isUnclaimed` means that its state files cannot be trusted to
  /// list its tasks, so the container engine and the host's processes are searched too.
  func remove(_ id: AllocationID, isUnclaimed: Bool, completion: @escaping () -> Void) {
    // If the agent is killed during the removal, this marker file tells the next agent to finish it. A full disk
    // must not prevent the removal that would free it.
    let markerPath = "\(settings.records)/removing.\(id)"
    _ = FileBytes.truncateAndWrite(markerPath, with: [])
    let keptPath = unmovedDisks.remove(id).map { "\(settings.allocations)/unmoved.\($0)" }
    let finish = { [self] in
      guard steps.isRunning else { return }
      loop.submitWork(in: .bulk) { [settings] in
        Self.removeProcesses(of: id, scansAllProcesses: isUnclaimed, settings)
        Self.removeFiles(of: id, keepingAt: keptPath, settings)
        unsafe unlink(markerPath)
      } completion: { [self] _ in
        guard steps.isRunning else { return }
        let path = "\(settings.allocations)/\(id)"
        if FileTree.isDirectory(path) { warn("cannot remove all files in \(path)") }
        if let keptPath, FileTree.isDirectory(keptPath) { warn("an ephemeral disk is kept in \(keptPath)") }
        completion()
        steps.next()
      }
    }
    steps.enqueue { [self] in
      if isUnclaimed, !settings.docker.socket.isEmpty { removeContainers(of: id, then: finish) } else { finish() }
    }
  }

  func close() {
    steps.close()
    logs.close()
  }

  /// Containers that the engine fails to remove now are left to `DockerGarbageCollector`.
  private func removeContainers(of id: AllocationID, then finish: @escaping () -> Void) {
    let engine = DockerEngine(on: loop, socket: settings.docker.socket)
    let filters = #"{"label":["\#(ContainerRequest.label)=\#(id)"]}"#
    engine.sendRequest("GET", "/containers/json?all=1&filters=\(filters.percentEncoded())", within: .seconds(10)) {
      result in
      let containers = (result.json?.array ?? []).compactMap { $0["Id"]?.string }
      var pendingCount = containers.count
      if pendingCount == 0 { finish() }
      for container in containers {
        engine.remove(container: container, within: .seconds(30)) { _ in
          pendingCount -= 1
          if pendingCount == 0 { finish() }
        }
      }
    }
  }

  private static func removeProcesses(of id: AllocationID, scansAllProcesses: Bool, _ settings: RunnerSettings) {
    for name in FileTree.names(in: settings.records, startingWith: "\(id).") {
      ProgramRun.kill("\(settings.records)/\(name)")
    }
    let runcRoot = "\(settings.records)/runc"
    for name in FileTree.names(in: runcRoot, startingWith: "\(id).") {
      if let runtime = settings.runtime {
        ProgramCall([runtime, "--root", runcRoot, "delete", "--force", name], within: .seconds(10))
      }
    }
    if scansAllProcesses { RecordedProcess.killUnrecorded(below: "\(settings.allocations)/\(id)") }
    for group in settings.confinesTasks ? ControlGroup.all(of: id) : [] { group.removeAndWait() }
  }

  private static func removeFiles(of id: AllocationID, keepingAt keptPath: String?, _ settings: RunnerSettings) {
    PinnedMounts.releaseAll(of: id, in: settings.allocations)
    HostSystem.removeTree(ReadOnlyFiles.directory(of: id, in: settings.allocations))
    let path = "\(settings.allocations)/\(id)"
    if let keptPath {
      TaskDirectory.unmountSecrets(in: path)
      // The caller warns of a directory that is still in its place.
      unsafe rename(path, keptPath)
    } else {
      TaskDirectory.remove(allocation: path)
    }
    let directories = [settings.allocations, "\(settings.records)/runc/bundles", settings.memory, settings.records]
    for case let directory? in directories {
      for name in FileTree.names(in: directory, startingWith: "\(id).") {
        HostSystem.removeTree("\(directory)/\(name)")
      }
    }
  }
}
