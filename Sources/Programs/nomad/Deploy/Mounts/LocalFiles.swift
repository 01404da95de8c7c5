import Archive
import Base
import Glibc
import HTTP

/// The files of a checkout as a bind mount shows them. A test has them in memory.
protocol LocalFiles: Sendable {
  /// Follows no link. Nil for what is missing, and for a socket or a device. The entry has no path.
  func examine(_ path: String) -> FilePack.Entry?
  /// Whether a folder has another owner than the one above it, as after a container has made it.
  func hasOtherOwner(_ folder: String) -> Bool
  /// Nil if the folder cannot be read.
  func names(in folder: String) -> [String]?
  /// A part of a file, or of a link's target. It is short if the file is, or cannot be read.
  func read(_ path: String, _ range: Range<Int>) -> [UInt8]
}

extension LocalFiles {
  /// See `FilePack.hash`; nil unless the path is a file.
  func hash(of path: String) -> String? {
    guard let entry = examine(path), entry.kind == .file else { return nil }
    return FilePack.hash(size: entry.size) { read(path, $0) }
  }

  /// The README has it written into the current folder, and it gives all power over the cluster.
  func isClusterSecret(_ known: FilePack.Entry? = nil, at path: String) -> Bool {
    guard let entry = known ?? examine(path), entry.kind == .file else { return false }
    return (40...200).contains(entry.size) && read(path, 0..<4) == Array("ns1.".utf8)
  }
}

struct FilesOnDisk: LocalFiles {
  func examine(_ path: String) -> FilePack.Entry? {
    var status = stat()
    guard unsafe lstat(path, &status) == 0 else { return nil }
    switch status.st_mode & S_IFMT {
    case S_IFREG: return FilePack.Entry(.file, mode: status.st_mode & 0o777, size: status.st_size, path: "")
    case S_IFLNK: return FilePack.Entry(.link, mode: 0, size: status.st_size, path: "")
    case S_IFDIR: return FilePack.Entry(.folder, mode: 0, size: 0, path: "")
    default: return nil
    }
  }

  func hasOtherOwner(_ folder: String) -> Bool {
    var (own, outer) = (stat(), stat())
    return unsafe stat(folder, &own) == 0 && stat(folder + "/..", &outer) == 0 && own.st_uid != outer.st_uid
  }

  func names(in folder: String) -> [String]? {
    guard unsafe access(folder, R_OK | X_OK) == 0 else { return nil }
    return listDirectory(folder).map { $0.utf8.last == UInt8(ascii: "/") ? String($0.dropLast()) : $0 }
  }

  func read(_ path: String, _ range: Range<Int>) -> [UInt8] {
    let descriptor = unsafe open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
    guard descriptor >= 0 else {
      var target = [UInt8](repeating: 0, count: range.upperBound)
      let count = unsafe readlink(path, &target, target.count)
      return Array(target.prefix(max(0, count)).dropFirst(range.lowerBound))
    }
    defer { close(descriptor) }
    return unsafe [UInt8](unsafeUninitializedCapacity: range.count) { buffer, filled in
      filled = max(0, unsafe pread(descriptor, buffer.baseAddress, range.count, range.lowerBound))
    }
  }
}
