import Base
import Client
import Glibc
import HTTP
import Reactor
import Wire
import Workload

/// Provides the `KeptPath`s and the `MountedFiles` of a task before its container is made.
struct KeptMounts {
  /// The last container that this instance had on this node, which may be that of the task's last run.
  struct FormerContainer {
    let predecessor: ServiceInstance.Predecessor
    let description: JSONValue

    var id: String { description["Id"]?.string ?? "" }

    /// The `ImageVolume`s that it has, each with its directory on the host.
    var imageVolumes: [(volume: ImageVolume, directory: String)] { ImageVolume.all(in: description) }

    func hasMount(at path: String) -> Bool {
      description["Mounts"]?.array?.contains { $0["Destination"]?.string == path } == true
    }
  }

  /// What `provide` has done.
  struct Outcome {
    /// They take the place of the task's own binds at these paths.
    var mounts: [TaskMount] = []
    /// For task events.
    var remarks: [String] = []
  }

  let task: TaskSpecification
  let config: DockerConfig
  let allocations: String
  let engine: DockerEngine

  func formerContainer() async throws -> FormerContainer? {
    let own: ServiceInstance.Predecessor = ServiceInstance.Predecessor(id: task.id.allocation)
    for predecessor in [own] + (task.service?.predecessors ?? []) {
      let name: String = ContainerRequest.name(TaskID(allocation: predecessor.id, task: task.id.task)).percentEncoded()
      let answer = try await engine.response("GET", "/containers/\(name)/json")
      // Going on without an answer would start the service without its data.
      guard answer.isSuccessOrNotFound else { throw Self.failure("the former container cannot be inspected") }
      guard let found: JSONValue = answer.json, found["State"]?["Status"]?.string != "created" else { continue }
      return FormerContainer(predecessor: predecessor, description: found)
    }
    return nil
  }

  /// The engine refuses to read a container that lacks the source of one of its mounts. So all that it has to read is
  /// copied first, and only then is a tree deleted or the folder of an image's volume moved.
  func provide(from image: ImageStore.LocalImage, after former: FormerContainer?, _ trees: SourceTrees) async throws
    -> Outcome
  {
    var outcome: Outcome = Outcome()
    let user: String = task.user.isEmpty ? image.user : task.user
    let moved: [String] = former?.imageVolumes.map(\.volume.path) ?? []
    let plain: [KeptPlace] = task.keptPaths.filter { place in
      place.isOwn && (moved.contains(place.destination) || place.volume.has(task.entry(of: place)))
    }
    let mounts: [TreeMount] = task.keptPaths.filter { !plain.contains($0) }.map {
      TreeMount($0, of: task, image: image.id, user: user)
    }
    do {
      if let former { for mount in mounts { try await trees.takeOver(from: former, for: mount) } }
      for place in plain.filter({ !moved.contains($0.destination) }) + plain.filter({ moved.contains($0.destination) })
      {
        try await provide(plain: place, after: former, to: &outcome)
      }
      for mount in mounts {
        let tree: SourceTree = try await trees.provide(mount, remarks: &outcome.remarks)
        let own: TaskMount = TaskMount(
          source: tree.root, destination: mount.place.destination, isReadOnly: mount.place.isReadOnly, mode: "")
        outcome.mounts += try await [own] + sqliteFiles(beside: own, in: tree, after: former)
        trees.watch.follow(logOf: tree)
      }
      outcome.mounts += try await ReadOnlyFiles(allocations: allocations, blobs: trees.blobs, loop: engine.loop)
        .provide(for: task)
    } catch let failure as VolumeFailure {
      throw Self.failure("\(failure)")
    }
    return outcome
  }

  static func failure(_ text: String) -> TaskFailure {
    TaskFailure(.driver, "cannot keep the service's files: \(text)", isFinal: false)
  }

  // MARK: Plain folders

  /// A replica's folder is a plain entry of the volume if it has been taken over from a volume of the engine. Nothing
  /// tells what the service has written there, so it follows no source.
  private func provide(plain place: KeptPlace, after former: FormerContainer?, to outcome: inout Outcome) async throws {
    let (volume, entry, path) = (place.volume, task.entry(of: place), place.destination)
    outcome.mounts.append(TaskMount(source: volume.path(of: entry), destination: path, isReadOnly: false, mode: ""))
    if try await isOutdated(entry, of: volume, at: path, by: former) {
      let aside: String = volume.path(of: "replaced-\(engine.loop.wall.unixSeconds)-\(entry)")
      guard unsafe rename(volume.path(of: entry), aside) == 0 else { throw VolumeFailure(cannot: "set \(path) aside") }
      outcome.remarks.append("The service has written \(path) anew. Its former data is now \(aside)")
    }
    guard !volume.has(entry), let former else { return }
    if let directory: String = former.imageVolumes.first(where: { $0.volume.path == path })?.directory {
      return try await engine.loop.work(in: .bulk) {
        // On one file system, a database of any size needs neither time nor room.
        guard unsafe rename(directory, volume.path(of: entry)) != 0 else { return }
        try volume.fill(entry) { try KeptVolume.run(["cp", "-a", "-T", "--reflink=auto", "--", directory + "/", $0]) }
      }
    }
    let archive: ContainerArchive = try await ContainerArchive(of: path, in: former.id, engine)
    try await engine.loop.work(in: .bulk) { try volume.fill(entry) { try archive.unpack(at: $0) } }
  }

  /// Whether a container that is younger than the entry has run without it, and has written to its path.
  private func isOutdated(_ entry: String, of volume: KeptVolume, at path: String, by former: FormerContainer?)
    async throws -> Bool
  {
    guard let former, let changedAt: Int = FileTree.status(volume.path(of: entry))?.st_ctim.tv_sec,
      let created: GoTime = GoTime(text: former.description["Created"]?.string ?? ""),
      created.wall.unixSeconds >= changedAt, !former.hasMount(at: path)
    else { return false }
    return try await !Self.changes(of: former.id, at: path, engine).isEmpty
  }

  /// What a container has added or changed in its own file system at or below a path, in the order of the paths.
  static func changes(of container: String, at path: String, _ engine: DockerEngine) async throws -> [String] {
    let answer = try await engine.response("GET", "/containers/\(container)/changes")
    if let failure = answer.failure { throw Self.failure("its changes cannot be read: \(failure.text)") }
    guard let list: JSONValue = answer.json else { throw Self.failure("the list of its changes is malformed") }
    // The engine numbers the kinds: changed, added and deleted.
    let all: [(path: String, kind: Int64)] = (list.array ?? []).map {
      ($0["Path"]?.string ?? "", $0["Kind"]?.integer ?? 0)
    }
    return all.filter { $0.kind < 2 && ($0.path + "/").hasPrefix(path + "/") }.map(\.path).sorted()
  }
}
