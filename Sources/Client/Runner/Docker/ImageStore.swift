import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Ensures that the engine has the images that tasks need.
final class ImageStore {
  /// An image that the engine has.
  struct Found {
    let id: String
    /// Its `USER`; empty if it has none.
    let user: String
  }

  typealias Completion = (Result<Found, TaskFailure>) -> Void

  let sweeper: EngineSweeper
  /// The major version of the engine that last told an image's ID, if that was Podman.
  private(set) var podmanVersion: Int?
  private let loop: Loop
  private let settings: DockerSettings
  private let allocations: String
  private let engine: DockerEngine
  private var pulls: [ImagePull.Key: ImagePull] = [:]
  private var isClosed = false

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    self.settings = settings.docker
    allocations = settings.allocations
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    sweeper = EngineSweeper(settings, on: loop)
  }

  /// `note` receives messages for task events.
  func provide(
    _ config: DockerConfig, in directory: TaskDirectory, note: @escaping (String) -> Void,
    completion: @escaping Completion
  ) {
    guard config.hostArchive.isEmpty else { return provide(archive: config.hostArchive, directory, completion) }
    let image = DockerImage(config.image)
    let archive = config.texts["load"] ?? ""
    identify(image) { [self] local, failure in
      if let failure, failure.status != 404 {
        return completion(.failure(TaskFailure(.driver, failure.text, isFinal: !failure.isTransient)))
      }
      // A mutable tag is looked up at every start.
      if let local, !image.isLatest, !config.flags.contains("force_pull") {
        if !archive.isEmpty { note("Ignored in config: load (the node has the image; force_pull loads it anyway)") }
        return completion(.success(local))
      }
      let finish = { [self] (error: String?) in
        identify(image) { [self] fresh, _ in
          guard let fresh, error == nil || !config.flags.contains("force_pull") else {
            let text = "Failed to pull `\(config.image)`: \(error ?? "image not found after the download")"
            return completion(.failure(TaskFailure(.driver, text, isFinal: false)))
          }
          // An unreachable registry must not prevent using a local image, unless the job has asked for a fresh one.
          if let error { note("Image could not be updated; using the local one: \(error)") }
          if fresh.id != local?.id { sweeper.adopt(image: fresh.id, named: image.name) }
          completion(.success(fresh))
        }
      }
      let fail = { (text: String) in completion(.failure(TaskFailure(.driver, text))) }
      if archive.isEmpty { return pull(image, config, note, fail, finish) }
      load("local/\(archive)", directory, fail) { finish($0.failure?.text) }
    }
  }

  func close() {
    isClosed = true
    sweeper.close()
    for pull in pulls.values { pull.cancel() }
    pulls = [:]
  }

  private func identify(_ image: DockerImage, then next: @escaping (Found?, EngineFailure?) -> Void) {
    engine.ask("GET", "/images/\(image.name)/json") { [self] result in
      guard !isClosed else { return }
      let id = result.json?["Id"]?.string
      if let id {
        sweeper.noteUse(of: id)
        podmanVersion = result.podmanVersion
      }
      next(id.map { Found(id: $0, user: result.json?["Config"]?["User"]?.string ?? "") }, result.failure)
    }
  }

  private func pull(
    _ image: DockerImage, _ config: DockerConfig, _ note: @escaping (String) -> Void,
    _ fail: @escaping (String) -> Void, _ finish: @escaping (String?) -> Void
  ) {
    let own = RegistryCredentials(user: config.user, password: config.password)
    loop.submitWork { [settings] () -> Result<RegistryCredentials, TaskFailure> in
      guard own == RegistryCredentials() else { return .success(own) }
      return Result { () throws(TaskFailure) in try RegistryCredentials.find(for: image, settings) }
    } completion: { [self] result in
      guard !isClosed else { return }
      if case .failure(let failure) = result, !config.flags.contains("auth_soft_fail") {
        return fail("Failed to find docker auth for repo \"\(image.repository)\": \(failure.text)")
      }
      note("Downloading image")
      let key = ImagePull.Key(image: image, credentials: (try? result.get()) ?? own)
      let pull = pulls[key] ?? ImagePull(on: loop)
      pull.waiters.append((note, finish))
      guard pulls.updateValue(pull, forKey: key) == nil else { return }
      let limit = config.pullTimeout ?? settings.pullTimeout
      pull.begin(key, engine, within: limit, silence: settings.pullActivityTimeout) { [self] error in
        for waiter in pulls.removeValue(forKey: key)?.waiters ?? [] { waiter.finish(error) }
      }
    }
  }

  /// The image is whichever the engine finds in the archive. Only what the engine lacked before is removed later.
  private func provide(archive path: String, _ directory: TaskDirectory, _ completion: @escaping Completion) {
    engine.ask("GET", "/images/json") { [self] result in
      guard !isClosed else { return }
      provide(archive: path, besides: result.json?.array?.compactMap { $0["Id"]?.string }, directory, completion)
    }
  }

  private func provide(
    archive path: String, besides known: [String]?, _ directory: TaskDirectory, _ completion: @escaping Completion
  ) {
    let fail = { (text: String) in completion(.failure(TaskFailure(.driver, text))) }
    load(path, directory, fail) { [self] result in
      if let failure = result.failure { return fail("cannot load the image archive \(path): \(failure.text)") }
      let lines = ((try? result.get())?.body ?? []).split(separator: 0x0A).compactMap { EngineRequest.json(Array($0)) }
      let line = lines.compactMap { $0["stream"]?.string }.first { $0.hasPrefix("Loaded image") } ?? ""
      let image = DockerImage(String(line.split(whereSeparator: \.isWhitespace).last?.prefix { $0 != "," } ?? ""))
      guard image.isValid else { return fail("the engine found no image in the archive \(path)") }
      identify(image) { [self] found, _ in
        guard let found else { return fail("the engine has lost the image of the archive \(path)") }
        if known?.contains(found.id) == false { sweeper.adopt(image: found.id, named: image.name) }
        completion(.success(found))
      }
    }
  }

  /// `path` is relative to the task's directory, or a file of the host.
  private func load(
    _ path: String, _ directory: TaskDirectory, _ fail: @escaping (String) -> Void,
    _ finish: @escaping (Result<HTTPResponse, EngineFailure>) -> Void
  ) {
    let full = path.isAbsolutePath ? path : "\(directory.task)/\(path)"
    loop.submitWork { [allocations] () -> Result<FoundFile, TaskFailure> in
      Result { () throws(TaskFailure) in
        try Self.open(full, mayLeave: path.isAbsolutePath, directory, allocations: allocations)
      }
    } completion: { [self] result in
      guard !isClosed else { return }
      switch result {
      case .success(let file): engine.upload(file, to: "/images/load?quiet=1", completion: finish)
      case .failure(let failure): fail("unable to open image archive: open \(full): \(failure.text)")
      }
    }
  }

  private static func open(_ path: String, mayLeave: Bool, _ directory: TaskDirectory, allocations: String)
    throws(TaskFailure) -> FoundFile
  {
    let found: FoundFile
    do throws(AllocationTree.Failure) {
      if let inside = AllocationPath(host: path, allocation: directory.allocation) {
        found = try directory.tree.resolve(inside, links: .followed)
      } else {
        guard mayLeave, let others = FoundFile(onHost: allocations)?.place else { throw .escapes }
        guard let file = FoundFile(onHost: path) else { throw .system(errno) }
        guard let place = file.place, place.path(below: others) == nil else { throw .escapes }
        found = file
      }
    } catch {
      throw TaskFailure(.driver, error.reason.lowercased())
    }
    guard let file = found.readable() else { throw TaskFailure(.driver, "not a regular file that the agent may read") }
    return file
  }
}
