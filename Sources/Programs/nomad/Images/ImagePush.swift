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

  /// Returns the last reply, once the name means this image.
  mutating func run() throws -> ImageProgressView {
    let image = saved.image
    let blobs = image.blobs.map {
      RequestBody<ImageField>([.digest: .string($0.digest), .size: .integer(Int64($0.size))]).json
    }
    let body: RequestBody<ImageField> = [
      .name: .string(image.name), .architecture: .string(image.architecture), .blobs: .array(blobs),
    ]
    var failure = ClientError(text: "the upload stays incomplete; see the nodes' logs")
    for attempt in 0..<Self.attemptsMax {
      do {
        var progress = try announce(body)
        if progress.missing.isEmpty { return progress }
        for (blob, offset) in progress.missing where image.blobs.indices.contains(blob) {
          try upload(blob, from: max(0, offset), to: progress.holders.first ?? "")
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
      call.console.print("    Copying between nodes")
    }
  }

  private mutating func upload(_ index: Int, from start: Int, to holder: String) throws {
    let saved = saved
    let blob = saved.image.blobs[index]
    let isTerminal = call.console.reachesTerminal(.output)
    var reportedAt = call.system.now()
    try saved.forEachChunk(of: blob.digest, from: start) { offset, bytes in
      var writer = GzipWriter()
      var body = GzipWriter.header
      guard writer.compress(bytes.bytes, into: &body) else { throw ClientError(text: "out of memory") }
      let query: [Parameter] = [
        ("name", saved.image.name), ("digest", saved.image.reference.digest), ("holder", holder), ("blob", "\(index)"),
        ("offset", "\(offset)"),
      ]
      _ = try put("/v1/images/chunk", query, body + writer.trailer)
      sentBytes += body.count
      let done = offset + bytes.count
      guard index > 0, isTerminal || done == blob.size || call.system.now() - reportedAt > 5_000_000_000 else { return }
      reportedAt = call.system.now()
      let line = "    Layer \(blob.digest.prefix(12)): \(done * 100 / blob.size)% of \(binarySize(UInt64(blob.size)))"
      call.console.writeRaw(Array((line + (isTerminal && done < blob.size ? "\r" : "\n")).utf8))
    }
  }

  private func put(_ path: String, _ query: [Parameter], _ body: [UInt8]) throws -> HTTPResponse {
    let response: HTTPResponse
    do { response = try client.sendUnchecked("PUT", path, query, body: body) } catch {
      throw Interruption(cause: error)
    }
    if response.status == 200 { return response }
    let error = ImageCommands.error(response)
    if response.status >= 500 || response.status == 429 { throw Interruption(cause: error) }
    throw error
  }
}
