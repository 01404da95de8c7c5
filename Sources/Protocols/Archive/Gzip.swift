import Base
import CZlib

/// The gzip format, using zlib.
public enum Gzip {
  /// Why the bytes are not a valid gzip file. The messages match Go's decoder, because operators know them and scripts
  /// match on them.
  package enum Failure: Error, Hashable {
    /// No bytes at all.
    case empty
    case truncated
    case invalidHeader
    case invalidData
    case tooLarge

    var text: String {
      switch self {
      case .empty: "EOF"
      case .truncated: "unexpected EOF"
      case .invalidHeader: "gzip: invalid header"
      case .invalidData: "gzip: invalid checksum"
      case .tooLarge: "the content is too large"
      }
    }
  }

  /// Compresses the concatenated parts into one gzip file at zlib's default level. Nil when zlib runs out of memory.
  public static func compress(_ parts: [[UInt8]]) -> [UInt8]? {
    var (writer, file) = (GzipWriter(isFast: false), GzipWriter.header)
    for part in parts { guard writer.compress(part.bytes, into: &file) else { return nil } }
    return file + writer.trailer
  }

  /// Decompresses one gzip file that must span the whole input, and passes its content to `body` in chunks. Stops as
  /// soon as the content exceeds `limit` bytes. Throws `Failure`, `SpoolError`, or what `body` throws.
  package static func expand(_ file: Spool, limit: Int, _ body: (RawSpan) throws -> Void) throws {
    guard !file.isEmpty else { throw Failure.empty }
    // Go's decoder reads the whole ten-byte header before it checks it, so a shorter file counts as truncated.
    guard file.count >= GzipWriter.header.count else { throw Failure.truncated }
    guard try file.chunk(at: 0).starts(with: GzipWriter.header.prefix(3)) else { throw Failure.invalidHeader }
    // The stream needs a stable address, because zlib keeps a pointer to it.
    let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    unsafe stream.initialize(to: z_stream())
    defer { unsafe stream.deallocate() }
    guard unsafe czlib_inflate_gzip(stream) == Z_OK else { throw Failure.tooLarge }
    defer { unsafe inflateEnd(stream) }
    var buffer = [UInt8](repeating: 0, count: 256 << 10)
    var total = 0
    var hasEnded = false
    try file.forEachChunk { chunk in
      var offset = 0
      var produced = 0
      repeat {
        guard !hasEnded else { throw Failure.invalidData }
        let code = unsafe chunk.withUnsafeBytes { input in
          unsafe buffer.withUnsafeMutableBufferPointer { output in
            unsafe stream.pointee.read(UnsafeRawBufferPointer(rebasing: input[offset...]), into: output)
            return unsafe inflate(stream, Z_NO_FLUSH)
          }
        }
        guard code == Z_OK || code == Z_STREAM_END || code == Z_BUF_ERROR else { throw Failure.invalidData }
        hasEnded = code == Z_STREAM_END
        offset = unsafe chunk.byteCount - Int(stream.pointee.avail_in)
        produced = unsafe buffer.count - Int(stream.pointee.avail_out)
        total += produced
        guard total <= limit else { throw Failure.tooLarge }
        try body(buffer.bytes(0..<produced))
      } while offset < chunk.byteCount || produced == buffer.count && !hasEnded
    }
    guard hasEnded else { throw Failure.truncated }
  }
}

/// Writes a gzip file incrementally: `header`, the chunks that `compress` appends, and `trailer`. Each chunk is
/// compressed independently, so this is a plain value that may move between threads, and a chunk can be prepended
/// afterwards.
public struct GzipWriter: Sendable {
  /// RFC 1952: deflate, no name, no time, an unknown system.
  public static let header: [UInt8] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 0xFF]

  private let level: Int32
  private var checksum: UInt = 0
  private var count = 0

  /// With `isFast`, compression is three times as fast, and the result is about a quarter larger.
  public init(isFast: Bool = true) { level = isFast ? 1 : 6 }

  /// Appends the compressed chunk. Returns false when zlib runs out of memory. Precondition: the chunk is smaller than
  /// 2 GiB.
  public mutating func compress(_ chunk: RawSpan, into out: inout [UInt8]) -> Bool {
    guard chunk.byteCount > 0 else { return true }
    var stream = unsafe z_stream()
    return unsafe withUnsafeMutablePointer(to: &stream) { stream in
      guard unsafe czlib_deflate_raw(stream, level) == Z_OK else { return false }
      defer { unsafe deflateEnd(stream) }
      // Add 16 bytes, because the bound does not include the empty block that ends the chunk on a byte boundary.
      let capacity = unsafe Int(deflateBound(stream, UInt(chunk.byteCount))) + 16
      var code = Z_OK
      out += unsafe [UInt8](unsafeUninitializedCapacity: capacity) { output, filled in
        unsafe chunk.withUnsafeBytes { input in
          unsafe stream.pointee.read(input, into: output)
          checksum = unsafe crc32(checksum, stream.pointee.next_in, stream.pointee.avail_in)
          code = unsafe deflate(stream, Z_SYNC_FLUSH)
        }
        filled = unsafe output.count - Int(stream.pointee.avail_out)
      }
      count += chunk.byteCount
      return unsafe code == Z_OK && stream.pointee.avail_out > 0
    }
  }

  /// Adds the checksum and length of `other`, whose chunks follow this writer's in the file.
  mutating func combine(with other: GzipWriter) {
    checksum = crc32_combine(checksum, other.checksum, other.count)
    count += other.count
  }

  /// An empty last block, the checksum and the length.
  public var trailer: [UInt8] {
    var bytes: [UInt8] = [3, 0]
    // Both numbers are little-endian in gzip, hence the byte swaps.
    bytes.append(bigEndian: UInt32(truncatingIfNeeded: checksum).byteSwapped)
    bytes.append(bigEndian: UInt32(truncatingIfNeeded: count).byteSwapped)
    return bytes
  }
}

extension z_stream {
  /// Points zlib at its next input and output buffers.
  fileprivate mutating func read(_ input: UnsafeRawBufferPointer, into output: UnsafeMutableBufferPointer<UInt8>) {
    unsafe next_in = UnsafeMutablePointer(mutating: input.baseAddress?.assumingMemoryBound(to: UInt8.self))
    unsafe avail_in = UInt32(input.count)
    unsafe next_out = output.baseAddress
    unsafe avail_out = UInt32(output.count)
  }
}
