import Archive
import Base
import Crypto
import HTTP
import Workload

/// An image in an archive of `docker save` or `podman save`. The nodes verify its layers.
struct SavedImage {
  private(set) var image = PushedImage()
  /// By digest. A layer may be compressed.
  private var contents: [String: Spool] = [:]

  private static let damaged = ClientError(text: "the archive is damaged or incomplete; save the image again")

  /// `known` has the namespace's images.
  init(_ archive: Spool, name: String, known: [ImageView]) throws {
    try self.init(archive, name: name, sizes: Dictionary(known.filter(\.isPushed).flatMap(\.blobs)) { one, _ in one })
  }

  /// `sizes` has those of the layers that the cluster knows, by digest, which spares decompressing them.
  init(_ archive: Spool, name: String, sizes: [String: Int]) throws {
    let files = try Self.files(in: archive)
    guard let manifests = files["manifest.json"].flatMap({ try? JSONValue(parsing: $0.chunk(at: 0)) })?.array else {
      throw ClientError(text: "the archive has no manifest.json; make it with 'docker save' or 'podman save'")
    }
    let named = manifests.first { $0.texts("RepoTags").contains { ImageReference.canonical($0) == name } }
    guard let manifest = manifests.count == 1 ? manifests.first : named else {
      throw ClientError(text: "the archive has no image of this name; save only that image")
    }
    guard let file = files[manifest.text("Config")], case let configuration = try file.chunk(at: 0),
      let digest = Digest.sha256.of(configuration)?.hexadecimal, manifest.text("Config").contains(digest)
    else { throw Self.damaged }
    guard let (architecture, layers) = PushedImage.contents(ofConfiguration: configuration) else {
      throw ClientError(text: "it is not a valid image for Linux; build it for a platform such as linux/amd64")
    }
    contents[digest] = file
    // Docker 20.10 writes a repeated layer once, and links to it.
    for (layer, path) in zip(layers, manifest.texts("Layers")) { contents[layer] = files[path] ?? contents[layer] }
    image.name = name
    image.architecture = architecture
    image.volumes = try JSONValue(parsing: configuration)["config"]?["Volumes"]?.object?.members.map(\.name) ?? []
    for digest in [digest] + layers {
      var blob = ImageBlob()
      blob.digest = digest
      blob.size = try sizes[digest] ?? size(of: digest)
      image.blobs.append(blob)
    }
  }

  /// `blobs` has the configuration and the layers, each with its digest and without compression.
  init(name: String, architecture: String, blobs: [(digest: String, content: Spool)]) {
    image.name = name
    image.architecture = architecture
    for (digest, content) in blobs {
      var blob = ImageBlob()
      blob.digest = digest
      blob.size = content.count
      contents[digest] = content
      image.blobs.append(blob)
    }
  }

  /// Passes on a blob's content from `start`, without compression, with the offset of each chunk.
  func forEachChunk(
    of digest: String, from start: Int, chunkBytes: Int = ImageChunk.bytesMax, _ body: (Int, [UInt8]) throws -> Void
  ) throws {
    var position = 0
    var pending: [UInt8] = []
    try read(digest) { bytes in
      var taken = min(max(0, start - position), bytes.byteCount)
      while taken < bytes.byteCount {
        let end = min(bytes.byteCount, taken + chunkBytes - pending.count)
        pending.append(contentsOf: bytes.extracting(taken..<end))
        taken = end
        guard pending.count == chunkBytes else { continue }
        try body(position + end - pending.count, pending)
        pending = []
      }
      position += bytes.byteCount
    }
    guard position == image.blobs.first(where: { $0.digest == digest })?.size else { throw Self.damaged }
    if !pending.isEmpty { try body(position - pending.count, pending) }
  }

  private func size(of digest: String) throws -> Int {
    var size = 0
    try read(digest) { size += $0.byteCount }
    return size
  }

  private func read(_ digest: String, _ body: (RawSpan) throws -> Void) throws {
    // With the containerd store, `docker save` can leave a layer out and still succeed.
    guard let file = contents[digest] else {
      throw ClientError(text: "the archive lacks the layer \(digest.prefix(12)); pull its base image, and build again")
    }
    let start = try file.chunk(at: 0)
    if start.starts(with: [0x28, 0xB5, 0x2F, 0xFD]) { throw Self.hasZstd }
    guard start.starts(with: GzipWriter.header.prefix(3)) else { return try file.forEachChunk(body) }
    do { try Gzip.expand(file, limit: .max, body) } catch is Gzip.Failure { throw Self.damaged }
  }

  /// The option of `docker build` that also compresses the layers of the base image anew.
  static let gzipOutput: String = "--output=type=docker,compression=gzip,force-compression=true"
  static var hasZstd: ClientError {
    ClientError(text: "a layer is compressed with zstd; build the image with 'docker build \(gzipOutput)'")
  }

  /// The regular files of a tar archive.
  private static func files(in archive: Spool) throws -> [String: Spool] {
    var files: [String: Spool] = [:]
    var offset = 0
    while offset + Tar.blockBytes <= archive.count {
      let header = try ArchiveMember(archive, start: offset).read(0..<Tar.blockBytes)
      if header.allSatisfy({ $0 == 0 }) { return files }
      guard let (name, size, type) = try? Tar.parse(header[...]) else { break }
      offset += Tar.blockBytes
      if type == UInt8(ascii: "0"), size > 0 {
        files[String(name.trimmingPrefix("./"))] = Spool(file: ArchiveMember(archive, start: offset), count: size)
      }
      offset += size + Tar.padding(after: size).count
    }
    throw damaged
  }
}

/// Lets a `Spool` read a part of another, which is wholly in a file or wholly in memory.
private final class ArchiveMember: SpoolFile {
  private let archive: Spool
  private let start: Int
  let waitingBytes = 0

  init(_ archive: Spool, start: Int) {
    self.archive = archive
    self.start = start
  }

  func append(_ bytes: RawSpan) { preconditionFailure("an archive is only read") }
  func spill() {}

  func read(_ range: Range<Int>) throws(SpoolError) -> [UInt8] {
    let shifted = start + range.lowerBound..<start + range.upperBound
    return try archive.file?.read(shifted) ?? Array(archive.inMemory[shifted])
  }
}
