import Base
import Glibc
import Reactor

/// A file that only takes space. Once a volume has filled the disk, deleting it lets the volume's neighbours write on.
struct DiskReserve: Sendable {
  private let path: String

  init(in folder: String) { path = folder + "/.reserve" }

  /// A fiftieth of the disk, but no more than the others need until somebody has looked.
  static func megabytes(onDiskOf capacity: Int) -> Int { min(capacity / 50, 256) }

  var exists: Bool { FileTree.status(path) != nil }

  /// A file system that cannot set space aside gets an empty file, so that this is not tried again. Blocks.
  func make(megabytes: Int) {
    guard FileBytes.truncateAndWrite(path, with: []) else { return }
    ProgramCall(["fallocate", "--length", "\(megabytes)MiB", path])
  }

  func release() { unsafe unlink(path) }
}
