import Base
import Reactor
import Workload

/// Keeps the blobs of pushed images on a node: follows the leader's orders, and fetches from other nodes through the
/// leader, one chunk at a time (docs/internals/images.md).
public final class BlobStore {
  /// Receives a reply, or any error as its `failure`.
  public typealias Completion = (ImageProgress) -> Void

  /// Calls `Nomadd.ReadImage` in a namespace.
  public var callLeader: (ImageRequest, String, @escaping Completion) -> Void = { _, _, completion in
    completion(ImageProgress(failure: "the client has no server"))
  }

  let directory: BlobDirectory
  private let loop: Loop
  private let writes = ImageLocks()
  private var uploadCount = 0
  /// Those who wait for each image that is being fetched.
  private var fetches: [ImageReference: [Completion]] = [:]
  private var isClosed = false

  /// Each chunk that waits for the disk is in memory.
  private static let uploadsMax = 16

  init(path: String, on loop: Loop) {
    directory = BlobDirectory(path: path)
    self.loop = loop
  }

  /// Carries out a request of `Image.Work`.
  public func perform(_ order: ImageOrder, completion: @escaping Completion) {
    guard order.verb == .survey || (order.image.isWellFormed && order.image.blobs.indices.contains(order.chunk.blob))
    else { return completion(ImageProgress(failure: "the image has no such layer", isDamaged: true)) }
    switch order.verb {
    case .survey: inTurn({ $0.survey(removing: Set(order.unwanted)) }, then: completion)
    case .read:
      loop.submitWork(
        in: .disk, { [directory] in directory.read(order.chunk, of: order.image) }, completion: completion)
    case .write:
      guard uploadCount < Self.uploadsMax else {
        return completion(ImageProgress(failure: "too many images are being pushed; try again"))
      }
      uploadCount += 1
      inTurn {
        $0.write(order.chunk, of: order.image, isCompressed: true)
      } then: { [self] in
        uploadCount -= 1
        completion($0)
      }
    case .hold:
      var unanswered: Completion? = completion
      let timer = DelayedCall(on: loop, after: .seconds(10)) {
        var progress = ImageProgress()
        progress.isBusy = true
        unanswered.take()?(progress)
      }
      fetch(order.image.reference) { progress in
        timer.cancel()
        // An unfinished push can be replaced by one with other layers.
        let isOther = progress.image.map {
          $0.blobs != order.image.blobs || $0.architecture != order.image.architecture
        }
        unanswered.take()?(isOther == true ? ImageProgress(failure: "another push is in the way; try again") : progress)
      }
    }
  }

  /// Fetches what other nodes have of an image. It is complete if the result has neither `missing` nor a `failure`.
  func fetch(_ reference: ImageReference, completion: @escaping Completion) {
    fetches[reference, default: []].append(completion)
    guard fetches[reference]?.count == 1 else { return }
    read(ImageChunk(), of: reference, from: "") { [self] found in
      guard let image = found.image, image.isWellFormed, image.reference == reference else {
        return finish(reference, ImageProgress(failure: found.failure.isEmpty ? "invalid record" : found.failure))
      }
      inTurn {
        $0.status(of: image)
      } then: { [self] in
        proceed(Fetch(image: image, status: $0, sources: found.holders))
      }
    }
  }

  /// Runs work that may change files.
  func inTurn(_ work: @escaping @Sendable (BlobDirectory) -> ImageProgress, then next: @escaping Completion) {
    writes.serialize { [self] endTurn in
      loop.submitWork(in: .bulk) { [directory] in
        work(directory)
      } completion: { [self] in
        endTurn()
        if !isClosed { next($0) }
      }
    }
  }

  func close() {
    isClosed = true
    writes.close()
  }

  private struct Fetch {
    let image: PushedImage
    var status: ImageProgress
    /// Node IDs. One that has failed is not asked again.
    var sources: [String]
    /// For each blob, the sources that lack it.
    var lacking: [Int: [String]] = [:]
    var failure = ""

    var next: (chunk: ImageChunk, source: String)? {
      for chunk in status.missing {
        if let source = sources.first(where: { lacking[chunk.blob]?.contains($0) != true }) { return (chunk, source) }
      }
      return nil
    }
  }

  private func proceed(_ fetch: Fetch) {
    var fetch = fetch
    let image = fetch.image
    guard let (position, source) = fetch.next else {
      fetch.status.image = image
      if !fetch.status.missing.isEmpty { fetch.status.failure = fetch.failure }
      return finish(image.reference, fetch.status)
    }
    read(position, of: image.reference, from: source) { [self] reply in
      guard !reply.data.isEmpty else {
        fetch.lacking[position.blob, default: []].append(source)
        if !reply.failure.isEmpty {
          fetch.sources.removeAll { $0 == source }
          fetch.failure = reply.failure
        }
        return proceed(fetch)
      }
      inTurn { directory in
        var chunk = position
        chunk.data = reply.data
        return directory.write(chunk, of: image, isCompressed: false)
      } then: { [self] written in
        if written.failure.isEmpty {
          fetch.status = written
          return proceed(fetch)
        }
        guard written.isDamaged else { return finish(image.reference, written) }
        fetch.lacking[position.blob, default: []].append(source)
        fetch.failure = written.failure
        inTurn {
          $0.status(of: image)
        } then: { [self] in
          fetch.status = $0
          proceed(fetch)
        }
      }
    }
  }

  private func read(_ chunk: ImageChunk, of image: ImageReference, from holder: String, then next: @escaping Completion)
  {
    var request = ImageRequest()
    request.name = image.name
    request.digest = image.digest
    request.holder = holder
    request.chunk = chunk
    callLeader(request, image.namespace) { [self] in if !isClosed { next($0) } }
  }

  private func finish(_ reference: ImageReference, _ progress: ImageProgress) {
    for completion in fetches.removeValue(forKey: reference) ?? [] { completion(progress) }
  }
}
