import Base
import Reactor
import Workload

/// Takes the bytes of a file from a `DirectLink`, and reads ahead while the disk is busy.
final class DirectReader {
  private let link: DirectLink
  private let loop: Loop
  private var offset: Int
  private var bytes: [UInt8] = []
  private var wake: (() -> Void)?

  private static let stallTime = Interval.seconds(20)

  /// `offset` is that of the link's first byte in the file.
  init(_ link: DirectLink, at offset: Int, on loop: Loop) {
    self.link = link
    self.offset = offset
    self.loop = loop
    link.receive = { [weak self] in self?.receive($0) }
    link.ended = { [weak self] in self?.wake?() }
  }

  /// The next bytes. Nil from then on once the link has ended or stands still, or other bytes are wanted.
  func read(at wanted: Int) async throws -> [UInt8]? {
    while wanted == offset, bytes.count < ChunkWindow.chunkBytes, link.stream != nil {
      try await callback { (finish: @escaping (()) -> Void) in
        let timer = DelayedCall(on: loop, after: Self.stallTime) { [self] in
          close()
          finish(())
        }
        wake = {
          timer.cancel()
          finish(())
        }
        return timer.cancel
      }
    }
    guard wanted == offset, !bytes.isEmpty else {
      close()
      return nil
    }
    offset += bytes.count
    link.stream?.setReading(true)
    return exchange(&bytes, with: [])
  }

  func close() { link.close() }

  private func receive(_ more: [UInt8]) {
    bytes += more
    if bytes.count >= ImageChunk.bytesMax { link.stream?.setReading(false) }
    wake.take()?()
  }
}
