import Base
import Client
import Glibc
import HTTP
import Reactor
import Wire
import Workload

/// Provides the plain `KeptPath`s of a task before its container is made. A path that is new to its volume gets what
/// the instance's former container had there, or else the image's files.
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

  /// Added to a task's name for the container from which its image's files are read.
  static let sourceSuffix: String = ".files"

  func formerContainer() async throws -> FormerContainer? {
    let own: ServiceInstance.Predecessor = ServiceInstance.Predecessor(id: task.id.allocation, sameTemplates: [])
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
    if let former { try await trees.takeOver(from: former, for: task, image: image.id) }
    let moved: [String] = former?.imageVolumes.map(\.volume.path) ?? []
    let plain: [KeptPlace] = task.keptPaths.filter { $0.kept.kind == .plain }
    for kept in plain.filter({ !moved.contains($0.destination) }) + plain.filter({ moved.contains($0.destination) }) {
      let volume: KeptVolume = KeptVolume(directory: kept.directory)
      let bind: [String]? = Self.bind(at: kept.destination, in: config)
      let own: String = KeptVolume.entry(for: kept.destination, ofReplica: task.service?.index ?? 0)
      let entry: String = bind == nil ? own : KeptVolume.sentEntry
      let isReadOnly: Bool = bind?.dropFirst(2).contains("ro") == true
      let mount: TaskMount = TaskMount(
        source: volume.path(of: entry), destination: kept.destination, isReadOnly: isReadOnly, mode: "")
      outcome.mounts.append(mount)
      do {
        if let bind {
          let aside: [String] = try await send(from: bind[0], to: volume, for: image, after: former)
          outcome.remarks += aside.map {
            "The release has changed a file in \(kept.destination) that the service had changed too. That is now \($0)"
          }
          outcome.mounts += try await sqliteFiles(beside: mount, in: volume, after: former)
        } else {
          if try await isOutdated(entry, of: volume, at: kept.destination, by: former) {
            let aside: String = volume.path(of: "replaced-\(engine.loop.wall.unixSeconds)-\(entry)")
            guard unsafe rename(volume.path(of: entry), aside) == 0 else { throw VolumeFailure(cannot: "set it aside") }
            outcome.remarks.append("The service has written \(kept.destination) anew. Its former data is now \(aside)")
          }
          if !volume.has(entry) {
            try await fill(entry, of: volume, with: kept.destination, from: image, after: former)
          }
        }
      } catch let failure as VolumeFailure {
        throw Self.failure("\(kept.destination): \(failure)")
      }
    }
    try await trees.provide(for: task, image: image.id, to: &outcome)
    return outcome
  }

  /// The parts of the entry of `volumes` that mounts sent files at this path.
  static func bind(at path: String, in config: DockerConfig) -> [String]? {
    config.volumes.map { $0.fields(separatedBy: ":") }.first { $0.count > 1 && $0[1] == path }
  }

  static func failure(_ text: String) -> TaskFailure {
    TaskFailure(.driver, "cannot keep the service's files: \(text)", isFinal: false)
  }

  // MARK: Files of the job

  /// `place` is where the task's directory has them.
  private func send(
    from place: String, to volume: KeptVolume, for image: ImageStore.LocalImage, after former: FormerContainer?
  )
    async throws -> [String]
  {
    let sent: [TaskSpecification.File] = task.files.filter { ($0.path + "/").hasPrefix(place + "/") }
    let files: [KeptVolume.SentFile] = sent.map {
      KeptVolume.SentFile(suffix: String($0.path.dropFirst(place.count)), bytes: $0.bytes, permissions: $0.permissions)
    }
    let same: Set<String> = former?.predecessor.sameTemplates ?? []
    let unchanged: Set<String> = Set(files.map(\.suffix).filter { same.contains(place + $0) })
    // The former container could replace `place` itself, which `cp` does not follow, but not the folder above it.
    let isPlain: Bool = ["local", "secrets"].contains(place.pathParts.first ?? "") && place.pathParts.count == 2
    let origin: String? = former.map { "\(allocations)/\($0.predecessor.id)/\(task.id.task)/\(place)" }
    // An account that the image knows by name stands for the first user of a laptop, as with Compose there.
    let user: Substring = (task.user.isEmpty ? image.user : task.user).prefix { $0 != ":" }
    let owner: uid_t = uid_t(user) ?? (["", "root"].contains(user) ? 0 : 1000)
    let now: WallTime = engine.loop.wall
    return try await engine.loop.work(in: .bulk) {
      if isPlain, let origin, !place.hasSuffix("/.."), FileTree.status(origin) != nil {
        try volume.fill(KeptVolume.sentEntry) { try KeptVolume.run(["cp", "-a", "-T", "--", origin, $0]) }
      }
      return try volume.update(files, unchanged: unchanged, owner: owner, at: now)
    }
  }

  // MARK: Folders of the container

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

  private func fill(
    _ entry: String, of volume: KeptVolume, with path: String, from image: ImageStore.LocalImage,
    after former: FormerContainer?
  ) async throws {
    if let directory: String = former?.imageVolumes.first(where: { $0.volume.path == path })?.directory {
      return try await engine.loop.work(in: .bulk) {
        // On one file system, a database of any size needs neither time nor room.
        guard unsafe rename(directory, volume.path(of: entry)) != 0 else { return }
        try volume.fill(entry) { try KeptVolume.run(["cp", "-a", "-T", "--reflink=auto", "--", directory + "/", $0]) }
      }
    }
    if let former, try await !Self.changes(of: former.id, at: path, engine).isEmpty {
      return try await copy(path, of: former.id, to: entry, of: volume)
    }
    let reader: TaskID = TaskID(allocation: task.id.allocation, task: task.id.task + Self.sourceSuffix)
    try await ImageReader(id: reader, allocations: allocations, engine: engine).open(image.id) { container in
      try await copy(path, of: container, to: entry, of: volume)
    }
  }

  func copy(_ path: String, of container: String, to entry: String, of volume: KeptVolume) async throws {
    let archive: ContainerArchive = try await ContainerArchive(of: path, in: container, engine)
    try await engine.loop.work(in: .bulk) { try volume.fill(entry) { try archive.unpack(at: $0) } }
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
