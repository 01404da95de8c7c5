import Archive
import Base
import Crypto
import Descriptors
import Glibc
import HTTP
import Workload

/// The files of pushed images on a node. A file gets its final name once it is verified and flushed, and never changes
/// afterwards. Every method blocks, and only one may change files at a time. Images must be well formed.
struct BlobDirectory: Sendable {
  let path: String

  func survey(removing unwanted: Set<String>) -> ImageProgress {
    var progress = ImageProgress()
    progress.files = listDirectory(path).filter { unsafe !unwanted.contains($0) || unlink("\(path)/\($0)") != 0 }
    return progress
  }

  /// What is there of the image. A complete one is damaged unless its configuration names exactly its layers.
  func status(of image: PushedImage) -> ImageProgress {
    var progress = ImageProgress()
    let files = image.files
    for (index, file) in files.enumerated() where files.firstIndex(of: file) == index {
      if open(file)?.size == Int64(image.blobs[index].size) {
        progress.files.append(file)
        continue
      }
      var next = ImageChunk()
      next.blob = index
      // Writing the last byte is what verifies a file.
      next.offset = min(Int(open(file + ImageOrder.partialSuffix)?.size ?? 0), image.blobs[index].size - 1)
      progress.missing.append(next)
    }
    guard progress.missing.isEmpty, !image.matches(configuration: read(ImageChunk(), of: image).data) else {
      return progress
    }
    removeDamaged(of: image)
    return ImageProgress(
      failure: "its configuration does not match its layers; build and push it again", isDamaged: true)
  }

  /// Rebuilds an image's record from its configuration and the names of the files; nil unless all of it is here.
  func find(_ reference: ImageReference) -> PushedImage? {
    let files = listDirectory(path)
    var image = PushedImage()
    image.namespace = reference.namespace
    image.name = reference.name
    func addBlob(_ digest: String) -> Bool {
      let prefix = "\(reference.namespace).\(digest)."
      let sizes = files.filter { $0.hasPrefix(prefix) }.compactMap { Int($0.dropFirst(prefix.count)) }
      guard let size = sizes.first(where: { open("\(prefix)\($0)")?.size == Int64($0) }) else { return false }
      var blob = ImageBlob()
      blob.digest = digest
      blob.size = size
      image.blobs.append(blob)
      return true
    }
    guard addBlob(reference.digest),
      let contents = PushedImage.contents(ofConfiguration: read(ImageChunk(), of: image).data),
      contents.layers.allSatisfy(addBlob)
    else { return nil }
    image.architecture = contents.architecture
    return image.isWellFormed ? image : nil
  }

  func read(_ chunk: ImageChunk, of image: PushedImage) -> ImageProgress {
    var progress = ImageProgress()
    let count = min(ImageChunk.bytesMax, image.blobs[chunk.blob].size, chunk.count > 0 ? chunk.count : .max)
    progress.data = open(image.files[chunk.blob])?.read(at: Int64(chunk.offset), count) ?? []
    return progress
  }

  /// Also reads a blob that is still arriving, but only whole chunks of it. Whoever takes them verifies the blob.
  func readArrived(_ chunk: ImageChunk, of image: PushedImage) -> ImageProgress {
    var progress: ImageProgress = ImageProgress()
    let count: Int = min(ImageChunk.bytesMax, chunk.count > 0 ? chunk.count : .max)
    progress.data = open(image.files[chunk.blob] + ImageOrder.partialSuffix)?.read(at: Int64(chunk.offset), count) ?? []
    return progress.data.count == count ? progress : read(chunk, of: image)
  }

  /// Whether bytes before the chunk are missing.
  func hasGap(before chunk: ImageChunk, of image: PushedImage) -> Bool {
    let file = image.files[chunk.blob]
    return chunk.offset > open(file + ImageOrder.partialSuffix)?.size ?? open(file)?.size ?? 0
  }

  /// Returns the image's status afterwards. A chunk may be written more than once.
  func write(_ chunk: ImageChunk, of image: PushedImage, isCompressed: Bool) -> ImageProgress {
    let blob = image.blobs[chunk.blob]
    let file = image.files[chunk.blob]
    let partial = file + ImageOrder.partialSuffix
    let damaged = ImageProgress(
      failure: "the layer \(blob.digest.prefix(12)) is damaged; build and push the image again", isDamaged: true)
    guard open(file)?.size != Int64(blob.size) else { return status(of: image) }
    var data = isCompressed ? [] : chunk.data
    if isCompressed {
      do { try Gzip.expand(Spool(chunk.data), limit: ImageChunk.bytesMax) { data.append(contentsOf: $0) } } catch {
        return damaged
      }
    }
    guard (0...(open(partial)?.size ?? 0)).contains(Int64(chunk.offset)) else {
      return ImageProgress(failure: "the upload is incomplete; push the image again")
    }
    guard data.count <= blob.size - chunk.offset else { return damaged }
    unsafe mkdir(path, 0o700)
    guard hasRoom(for: blob.size - chunk.offset) else {
      return ImageProgress(failure: "the disk of \(path) is nearly full; free some space")
    }
    var failure: ImageProgress { ImageProgress(failure: "cannot write to \(path): \(systemMessage(errno))") }
    let descriptor = unsafe Glibc.open("\(path)/\(partial)", O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { return failure }
    defer { close(descriptor) }
    guard lseek(descriptor, chunk.offset, SEEK_SET) >= 0, Descriptor.writeAll(data, to: descriptor) else {
      return failure
    }
    guard chunk.offset + data.count == blob.size else { return status(of: image) }
    guard keep(partial, ifItIs: blob) else { return damaged }
    let directory = unsafe Glibc.open(path, O_RDONLY | O_CLOEXEC)
    defer { close(directory) }
    guard fsync(descriptor) == 0, unsafe rename("\(path)/\(partial)", "\(path)/\(file)") == 0, fsync(directory) == 0
    else { return failure }
    return status(of: image)
  }

  /// Reads all of the image's files, and removes those that the disk has changed, so that they are fetched again.
  func removeDamaged(of image: PushedImage) {
    for (file, blob) in zip(image.files, image.blobs) { _ = keep(file, ifItIs: blob) }
  }

  /// The archive that gives an engine this image under `tag`; nil if a file is missing. As with an `ImageArchive`, the
  /// engine sees no name, link or header that a user has chosen.
  func archive(of image: PushedImage, tag: String) -> [UploadPart]? {
    let names = image.blobs.enumerated().map { $1.digest + ($0 == 0 ? ".json" : ".tar") }
    let layers = JSONValue.array(names.dropFirst().map { .string($0) })
    let manifest: JSONValue = [["Config": .string(names[0]), "RepoTags": [.string(tag)], "Layers": layers]]
    var parts: [UploadPart] = []
    var pending = Tar.file("manifest.json", manifest.serialized, 0)
    for (index, name) in image.files.enumerated() where names.firstIndex(of: names[index]) == index {
      guard let file = open(name) else { return nil }
      parts.append(UploadPart(bytes: pending + Tar.header(names[index], Int(file.size), 0), file: file))
      pending = Tar.padding(after: Int(file.size))
    }
    return parts + [UploadPart(bytes: pending + Tar.end)]
  }

  func open(_ file: String) -> OpenedFile? { OpenedFile(onHost: "\(path)/\(file)")?.readable() }

  private func keep(_ name: String, ifItIs blob: ImageBlob) -> Bool {
    guard let file = open(name) else { return false }
    let hash = IncrementalSHA256()
    for offset in stride(from: 0, to: file.size, by: 1 << 18) {
      let bytes = file.read(at: offset, 1 << 18)
      hash.add(bytes.bytes)
    }
    if hash.finish()?.hexadecimal == blob.digest { return true }
    unsafe unlink("\(path)/\(name)")
    return false
  }

  /// Images leave a tenth of the disk to tasks and to the servers' state, and of a large disk 2 GiB.
  private func hasRoom(for bytes: Int) -> Bool {
    var disk = statvfs()
    guard unsafe statvfs(path, &disk) == 0 else { return true }
    return disk.f_bavail &* disk.f_frsize >= UInt(bytes) + min(disk.f_blocks &* disk.f_frsize / 10, 2 << 30)
  }
}
