import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Ensures that the engine has the images that tasks need.
final class ImageStore {
  /// An image that the engine has.
  struct LocalImage {
    let id: String
    /// The image's `USER`; empty if it has none.
    let user: String
    let entrypoint: [JSONValue]
    let command: [JSONValue]
    /// The `Test` of the image's `HEALTHCHECK`; empty if it has none.
    var healthCheck: [JSONValue] = []
    /// The paths of the image's `VOLUME` instructions.
    var volumes: [String] = []
    /// Whether the engine has the image only because it was pushed to the cluster.
    var isPushed = false
    /// `ImageOwners.isPrivate`, which holds whatever other tags the image has.
    var isPrivate = false
    var hasSeveralSources = false
    /// The engine that has the image.
    let engine: EngineProfile

    /// Whether `healthCheck` has one of the forms that the engine's API documents.
    var hasValidHealthCheck: Bool {
      guard let kind = healthCheck.first, kind != "NONE" else { return true }
      return (kind == "CMD" || kind == "CMD-SHELL") && healthCheck.count > 1
    }
  }

  /// All work on images, which ends when this is closed.
  let tasks: LoopTasks
  let garbageCollector: DockerGarbageCollector
  let blobs: BlobStore
  let trees: SourceTrees
  /// Knows the tenants.
  weak var privateNetwork: PrivateNetworkShell?
  private var owners: ImageOwners
  private let ownersFile: CollectorFile
  private let lookups: CheckLookups
  /// `TAG ID` for the last pushed images that were loaded. With the containerd store, their IDs are not their digests.
  private var loadedIDs: [String]
  private let loadedFile: CollectorFile
  private let settings: DockerSettings
  let runnerSettings: RunnerSettings
  private let engine: DockerEngine
  private let pulls: ImagePull
  private let locks: ImageLocks
  private var repackCount = 0

  private static let ignoredLoad = "Ignored in config: load (the node has the image; force_pull loads it anyway)"

  init(_ settings: RunnerSettings, on loop: Loop) {
    tasks = LoopTasks(on: loop)
    locks = ImageLocks(tasks)
    self.settings = settings.docker
    runnerSettings = settings
    blobs = BlobStore(path: BlobStore.path(in: settings.records), tasks)
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    garbageCollector = DockerGarbageCollector(settings, locks: locks, tasks)
    trees = SourceTrees(allocations: settings.allocations, engine, tasks, garbageCollector, blobs)
    pulls = ImagePull(engine, tasks)
    ownersFile = CollectorFile(path: settings.records + "/image-owners")
    owners = ImageOwners(lines: ownersFile.read())
    loadedFile = CollectorFile(path: settings.records + "/loaded-images")
    loadedIDs = loadedFile.read()
    lookups = CheckLookups { name, completion in loop.resolve(name, completion: completion) }
  }

  /// `emitEvent` receives messages for task events. Throws a `TaskFailure`, unless it is cancelled. There is no
  /// pull if the name still stands for the ID `reserved`. Without a directory, no archive is loaded. `job` is an
  /// `accessKey`.
  func provide(
    _ config: DockerConfig, for job: JobKey, pushed: ImageReference? = nil, reserved: String? = nil,
    in directory: TaskDirectory?, emitEvent: @escaping (String) -> Void
  ) async throws -> LocalImage {
    if let pushed { return try await locks.fetching(Self.tag(of: pushed)) { try await fetch(pushed, emitEvent) } }
    try await checkRegistry(of: config, for: job)
    let image = try await locks.fetching(config.image) {
      try await fetch(config, for: job.namespace, reserved, in: directory, emitEvent)
    }
    let isForeign = isTenant(job.namespace) && (image.isPrivate || ImageOwners.isID(config.image, of: image.id))
    guard image.isPushed || isForeign else { return image }
    let text = "\(config.image) is a pushed image, which jobs of its namespace use by its name; see 'nomad image list'"
    throw TaskFailure(.driver, text)
  }

  private func isTenant(_ namespace: String) -> Bool { privateNetwork?.isTenant(namespace) == true }

  /// The engine pulls from the host's network. It looks the name up again, but wants a valid certificate everywhere
  /// except on loopback.
  private func checkRegistry(of config: DockerConfig, for job: JobKey) async throws {
    let registry = DockerImage(config.image).repository.prefix { $0 != "/" }
    guard isTenant(job.namespace), registry != "docker.io" else { return }
    let host = registry.hasPrefix("[") ? registry.dropFirst().prefix { $0 != "]" } : registry.prefix { $0 != ":" }
    let found: Result<[IPAddress], ResolveError> = try await callback { lookups.resolve(String(host), completion: $0) }
    // A name that has no address now may still have its image in the engine.
    for address in (try? found.get()) ?? [] {
      guard let privilege = privateNetwork?.lack(of: job, toPullFrom: address) else { continue }
      throw TaskFailure(.driver, CheckProbe.closed("the registry \(registry)", without: privilege))
    }
  }

  private func record(_ image: LocalImage, of config: DockerConfig, for namespace: String) {
    // A copy in a tenant's own registry must not take an image from those who have it under another name.
    let isClaim = !config.password.isEmpty && !(isTenant(namespace) && image.hasSeveralSources)
    guard owners.record(image.id, for: namespace, withLogin: isClaim) else { return }
    ownersFile.write(owners.lines.map { $0.joined(separator: " ") })
  }

  /// The ID of the image that was fetched ahead of the task's first start; nil if there is none.
  func takeReservation(of task: TaskSpecification) -> String? {
    guard task.run == 0 else { return nil }
    let job = JobKey(namespace: task.labels["namespace"] ?? "", id: task.labels["job_id"] ?? "")
    let key = ImageReservations.Key(job: job, group: task.labels["task_group_name"] ?? "", task: task.id.task)
    return garbageCollector.images.reservations.take(for: key, jobIndex: task.jobIndex, at: tasks.loop.now)
  }

  /// The digest that the image's name stands for in its registry. It is empty if only the engine has the image.
  func digest(of config: DockerConfig, for job: JobKey) async throws -> String {
    try await checkRegistry(of: config, for: job)
    let image = DockerImage(config.image)
    if let digest = try await askRegistry(for: image, as: findLogin(for: image, config, settings)) { return digest }
    // Podman has no such endpoint, and a pull also says best what is wrong with a name.
    var config = config
    config.flags.insert("force_pull")
    do { _ = try await provide(config, for: job, in: nil) { _ in } } catch let failure as TaskFailure {
      // An image that has come from the registry may be out of date, which must not pass for the newest.
      guard try await digests(of: image)?.isEmpty == true else { throw failure }
    }
    return try await digests(of: image)?.first ?? ""
  }

  /// The digest that the registry itself gives to this login; nil if it refuses, or the engine cannot ask it.
  private func askRegistry(for image: DockerImage, as login: RegistryCredentials) async throws -> String? {
    let path = "/distribution/\(image.name)/json"
    let answer = try await callback {
      engine.sendRequest("GET", path, headers: login.headers, within: .seconds(30), completion: $0).cancel
    }
    return answer.json?["Descriptor"]?["digest"]?.string
  }

  /// The digests under which the engine has pulled the image from its repository; nil if it lacks the image.
  private func digests(of image: DockerImage) async throws -> [String]? {
    guard let found = try await engine.response("GET", "/images/\(image.name)/json").json else { return nil }
    let names = (found["RepoDigests"]?.array ?? []).compactMap(\.string).map(DockerImage.init)
    // The containerd store lists every image under its own ID, also one that no registry has.
    return names.filter { $0.repository == image.repository && $0.tag != found["Id"]?.string }.map(\.tag)
  }

  private static func tag(of image: ImageReference) -> String {
    let name = String(image.name.lowercased().prefix { $0 != ":" }.filter { $0.isLetter || $0.isNumber }.suffix(64))
    return "\(ImageOwners.privatePrefix)\(name.isEmpty ? "image" : name):\(image.digest)"
  }

  /// The tag proves nothing, because any job's archive can take it. An unreadable image is loaded anew.
  private func find(_ pushed: ImageReference) async -> LocalImage? {
    let tag = Self.tag(of: pushed)
    guard let local = try? await inspect(DockerImage(tag)) else { return nil }
    return local.id.hasSuffix(pushed.digest) || loadedIDs.contains("\(tag) \(local.id)") ? local : nil
  }

  private func fetch(_ pushed: ImageReference, _ emitEvent: (String) -> Void) async throws -> LocalImage {
    if let local = await find(pushed) { return local }
    emitEvent("Downloading pushed image \(pushed.digest.prefix(12))")
    let image = try await blobs.provide(pushed)
    return try await locks.turns.run { [self] in
      // Another task may have loaded it meanwhile.
      if let local = await find(pushed) { local } else { try await load(image) }
    }
  }

  private func load(_ image: PushedImage) async throws -> LocalImage {
    let tag = Self.tag(of: image.reference)
    guard let archive = blobs.directory.archive(of: image, tag: tag) else {
      throw Self.failure(loading: image.name, "a layer has been removed")
    }
    do {
      let loaded = try await upload(archive, of: image.name)[0]
      loadedIDs = loadedIDs.filter { !$0.hasPrefix(tag + " ") }.suffix(1000) + ["\(tag) \(loaded.id)"]
      loadedFile.write(loadedIDs)
      garbageCollector.images.adopt(image: loaded.id, named: tag)
      return loaded
    } catch {
      try await blobs.inTurn { $0.removeDamaged(of: image) }
      throw error
    }
  }

  private func fetch(
    _ config: DockerConfig, for namespace: String, _ reserved: String?, in directory: TaskDirectory?,
    _ emitEvent: @escaping (String) -> Void
  ) async throws -> LocalImage {
    if let directory, !config.hostArchive.isEmpty {
      return try await locks.turns.run { try await self.load(config.hostArchive, directory)[0] }
    }
    let image = DockerImage(config.image)
    let archive = config.texts["load"] ?? ""
    func isUsable(_ local: LocalImage) -> Bool {
      // A local image is used as it is, unless its tag is `latest` or the job sets `force_pull`.
      guard !image.isLatest, !config.flags.contains("force_pull") else { return false }
      if !archive.isEmpty { emitEvent(Self.ignoredLoad) }
      return true
    }
    let local = try await inspect(image)
    if let local, isTenant(namespace), archive.isEmpty, owners.needsPull(of: local.id, for: namespace) {
      var config = config
      config.flags.insert("force_pull")
      return try await pull(image, config, for: namespace, replacing: local, emitEvent)
    }
    if let local, local.id == reserved || isUsable(local) {
      // The operator's login may have pulled it before images had owners.
      if !isTenant(namespace) { record(local, of: config, for: namespace) }
      return local
    }
    guard let directory, !archive.isEmpty else {
      return try await pull(image, config, for: namespace, replacing: local, emitEvent)
    }
    // The engine reports only the name of a loaded image, and any other archive may take that name. So no load begins
    // before the previous one has its image's ID.
    return try await locks.turns.run { [self] in
      let local = try await inspect(image)
      if let local, isUsable(local) { return local }
      let loaded = try await load("local/\(archive)", directory)
      guard let fresh = try? await inspect(image), fresh.id != local?.id || loaded.map(\.id).contains(fresh.id) else {
        let text = "the image archive local/\(archive) does not contain the image \(config.image)"
        throw TaskFailure(.driver, text, isFinal: false)
      }
      if fresh.id != local?.id { garbageCollector.images.adopt(image: fresh.id, named: image.name) }
      return fresh
    }
  }

  /// Nil if the engine does not have the image.
  private func inspect(_ image: DockerImage) async throws -> LocalImage? {
    let result = try await engine.response("GET", "/images/\(image.name)/json")
    if let failure = result.failure, failure.status != 404 {
      throw TaskFailure(.driver, failure.text, isFinal: !failure.isTransient)
    }
    guard let id = result.json?["Id"]?.string else { return nil }
    garbageCollector.images.recordUse(of: id)
    let config = result.json?["Config"]
    let tags = result.json?["RepoTags"]?.array?.compactMap(\.string) ?? []
    let digests = result.json?["RepoDigests"]?.array?.compactMap(\.string) ?? []
    return LocalImage(
      id: id, user: config?["User"]?.string ?? "", entrypoint: config?["Entrypoint"]?.array ?? [],
      command: config?["Cmd"]?.array ?? [], healthCheck: config?["Healthcheck"]?["Test"]?.array ?? [],
      volumes: config?["Volumes"]?.object?.members.map(\.name) ?? [],
      isPushed: !tags.isEmpty && tags.allSatisfy { $0.hasPrefix(ImageOwners.privatePrefix) },
      isPrivate: ImageOwners.isPrivate(id: id, tags: tags, digests: digests),
      hasSeveralSources: ImageOwners.hasSeveralSources(names: tags + digests), engine: result.engine ?? .docker)
  }

  private func pull(
    _ image: DockerImage, _ config: DockerConfig, for namespace: String, replacing local: LocalImage?,
    _ emitEvent: @escaping (String) -> Void
  ) async throws -> LocalImage {
    let settings = settings.applying(to: config.driver)
    let key = try await ImagePull.Key(config, findLogin(for: image, config, settings), settings)
    // Through Docker's API, Podman 4.3.1 and 5.8.2 resolve no short names, and the login is that for Docker Hub.
    if config.expectsShortNames, !image.name.hasPrefix(image.repository) {
      emitEvent(
        "The image \(image.name.quoted) names no registry, so it is pulled as \(image.repository). "
          + "The aliases and search registries of registries.conf do not apply; write the full name")
    }
    emitEvent("Downloading image")
    let error = try await pulls.run(key, silence: settings.pullActivityTimeout, emitEvent: emitEvent)
    let mayBeStale = !config.flags.contains("force_pull") && !config.refusesStaleImage
    guard let fresh = try? await inspect(image), error == nil || mayBeStale else {
      let text = "Failed to pull `\(config.image)`: \(error ?? "image not found after the download")"
      throw TaskFailure(.driver, text, isFinal: false)
    }
    if isTenant(namespace), owners.needsPull(of: fresh.id, for: namespace) {
      // Only the registry can say what a tag means, but the engine answers the pull of a digest from its own store.
      var isGranted = error == nil
      if isGranted, image.name.contains("@") {
        isGranted = try await askRegistry(for: image, as: key.credentials) != nil
      }
      guard isGranted else {
        let text = "the registry has not confirmed this job's access; check its auth block, or on Podman name a tag"
        throw TaskFailure(.driver, "Failed to pull `\(config.image)`: \(text)", isFinal: false)
      }
    }
    // An unreachable registry must not prevent a restart with the local image.
    if let error { emitEvent("Image could not be updated; using the local one: \(error)") }
    if error == nil { record(fresh, of: config, for: namespace) }
    if fresh.id != local?.id { garbageCollector.images.adopt(image: fresh.id, named: image.name) }
    return fresh
  }

  private func findLogin(for image: DockerImage, _ config: DockerConfig, _ settings: DockerSettings) async throws
    -> RegistryCredentials
  {
    let own = RegistryCredentials(user: config.user, password: config.password)
    guard own == RegistryCredentials() else { return own }
    do {
      return try await tasks.loop.work(in: .credentials) { try RegistryCredentials.find(for: image, settings) }
    } catch let failure as TaskFailure {
      if config.flags.contains("auth_soft_fail") { return own }
      throw TaskFailure(.driver, "Failed to find docker auth for repo \"\(image.repository)\": \(failure.text)")
    }
  }

  /// Loads the archive and returns its images, at least one. Images that are new to the engine are garbage collected
  /// later.
  private func load(_ path: String, _ directory: TaskDirectory) async throws -> [LocalImage] {
    try await upload([UploadPart(file: repack(path, directory))], of: path)
  }

  private func upload(_ archive: [UploadPart], of path: String) async throws -> [LocalImage] {
    let known = try await engine.response("GET", "/images/json").json?.array?.compactMap { $0["Id"]?.string }
    let result = try await callback { engine.upload(archive, to: "/images/load?quiet=1", completion: $0).cancel }
    let body: [UInt8] = (try? result.get())?.body ?? []
    let lines = body.split(separator: 0x0A).compactMap { EndpointRequest.json(Array($0)) }
    // Docker 20.10.24 answers 200 before it reads the archive, and puts an error into the body.
    // The containerd store names an image as loaded although it could not unpack it, as on a full disk.
    let errors =
      lines.compactMap(\.streamError)
      + lines.compactMap { $0["stream"]?.string }.filter { $0.hasPrefix("Error unpacking") }
    if let error = result.failure?.text ?? errors.first { throw Self.failure(loading: path, error) }
    var found: [LocalImage] = []
    var reason: String?
    for image in Self.loadedImages(in: lines) {
      do {
        guard let fresh = try await inspect(image) else { continue }
        if known?.contains(fresh.id) == false { garbageCollector.images.adopt(image: fresh.id, named: image.name) }
        found.append(fresh)
      } catch let failure as TaskFailure { reason = reason ?? failure.text }
    }
    guard !found.isEmpty else { throw Self.failure(loading: path, reason ?? "the engine found no image in it") }
    return found
  }

  /// The last word of a "Loaded image" line is a name, an ID, or on Podman several names with commas between them.
  private static func loadedImages(in lines: [JSONValue]) -> [DockerImage] {
    let texts = lines.compactMap { $0["stream"]?.string }.filter { $0.hasPrefix("Loaded image") }
    let words = texts.compactMap { $0.split(whereSeparator: \.isWhitespace).last }
    return words.flatMap { String($0).fields(separatedBy: ",") }.map { DockerImage($0) }.filter(\.isValid)
  }

  /// Has a child process write an `ImageArchive` into an unnamed file. `path` is relative to the task's directory, or a
  /// file of the host.
  private func repack(_ path: String, _ directory: TaskDirectory) async throws -> OpenedFile {
    var request = FetchRequest(directory.id, Artifact(source: path, destination: ""), runnerSettings)
    request.isImageArchive = true
    let limit = runnerSettings.fetching.httpTimeout
    repackCount += 1
    // The suffix `.hook` makes the next agent's `HookRunner` kill the process if it is left over.
    let record = "\(runnerSettings.records)/\(directory.id.allocation).image.\(repackCount).hook"
    guard let copy = OpenedFile(temporaryAt: "\(directory.allocation).image.tar") else {
      throw Self.failure(loading: path, TaskDirectory.failure("create a temporary file").text)
    }
    let (result, errors) = try await callback { (finish: @escaping ((Result<Int, TaskFailure>, String)) -> Void) in
      do throws(TaskFailure) {
        return try ProgramRun(
          request.command(runnerSettings), output: fcntl(copy.descriptor, F_DUPFD_CLOEXEC, 0), within: limit,
          record: record, runnerSettings.supervisor, on: tasks.loop
        ) { finish(($0, $1)) }.cancel
      } catch { throw Self.failure(loading: path, error.text) }
    }
    switch result {
    case .success(0): return copy
    case .success(Int(ImageArchive.unreadableExitCode)): throw TaskFailure(.driver, errors)
    case .success(-1): throw Self.failure(loading: path, "not finished within \(GoDuration.text(limit))")
    case .success(let code): throw Self.failure(loading: path, errors.isEmpty ? "exit status \(code)" : errors)
    case .failure(let error): throw Self.failure(loading: path, error.text)
    }
  }

  private static func failure(loading path: String, _ reason: String) -> TaskFailure {
    TaskFailure(.driver, "cannot load the image archive \(path): \(reason)", isFinal: false)
  }
}
