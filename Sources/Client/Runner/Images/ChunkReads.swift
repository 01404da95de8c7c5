import Base
import Reactor
import Workload

/// Reads blobs from one holder, over a direct link if there can be one. Otherwise it asks the leader for the next
/// chunks of a blob before they are needed.
final class ChunkReads {
  private final class Read {
    let chunk: ImageChunk
    var reply: ImageProgress?
    var waiter: BlobStore.Completion?

    init(_ chunk: ImageChunk) { self.chunk = chunk }
  }

  private let loop: Loop
  private let call: (ImageChunk, @escaping BlobStore.Completion) -> Void
  private var reads: [Read] = []
  /// It stays at 1 with a holder that sends chunks of another size, whose next offsets cannot be known.
  private var window = ChunkWindow(1, limit: 16)

  private let links: DirectLinks
  /// It is opened once for each blob, and what it fails to bring comes through the leader.
  private var direct: (blob: Int, reader: DirectReader?)?

  init(on loop: Loop, _ links: DirectLinks, call: @escaping (ImageChunk, @escaping BlobStore.Completion) -> Void) {
    self.loop = loop
    self.links = links
    self.call = call
  }

  func close() { direct?.reader?.close() }

  /// `blobBytes` is the size of the chunk's blob.
  func read(_ wanted: ImageChunk, blobBytes: Int) async throws -> ImageProgress {
    if direct?.blob != wanted.blob {
      close()
      direct = (wanted.blob, nil)
      if links.address != nil, blobBytes - wanted.offset > ImageChunk.bytesMax { return try await openDirect(wanted) }
    }
    if let bytes = try await direct?.reader?.read(at: wanted.offset) {
      var reply = ImageProgress()
      reply.data = bytes
      return reply
    }
    return try await readThroughLeader(wanted, blobBytes: blobBytes)
  }

  private func openDirect(_ wanted: ImageChunk) async throws -> ImageProgress {
    var chunk = wanted
    // A small chunk costs no more than the round trip.
    chunk.count = 4096
    chunk.wantsOffer = true
    return try await callback { finish in
      call(chunk) { [self] reply in
        links.open(reply.offer) { [self] link in
          direct?.reader = link.map { DirectReader($0, at: wanted.offset + reply.data.count, on: loop) }
          finish(reply)
        }
      }
      return {}
    }
  }

  private func readThroughLeader(_ wanted: ImageChunk, blobBytes: Int) async throws -> ImageProgress {
    var chunk = wanted
    chunk.count = ChunkWindow.chunkBytes
    if reads.first?.chunk != chunk { reads = [] }
    chunk.offset += reads.count * chunk.count
    while reads.isEmpty || (reads.count < window.size && chunk.offset < blobBytes) {
      begin(chunk)
      chunk.offset += chunk.count
    }
    let read = reads.removeFirst()
    return try await callback { finish in
      if let reply = read.reply { finish(reply) } else { read.waiter = finish }
      return {}
    }
  }

  private func begin(_ chunk: ImageChunk) {
    let read = Read(chunk)
    reads.append(read)
    call(chunk) { [weak self, loop, since = loop.now] reply in
      if reply.data.count == chunk.count { self?.window.record(loop.now - since) }
      read.reply = reply
      read.waiter?(reply)
    }
  }
}
