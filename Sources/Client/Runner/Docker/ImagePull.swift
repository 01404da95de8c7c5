import Base
import HTTP
import Reactor

/// Pulls images. Tasks that want the same image share a pull, which ends when the last of them is stopped.
final class ImagePull {
  /// What tasks must agree on to share a pull. No task benefits from, or fails because of, another's login or timeout.
  struct Key: Hashable {
    let image: DockerImage
    let credentials: RegistryCredentials
    let timeout: Interval

    init(_ config: DockerConfig, _ credentials: RegistryCredentials, _ settings: DockerSettings) {
      image = DockerImage(config.image)
      self.credentials = credentials
      timeout = config.pullTimeout ?? settings.pullTimeout
    }
  }

  private let engine: DockerEngine
  private let tasks: LoopTasks
  private let pulls: SharedTasks<Key, String?>
  private var progress: [Key: PullProgress] = [:]

  init(_ engine: DockerEngine, _ tasks: LoopTasks) {
    self.engine = engine
    self.tasks = tasks
    pulls = SharedTasks(tasks)
  }

  /// Returns the error, if any. It fails after the key's timeout, or when the engine has sent nothing for `silence`.
  func run(_ key: Key, silence: Interval, emitEvent: @escaping (String) -> Void) async throws -> String? {
    let stopReports = tasks.start { [self, loop = tasks.loop, start = tasks.loop.now] in
      while true {
        // A task keeps only ten events, so progress is reported early and then at doubling intervals.
        try await loop.sleep(for: max(.seconds(10), min(loop.now - start, .minutes(2))))
        emitEvent(progress[key, default: PullProgress()].text(after: loop.now - start))
      }
    }
    defer { stopReports() }
    return try await pulls.run(key) { try await self.pull(key, silence: silence) }
  }

  private func pull(_ key: Key, silence: Interval) async throws -> String? {
    let path = "/images/create?fromImage=\(key.image.repository.percentEncoded())&tag=\(key.image.tag.percentEncoded())"
    var current = PullProgress() { didSet { progress[key] = current } }
    defer { progress[key] = nil }
    let result = try await callback { finish in
      let request = engine.sendRequest(
        "POST", path, headers: key.credentials.headers, within: key.timeout,
        stream: { current.take($0) }, completion: finish)
      request.fail(afterSilence: silence)
      return request.cancel
    }
    current.take([UInt8(ascii: "\n")])
    return result.failure?.text ?? current.error
  }
}
