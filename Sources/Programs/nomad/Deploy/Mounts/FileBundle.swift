import Archive
import Base
import Crypto
import HTTP
import Workload

/// Mounted files in the form of a pushed image, whose layers are `FilePack`s. A file's path chooses its pack, so a
/// change costs only that pack.
struct FileBundle {
  let saved: SavedImage

  /// A larger file has a pack of its own, if there are not too many.
  private static let sharedBytesMax: Int = 1 << 20
  private static let ownPacksMax: Int = 60
  private static let sharedPacksMax: Int = 64
  private static let packBytesMin: Int = 128 << 10

  /// Each entry comes with its path on this machine. `salt` keeps readers of the job from guessing a file by its
  /// digest.
  init(_ files: [(entry: FilePack.Entry, path: String)], name: String, salt: String, from disk: any LocalFiles) throws {
    let large = files.filter { $0.entry.size > Self.sharedBytesMax }.sorted { $0.entry.size > $1.entry.size }
      .prefix(Self.ownPacksMax)
    let own = Set(large.map(\.entry.path))
    let small = files.filter { !own.contains($0.entry.path) }
    let bytes = small.reduce(0) { $0 + $1.entry.size + $1.entry.path.utf8.count }
    var count = 1
    while count < Self.sharedPacksMax, bytes > count * Self.packBytesMin { count *= 4 }
    let shared = Dictionary(grouping: small) { (FNV.hash64($0.entry.path.utf8) >> 24) % UInt64(count) }
    let groups = shared.sorted { $0.key < $1.key }.map(\.value) + large.map { [$0] }
    let packs = groups.map { PackFile($0.sorted { $0.entry.path < $1.entry.path }, salt: salt, from: disk).spool }
    let digests = try packs.map(Self.digest)
    let configuration: JSONValue = [
      "os": "linux", "architecture": .string(MountedFiles.architecture),
      "rootfs": ["diff_ids": JSONValue(texts: digests.map { "sha256:" + $0 })],
    ]
    let first = Spool(Array(configuration.text().utf8))
    saved = SavedImage(
      name: name, architecture: MountedFiles.architecture,
      blobs: Array(zip([try Self.digest(of: first)] + digests, [first] + packs)))
  }

  private static func digest(of content: Spool) throws -> String {
    let hash = IncrementalSHA256()
    do { try content.forEachChunk { hash.add($0) } } catch { throw ClientError(text: "\(error)".withoutControls()) }
    return hash.finish()?.hexadecimal ?? ""
  }
}

/// Lets a `Spool` read a pack from the checkout's files, so that none is copied or held in memory.
private final class PackFile: SpoolFile {
  private struct Part {
    let start: Int
    let bytes: [UInt8]
    /// The file whose content follows the bytes, up to the next part.
    let path: String
  }

  private let parts: [Part]
  private let count: Int
  private let disk: any LocalFiles
  let waitingBytes: Int = 0

  var spool: Spool { Spool(file: self, count: count) }

  init(_ files: [(entry: FilePack.Entry, path: String)], salt: String, from disk: any LocalFiles) {
    var parts = [Part(start: 0, bytes: Array("salt \(salt)\n".utf8), path: "")]
    var end = parts[0].bytes.count
    for (entry, path) in files {
      parts.append(Part(start: end, bytes: entry.line, path: path))
      end += entry.line.count + entry.size
    }
    self.parts = parts
    count = end
    self.disk = disk
  }

  func append(_ bytes: RawSpan) { preconditionFailure("a pack is only read") }
  func spill() {}

  func read(_ range: Range<Int>) throws(SpoolError) -> [UInt8] {
    var result: [UInt8] = []
    for (index, part) in parts.enumerated() where part.start < range.upperBound {
      let (content, end) = (part.start + part.bytes.count, index + 1 < parts.count ? parts[index + 1].start : count)
      guard end > range.lowerBound else { continue }
      let (head, body) = (range.clamped(to: part.start..<content), range.clamped(to: content..<end))
      result += part.bytes[(head.lowerBound - part.start)..<(head.upperBound - part.start)]
      guard !body.isEmpty else { continue }
      let bytes = disk.read(part.path, (body.lowerBound - content)..<(body.upperBound - content))
      guard bytes.count == body.count else {
        throw SpoolError("\(part.path) cannot be read, or has just changed; make it readable, and deploy again")
      }
      result += bytes
    }
    return result
  }
}
