import Base
import HTTP
import Reactor

/// One image pull, shared by all tasks that are waiting for it.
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

  var waiters: [(emitEvent: (String) -> Void, finish: (_ error: String?) -> Void)] = []
  private var progress = PullProgress()
  private let loop: Loop
  private let startedAt: Instant
  private var lastActivity: Instant
  private var reportsAt: Instant
  private var request: EndpointRequest?
  private var timer: DelayedCall?

  /// A task keeps only ten events, so progress is reported early and then at doubling intervals.
  private static let firstReport = Interval.seconds(10)
  private static let reportIntervalMax = Interval.minutes(2)

  init(on loop: Loop) {
    self.loop = loop
    startedAt = loop.now
    lastActivity = loop.now
    reportsAt = loop.now + Self.firstReport
  }

  /// Starts the pull. It fails after the key's timeout, or when the engine has sent nothing for the duration `silence`.
  func begin(_ key: Key, _ engine: DockerEngine, silence: Interval, completion: @escaping (_ error: String?) -> Void) {
    let path = "/images/create?fromImage=\(key.image.repository.percentEncoded())&tag=\(key.image.tag.percentEncoded())"
    let follow = { [self] (bytes: [UInt8]) in
      lastActivity = loop.now
      progress.take(bytes)
    }
    request = engine.sendRequest("POST", path, headers: key.credentials.headers, within: key.timeout, stream: follow) {
      [self] in
      cancel()
      progress.take([UInt8(ascii: "\n")])
      completion($0.failure?.text ?? progress.error)
    }
    watchProgress(silence, completion)
  }

  func cancel() {
    request?.cancel()
    request = nil
    timer?.cancel()
    timer = nil
  }

  private func watchProgress(_ silence: Interval, _ completion: @escaping (String?) -> Void) {
    timer = DelayedCall(on: loop, after: .seconds(1)) { [self] in
      guard loop.now < lastActivity + silence else {
        cancel()
        return completion("context canceled")
      }
      if loop.now >= reportsAt {
        reportsAt = loop.now + min(loop.now - startedAt, Self.reportIntervalMax)
        for waiter in waiters { waiter.emitEvent(progress.text(after: loop.now - startedAt)) }
      }
      watchProgress(silence, completion)
    }
  }
}
