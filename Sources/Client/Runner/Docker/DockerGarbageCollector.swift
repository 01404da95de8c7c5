import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Periodically compares the engine's containers with the client's tasks, at least once a minute.
///
/// It removes this client's dangling containers, the anonymous volumes of containers that somebody else has removed,
/// each `ImageVolume` whose allocation has been collected, and the images that this client fetched once they have been
/// unused for a while. The engine is asked what is in use, so an agent restart loses nothing.
final class DockerGarbageCollector {
  /// The container names of current tasks.
  var expected: () -> Set<String> = { [] }
  /// The names of the containers from which `SourceTrees` is reading an image.
  var readers: Set<String> = []
  /// Allocations without saved state. Their containers are kept, because the servers may still want them to run.
  var exemptAllocations: Set<AllocationID> = []
  /// Callbacks by container ID. Each is called once if its container is found running without any network.
  var onDisconnect: [String: () -> Void] = [:]
  let images: FetchedImages
  private let settings: RunnerSettings
  private let engine: DockerEngine
  private var volumes: Set<String> { didSet { if volumes != oldValue { volumesFile.write(volumes.sorted()) } } }
  private let volumesFile: CollectorFile
  /// Before this, tasks may still be waiting to be recovered.
  private let recoveryEndsAt: Instant

  private static let intervalMin = Interval.seconds(2)

  init(_ settings: RunnerSettings, locks: ImageLocks, _ tasks: LoopTasks) {
    let imageDelay = settings.docker.imageDelay.map { max($0, Self.intervalMin) }
    let interval = min(imageDelay ?? .minutes(1), .minutes(1))
    self.settings = settings
    engine = DockerEngine(on: tasks.loop, socket: settings.docker.socket)
    recoveryEndsAt = tasks.loop.now + interval
    volumesFile = CollectorFile(path: settings.records + "/container-volumes")
    volumes = Set(volumesFile.read())
    images = FetchedImages(
      records: settings.records, delay: imageDelay, engine: engine, locks: locks)
    if !settings.docker.socket.isEmpty { tasks.start { try await self.collect(every: interval, tasks) } }
  }

  /// Tracks these volumes, to remove them once no container uses them and no allocation owns them.
  func adopt(volumes names: [String]) { volumes.formUnion(names) }

  /// Removals that the engine rejects are retried in the next collection.
  private func collect(every interval: Interval, _ tasks: LoopTasks) async throws {
    try await tasks.loop.sleep(for: Self.intervalMin)
    while true {
      if let containers = try await engine.response("GET", "/containers/json?all=1").json?.array?.map(Container.init) {
        for container in containers where container.isDisconnected { onDisconnect.removeValue(forKey: container.id)?() }
        // A removal can hang for minutes, so no sweep waits for another.
        tasks.start { try await self.sweepContainers(containers) }
        tasks.start { try await self.sweepVolumes(unusedBy: containers) }
        tasks.start { try await self.images.sweep(used: containers.map(\.imageID)) }
      }
      try await tasks.loop.sleep(for: interval)
    }
  }

  private func sweepContainers(_ containers: [Container]) async throws {
    guard settings.docker.removesDanglingContainers else { return }
    let expected = expected().union(readers)
    let dangling = containers.filter { !expected.contains($0.name) && isDangling($0) }
    // The list of volumes may have been lost with the data directory.
    adopt(volumes: dangling.flatMap(\.volumes).filter { ImageVolume.owner(of: $0) != nil })
    // Podman removes no container while another has joined its network, so pause containers come last.
    let ids = (dangling.filter { $0.pauseOwner == nil } + dangling.filter { $0.pauseOwner != nil }).map(\.id)
    for id in ids { _ = try await callback { engine.remove(container: id, completion: $0).cancel } }
    if !ids.isEmpty { try await sweepVolumes(unusedBy: containers.filter { !ids.contains($0.id) }) }
  }

  /// Whether a container without a task is this agent's, and may go. Other agents may share the engine, so ownership is
  /// decided by the allocation directory in the container's mounts or label.
  private func isDangling(_ container: Container) -> Bool {
    guard let allocation = container.allocation, !exemptAllocations.contains(allocation) else { return false }
    if container.name == PauseContainer.name(allocation) {
      // A network that has a state file is removed by `GroupNetworks`.
      return container.pauseOwner == settings.allocations && !hasDirectory(allocation)
        && !NetworkAttachment(allocation, settings).exists
    }
    let ownMounts = container.mountSources.compactMap { $0.path(below: settings.allocations) }
    guard container.name.hasSuffix("-\(allocation)"), ownMounts.contains(where: { $0.contains("\(allocation)") })
    else { return false }
    guard hasDirectory(allocation) else { return true }
    let keepsExited = ["docker", "podman"].contains { !settings.docker.applying(to: $0).removesExitedContainers }
    let isKept: Bool = container.isReusable ? container.state != "running" : keepsExited && container.state == "exited"
    return engine.loop.now >= recoveryEndsAt && !isKept
  }

  /// A stale list is harmless, because the engine refuses to remove a volume that is in use.
  private func sweepVolumes(unusedBy containers: [Container]) async throws {
    for volume in volumes.subtracting(containers.flatMap(\.volumes)).sorted() {
      if let owner = ImageVolume.owner(of: volume), hasDirectory(owner) { continue }
      if try await engine.response("DELETE", "/volumes/\(volume)").isSuccessOrNotFound { volumes.remove(volume) }
    }
  }

  private func hasDirectory(_ allocation: AllocationID) -> Bool {
    FileTree.status("\(settings.allocations)/\(allocation)") != nil
  }

  /// An element of `GET /containers/json`.
  private struct Container {
    let json: JSONValue

    var id: String { json["Id"]?.string ?? "" }
    var name: String { String(json["Names"]?.array?.first?.string?.dropFirst() ?? "") }
    var imageID: String { json["ImageID"]?.string ?? "" }
    var state: String? { json["State"]?.string }
    var allocation: AllocationID? { AllocationID(json["Labels"]?[ContainerRequest.label]?.string ?? "") }
    var isReusable: Bool { json["Labels"]?[ContainerReuse.label] != nil }
    /// For a pause container, its agent's directory of allocations.
    var pauseOwner: String? { json["Labels"]?[PauseContainer.ownerLabel]?.string }
    var volumes: [String] { (json["Mounts"]?.array ?? []).compactMap { $0["Name"]?.string } }
    var mountSources: [String] { (json["Mounts"]?.array ?? []).compactMap { $0["Source"]?.string } }
    /// After `docker network disconnect`, Docker 20.10.24 lists no network, and has closed the container's ports.
    var isDisconnected: Bool { state == "running" && json["NetworkSettings"]?["Networks"]?.object?.members.count == 0 }
  }
}

/// Lists, line by line, what the next agent must still collect.
struct CollectorFile {
  let path: String

  func read() -> [String] { (FileBytes.read(path, maximum: 4 << 20) ?? "").split(separator: "\n").map(String.init) }

  /// If this fails, the next agent only leaves these images or volumes where they are.
  func write(_ lines: [String]) {
    _ = FileBytes.truncateAndWrite(path, with: Array(lines.joined(separator: "\n").utf8))
  }
}
