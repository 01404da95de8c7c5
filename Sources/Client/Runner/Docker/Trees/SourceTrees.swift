import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Provides the trees for a client's containers, and tidies them after a container's end. The work on one volume takes
/// turns. The engine is asked what is in use, so a restart of the agent loses nothing.
final class SourceTrees {
  let blobs: BlobStore
  let watch: KeptWatch
  private let allocations: String
  private let engine: DockerEngine
  private let tasks: LoopTasks
  private let collector: DockerGarbageCollector
  /// By the name of its container, each task with a tree. `claims` hold the trees until the engine lists it.
  private var active: [String: (task: TaskSpecification, claims: [TreeUser])] = [:]
  /// By the volume's directory, while anybody waits.
  private var turns: [String: (queue: SerialTasks, count: Int)] = [:]

  init(
    allocations: String, _ engine: DockerEngine, _ tasks: LoopTasks, _ collector: DockerGarbageCollector,
    _ blobs: BlobStore
  ) {
    self.allocations = allocations
    self.engine = engine
    self.tasks = tasks
    self.collector = collector
    self.blobs = blobs
    watch = KeptWatch(tasks)
    watch.look = { [weak self] place in
      guard FileTree.isDirectory(place.directory) else { return nil }
      return try await self?.reading(place) {
        let trees = try SourceTree.all(in: place.directory)
        return (try place.volume.content(with: trees), trees)
      }
    }
  }

  /// Call it when a task starts or is recovered.
  func begin(_ task: TaskSpecification) {
    if !task.keptPaths.isEmpty { active[ContainerRequest.name(task.id)] = (task, []) }
    task.keptPaths.forEach(watch.follow)
  }

  /// Makes a tree of what the former container has at the mount's place, if no tree has kept that. It changes nothing
  /// of that container.
  func takeOver(from former: KeptMounts.FormerContainer, for mount: TreeMount) async throws {
    let label = former.description["Config"]?["Labels"]?[TreeUser.labelPrefix + mount.place.destination]
    guard mount.fills, label == nil else { return }
    try await inTurn(of: mount.place) { [self] in try await copy(from: former, for: mount) }
  }

  func provide(_ mount: TreeMount, remarks: inout [String]) async throws -> SourceTree {
    let (tree, own) = try await inTurn(of: mount.place) { [self] in try await provide(mount) }
    remarks += own
    return tree
  }

  /// Call it when a task has ended. If `tidies`, its data goes to the containers that still run, and these get back
  /// the files of their own source. What fails is repeated at the next start or end.
  func end(_ task: TaskSpecification, tidies: Bool, warn: @escaping (String) -> Void) {
    guard active.removeValue(forKey: ContainerRequest.name(task.id)) != nil, tidies else { return }
    for place in task.keptPaths {
      tasks.start { [self] in
        try await inTurn(of: place) { [self] in try await tidy(after: TreeMount(place, of: task, image: "")) }
      } completion: { (result: Result<[String], any Error>) in
        switch result {
        case .success(let remarks): remarks.forEach(warn)
        case .failure(let error): warn((error as? TaskFailure)?.text ?? "\(error)")
        }
      }
    }
  }

  /// Runs blocking work while nothing here changes the volume's trees.
  func reading<Value: Sendable>(_ place: KeptPlace, _ body: @escaping @Sendable () throws -> Value) async throws
    -> Value
  {
    try await inTurn(of: place) { [engine] in try await engine.loop.work(in: .bulk) { try body() } }
  }

  // MARK: In a turn

  private func inTurn<Value>(of place: KeptPlace, _ body: @escaping () async throws -> Value) async throws -> Value {
    let queue: SerialTasks = turns[place.directory]?.queue ?? SerialTasks(tasks)
    turns[place.directory, default: (queue, 0)].count += 1
    // A turn goes on if its caller is cancelled, so the queue is given up by a turn of its own.
    defer { tasks.start { [self] in try await queue.run { [self] in leave(place.directory) } } }
    do {
      return try await queue.run { [engine] in
        if place.volume.has(SourceTree.formerEntry) {
          try await engine.loop.work(in: .bulk) { try SourceTree.migrate(in: place.directory) }
        }
        return try await body()
      }
    } catch let failure as VolumeFailure {
      throw KeptMounts.failure("\(place.destination): \(failure)")
    }
  }

  private func leave(_ directory: String) {
    turns[directory]?.count -= 1
    guard turns[directory]?.count == 0 else { return }
    turns[directory] = nil
    tasks.start { [engine] in try await engine.loop.work(in: .bulk) { KeptVolume(directory: directory).emptyRubbish() }
    }
  }

  private func provide(_ mount: TreeMount) async throws -> (SourceTree, [String]) {
    let volume: SourceVolume = try await survey(for: mount)
    let (tree, isReady): (SourceTree, Bool) = try await engine.loop.work(in: .bulk) {
      let tree: SourceTree = try volume.choose(for: mount)
      guard try volume.trees().contains(tree) else { return (tree, false) }
      return (tree, try !mount.fills || tree.editions().contains(mount.edition))
    }
    let filled: [String] = isReady ? [] : try await fill(tree, of: volume, for: mount)
    let gathered: [String] = try await gather(volume, into: tree, for: mount)
    try await engine.loop.work(in: .bulk) {
      guard !volume.isUsed(tree), let running = try volume.trees().last(where: volume.isUsed) else { return }
      try TreeMerge.share(from: running, with: tree)
    }
    active[ContainerRequest.name(mount.task)]?.claims.append(TreeUser(root: tree.root, mount: mount))
    return (tree, filled + gathered)
  }

  private func tidy(after ended: TreeMount) async throws -> [String] {
    let volume: SourceVolume = try await survey(for: ended)
    // Without users the volume may be moving or going, and the next start does all that is needed.
    guard !volume.users.isEmpty else { return [] }
    var remarks: [String] = []
    for (tree, wanted) in try await engine.loop.work(in: .bulk, { try volume.estranged() }) {
      var mount: TreeMount = wanted
      mount.replacesWrittenFiles = false
      remarks += try await fill(tree, of: volume, for: mount)
    }
    let trees: [SourceTree] = try await engine.loop.work(in: .bulk) { try volume.trees() }
    guard let heir: SourceTree = trees.last(where: volume.isUsed) else { return remarks }
    return try await remarks + gather(volume, into: heir, for: ended)
  }

  private func survey(for mount: TreeMount) async throws -> SourceVolume {
    let directory: String = mount.place.directory
    let answer = try await engine.response("GET", "/containers/json")
    // Going on without an answer would take the files from running containers.
    guard let containers: [JSONValue] = answer.json?.array else {
      throw VolumeFailure("the engine lists no containers")
    }
    var users: [TreeUser] = active.values.flatMap(\.claims)
    for container in containers {
      let task: TaskSpecification? = active[String(container["Names"]?.array?.first?.string?.dropFirst() ?? "")]?.task
      // A job can set any label, so only its own volumes get the files of its source.
      let places: [KeptPlace] = task?.keptPaths.filter { $0.directory == directory } ?? []
      var roots: [String: String] = [:]
      // A container from before the migration of its volume has no label.
      for place in places where place.source != .image {
        roots[place.destination] = SourceTree.migrated(in: directory).root
      }
      for label in container["Labels"]?.object?.members ?? [] where label.name.hasPrefix(TreeUser.labelPrefix) {
        roots[String(label.name.dropFirst(TreeUser.labelPrefix.count))] = label.value.string
      }
      let targets: [String] = (container["Mounts"]?.array ?? []).compactMap { $0["Destination"]?.string }
      for (destination, root) in roots {
        let own: TreeMount? = task.flatMap { task in
          places.first { $0.destination == destination }.map {
            TreeMount($0, of: task, image: container["ImageID"]?.string ?? "", user: task.user)
          }
        }
        users.append(TreeUser(root: root, mount: own, at: destination, beside: targets))
      }
    }
    let prefix: String = "\(directory)/\(mount.family)tree-"
    return SourceVolume(directory: directory, family: mount.family, users: users.filter { $0.root.hasPrefix(prefix) })
  }

  /// Creates or updates a tree, and returns the remarks.
  private func fill(_ tree: SourceTree, of volume: SourceVolume, for mount: TreeMount) async throws -> [String] {
    let now: WallTime = engine.loop.wall
    func write(_ source: @escaping @Sendable (String) throws -> Void) async throws -> [String] {
      try await engine.loop.work(in: .bulk) {
        let aside: SetAside = SetAside(in: tree.volume, for: mount.place.destination, at: now)
        if try volume.trees().contains(tree) {
          try tree.update(for: mount, image: source, mountPoints: volume.mountPoints(in: tree), aside: aside)
        } else {
          try tree.create(for: mount, image: source)
        }
        return aside.remarks
      }
    }
    switch mount.place.source {
    case .image where !mount.fills:
      return try await write { guard unsafe mkdir($0, 0o755) == 0 else { throw VolumeFailure(cannot: "create \($0)") } }
    case .image:
      return try await read(mount.image, for: mount) { archive in
        try await write { try archive.unpack(at: $0, without: mount.hidden) }
      }
    case .bundles(let references):
      let bundles: [PushedImage] = try await blobs.provide(references)
      return try await write { [store = blobs.directory] in
        var writer = try TreeWriter(at: $0, owner: mount.owner, isWritable: true)
        try writer.add(bundles, from: store)
      }
    case .templates(let place): return try await write { try mount.write(mount.files, at: place, to: $0) }
    }
  }

  private func gather(_ volume: SourceVolume, into heir: SourceTree, for mount: TreeMount) async throws -> [String] {
    let now: WallTime = engine.loop.wall
    return try await engine.loop.work(in: .bulk) {
      let aside: SetAside = SetAside(in: heir.volume, for: mount.place.destination, at: now)
      try volume.gather(into: heir, aside: aside)
      return aside.remarks
    }
  }

  private func copy(from former: KeptMounts.FormerContainer, for mount: TreeMount) async throws {
    let (destination, volume): (String, KeptVolume) = (mount.place.destination, mount.place.volume)
    // The container stays until a successor has started, and a second copy would bring back older data.
    let mark: String = "\(mount.family)taken-over-\(former.id.prefix(12))"
    guard !volume.has(mark) else { return }
    @Sendable func create(_ source: SourceTree.Unpack, content: SourceTree.Unpack) throws {
      let first: SourceTree? = try SourceTree.all(in: volume.directory, family: mount.family).first
      try withoutActuallyEscaping(content) { content in
        try SourceTree(directory: volume.directory, family: mount.family, number: first.map { $0.number - 1 } ?? 1)
          .create(for: mount, image: source, content: content)
      }
      try TreeFolder(trusted: volume.directory).write("", to: mark)
    }
    if let sent: ServiceInstance.TemplateMount = former.predecessor.unkept[mount.place.kept.path] {
      // The former container could replace the place itself, which `cp` does not follow, but not the folder above it.
      let (parts, origin) = (sent.place.pathParts, "\(allocations)/\(former.predecessor.id)/\(mount.task.task)")
      guard parts.count == 2, ["local", "secrets"].contains(parts[0]), parts[1] != "..",
        [.file, .folder].contains(FileTree.status("\(origin)/\(sent.place)").flatMap(TreeItem.Kind.init))
      else { return }
      return try await engine.loop.work(in: .bulk) {
        try create(
          { try mount.write(sent.files, at: sent.place, to: $0) },
          content: { try KeptVolume.run(["cp", "-a", "-T", "--", "\(origin)/\(sent.place)", $0]) })
      }
    }
    let mounts: [JSONValue] = former.description["Mounts"]?.array ?? []
    let own: JSONValue? = mounts.first { $0["Destination"]?.string == destination }
    guard mount.place.source == .image, own?["Type"]?.string != "bind" else { return }
    if own == nil, try await KeptMounts.changes(of: former.id, at: destination, engine).isEmpty { return }
    let inner: [String] = mounts.compactMap { $0["Destination"]?.string?.path(below: destination) }
    let skipped: [String] = inner.filter { !$0.isEmpty } + mount.hidden
    try await reading(as: "former", for: mount) { reader in
      try await reader.open(former) { container in
        let content: ContainerArchive = try await ContainerArchive(of: destination, in: container, engine)
        try await read(former.description["Image"]?.string ?? "", for: mount) { image in
          try await engine.loop.work(in: .bulk) {
            try create(
              { try image.unpack(at: $0, without: skipped) }, content: { try content.unpack(at: $0, without: skipped) })
          }
        }
      }
    }
  }

  private func read<Value>(_ image: String, for mount: TreeMount, _ body: (ContainerArchive) async throws -> Value)
    async throws -> Value
  {
    let hidden: [String] = mount.hidden.map { "\(mount.place.destination)/\($0)" }
    return try await reading(as: "tree", for: mount) { reader in
      try await reader.open(image, hiding: hidden) {
        try await body(ContainerArchive(of: mount.place.destination, in: $0, engine))
      }
    }
  }

  private func reading<Value>(as role: String, for mount: TreeMount, _ body: (ImageReader) async throws -> Value)
    async throws -> Value
  {
    // The work on two volumes of one task may overlap.
    let suffix: String = ".\(role)-\(String(FNV.hash64(mount.place.directory.utf8) >> 32, radix: 16))"
    let id: TaskID = TaskID(allocation: mount.task.allocation, task: mount.task.task + suffix)
    collector.readers.insert(ContainerRequest.name(id))
    defer { collector.readers.remove(ContainerRequest.name(id)) }
    return try await body(ImageReader(id: id, allocations: allocations, engine: engine))
  }
}

extension TreeMount {
  /// Creates at `target` those of a task's files that are at or below `place`.
  fileprivate func write(_ files: [TaskSpecification.File], at place: String, to target: String) throws {
    var writer = try TreeWriter(at: target, owner: owner, isWritable: true)
    try writer.add(files, at: place)
  }
}
