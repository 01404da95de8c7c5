import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Ensures that the engine has the images that tasks need.
final class ImageStore {
  /// Receives the image ID.
  typealias Completion = (Result<String, TaskFailure>) -> Void

  let sweeper: EngineSweeper
  private let loop: Loop
  private let settings: DockerSettings
  private let engine: DockerEngine
  private var pulls: [ImagePull.Key: ImagePull] = [:]
  private var isClosed = false

  /// The archive is read into memory.
  private static let maximumArchiveBytes = 512 << 20

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    self.settings = settings.docker
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    sweeper = EngineSweeper(settings, on: loop)
  }

  /// `note` receives messages for task events.
  func provide(
    _ config: DockerConfig, in directory: TaskDirectory, note: @escaping (String) -> Void,
    completion: @escaping Completion
  ) {
    let image = DockerImage(config.image)
    let archive = config.texts["load"] ?? ""
    identify(image) { [self] id, failure in
      if let failure, failure.status != 404 {
        return completion(.failure(TaskFailure(.driver, failure.text, isFinal: !failure.isTransient)))
      }
      // A mutable tag is looked up at every start.
      if let id, !image.isLatest, !config.flags.contains("force_pull") { return completion(.success(id)) }
      let finish = { [self] (error: String?) in
        identify(image) { [self] fresh, _ in
          guard let fresh else {
            let text = "Failed to pull `\(config.image)`: \(error ?? "image not found after the download")"
            return completion(.failure(TaskFailure(.driver, text, isFinal: false)))
          }
          // An unreachable registry must not prevent using a local image.
          if let error { note("Image could not be updated; using the local one: \(error)") }
          if fresh != id { sweeper.adopt(fresh) }
          completion(.success(fresh))
        }
      }
      let fail = { (text: String) in completion(.failure(TaskFailure(.driver, text))) }
      if archive.isEmpty { pull(image, config, note, fail, finish) } else { load(archive, directory, fail, finish) }
    }
  }

  func close() {
    isClosed = true
    sweeper.close()
    for pull in pulls.values { pull.cancel() }
    pulls = [:]
  }

  private func identify(_ image: DockerImage, then next: @escaping (String?, EngineFailure?) -> Void) {
    engine.ask("GET", "/images/\(image.name)/json") { [self] result in
      guard !isClosed else { return }
      let id = result.json?["Id"]?.string
      if let id { sweeper.noteUse(of: id) }
      next(id, result.failure)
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

  private func load(
    _ name: String, _ directory: TaskDirectory, _ fail: @escaping (String) -> Void,
    _ finish: @escaping (String?) -> Void
  ) {
    let path = "\(directory.task)/local/\(name)"
    loop.submitWork { () -> Result<[UInt8], TaskFailure> in
      Result { () throws(TaskFailure) in try Self.read(path, below: directory.allocation) }
    } completion: { [self] result in
      guard !isClosed else { return }
      switch result {
      case .success(let bytes): engine.ask("POST", "/images/load?quiet=1", archive: bytes) { finish($0.failure?.text) }
      case .failure(let failure): fail("unable to open image archive: open \(path): \(failure.text)")
      }
    }
  }

  private static func read(_ path: String, below root: String) throws(TaskFailure) -> [UInt8] {
    // Merely opening a device, such as the watchdog, could do harm.
    let descriptor = unsafe open(path, FoundFile.pathOnly | O_CLOEXEC)
    guard descriptor >= 0 else { throw TaskFailure(.driver, TaskDirectory.reason.lowercased()) }
    defer { Glibc.close(descriptor) }
    // Another task can create links at any moment, so check the open file, not the path.
    let opened = "/proc/self/fd/\(descriptor)"
    var status = stat()
    guard unsafe fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG, let root = resolved(root),
      resolved(opened)?.hasPrefix(root + "/") == true, status.st_size <= maximumArchiveBytes,
      let bytes = FileBytes.readAll(opened, maximum: maximumArchiveBytes)
    else { throw TaskFailure(.driver, "not an allocation file of at most \(maximumArchiveBytes >> 20) MB") }
    return bytes
  }

  private static func resolved(_ path: String) -> String? {
    guard let text = unsafe realpath(path, nil) else { return nil }
    defer { unsafe free(text) }
    return unsafe String(cString: text)
  }
}
