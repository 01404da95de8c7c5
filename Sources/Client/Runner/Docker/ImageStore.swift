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
    /// The engine that has the image.
    let engine: EngineProfile

    /// Whether `healthCheck` has one of the forms that the engine's API documents.
    var hasValidHealthCheck: Bool {
      guard let kind = healthCheck.first, kind != "NONE" else { return true }
      return (kind == "CMD" || kind == "CMD-SHELL") && healthCheck.count > 1
    }
  }

  typealias Completion = (Result<LocalImage, TaskFailure>) -> Void

  let garbageCollector: DockerGarbageCollector
  let blobs: BlobStore
  /// The IDs of the pushed images that were loaded, by tag. With the containerd store they are not the digests.
  private var loadedIDs: [String: String] = [:]
  private let loop: Loop
  private let settings: DockerSettings
  private let runnerSettings: RunnerSettings
  private let engine: DockerEngine
  private var pulls: [ImagePull.Key: ImagePull] = [:]
  private let locks = ImageLocks()
  /// The process that copies an archive. There is one at most, because loads take turns.
  private var repacking: ProgramRun?
  private var repackCount = 0
  private var isClosed = false

  /// No registry has this name, so the tag of a pushed image replaces no other.
  private static let pushedPrefix = "nomadd.invalid/"
  private static let ignoredLoad = "Ignored in config: load (the node has the image; force_pull loads it anyway)"

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    self.settings = settings.docker
    runnerSettings = settings
    blobs = BlobStore(path: settings.records + "/pushed-images", on: loop)
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    garbageCollector = DockerGarbageCollector(settings, locks: locks, on: loop)
  }

  /// `emitEvent` receives messages for task events.
  func provide(
    _ config: DockerConfig, pushed: ImageReference? = nil, in directory: TaskDirectory,
    emitEvent: @escaping (String) -> Void, completion: @escaping Completion
  ) {
    locks.fetch(pushed.map(Self.tag) ?? config.image) { [self] release in
      let finish: Completion = { result in
        release()
        guard pushed == nil, case .success(let image) = result, image.isPushed else { return completion(result) }
        let text =
          "\(config.image) is a pushed image, which jobs of its namespace use by its name; see 'nomad image list'"
        completion(.failure(TaskFailure(.driver, text)))
      }
      guard let pushed else { return fetchInTurn(config, in: directory, emitEvent: emitEvent, completion: finish) }
      find(pushed, completion: finish) { [self] in
        emitEvent("Downloading pushed image \(pushed.digest.prefix(12))")
        fetch(pushed, completion: finish)
      }
    }
  }

  private static func tag(of image: ImageReference) -> String {
    let name = String(image.name.lowercased().prefix { $0 != ":" }.filter { $0.isLetter || $0.isNumber }.suffix(64))
    return "\(pushedPrefix)\(name.isEmpty ? "image" : name):\(image.digest)"
  }

  /// The tag proves nothing, because any job's archive can take it.
  private func find(_ pushed: ImageReference, completion: @escaping Completion, orElse next: @escaping () -> Void) {
    let tag = Self.tag(of: pushed)
    inspect(DockerImage(tag)) { [self] local, _ in
      guard let local, local.id.hasSuffix(pushed.digest) || local.id == loadedIDs[tag] else { return next() }
      completion(.success(local))
    }
  }

  private func fetch(_ pushed: ImageReference, completion: @escaping Completion) {
    blobs.fetch(pushed) { [self] progress in
      guard let image = progress.image, progress.missing.isEmpty, progress.failure.isEmpty else {
        let cause = progress.failure.isEmpty ? "" : " (\(progress.failure))"
        let lost = "no running node has all its layers; run '\(pushed.pushCommand)', and the job again\(cause)"
        let text = "Failed to pull `\(pushed.name)`: \(progress.missing.isEmpty ? progress.failure : lost)"
        return completion(.failure(TaskFailure(.driver, text, isFinal: false)))
      }
      locks.serialize { [self] endTurn in
        let finish: Completion = { result in
          endTurn()
          completion(result)
        }
        // Another task may have loaded it meanwhile.
        find(pushed, completion: finish) { [self] in load(image, completion: finish) }
      }
    }
  }

  private func load(_ image: PushedImage, completion: @escaping Completion) {
    let tag = Self.tag(of: image.reference)
    guard let archive = blobs.directory.archive(of: image, tag: tag) else {
      return completion(.failure(Self.failure(loading: image.name, "a layer has been removed")))
    }
    upload(archive, of: image.name) { [self] result in
      if case .success(let loaded) = result {
        loadedIDs[tag] = loaded[0].id
        garbageCollector.adopt(image: loaded[0].id, named: tag)
        return completion(.success(loaded[0]))
      }
      blobs.inTurn { directory in
        directory.removeDamaged(of: image)
        return ImageProgress()
      } then: { _ in
        completion(result.map { $0[0] })
      }
    }
  }

  private func fetchInTurn(
    _ config: DockerConfig, in directory: TaskDirectory, emitEvent: @escaping (String) -> Void,
    completion: @escaping Completion
  ) {
    guard !config.hostArchive.isEmpty || config.texts["load"]?.isEmpty == false else {
      return fetch(config, in: directory, emitEvent: emitEvent, completion: completion)
    }
    // The engine reports only the name of a loaded image, and any other archive may take that name. So no load begins
    // before the previous one has its image's ID.
    let enqueue = { [self] in
      locks.serialize { [self] endTurn in
        fetch(config, in: directory, emitEvent: emitEvent) { result in
          endTurn()
          completion(result)
        }
      }
    }
    let image = DockerImage(config.image)
    guard config.hostArchive.isEmpty, !image.isLatest, !config.flags.contains("force_pull") else { return enqueue() }
    // A task whose image is already present does not queue behind other tasks' archives.
    inspect(image) { local, _ in
      guard let local else { return enqueue() }
      emitEvent(Self.ignoredLoad)
      completion(.success(local))
    }
  }

  private func fetch(
    _ config: DockerConfig, in directory: TaskDirectory, emitEvent: @escaping (String) -> Void,
    completion: @escaping Completion
  ) {
    guard config.hostArchive.isEmpty else {
      return load(config.hostArchive, directory) { result in completion(result.map { $0[0] }) }
    }
    let image = DockerImage(config.image)
    let archive = config.texts["load"] ?? ""
    inspect(image) { [self] local, failure in
      if let failure, failure.status != 404 {
        return completion(.failure(TaskFailure(.driver, failure.text, isFinal: !failure.isTransient)))
      }
      // A local image is used as it is, unless its tag is `latest` or the job sets `force_pull`.
      if let local, !image.isLatest, !config.flags.contains("force_pull") {
        if !archive.isEmpty { emitEvent(Self.ignoredLoad) }
        return completion(.success(local))
      }
      let finish = { [self] (error: String?) in
        inspect(image) { [self] fresh, _ in
          guard let fresh, error == nil || !config.flags.contains("force_pull") else {
            let text = "Failed to pull `\(config.image)`: \(error ?? "image not found after the download")"
            return completion(.failure(TaskFailure(.driver, text, isFinal: false)))
          }
          // An unreachable registry must not prevent using a local image, unless the job has asked for a fresh one.
          if let error { emitEvent("Image could not be updated; using the local one: \(error)") }
          if fresh.id != local?.id { garbageCollector.adopt(image: fresh.id, named: image.name) }
          completion(.success(fresh))
        }
      }
      let fail = { (text: String) in completion(.failure(TaskFailure(.driver, text))) }
      if archive.isEmpty { return pull(image, config, emitEvent, fail, finish) }
      load("local/\(archive)", directory) { [self] result in
        switch result {
        case .failure(let failure): completion(.failure(failure))
        case .success(let loaded):
          inspect(image) { fresh, _ in
            if let fresh, fresh.id != local?.id || loaded.contains(where: { $0.id == fresh.id }) { return finish(nil) }
            let text = "the image archive local/\(archive) does not contain the image \(config.image)"
            completion(.failure(TaskFailure(.driver, text, isFinal: false)))
          }
        }
      }
    }
  }

  func close() {
    isClosed = true
    garbageCollector.close()
    blobs.close()
    for pull in pulls.values { pull.cancel() }
    pulls = [:]
    repacking.take()?.cancel()
    locks.close()
  }

  private func inspect(_ image: DockerImage, then next: @escaping (LocalImage?, HTTPRequestFailure?) -> Void) {
    engine.sendRequest("GET", "/images/\(image.name)/json") { [self] result in
      guard !isClosed else { return }
      let id = result.json?["Id"]?.string
      if let id { garbageCollector.recordUse(of: id) }
      let config = result.json?["Config"]
      let tags = result.json?["RepoTags"]?.array ?? []
      let found = id.map {
        LocalImage(
          id: $0, user: config?["User"]?.string ?? "", entrypoint: config?["Entrypoint"]?.array ?? [],
          command: config?["Cmd"]?.array ?? [], healthCheck: config?["Healthcheck"]?["Test"]?.array ?? [],
          volumes: config?["Volumes"]?.object?.members.map(\.name) ?? [],
          isPushed: !tags.isEmpty && tags.allSatisfy { $0.string?.hasPrefix(Self.pushedPrefix) == true },
          engine: result.engine ?? .docker)
      }
      next(found, result.failure)
    }
  }

  private func pull(
    _ image: DockerImage, _ config: DockerConfig, _ emitEvent: @escaping (String) -> Void,
    _ fail: @escaping (String) -> Void, _ finish: @escaping (String?) -> Void
  ) {
    let jobCredentials = RegistryCredentials(user: config.user, password: config.password)
    let settings = settings.applying(to: config.driver)
    loop.submitWork(in: jobCredentials == RegistryCredentials() ? .credentials : .disk) {
      () -> Result<RegistryCredentials, TaskFailure> in
      guard jobCredentials == RegistryCredentials() else { return .success(jobCredentials) }
      return Result { () throws(TaskFailure) in try RegistryCredentials.find(for: image, settings) }
    } completion: { [self] result in
      guard !isClosed else { return }
      if case .failure(let failure) = result, !config.flags.contains("auth_soft_fail") {
        return fail("Failed to find docker auth for repo \"\(image.repository)\": \(failure.text)")
      }
      // Through Docker's API, Podman 4.3.1 and 5.8.2 resolve no short names, and the login is that for Docker Hub.
      if config.expectsShortNames, !image.name.hasPrefix(image.repository) {
        emitEvent(
          "The image \(image.name.quoted) names no registry, so it is pulled as \(image.repository). "
            + "The aliases and search registries of registries.conf do not apply; write the full name")
      }
      emitEvent("Downloading image")
      let key = ImagePull.Key(config, (try? result.get()) ?? jobCredentials, settings)
      let pull = pulls[key] ?? ImagePull(on: loop)
      pull.waiters.append((emitEvent, finish))
      guard pulls.updateValue(pull, forKey: key) == nil else { return }
      pull.begin(key, engine, silence: settings.pullActivityTimeout) { [self] error in
        for waiter in pulls.removeValue(forKey: key)?.waiters ?? [] { waiter.finish(error) }
      }
    }
  }

  /// Loads the archive and returns its images, at least one. Images that are new to the engine are garbage collected
  /// later.
  private func load(
    _ path: String, _ directory: TaskDirectory, completion: @escaping (Result<[LocalImage], TaskFailure>) -> Void
  ) {
    repack(path, directory) { [self] result in
      switch result {
      case .success(let copy): upload([UploadPart(file: copy)], of: path, completion: completion)
      case .failure(let failure): completion(.failure(failure))
      }
    }
  }

  private func upload(
    _ archive: [UploadPart], of path: String, completion: @escaping (Result<[LocalImage], TaskFailure>) -> Void
  ) {
    let fail = { (reason: String) in completion(.failure(Self.failure(loading: path, reason))) }
    engine.sendRequest("GET", "/images/json") { [self] list in
      guard !isClosed else { return }
      let known = list.json?.array?.compactMap { $0["Id"]?.string }
      engine.upload(archive, to: "/images/load?quiet=1") { [self] result in
        let body: [UInt8] = (try? result.get())?.body ?? []
        let lines = body.split(separator: 0x0A).compactMap { EndpointRequest.json(Array($0)) }
        // Docker 20.10.24 answers 200 before it reads the archive, and puts an error into the body.
        let errors = lines.compactMap { $0["error"]?.string }
        if let error = result.failure?.text ?? errors.first { return fail(error) }
        adopt(Self.loadedImages(in: lines)[...], besides: known) { found, failure in
          guard !found.isEmpty else { return fail(failure?.text ?? "the engine found no image in it") }
          completion(.success(found))
        }
      }
    }
  }

  /// The last word of a "Loaded image" line is a name, an ID, or on Podman several names with commas between them.
  private static func loadedImages(in lines: [JSONValue]) -> [DockerImage] {
    let texts = lines.compactMap { $0["stream"]?.string }.filter { $0.hasPrefix("Loaded image") }
    let words = texts.compactMap { $0.split(whereSeparator: \.isWhitespace).last }
    return words.flatMap { String($0).fields(separatedBy: ",") }.map { DockerImage($0) }.filter(\.isValid)
  }

  /// Inspects the loaded images in turn, and hands those whose IDs are not in `known` to the garbage collector.
  /// `next` also gets the first failure of a lookup.
  private func adopt(
    _ images: ArraySlice<DockerImage>, besides known: [String]?, found: [LocalImage] = [],
    failure: HTTPRequestFailure? = nil, then next: @escaping ([LocalImage], HTTPRequestFailure?) -> Void
  ) {
    guard let image = images.first else { return next(found, failure) }
    inspect(image) { [self] fresh, newFailure in
      if let fresh, known?.contains(fresh.id) == false { garbageCollector.adopt(image: fresh.id, named: image.name) }
      let found = fresh.map { found + [$0] } ?? found
      adopt(images.dropFirst(), besides: known, found: found, failure: failure ?? newFailure, then: next)
    }
  }

  /// Has a child process write an `ImageArchive` into an unnamed file. `path` is relative to the task's directory, or a
  /// file of the host.
  private func repack(
    _ path: String, _ directory: TaskDirectory, completion: @escaping (Result<OpenedFile, TaskFailure>) -> Void
  ) {
    let fail = { (reason: String) in completion(.failure(Self.failure(loading: path, reason))) }
    var request = FetchRequest(directory.id, Artifact(source: path, destination: ""), runnerSettings)
    request.isImageArchive = true
    let limit = runnerSettings.fetching.httpTimeout
    repackCount += 1
    // The suffix `.hook` makes the next agent's `HookRunner` kill the process if it is left over.
    let record = "\(runnerSettings.records)/\(directory.id.allocation).image.\(repackCount).hook"
    do throws(TaskFailure) {
      guard let copy = OpenedFile(temporaryAt: "\(directory.allocation).image.tar") else {
        throw TaskDirectory.failure("create a temporary file")
      }
      repacking = try ProgramRun(
        request.command(runnerSettings), output: fcntl(copy.descriptor, F_DUPFD_CLOEXEC, 0), within: limit,
        record: record, runnerSettings.supervisor, on: loop
      ) { [self] result, errors in
        repacking = nil
        switch result {
        case .success(0): completion(.success(copy))
        case .success(Int(ImageArchive.unreadableExitCode)): completion(.failure(TaskFailure(.driver, errors)))
        case .success(-1): fail("not finished within \(GoDuration.text(limit))")
        case .success(let code): fail(errors.isEmpty ? "exit status \(code)" : errors)
        case .failure(let error): fail(error.text)
        }
      }
    } catch {
      fail(error.text)
    }
  }

  private static func failure(loading path: String, _ reason: String) -> TaskFailure {
    TaskFailure(.driver, "cannot load the image archive \(path): \(reason)", isFinal: false)
  }
}
