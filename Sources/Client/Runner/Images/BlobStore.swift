import Base
import Client
import Crypto
import Reactor
import Workload

/// Keeps the blobs of pushed images on a node: follows the leader's orders, and fetches from other nodes
/// (docs/internals/images.md).
public final class BlobStore {
  /// Receives a reply, or any error as its `failure`.
  public typealias Completion = (ImageProgress) -> Void

  /// Calls `Nomadd.ReadImage` in a namespace.
  public var callLeader: (ImageRequest, String, @escaping Completion) -> Void = { _, _, completion in
    completion(ImageProgress(failure: "the host has no server"))
  }

  let directory: BlobDirectory
  let links: DirectLinks
  private let tasks: LoopTasks
  private let writes: SerialTasks
  private let fetches: SharedTasks<ImageReference, ImageProgress>
  /// Of the uploaded chunks that wait for the disk, and of those that wait for an earlier chunk.
  private var queuedBytes = 0, earlyBytes = 0
  /// What waits for the next chunk to be written: early chunks, and reads that follow an upload.
  private var waiters: [() -> Void] = []
  /// The pushes that this node is receiving, with the time of their last sign of life.
  private var uploads: [ImageReference: (image: PushedImage, ticket: String, activeAt: Instant)] = [:]

  /// Chunks that wait are in memory. Early ones have a limit of their own, so that they cannot keep others out.
  private static let waitingBytesMax = 32 << 20
  private static let gapTimeMax = Interval.seconds(20)
  /// A read waits for an upload that has been silent for less than this. A ticket lasts longer.
  private static let pauseMax: Interval = .seconds(5)
  private static let ticketLifetime: Interval = .minutes(10)

  /// The folder of the blobs, given `RunnerSettings.records`.
  public static func path(in records: String) -> String { records + "/pushed-images" }

  init(path: String, _ tasks: LoopTasks) {
    directory = BlobDirectory(path: path)
    self.tasks = tasks
    links = DirectLinks(on: tasks.loop)
    writes = SerialTasks(tasks)
    fetches = SharedTasks(tasks)
  }

  /// Carries out a request of `Image.Work`.
  public func perform(_ order: ImageOrder, completion: @escaping Completion) {
    guard order.verb == .survey || (order.image.isWellFormed && order.image.blobs.indices.contains(order.chunk.blob))
    else { return completion(ImageProgress(failure: "the image has no such layer", isDamaged: true)) }
    tasks.start { completion(try await self.perform(order)) }
  }

  /// Takes a chunk that has not passed the leader. The ticket stands for the leader's permission.
  public func upload(_ request: ImageRequest, completion: @escaping Completion) {
    let ticket: [UInt8] = Array(request.destination.ticket.utf8)
    guard let upload = uploads.values.first(where: { Array($0.ticket.utf8).isEqualInConstantTime(to: ticket) }),
      tasks.loop.now < upload.activeAt + Self.ticketLifetime
    else { return completion(ImageProgress(failure: "this host does not expect the upload; push the image again")) }
    var order: ImageOrder = ImageOrder()
    order.verb = .write
    order.image = upload.image
    order.chunk = request.chunk
    perform(order, completion: completion)
  }

  private func perform(_ order: ImageOrder) async throws -> ImageProgress {
    switch order.verb {
    case .survey: return try await inTurn { $0.survey(removing: Set(order.unwanted)) }
    case .read: return try await serve(order.chunk, of: order.image)
    case .write: return try await accept(order.chunk, of: order.image)
    case .hold: return try await hold(order.image)
    }
  }

  /// Returns the image once all its blobs are on the disk, or throws a `TaskFailure`. Only missing blobs need a leader.
  func provide(_ reference: ImageReference) async throws -> PushedImage {
    if let image = try await tasks.loop.work(in: .disk, { [directory] in directory.find(reference) }) { return image }
    let progress = try await fetch(reference)
    if let image = progress.image, progress.missing.isEmpty, progress.failure.isEmpty { return image }
    let cause = progress.failure.isEmpty ? "" : " (\(progress.failure))"
    let lost = "no running host has all its layers; run '\(reference.pushCommand)', and the job again\(cause)"
    let text = "Failed to pull `\(reference.name)`: \(progress.missing.isEmpty ? progress.failure : lost)"
    throw TaskFailure(.driver, text, isFinal: false)
  }

  /// Runs work that may change files.
  func inTurn<Value: Sendable>(_ work: @escaping @Sendable (BlobDirectory) -> Value) async throws -> Value {
    try await writes.run { [tasks, directory] in try await tasks.loop.work(in: .bulk) { work(directory) } }
  }

  private func serve(_ chunk: ImageChunk, of image: PushedImage) async throws -> ImageProgress {
    var reply: ImageProgress
    let deadline: Instant = tasks.loop.now + Self.gapTimeMax
    while true {
      reply = try await tasks.loop.work(in: .disk) { [directory] in directory.readArrived(chunk, of: image) }
      guard reply.data.isEmpty, chunk.offset < image.blobs[chunk.blob].size, tasks.loop.now < deadline,
        let upload = uploads[image.reference], tasks.loop.now < upload.activeAt + Self.pauseMax
      else { break }
      try await nextWrite()
    }
    guard chunk.wantsOffer, !reply.data.isEmpty else { return reply }
    var rest = ImageChunk()
    rest.blob = chunk.blob
    rest.offset = chunk.offset + reply.data.count
    reply.offer = links.offer { [self] link in tasks.start { try await self.send(rest, of: image, over: link) } }
    return reply
  }

  private func send(_ start: ImageChunk, of image: PushedImage, over link: DirectLink) async throws {
    defer { link.close() }
    var chunk = start
    chunk.count = 4 * ChunkWindow.chunkBytes
    while case let bytes = try await serve(chunk, of: image).data, !bytes.isEmpty, link.stream != nil {
      try await callback { (finish: @escaping (()) -> Void) in
        link.ended = { finish(()) }
        link.send(bytes) { finish(()) }
        return {}
      }
      chunk.offset += bytes.count
    }
  }

  /// The chunks of a push may overtake each other.
  private func accept(_ upload: ImageChunk, of image: PushedImage) async throws -> ImageProgress {
    let bytes = max(upload.data.count, ChunkWindow.chunkBytes)
    let deadline = tasks.loop.now + Self.gapTimeMax
    while queuedBytes < Self.waitingBytesMax {
      let mayWait = tasks.loop.now < deadline && earlyBytes < Self.waitingBytesMax
      if let progress = try await write(upload, of: image, bytes: bytes, unlessEarly: mayWait) { return progress }
      earlyBytes += bytes
      defer { earlyBytes -= bytes }
      try await nextWrite()
    }
    return ImageProgress(failure: "too many images are being pushed; try again")
  }

  /// Nil if the chunk is early, and was not written for that.
  private func write(_ upload: ImageChunk, of image: PushedImage, bytes: Int, unlessEarly: Bool) async throws
    -> ImageProgress?
  {
    queuedBytes += bytes
    defer { queuedBytes -= bytes }
    let progress: ImageProgress? = try await inTurn {
      unlessEarly && $0.hasGap(before: upload, of: image) ? nil : $0.write(upload, of: image, isCompressed: true)
    }
    guard let progress else { return nil }
    uploads[image.reference]?.activeAt = tasks.loop.now
    wakeWaiters()
    return progress
  }

  /// Returns after a second at the latest.
  private func nextWrite() async throws {
    try await callback { (finish: @escaping (()) -> Void) in
      let timer = DelayedCall(on: tasks.loop, after: .seconds(1)) { [weak self] in self?.wakeWaiters() }
      waiters.append {
        timer.cancel()
        finish(())
      }
      return timer.cancel
    }
  }

  private func wakeWaiters() { for wake in exchange(&waiters, with: []) { wake() } }

  /// A long fetch is reported as busy and goes on, so that the leader's call does not time out. It then asks again.
  private func hold(_ image: PushedImage) async throws -> ImageProgress {
    var busy = ImageProgress()
    busy.isBusy = true
    // This node's own fetch must not wait for an upload that only its answer lets continue.
    uploads[image.reference]?.activeAt = tasks.loop.now + (.zero - Self.pauseMax)
    var progress = try await tasks.wait(atMost: .seconds(10)) { try await self.fetch(image.reference) } ?? busy
    // An unfinished push can be replaced by one with other layers.
    let isOther = progress.image.map { $0.blobs != image.blobs || $0.architecture != image.architecture }
    if isOther == true { return ImageProgress(failure: "another push is in the way; try again") }
    uploads = uploads.filter { tasks.loop.now < $0.value.activeAt + Self.ticketLifetime }
    let former = uploads.removeValue(forKey: image.reference)
    if !progress.missing.isEmpty, let ticket: String = former?.ticket ?? SecureRandom.uuid() {
      uploads[image.reference] = (image, ticket, tasks.loop.now)
      progress.ticket = ticket
    }
    return progress
  }

  /// Fetches what other nodes have of an image. It is complete if the result has neither `missing` nor a `failure`.
  private func fetch(_ reference: ImageReference) async throws -> ImageProgress {
    try await fetches.run(reference) { [self] in
      // Without a holder, the leader answers with the image's record.
      let record: ImageProgress = try await callback { finish in
        read(ImageChunk(), of: reference, from: "", then: finish)
        return {}
      }
      guard let image = record.image, image.isWellFormed, image.reference == reference else {
        return ImageProgress(failure: record.failure.isEmpty ? "invalid record" : record.failure)
      }
      return try await copy(image, from: record.holders)
    }
  }

  /// Asks each holder in turn for all that is still missing.
  private func copy(_ image: PushedImage, from holders: [String]) async throws -> ImageProgress {
    var status = try await inTurn { $0.status(of: image) }
    var lastFailure = ""
    for holder in holders {
      var unavailableBlobs: Set<Int> = []
      let reads = ChunkReads(on: tasks.loop, links) { [self] in read($0, of: image.reference, from: holder, then: $1) }
      defer { reads.close() }
      while var chunk = status.missing.first(where: { !unavailableBlobs.contains($0.blob) }) {
        let reply = try await reads.read(chunk, blobBytes: image.blobs[chunk.blob].size)
        guard reply.failure.isEmpty else {
          lastFailure = reply.failure
          break
        }
        guard !reply.data.isEmpty else {
          unavailableBlobs.insert(chunk.blob)
          continue
        }
        chunk.data = reply.data
        status = try await inTurn { [chunk] in $0.write(chunk, of: image, isCompressed: false) }
        if status.isDamaged {
          unavailableBlobs.insert(chunk.blob)
          lastFailure = status.failure
          status = try await inTurn { $0.status(of: image) }
        }
        // No other holder can mend a failure of this disk, or of the image itself.
        guard status.failure.isEmpty else { return status }
      }
    }
    status.image = image
    if !status.missing.isEmpty { status.failure = lastFailure }
    return status
  }

  private func read(_ chunk: ImageChunk, of image: ImageReference, from holder: String, then: @escaping Completion) {
    var request = ImageRequest()
    request.name = image.name
    request.digest = image.digest
    request.holder = holder
    request.chunk = chunk
    callLeader(request, image.namespace, then)
  }
}
