import API
import Base
import Wire

/// Finds the payloads in the `StreamChunk`s of a streaming RPC. A large one of a body is passed on as it arrives.
struct ChunkSplitter {
  enum Piece {
    case payload([UInt8])
    /// Some of a large payload, which stays where it is.
    case part(Range<Int>)
    case failure(StreamChunk.Failure)
  }

  private var payloadBytesLeft = 0

  /// The largest chunk of a stream, which is one line of events or one element of a list.
  private static let chunkBytesMax = 512 << 20

  var isInPayload: Bool { payloadBytesLeft > 0 }

  /// Moves `offset` behind the piece. Nil if more bytes have to arrive first.
  mutating func next(in bytes: [UInt8], at offset: inout Int, of form: APIStream.Form) -> Piece? {
    if !isInPayload, case .body = form, let payload = StreamChunk.largePayload(in: bytes.bytes, at: offset) {
      offset = payload.lowerBound
      payloadBytesLeft = payload.count
    }
    guard offset < bytes.count else { return nil }
    if isInPayload {
      let part = offset..<min(offset + payloadBytesLeft, bytes.count)
      offset = part.upperBound
      payloadBytesLeft -= part.count
      return .part(part)
    }
    var reader = MessagePackReader(bytes.bytes, at: offset)
    do throws(WireError) {
      try reader.requireCompleteChunk()
      let chunk = try StreamChunk(&reader)
      offset = reader.offset
      return chunk.error.map(Piece.failure) ?? .payload(chunk.payload)
    } catch {
      if error == .truncated, bytes.count - offset <= Self.chunkBytesMax { return nil }
      return .failure(.init(text: "msgpack decode error: \(error)"))
    }
  }
}
