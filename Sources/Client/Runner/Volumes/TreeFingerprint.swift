import Base
import Client
import Crypto
import Glibc

/// Tells whether anything in a directory has changed, without reading a file. The kernel renews an inode's ctime with
/// each change of its content, its metadata or its entries, and no task can set that time.
struct TreeFingerprint {
  /// Empty if an entry could not be examined.
  let digest: String
  /// The size of all files with their holes.
  let fileBytes: Int64
  private let lastChangeSeconds: Int64

  /// Blocks.
  init(of directory: String) {
    let hash: IncrementalSHA256 = IncrementalSHA256()
    var newest: Int = 0
    var bytes: Int = 0
    var isComplete: Bool = true
    FileTree.walk(BytePath(directory)) { _, status, _ in
      guard let status else { return isComplete = false }
      let time: timespec = status.st_ctim
      let facts: [UInt8] = Array("\(status.st_ino) \(time.tv_sec).\(time.tv_nsec) \(status.st_size),".utf8)
      hash.add(facts.bytes)
      let share: Int = status.st_mode & S_IFMT == S_IFREG ? status.st_size / max(1, Int(clamping: status.st_nlink)) : 0
      bytes = min(1 << 60, bytes + min(1 << 60, share))
      newest = max(newest, time.tv_sec)
    }
    digest = isComplete ? hash.finish()?.hexadecimal ?? "" : ""
    fileBytes = Int64(bytes)
    lastChangeSeconds = Int64(newest)
  }

  /// Whether nothing had changed for this long before `flush`, the result of `Rsync.markTime`. Only then does the
  /// digest notice every later write: times are coarse, and a dirty page takes writes without a new one.
  func wasQuiet(forSeconds seconds: Int64, before flush: WallTime) -> Bool {
    !digest.isEmpty && lastChangeSeconds < flush.unixSeconds - seconds
  }
}
