import Base
import Client
import Glibc
import Reactor

/// A folder in which restic keeps a repository's indexes and directory records, still encrypted. Without one it makes
/// a request for each directory of each snapshot.
public struct ResticCache: Sendable {
  private let path: String

  /// A larger cache is emptied before the next command, which then fetches only what it needs.
  static let bytesMax: Int = 1 << 30

  /// The folder is made when it is first used.
  public init(at path: String) { self.path = path }

  /// Calls `body` with a cache in `parent` that starts empty, and is removed afterwards.
  public static func temporary<Value>(in parent: String, _ body: (ResticCache) throws -> Value) throws -> Value {
    var name: [CChar] = Array((parent + "/restic-XXXXXX").utf8CString)
    guard unsafe mkdtemp(&name) != nil else { throw VolumeFailure(cannot: "write to \(parent)") }
    let path: String = String(decoding: name.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
    defer { HostSystem.removeTree(path) }
    return try body(ResticCache(at: path))
  }

  /// Calls `run` with restic's options. A cache that cannot be written would fail the command, so a disk that is
  /// read-only or nearly full gets none.
  func use<Value>(_ run: ([String]) throws -> Value) throws -> Value {
    unsafe mkdir(path, 0o700)
    let folder: Int32 = unsafe open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard folder >= 0 else { return try run(["--no-cache"]) }
    defer { close(folder) }
    // A server without a data directory has it in /var/tmp, where anybody could have made it.
    guard let owner: uid_t = FileTree.status(path)?.st_uid,
      owner == geteuid() || owner == FileTree.status(path + "/..")?.st_uid
    else { return try run(["--no-cache"]) }
    let room: DiskRoom = DiskRoom(path: path)
    // Every running command holds a shared lock, so nothing is removed under it.
    if flock(folder, LOCK_EX | LOCK_NB) == 0,
      try !room.fits(0) || FileTree.occupiedBytes(BytePath(path), without: []) > Self.bytesMax
    {
      for name in FileTree.names(in: path) { HostSystem.removeTree("\(path)/\(name)") }
    }
    guard flock(folder, LOCK_SH) == 0, unsafe access(path, W_OK) == 0, try room.fits(0) else {
      return try run(["--no-cache"])
    }
    return try run(["--cache-dir", path, "--cleanup-cache"])
  }
}
