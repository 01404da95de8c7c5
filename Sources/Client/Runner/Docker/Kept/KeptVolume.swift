import Base
import Client
import Glibc
import Reactor

/// The directory of a volume in which the client keeps paths of containers, each as one entry at the top. Its methods
/// block.
///
/// Containers may be writing to the entries, and other jobs may mount the whole volume. So no link is ever followed.
struct KeptVolume: Sendable {
  let directory: String

  /// The entry of a path that belongs to one replica. The hash tells `/a/b` from `/a-b`.
  static func entry(for path: String, ofReplica index: Int) -> String {
    let readable: String = String(path.map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "-" }.suffix(64))
    return "\(index)\(readable)-\(String(FNV.hash64(path.utf8) >> 32, radix: 16))"
  }

  func path(of entry: String) -> String { "\(directory)/\(entry)" }
  func has(_ entry: String) -> Bool { FileTree.status(path(of: entry)) != nil }

  /// Makes an entry of what `make` creates at its argument, which is a place that no task can reach. So an entry that
  /// exists is complete.
  func fill(_ entry: String, with make: (String) throws -> Void) throws {
    try staged { staging in
      guard !has(entry) else { return }
      let made: String = staging + "/entry"
      try make(made)
      guard let kind: mode_t = FileTree.status(made).map({ $0.st_mode & S_IFMT }), [S_IFDIR, S_IFREG].contains(kind)
      else { return }
      try synchronize()
      guard unsafe rename(made, path(of: entry)) == 0 else { throw VolumeFailure(cannot: "create \(path(of: entry))") }
    }
  }

  /// Calls `body` with an empty folder on the volume's file system that no task can reach, and removes that afterwards.
  func staged<Value>(_ body: (String) throws -> Value) throws -> Value {
    try locked {
      let staging: String = directory + ".filling"
      HostSystem.removeTree(staging)
      defer { HostSystem.removeTree(staging) }
      guard unsafe mkdir(staging, 0o700) == 0 else { throw VolumeFailure(cannot: "create \(staging)") }
      return try body(staging)
    }
  }

  /// Takes the folder of `staged` out of the way. Deleting many files takes longer than unpacking them, and a service
  /// may be waiting. If this fails, `staged` deletes them.
  func discard(_ staging: String) {
    unsafe mkdir(rubbish, 0o700)
    unsafe rename(staging, "\(rubbish)/\(FileTree.status(staging)?.st_ino ?? 0)")
  }

  /// Deletes what `discard` has left.
  func emptyRubbish() { HostSystem.removeTree(rubbish) }

  private var rubbish: String { directory + ".rubbish" }

  func synchronize() throws { try DiskSync.fileSystem(of: directory) }

  static func run(_ command: [String]) throws {
    let call: ProgramCall = try ProgramCall(tool: command) {}
    guard call.isSuccess else { throw VolumeFailure("\(command[0]) has failed: \(call.reason.prefix(300))") }
  }

  func locked<Value>(_ body: () throws -> Value) throws -> Value {
    let descriptor: Int32 = unsafe open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { throw VolumeFailure(cannot: "open \(directory)") }
    defer { close(descriptor) }
    guard flock(descriptor, LOCK_EX) == 0 else { throw VolumeFailure(cannot: "lock \(directory)") }
    return try body()
  }
}
