import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Provides the trees of sources for a client's containers, and tidies them after a container's end. The work on one
/// volume takes turns. The engine is asked what is in use, so a restart of the agent loses nothing.
final class SourceTrees {
  private let allocations: String
  private let engine: DockerEngine
  private let tasks: LoopTasks
  private let collector: DockerGarbageCollector
  /// By the name of its container, each task with a tree. `claims` hold the trees until the engine lists it.
  private var active: [String: (task: TaskSpecification, claims: [TreeUser])] = [:]
  /// By the volume's directory, while anybody waits.
  private var turns: [String: (queue: SerialTasks, count: Int)] = [:]

  init(allocations: String, _ engine: DockerEngine, _ tasks: LoopTasks, _ collector: DockerGarbageCollector) {
    self.allocations = allocations
    self.engine = engine
    self.tasks = tasks
    self.collector = collector
  }

  /// Call it when a task starts or is recovered.
  func begin(_ task: TaskSpecification) {
    if !task.treePlaces.isEmpty { active[ContainerRequest.name(task.id)] = (task, []) }
  }

  /// Copies what the former container has at the places of the task's trees, and changes nothing of that container.
  func takeOver(from former: KeptMounts.FormerContainer, for task: TaskSpecification, image: String) async throws {
    for place in task.treePlaces {
      let mount: TreeMount = TreeMount(place, of: task, image: image)
      if mount.fills { try await inTurn(of: place) { [self] in try await takeOver(from: former, for: mount) } }
    }
  }

  /// Adds the mounts of the task's trees to `outcome`.
  func provide(for task: TaskSpecification, image: String, to outcome: inout KeptMounts.Outcome) async throws {
    for place in task.treePlaces {
      let mount: TreeMount = TreeMount(place, of: task, image: image)
      let (tree, remarks): (SourceTree, [String]) = try await inTurn(of: place) { [self] in
        try await provide(mount)
      }
      outcome.mounts.append(
        TaskMount(source: tree.root, destination: place.destination, isReadOnly: place.kept.isReadOnly, mode: ""))
      outcome.remarks += remarks
    }
  }

  /// Call it when a task has ended. If `tidies`, its data goes to the containers that still run, and these get back
  /// the files of their own image. What fails is repeated at the next start or end.
  func end(_ task: TaskSpecification, tidies: Bool, warn: @escaping (String) -> Void) {
    guard active.removeValue(forKey: ContainerRequest.name(task.id)) != nil, tidies else { return }
    for place in task.treePlaces {
      tasks.start { [self] in
        try await inTurn(of: place) { [self] in try await tidy(place.directory) }
      } completion: { (result: Result<[String], any Error>) in
        switch result {
        case .success(let remarks): remarks.forEach(warn)
        case .failure(let error): warn((error as? TaskFailure)?.text ?? "\(error)")
        }
      }
    }
  }

  /// The paths of the data in all trees of a volume, from their roots.
  func data(at place: KeptPlace) async throws -> [String] {
    try await inTurn(of: place) { [engine] in
      try await engine.loop.work(in: .bulk) { try SourceTree.all(in: place.directory).flatMap { try $0.data() } }
    }
  }

  // MARK: In a turn

  private func inTurn<Value>(of place: KeptPlace, _ body: @escaping () async throws -> Value) async throws -> Value {
    let queue: SerialTasks = turns[place.directory]?.queue ?? SerialTasks(tasks)
    turns[place.directory, default: (queue, 0)].count += 1
    // A turn goes on if its caller is cancelled, so the queue is given up by a turn of its own.
    defer { tasks.start { [self] in try await queue.run { [self] in leave(place.directory) } } }
    do { return try await queue.run(body) } catch let failure as VolumeFailure {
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
    let volume: SourceVolume = try await survey(mount.place.directory)
    let (tree, isReady): (SourceTree, Bool) = try await engine.loop.work(in: .bulk) {
      let tree: SourceTree = try volume.choose(for: mount)
      guard try SourceTree.all(in: volume.directory).contains(tree) else { return (tree, false) }
      return (tree, try !mount.fills || tree.editions().contains(mount.edition))
    }
    let filled: [String] = isReady ? [] : try await fill(tree, of: volume, for: mount)
    let gathered: [String] = try await gather(volume, into: tree)
    active[ContainerRequest.name(mount.task)]?.claims.append(TreeUser(root: tree.root, mount: mount))
    return (tree, filled + gathered)
  }

  private func tidy(_ directory: String) async throws -> [String] {
    let volume: SourceVolume = try await survey(directory)
    // Without users the volume may be moving or going, and the next start does all that is needed.
    guard !volume.users.isEmpty else { return [] }
    var remarks: [String] = []
    for (tree, mount) in try await engine.loop.work(in: .bulk, { try volume.estranged() }) {
      remarks += try await fill(tree, of: volume, for: mount)
    }
    let trees: [SourceTree] = try await engine.loop.work(in: .bulk) { try SourceTree.all(in: directory) }
    guard let heir: SourceTree = trees.last(where: volume.isUsed) else { return remarks }
    return try await remarks + gather(volume, into: heir)
  }

  private func survey(_ directory: String) async throws -> SourceVolume {
    let answer = try await engine.response("GET", "/containers/json")
    // Going on without an answer would take the files from running containers.
    guard let containers: [JSONValue] = answer.json?.array else {
      throw VolumeFailure("the engine lists no containers")
    }
    var users: [TreeUser] = active.values.flatMap(\.claims)
    for container in containers {
      let task: TaskSpecification? = active[String(container["Names"]?.array?.first?.string?.dropFirst() ?? "")]?.task
      let targets: [String] = (container["Mounts"]?.array ?? []).compactMap { $0["Destination"]?.string }
      for label in container["Labels"]?.object?.members ?? [] where label.name.hasPrefix(TreeUser.labelPrefix) {
        let destination: String = String(label.name.dropFirst(TreeUser.labelPrefix.count))
        // A job can set any label, so only its own volumes get the files of its image.
        let place: KeptPlace? = task?.treePlaces.first { $0.destination == destination && $0.directory == directory }
        let image: String = container["ImageID"]?.string ?? ""
        let mount: TreeMount? = task.flatMap { task in place.map { TreeMount($0, of: task, image: image) } }
        users.append(TreeUser(root: label.value.string ?? "", mount: mount, at: destination, beside: targets))
      }
    }
    return SourceVolume(directory: directory, users: users.filter { $0.root.hasPrefix(directory + "/") })
  }

  /// Creates or updates a tree, and returns the remarks.
  private func fill(_ tree: SourceTree, of volume: SourceVolume, for mount: TreeMount) async throws -> [String] {
    let now: WallTime = engine.loop.wall
    return try await read(mount.image, for: mount) { archive in
      try await engine.loop.work(in: .bulk) {
        let aside: SetAside = SetAside(in: KeptVolume(directory: volume.directory), at: now)
        let image: SourceTree.Unpack = { place in
          if mount.fills { return try archive.unpack(at: place, without: mount.scratch) }
          guard unsafe mkdir(place, 0o755) == 0 else { throw VolumeFailure(cannot: "create \(place)") }
        }
        if try SourceTree.all(in: volume.directory).contains(tree) {
          try tree.update(for: mount, image: image, mountPoints: volume.mountPoints(in: tree), aside: aside)
        } else {
          try tree.create(for: mount, image: image)
        }
        return aside.remark.map { [$0] } ?? []
      }
    }
  }

  private func gather(_ volume: SourceVolume, into heir: SourceTree) async throws -> [String] {
    let now: WallTime = engine.loop.wall
    return try await engine.loop.work(in: .bulk) {
      let aside: SetAside = SetAside(in: KeptVolume(directory: volume.directory), at: now)
      try volume.gather(into: heir, aside: aside)
      return aside.remark.map { [$0] } ?? []
    }
  }

  /// Makes a tree of what a container without the mount has at its place.
  private func takeOver(from former: KeptMounts.FormerContainer, for mount: TreeMount) async throws {
    let destination: String = mount.place.destination
    let volume: KeptVolume = KeptVolume(directory: mount.place.directory)
    // The container stays until a successor has started, and a second copy would bring back older data.
    let mark: String = "taken-over-\(former.id.prefix(12))"
    let mounts: [JSONValue] = former.description["Mounts"]?.array ?? []
    let own: JSONValue? = mounts.first { $0["Destination"]?.string == destination }
    guard own?["Type"]?.string != "bind", !volume.has(mark) else { return }
    if own == nil, try await KeptMounts.changes(of: former.id, at: destination, engine).isEmpty { return }
    let inner: [String] = mounts.compactMap { $0["Destination"]?.string?.path(below: destination) }
    let skipped: [String] = inner.filter { !$0.isEmpty } + mount.scratch
    let content: ContainerArchive = try await ContainerArchive(of: destination, in: former.id, engine)
    try await read(former.description["Image"]?.string ?? "", for: mount) { image in
      try await engine.loop.work(in: .bulk) {
        let number: Int = try SourceTree.all(in: volume.directory).first.map { $0.number - 1 } ?? 1
        try SourceTree(directory: volume.directory, number: number).create(
          for: mount, image: { try image.unpack(at: $0, without: skipped) },
          content: { try content.unpack(at: $0, without: skipped) })
        try TreeFolder(trusted: volume.directory).write("", to: mark)
      }
    }
  }

  private func read<Value>(_ image: String, for mount: TreeMount, _ body: (ContainerArchive) async throws -> Value)
    async throws -> Value
  {
    // The work on two volumes of one task may overlap.
    let suffix: String = ".tree-\(String(FNV.hash64(mount.place.directory.utf8) >> 32, radix: 16))"
    let id: TaskID = TaskID(allocation: mount.task.allocation, task: mount.task.task + suffix)
    collector.readers.insert(ContainerRequest.name(id))
    defer { collector.readers.remove(ContainerRequest.name(id)) }
    let hidden: [String] = mount.scratch.map { "\(mount.place.destination)/\($0)" }
    return try await ImageReader(id: id, allocations: allocations, engine: engine).open(image, hiding: hidden) {
      try await body(ContainerArchive(of: mount.place.destination, in: $0, engine))
    }
  }
}
