import Base
import Client
import Crypto
import Descriptors
import Glibc
import Reactor

/// The directory of a volume in which the client keeps paths of containers, each as one entry at the top. Its methods
/// block.
///
/// Containers may be writing to the entries, and other jobs may mount the whole volume. So no link is ever followed.
struct KeptVolume: Sendable {
  /// A file that travels with the job.
  struct SentFile: Sendable {
    /// What follows the mount's target in its path; empty if the mount is this one file.
    let suffix: String
    let bytes: [UInt8]
    let permissions: UInt32
  }

  let directory: String

  /// The entry of a mounted file or folder, which all services and replicas share as they would on one host.
  static let sentEntry: String = "files"
  /// Has a line for each sent file: the hash of what the job last gave it, a space, and its suffix.
  private static let manifest: String = "sent"
  private static let bytesMax: Int = 4 << 20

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

  /// One call for the whole file system is much quicker than one for each of many files.
  func synchronize() throws { try Self.run(["sync", "--file-system", directory]) }

  static func run(_ command: [String]) throws {
    let call: ProgramCall = try ProgramCall(tool: command) {}
    guard call.isSuccess else { throw VolumeFailure("\(command[0]) has failed: \(call.reason.prefix(300))") }
  }

  private func locked<Value>(_ body: () throws -> Value) throws -> Value {
    let descriptor: Int32 = unsafe open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { throw VolumeFailure(cannot: "open \(directory)") }
    defer { close(descriptor) }
    guard flock(descriptor, LOCK_EX) == 0 else { throw VolumeFailure(cannot: "lock \(directory)") }
    return try body()
  }

  // MARK: Sent files

  /// Gives the entry each file that the job has changed, and leaves the others as the containers have made them. Where
  /// both have changed a file, the containers' is set aside, and its new name is among those returned.
  ///
  /// `unchanged` has the suffixes that a predecessor was sent alike, for an entry that has just been taken over.
  func update(_ files: [SentFile], unchanged: Set<String>, owner: uid_t, at time: WallTime) throws -> [String] {
    try locked {
      let former: [String: String]? = try hashes()
      var next: [String: String] = [:]
      var aside: [String] = []
      for file in files { next[file.suffix] = Self.hash(file.bytes) }
      let known: [String: String] = former ?? next.filter { unchanged.contains($0.key) }
      for suffix in Set(known.keys).union(next.keys).sorted() where known[suffix] != next[suffix] || former == nil {
        try inParent(of: Self.sentEntry + suffix, creating: owner) { parent, name in
          let present: String? = Self.hash(of: name, in: parent)
          if present != nil, known[suffix] == next[suffix] || present == next[suffix] { return }
          if present != nil, present != known[suffix] {
            let place: String = "replaced-\(time.unixSeconds)-\(aside.count)-\(name.suffix(100))"
            guard unsafe renameat(parent, name, AT_FDCWD, path(of: place)) == 0 else {
              throw VolumeFailure(cannot: "set \(name) aside")
            }
            aside.append(path(of: place))
          }
          unsafe unlinkat(parent, name, 0)
          guard let file: SentFile = files.first(where: { $0.suffix == suffix }) else { return }
          // An empty file is there to be written, by whichever user the image has.
          try Self.create(name, in: parent, file.bytes, mode: file.bytes.isEmpty ? 0o666 : file.permissions, owner)
        }
      }
      guard next != former else { return aside }
      let text: String = next.map { "\($0.value) \($0.key)\n" }.sorted().joined()
      try inParent(of: Self.manifest, creating: nil) { parent, name in
        unsafe unlinkat(parent, name + ".new", 0)
        try Self.create(name + ".new", in: parent, Array(text.utf8), mode: 0o600, geteuid())
        guard unsafe renameat(parent, name + ".new", parent, name) == 0, fsync(parent) == 0 else {
          throw VolumeFailure(cannot: "write \(path(of: name))")
        }
      }
      return aside
    }
  }

  /// The suffixes of the files in the entry that are not as they were sent, also those that containers have added.
  func changedFiles() throws -> [String] {
    let sent: [String: String] = try hashes() ?? [:]
    let edited: [String] = try sent.keys.filter { suffix in
      let present: String?? = try inParent(of: Self.sentEntry + suffix, creating: nil) { Self.hash(of: $1, in: $0) }
      return (present ?? nil) != sent[suffix]
    }
    let top: String = path(of: Self.sentEntry)
    let names: [String] = FileTree.isDirectory(top) ? FileTree.names(in: top, maximum: 1000).map { "/" + $0 } : []
    return (edited + names.filter { name in !sent.keys.contains { ($0 + "/").hasPrefix(name + "/") } }).sorted()
  }

  /// By suffix; nil if nothing has been sent yet.
  private func hashes() throws -> [String: String]? {
    guard let bytes: [UInt8] = try inParent(of: Self.manifest, creating: nil, { Self.read($1, in: $0) }) ?? nil else {
      return nil
    }
    let lines: [Substring] = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    let pairs: [(String, String)] = lines.map { (String($0.dropFirst(65)), String($0.prefix(64))) }
    let inside = pairs.filter { suffix, _ in
      suffix.isEmpty || (suffix.hasPrefix("/") && !suffix.split(separator: "/").contains(".."))
    }
    return Dictionary(inside) { first, _ in first }
  }

  private static func hash(_ bytes: [UInt8]) -> String { (Digest.sha256.of(bytes) ?? []).hexadecimal }

  /// Nil if nothing has the name. What is no small file has a text that no content has.
  private static func hash(of name: String, in parent: Int32) -> String? {
    OpenedFile(name, in: parent) == nil ? nil : read(name, in: parent).map(hash) ?? "other"
  }

  private static func read(_ name: String, in parent: Int32) -> [UInt8]? {
    guard let file: OpenedFile = OpenedFile(name, in: parent), file.kind == S_IFREG else { return nil }
    return file.withDescriptorPath { FileBytes.readAll($0, maximum: bytesMax) }
  }

  static func create(_ name: String, in parent: Int32, _ bytes: [UInt8], mode: UInt32, _ owner: uid_t) throws {
    let descriptor: Int32 = unsafe openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw VolumeFailure(cannot: "create \(name)") }
    defer { close(descriptor) }
    // An agent that is not root has containers that run under its own user.
    guard Descriptor.writeAll(bytes, to: descriptor), fchown(descriptor, owner, .max) == 0 || geteuid() != 0,
      fchmod(descriptor, mode) == 0, fsync(descriptor) == 0
    else { throw VolumeFailure(cannot: "write \(name)") }
  }

  /// Calls `body` with the open folder of a relative path and the last name in it. Missing folders are made for the
  /// given user; without one, the result is nil then.
  @discardableResult
  private func inParent<Value>(of relative: String, creating owner: uid_t?, _ body: (Int32, String) throws -> Value)
    throws -> Value?
  {
    let names: [String] = relative.split(separator: "/").map(String.init)
    var parent: Int32 = unsafe open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    defer { close(parent) }
    for name in names.dropLast() {
      if let owner, unsafe mkdirat(parent, name, 0o755) == 0 {
        unsafe fchownat(parent, name, owner, .max, AT_SYMLINK_NOFOLLOW)
      }
      let inner: Int32 = unsafe openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
      guard inner >= 0 else {
        if owner == nil { return nil }
        throw VolumeFailure(cannot: "open the folder \(name) of \(path(of: relative))")
      }
      close(exchange(&parent, with: inner))
    }
    return try body(parent, names.last ?? "")
  }
}
