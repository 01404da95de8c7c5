import Base
import Client
import HTTP
import Reactor
import Workload

/// Fetches images before their tasks have an allocation, and resolves digests, when the leader asks.
public final class ImagePrefetcher {
  /// Receives the reply, which has any error as its `failure`.
  public typealias Completion = (Result<ImageFetchProgress, NodeFailure>) -> Void

  /// A request that outlasts the calls that ask about it.
  private final class Work {
    var remaining = 0
    var cancellations: [() -> Void] = []
    /// Kept for the next call, if none was waiting for it.
    var outcome: ImageFetchProgress?
    var waiting: [Completion] = []
    /// Answers the waiting calls as busy or, if there are none, abandons the work.
    var stopTimer: () -> Void = {}
  }

  private let images: ImageStore
  private var work: [ImageFetch: Work] = [:]

  private static let busyAfter = Interval.seconds(10)
  /// Long enough for the election of another leader.
  private static let abandonedAfter = Interval.minutes(1)
  private static let requestsMax = 256

  init(_ images: ImageStore) { self.images = images }

  /// The value of `KeptImage.attribute`.
  public var keptImages: String { images.garbageCollector.images.kept.attribute }
  /// The value of `KeptContent.attribute`.
  public var keptContents: String { images.trees.watch.attribute }

  /// While the engine's disk is short, the images of former releases are no longer kept.
  public func setDiskShort(_ isShort: Bool) { images.garbageCollector.images.kept.isDiskShort = isShort }

  /// Serves `NodeCall.fetchImages`. The images are fetched side by side, so a wrong one does not wait for a large one.
  /// A request without any says that its job has been removed.
  public func fetch(_ request: ImageFetch, completion: @escaping Completion) {
    if request.images.isEmpty { images.garbageCollector.images.kept.forget(request.job) }
    serve(request, completion) { [self] image in
      do {
        let local = try await provide(image, for: request.job)
        let task = ImageReservations.Key(job: request.job, group: image.group, task: image.task)
        images.garbageCollector.images.reservations.add(
          local.id, for: task, jobIndex: request.jobIndex, starts: image.instances, at: images.tasks.loop.now)
        return ImageFetchProgress()
      } catch let failure as TaskFailure {
        return ImageFetchProgress(failure: "task \(image.task.quoted) of group \(image.group.quoted): \(failure.text)")
      }
    }
  }

  /// Serves `NodeCall.resolveImage`.
  public func resolve(_ request: ImageFetch, completion: @escaping Completion) {
    serve(request, completion) { [self] image in
      let isPinned: Bool = image.wantsVolumes && image.image.contains("@")
      var progress: ImageFetchProgress = ImageFetchProgress()
      if !isPinned { progress.digest = try await images.digest(of: Self.config(image), for: request.job) }
      guard image.wantsVolumes else { return progress }
      // Only the image tells its volumes. The release is likely to need it on this node anyway.
      var pinned: TaskImage = image
      if !progress.digest.isEmpty { pinned.image += "@" + progress.digest }
      progress.volumes = try await provide(pinned, for: request.job).volumes
      return progress
    }
  }

  private func provide(_ image: TaskImage, for job: JobKey) async throws -> ImageStore.LocalImage {
    let pushed = ImageReference(namespace: job.namespace, name: image.image, digest: image.pushedDigest)
    let config = try Self.config(image)
    let attempt = { [images] in
      try await images.provide(config, for: job, pushed: pushed.digest.isEmpty ? nil : pushed, in: nil) { _ in }
    }
    let loop = images.tasks.loop
    do { return try await attempt() } catch let failure as TaskFailure where !failure.isFinal {
      // A task would be restarted after a dropped connection, so one failure must not end a release.
      try await loop.sleep(for: .seconds(1))
      return try await attempt()
    }
  }

  private static func config(_ image: TaskImage) throws(TaskFailure) -> DockerConfig {
    let isPodman = image.driver == "podman"
    var config = try DockerConfig([
      "image": .text(isPodman ? String(image.image.trimmingPrefix("docker://")) : image.image),
      "force_pull": .bool(image.forcesPull), "auth_soft_fail": .bool(image.toleratesLoginFailure),
      "image_pull_timeout": .text(image.pullTimeout),
    ])
    config.refusesStaleImage = image.refusesStale
    if isPodman { config.driver = image.driver }
    (config.user, config.password) = (image.username, image.password)
    return config
  }

  // MARK: Calls

  /// Runs `body` for each image, unless an earlier call has begun that. The first failure is the outcome.
  private func serve(
    _ request: ImageFetch, _ completion: @escaping Completion,
    _ body: @escaping (TaskImage) async throws -> ImageFetchProgress
  ) {
    guard !request.images.isEmpty else { return completion(.success(ImageFetchProgress())) }
    guard work[request] != nil || work.count < Self.requestsMax else {
      return completion(.failure(.refused("too many images are being fetched")))
    }
    let current = work[request] ?? begin(request, body)
    current.waiting.append(completion)
    if current.outcome != nil { return end(request) }
    guard current.waiting.count == 1 else { return }
    current.stopTimer()
    current.stopTimer = images.tasks.start { [self] in
      try await images.tasks.loop.sleep(for: Self.busyAfter)
      while let waiting = current.waiting.popLast() { waiting(.success(ImageFetchProgress(isBusy: true))) }
      try await images.tasks.loop.sleep(for: Self.abandonedAfter)
      end(request)
    }
  }

  private func begin(_ request: ImageFetch, _ body: @escaping (TaskImage) async throws -> ImageFetchProgress) -> Work {
    let current = Work()
    work[request] = current
    current.remaining = request.images.count
    current.cancellations = request.images.map { image in
      images.tasks.start {
        try await body(image)
      } completion: { [self] result in
        let progress: ImageFetchProgress
        do { progress = try result.get() } catch {
          progress = ImageFetchProgress(failure: (error as? TaskFailure)?.text ?? "\(error)")
        }
        current.remaining -= 1
        guard current.outcome == nil, current.remaining == 0 || !progress.failure.isEmpty else { return }
        current.outcome = progress
        if !current.waiting.isEmpty { end(request) }
      }
    }
    return current
  }

  private func end(_ request: ImageFetch) {
    guard let ended = work.removeValue(forKey: request) else { return }
    ended.stopTimer()
    for cancel in ended.cancellations { cancel() }
    for waiting in ended.waiting { waiting(.success(ended.outcome ?? ImageFetchProgress(isBusy: true))) }
  }
}
