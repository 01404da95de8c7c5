import Archive
import Base
import HTTP
import Workload

/// Sends what the cluster lacks of an image. It keeps no state of its own, so a repeated push continues an earlier one.
struct ImagePush {
  let saved: SavedImage
  let client: APIClient
  let call: Invocation
  private(set) var sentBytes = 0

  /// How often a push begins again, as after an election or the loss of a node.
  private static let attemptsMax = 5
  private static let chunkPath = "/v1/images/chunk"

  /// Returns the last reply, once the name means this image.
  mutating func run() throws -> ImageProgressView {
    let image = saved.image
    let blobs = image.blobs.map {
      RequestBody<ImageField>([.digest: .string($0.digest), .size: .integer(Int64($0.size))]).json
    }
    let body: RequestBody<ImageField> = [
      .name: .string(image.name), .architecture: .string(image.architecture), .blobs: .array(blobs),
    ]
    var failure = ClientError(text: "the upload stays incomplete; see the hosts' logs")
    for attempt in 0..<Self.attemptsMax {
      do {
        var progress = try announce(body)
        if progress.missing.isEmpty { return progress }
        for (blob, offset) in progress.missing where image.blobs.indices.contains(blob) {
          let isPipelined = image.blobs[blob].size > ImageChunk.bytesMax
          try upload(blob, from: max(0, offset), to: progress.holders.first ?? "", isPipelined: isPipelined)
        }
        progress = try announce(body)
        if progress.missing.isEmpty { return progress }
      } catch let error as Interruption {
        failure = error.cause
        guard attempt < Self.attemptsMax - 1 else { break }
        call.console.print("    Trying again: \(failure.text)")
        call.system.pause(1000 << attempt)
      }
    }
    throw failure
  }

  private struct Interruption: Error {
    let cause: ClientError
  }

  private func announce(_ body: RequestBody<ImageField>) throws -> ImageProgressView {
    while true {
      let progress = try client.json(put("/v1/images", [], body.bytes)).as(ImageProgressView.self)
      guard progress.isBusy else { return progress }
      call.console.print("    Copying between hosts")
    }
  }

  private mutating func upload(_ index: Int, from start: Int, to holder: String, isPipelined: Bool) throws {
    let saved = saved
    let blob = saved.image.blobs[index]
    let report = LayerReport(blob, from: start, call)
    let pipeline = isPipelined ? ChunkPipeline { [call] in call.system.now() } : nil
    let isShown = index > 0 && (isPipelined || saved.image.architecture != MountedFiles.architecture)
    func note(_ end: Int) { if isShown { report.show(upTo: end) } }
    func awaitOldest(_ pipeline: ChunkPipeline) throws {
      let (response, end) = try interruptible { try pipeline.receive() }
      _ = try checked(response)
      note(end)
    }
    let chunkBytes = isPipelined ? ChunkWindow.chunkBytes : ImageChunk.bytesMax
    try saved.forEachChunk(of: blob.digest, from: start, chunkBytes: chunkBytes) { offset, bytes in
      var writer = GzipWriter()
      var body = GzipWriter.header
      guard writer.compress(bytes.bytes, into: &body) else { throw ClientError(text: "out of memory") }
      sentBytes += body.count
      body += writer.trailer
      let query: [Parameter] = [
        ("name", saved.image.name), ("digest", saved.image.reference.digest), ("holder", holder), ("blob", "\(index)"),
        ("offset", "\(offset)"),
      ]
      guard let pipeline else {
        _ = try put(Self.chunkPath, query, body)
        return note(offset + bytes.count)
      }
      while pipeline.isFull { try awaitOldest(pipeline) }
      let request = client.request("PUT", Self.chunkPath, query, body: body)
      try interruptible { try pipeline.send(request, end: offset + bytes.count) }
    }
    while let pipeline, !pipeline.isEmpty { try awaitOldest(pipeline) }
  }

  private func put(_ path: String, _ query: [Parameter], _ body: [UInt8]) throws -> HTTPResponse {
    try checked(interruptible { try client.sendUnchecked("PUT", path, query, body: body) })
  }

  private func interruptible<Value>(_ transfer: () throws -> Value) throws -> Value {
    do { return try transfer() } catch let error as ClientError {
      throw Interruption(cause: error)
    } catch let error as TransportError {
      throw Interruption(cause: ClientError(text: "\(client.address.text): \(error.text)", code: error.code))
    }
  }

  private func checked(_ response: HTTPResponse) throws -> HTTPResponse {
    if response.status == 200 { return response }
    let error = ImageCommands.error(response)
    if response.status >= 500 || response.status == 429 { throw Interruption(cause: error) }
    throw error
  }
}

/// The chunks of one layer that are under way, over a connection of their own.
private final class ChunkPipeline {
  private let now: () -> Int64
  private var requests: RequestPipeline?
  private var unanswered: [(end: Int, since: Int64)] = []
  /// An agent works on no more requests of a connection at once.
  private var window = ChunkWindow(4, limit: 16)

  var isEmpty: Bool { unanswered.isEmpty }
  var isFull: Bool { unanswered.count >= window.size }

  /// `now` is in nanoseconds.
  init(_ now: @escaping () -> Int64) { self.now = now }

  /// `end` is the offset after the chunk.
  func send(_ request: OutgoingRequest, end: Int) throws {
    if requests == nil { requests = RequestPipeline(over: try AgentConnection(for: request)) }
    unanswered.append((end, now()))
    try requests?.send([request])
  }

  /// Waits for the response to the oldest chunk.
  func receive() throws -> (response: HTTPResponse, end: Int) {
    guard let response = try requests?.receive() else { preconditionFailure("no chunk has been sent") }
    let chunk = unanswered.removeFirst()
    window.record(Interval(nanoseconds: now() - chunk.since))
    return (response, chunk.end)
  }
}

/// Shows how much of a layer a node has, and how fast that has come.
private final class LayerReport {
  private let blob: ImageBlob
  private let call: Invocation
  private let start: (offset: Int, time: Int64)
  private var shownAt: Int64

  init(_ blob: ImageBlob, from offset: Int, _ call: Invocation) {
    self.blob = blob
    self.call = call
    shownAt = call.system.now()
    start = (offset, shownAt)
  }

  func show(upTo end: Int) {
    let isTerminal = call.console.reachesTerminal(call.console.textStream)
    let now = call.system.now()
    guard end == blob.size || now - shownAt > (isTerminal ? 200_000_000 : 5_000_000_000) else { return }
    shownAt = now
    var line = "    Layer \(blob.digest.prefix(12)): \(end * 100 / blob.size)% of \(binarySize(UInt64(blob.size)))"
    let milliseconds = Int((now - start.time) / 1_000_000)
    if milliseconds >= 1000 { line += ", \(binarySize(UInt64((end - start.offset) / milliseconds * 1000)))/s" }
    // The blanks cover the end of a longer line before.
    if isTerminal { line += "    " }
    call.console.writeRaw(
      Array((line + (isTerminal && end < blob.size ? "\r" : "\n")).utf8), to: call.console.textStream)
  }
}
