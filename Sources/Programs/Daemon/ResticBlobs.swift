import Base
import Crypto
import Descriptors
import Glibc
import Runner
import Server
import Workload

/// Keeps each blob as a snapshot whose tag is the blob's name.
package struct ResticBlobs: BlobRepository {
  fileprivate let host: String
  /// Where a blob waits until it is whole and verified.
  private let directory: String
  fileprivate let restic: @Sendable () throws -> Restic

  package init(region: String, directory: String, restic: @escaping @Sendable () throws -> Restic) {
    host = "images-" + region
    self.directory = directory
    self.restic = restic
  }

  package func snapshots() throws -> [String: String] {
    let listed = try restic().snapshots(host: host, within: .minutes(10))
    return Dictionary(listed.compactMap { snapshot in snapshot.tags.first.map { ($0, snapshot.id) } }) { $1 }
  }

  package func beginUpload(of blob: ImageBlob, as file: String) throws -> any BlobUpload {
    try StagedBlob(blob, file, in: directory, of: self)
  }

  /// Writes a snapshot's blob to `path`, which is on the directory's file system, once it is whole and verified.
  package func restore(_ blob: ImageBlob, from snapshot: String, to path: String) throws {
    let staged = try StagedBlob(blob, "", in: directory, of: self)
    try restic().download(blob: snapshot, into: staged.descriptor)
    guard staged.isIntact else { throw SpoolError("its layer \(blob.digest.prefix(12)) is damaged in the repository") }
    guard fsync(staged.descriptor) == 0,
      unsafe linkat(AT_FDCWD, "/proc/self/fd/\(staged.descriptor)", AT_FDCWD, path, AT_SYMLINK_FOLLOW) == 0
    else { throw SpoolError("cannot write \(path): \(systemMessage(errno))") }
  }
}

/// A file without a name. restic would take the end of a broken pipe for the end of the blob.
private final class StagedBlob: BlobUpload {
  let descriptor: Int32
  private let blob: ImageBlob
  private let name: String
  private let repository: ResticBlobs

  /// What is left to the server's own state.
  private static let reservedBytes = 256 << 20
  /// `O_TMPFILE`, which Glibc does not export.
  private static let unnamed = 0o20_000_000 | O_DIRECTORY

  init(_ blob: ImageBlob, _ name: String, in directory: String, of repository: ResticBlobs) throws {
    var disk = statvfs()
    let needed = blob.size + Self.reservedBytes
    if unsafe statvfs(directory, &disk) == 0, disk.f_bavail &* disk.f_frsize < needed {
      throw SpoolError("a layer needs \(needed >> 20) MiB in the server's \(directory); free disk space")
    }
    let descriptor = unsafe open(directory, Self.unnamed | O_RDWR | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw SpoolError("cannot write to \(directory): \(systemMessage(errno))") }
    self.descriptor = descriptor
    self.blob = blob
    self.name = name
    self.repository = repository
  }

  deinit { close(descriptor) }

  var isIntact: Bool {
    let hash = IncrementalSHA256()
    var chunk = [UInt8](repeating: 0, count: 1 << 18)
    var offset = 0
    while case let count = unsafe pread(descriptor, &chunk, 1 << 18, offset), count > 0 {
      hash.add(chunk.bytes.extracting(0..<count))
      offset += count
    }
    return hash.finish()?.hexadecimal == blob.digest
  }

  func append(_ bytes: [UInt8]) throws {
    guard !Descriptor.writeAll(bytes, to: descriptor) else { return }
    throw SpoolError("cannot write a layer to the server's disk: \(systemMessage(errno))")
  }

  func finish() throws -> Bool {
    guard isIntact else { return false }
    try repository.restic().upload(blob: descriptor, host: repository.host, tag: name)
    return true
  }
}
