import Base
import Reactor
import Workload

/// Reads blobs from one holder, and asks for the next chunks of a blob before they are needed.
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

  init(on loop: Loop, call: @escaping (ImageChunk, @escaping BlobStore.Completion) -> Void) {
    self.loop = loop
    self.call = call
  }

  /// `blobBytes` is the size of the chunk's blob.
  func read(_ wanted: ImageChunk, blobBytes: Int) async throws -> ImageProgress {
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
