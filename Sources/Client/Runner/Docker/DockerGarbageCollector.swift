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
  /// Allocations without saved state. Their containers are kept, because the servers may still want them to run.
  var exemptAllocations: Set<AllocationID> = []
  /// The ID of each current task's image, which may have no container yet.
  var heldImages: [TaskID: String] = [:]
  /// Callbacks by container ID. Each is called once if its container is found running without any network.
  var onDisconnect: [String: () -> Void] = [:]
  private let loop: Loop
  private let settings: RunnerSettings
  private let engine: DockerEngine
  /// The images that this client has fetched, by ID, with the names under which it fetched them.
  private var images: NameMap<(lastUse: Instant, names: [String])> = [:]
  private let locks: ImageLocks
  private var isSweepingImages = false
  private var isClosed = false
  private var volumes: Set<String>
  /// Before this, tasks may still be waiting to be recovered.
  private let recoveryEndsAt: Instant
  private var timer: DelayedCall?
  private var request: EndpointRequest?

  private static let intervalMin = Interval.seconds(2)

  init(_ settings: RunnerSettings, locks: ImageLocks, on loop: Loop) {
    self.locks = locks
    self.loop = loop
    self.settings = settings
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    recoveryEndsAt = loop.now + Self.interval(settings)
    volumes = Set(Self.lines(of: settings.records + Self.volumesFile))
    for line in Self.lines(of: settings.records + Self.imagesFile) {
      let words = line.fields(separatedBy: " ")
      images[words[0]] = (loop.now, Array(words.dropFirst()))
    }
    if !settings.docker.socket.isEmpty { schedule(after: Self.intervalMin) }
  }

  /// Tracks an image that this client has fetched, to remove it once it is unused.
  func adopt(image: String, named name: String) {
    guard settings.docker.imageDelay != nil else { return }
    images[image] = (loop.now, (images[image]?.names ?? []).filter { $0 != name } + [name])
    storeImages()
  }

  func recordUse(of image: String) { images[image]?.lastUse = loop.now }

  /// Tracks these volumes, to remove them once no container uses them and no allocation owns them.
  func adopt(volumes names: [String]) {
    guard !volumes.isSuperset(of: names) else { return }
    volumes.formUnion(names)
    storeVolumes()
  }

  func close() {
    isClosed = true
    timer?.cancel()
    request?.cancel()
  }

  private static func interval(_ settings: RunnerSettings) -> Interval {
    max(intervalMin, min(settings.docker.imageDelay ?? .minutes(1), .minutes(1)))
  }

  /// Removals that the engine rejects are retried in the next collection.
  private func schedule(after pause: Interval) {
    timer = DelayedCall(on: loop, after: pause) { [weak self] in
      self?.request = self?.engine.sendRequest("GET", "/containers/json?all=1") { [weak self] in
        guard let self else { return }
        if let containers = $0.json?.array {
          sweepContainers(containers)
          sweepVolumes(containers)
          sweepImages(containers)
          reportDisconnected(containers)
        }
        schedule(after: Self.interval(settings))
      }
    }
  }

  // MARK: Containers and their volumes

  private func sweepContainers(_ containers: [JSONValue]) {
    guard settings.docker.removesDanglingContainers else { return }
    let expected = expected()
    let dangling = containers.filter { isDangling($0, expected: expected) }
    // The list of volumes may have been lost with the data directory.
    adopt(volumes: dangling.flatMap(Self.volumes(of:)).filter { ImageVolume.owner(of: $0) != nil })
    // Podman removes no container while another has joined its network, so the owners of networks come last.
    let isPause = { (container: JSONValue) in container["Labels"]?[PauseContainer.ownerLabel]?.string != nil }
    let ids = (dangling.filter { !isPause($0) } + dangling.filter(isPause)).compactMap { $0["Id"]?.string }
    remove(containers: ids[...]) { [weak self] in
      if !ids.isEmpty { self?.sweepVolumes(containers.filter { !ids.contains($0["Id"]?.string ?? "") }) }
    }
  }

  /// After `docker network disconnect`, Docker 20.10.24 lists no network for the container, and has closed its ports.
  private func reportDisconnected(_ containers: [JSONValue]) {
    for container in containers where container["State"]?.string == "running" {
      guard container["NetworkSettings"]?["Networks"]?.object?.members.isEmpty == true else { continue }
      onDisconnect.removeValue(forKey: container["Id"]?.string ?? "")?()
    }
  }

  private func remove(containers: ArraySlice<String>, then next: @escaping () -> Void) {
    guard let first = containers.first else { return next() }
    engine.remove(container: first) { [weak self] _ in self?.remove(containers: containers.dropFirst(), then: next) }
  }

  /// Whether the container is this agent's and no task needs it. Other agents may share the engine, so ownership is
  /// decided by the allocation directory in the container's mounts or label.
  private func isDangling(_ container: JSONValue, expected: Set<String>) -> Bool {
    guard let allocation = AllocationID(container["Labels"]?[ContainerRequest.label]?.string ?? ""),
      !exemptAllocations.contains(allocation), let name = container["Names"]?.array?.first?.string?.dropFirst(),
      !expected.contains(String(name))
    else { return false }
    let hasDirectory = hasDirectory(allocation)
    if name == PauseContainer.name(allocation) {
      // A network that has a state file is removed by `GroupNetworks`.
      return container["Labels"]?[PauseContainer.ownerLabel]?.string == settings.allocations && !hasDirectory
        && !NetworkAttachment(allocation, settings).exists
    }
    let sources = (container["Mounts"]?.array ?? []).compactMap { $0["Source"]?.string }
    guard name.hasSuffix("-\(allocation)"),
      sources.contains(where: { $0.path(below: settings.allocations)?.contains("\(allocation)") == true })
    else { return false }
    let keepsExited = ["docker", "podman"].contains { !settings.docker.applying(to: $0).removesExitedContainers }
    let isKept = keepsExited && container["State"]?.string == "exited"
    return !hasDirectory || (loop.now >= recoveryEndsAt && !isKept)
  }

  private func hasDirectory(_ allocation: AllocationID) -> Bool {
    FileTree.status("\(settings.allocations)/\(allocation)") != nil
  }

  private static func volumes(of container: JSONValue) -> [String] {
    (container["Mounts"]?.array ?? []).compactMap { $0["Name"]?.string }
  }

  /// A stale list is harmless, because the engine refuses to remove a volume that is in use.
  private func sweepVolumes(_ containers: [JSONValue]) {
    for volume in volumes.subtracting(containers.flatMap(Self.volumes(of:))).sorted() {
      if let owner = ImageVolume.owner(of: volume), hasDirectory(owner) { continue }
      engine.sendRequest("DELETE", "/volumes/\(volume)") { [self] in
        // Success and 404 both mean that the volume is gone.
        guard ($0.failure?.status ?? 404) == 404 else { return }
        volumes.remove(volume)
        storeVolumes()
      }
    }
  }

  // MARK: Images

  private func sweepImages(_ containers: [JSONValue]) {
    for container in containers { recordUse(of: container["ImageID"]?.string ?? "") }
    for image in heldImages.values { recordUse(of: image) }
    guard let delay = settings.docker.imageDelay, !isSweepingImages else { return }
    isSweepingImages = true
    removeImages(unusedFor: max(delay, Self.interval(settings)), at: loop.now)
  }

  /// Each image is chosen when its turn has come, because a task may use it while the removal waits for a load.
  private func removeImages(unusedFor delay: Interval, at sweep: Instant) {
    locks.serialize { [self] endTurn in
      guard !isClosed, let (image, entry) = images.first(where: { $0.value.lastUse + delay <= sweep }) else {
        isSweepingImages = false
        return endTurn()
      }
      recordUse(of: image)
      locks.remove(entry.names) { release in
        remove(image: image, names: entry.names[...], fetching: entry.names.filter(locks.isFetching)) { [self] isDone in
          if isDone { forget(entry.names, of: image) }
          release()
          endTurn()
          removeImages(unusedFor: delay, at: sweep)
        }
      }
    }
  }

  /// Removes each of `names` that still refers to the image; the engine deletes the image with its last name. This
  /// keeps an image that the operator has tagged with another name. It also removes an image that was pulled under two
  /// names, which a removal by ID would not.
  ///
  /// `completion` gets false if the image is left for a later collection: after a failure, or because it has one of the
  /// names that tasks are `fetching`.
  private func remove(
    image: String, names: ArraySlice<String>, fetching: [String], hasRemovedName: Bool = false,
    completion: @escaping (Bool) -> Void
  ) {
    guard let name = names.first else {
      return hasRemovedName ? completion(true) : removeIfUntagged(image: image, completion: completion)
    }
    let next = { [self] (hasRemoved: Bool) in
      remove(
        image: image, names: names.dropFirst(), fetching: fetching, hasRemovedName: hasRemoved, completion: completion)
    }
    engine.sendRequest("GET", "/images/\(name)/json") { [self] result in
      guard (result.failure?.status ?? 404) == 404 else { return completion(false) }
      guard result.json?["Id"]?.string == image else { return next(hasRemovedName) }
      guard !fetching.contains(name) else { return completion(false) }
      engine.sendRequest("DELETE", "/images/\(name)") { $0.failure == nil ? next(true) : completion(false) }
    }
  }

  /// Removes an image that has lost all the names under which this client fetched it, unless it has another tag. When
  /// removing by ID, Docker 20.10.24 and Podman 4.3.1 and 5.8.2 also delete the last tag, which this client did not
  /// create.
  private func removeIfUntagged(image: String, completion: @escaping (Bool) -> Void) {
    engine.sendRequest("GET", "/images/\(image)/json") { [self] result in
      guard let description = result.json else { return completion(result.failure?.status == 404) }
      guard description["RepoTags"]?.array?.isEmpty ?? true else { return completion(true) }
      engine.sendRequest("DELETE", "/images/\(image)") { completion(($0.failure?.status ?? 404) == 404) }
    }
  }

  private func forget(_ names: [String], of image: String) {
    // A task may have pulled the image under another name meanwhile, which a later collection must remove.
    images[image]?.names.removeAll(where: names.contains)
    if images[image]?.names.isEmpty == true { images[image] = nil }
    storeImages()
  }

  // MARK: State files

  /// A line for each image: its ID and its names, with spaces between them.
  private static let imagesFile = "/images"
  /// A line for each volume.
  private static let volumesFile = "/container-volumes"

  private static func lines(of path: String) -> [String] {
    (FileBytes.read(path, maximum: 4 << 20) ?? "").split(separator: "\n").map(String.init)
  }

  private func storeImages() {
    store(images.map { ([$0.name] + $0.value.names).joined(separator: " ") }, in: Self.imagesFile)
  }

  private func storeVolumes() { store(volumes.sorted(), in: Self.volumesFile) }

  private func store(_ lines: [String], in file: String) {
    // If this fails, the next agent only leaves these images or volumes where they are.
    _ = FileBytes.truncateAndWrite(settings.records + file, with: Array(lines.joined(separator: "\n").utf8))
  }
}
