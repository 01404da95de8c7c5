import Base
import Client
import Descriptors
import Glibc
import Reactor

/// `nomadd task-archiver DIRECTORY TASK...`: writes the ephemeral disk of the allocation in that directory to standard
/// output, and reports a failure on standard error. Returns the exit code.
public func runArchiver(arguments: [String]) -> Int32 {
  do throws(TaskFailure) {
    guard let root = arguments.first else { throw TaskFailure(.setup, "this command is for internal use by the agent") }
    let (tree, tasks) = (AllocationTree(root: root), Array(arguments.dropFirst()))
    if getuid() != 0, !DiskArchive.canRead(tree, tasks: tasks),
      let tool = RootlessNamespace.tools.first(where: { ProgramCall($0 + ["true"]).isSuccess })
    {
      return try runToEnd(tool + [RootlessNamespace.agentProgram, DiskArchive.subcommand] + arguments)
    }
    var archive = DiskArchive { Descriptor.writeAll($0, to: STDOUT_FILENO) }
    try archive.write(tree, tasks: tasks)
    return 0
  } catch {
    _ = Descriptor.writeAll(Array((error.text + "\n").utf8), to: STDERR_FILENO)
    return 1
  }
}

/// Runs a command with this process's output, and returns its exit code. The agent enforces the time limit.
private func runToEnd(_ command: [String]) throws(TaskFailure) -> Int32 {
  do throws(LoopError) {
    let child = try Subprocess(command, output: STDOUT_FILENO, errors: STDERR_FILENO)
    while true { if let code = child.wait(within: .seconds(1)) { return code } }
  } catch {
    throw TaskFailure(.setup, "\(error)")
  }
}

/// Writes an ephemeral disk, or another directory, as a tar archive in the POSIX format. Blocks.
///
/// Tasks may change the disk meanwhile, including tasks of other jobs that were handed a descriptor. So each entry is
/// opened once, from the descriptor of its directory and without following a link, and its content and metadata come
/// from that descriptor. The `tar` programs are unsuitable, because they open files by path. Names are bytes, since
/// they need not be UTF-8.
struct DiskArchive {
  /// The `nomadd` subcommand that calls `runArchiver`.
  static let subcommand = "task-archiver"

  private struct Inode: Hashable {
    let device: dev_t
    let number: ino_t
  }

  /// The type flags of tar headers.
  private enum EntryType: Unicode.Scalar {
    case file = "0"
    case hardLink = "1"
    case symbolicLink = "2"
    case directory = "5"
    case pipe = "6"
    case extendedHeader = "x"
  }

  private static let blockBytes = 512
  private static let end = [UInt8](repeating: 0, count: 2 * blockBytes)
  private static let chunkBytes = 64 << 10
  /// Each level holds two descriptors, and a process may have as few as 1024.
  private static let nestingMax = 400

  private let keepsOwners: Bool
  private var readsContent = true
  private let output: ([UInt8]) -> Bool
  /// The first path of each file that has several hard links.
  private var firstPaths: [Inode: [UInt8]] = [:]

  /// `output` receives the archive in chunks. It returns false and sets `errno` on failure. Without `keepsOwners`, all
  /// entries belong to root.
  init(keepsOwners: Bool = true, output: @escaping ([UInt8]) -> Bool) {
    self.keepsOwners = keepsOwners
    self.output = output
  }

  /// Whether this process can open everything on the disk.
  fileprivate static func canRead(_ tree: AllocationTree, tasks: [String]) -> Bool {
    var trial = DiskArchive { _ in true }
    trial.readsContent = false
    return (try? trial.write(tree, tasks: tasks)) != nil
  }

  /// Writes the whole archive of one directory. It begins with the entry `./`, so no name can make it look compressed.
  mutating func write(directory: OpenedFile) throws(TaskFailure) {
    try add(directory, as: Array(".".utf8), depth: 0)
    try put(Self.end)
  }

  /// Writes the whole archive. Devices and sockets are left out, and so are `alloc/data` and `local` if they are no
  /// longer directories.
  mutating func write(_ tree: AllocationTree, tasks: [String]) throws(TaskFailure) {
    for (owner, name) in DiskSnapshot.directories(tasks) {
      guard let path = owner.child(name), let top = try tree.diskDirectory(path) else { continue }
      try add(top, as: Array(path.description.utf8), depth: 0)
    }
    try put(Self.end)
  }

  private mutating func add(_ entry: OpenedFile, as path: [UInt8], depth: Int) throws(TaskFailure) {
    guard let status = entry.status else { throw Self.failure(path) }
    switch status.st_mode & S_IFMT {
    case S_IFDIR:
      try putHeader(.directory, path + [UInt8(ascii: "/")], status)
      try addEntries(of: entry, as: path, depth: depth + 1)
    case S_IFREG: try addFile(entry, as: path, status)
    case S_IFLNK:
      guard let target = entry.targetBytes else { throw Self.failure(path) }
      try putHeader(.symbolicLink, path, status, target: target)
    case S_IFIFO: try putHeader(.pipe, path, status)
    default: break
    }
  }

  private mutating func addEntries(of directory: OpenedFile, as path: [UInt8], depth: Int) throws(TaskFailure) {
    guard depth <= Self.nestingMax else {
      throw TaskFailure(.setup, "it has more than \(Self.nestingMax) levels of directories")
    }
    guard let listing = unsafe directory.withDescriptorPath({ unsafe opendir($0) }) else { throw Self.failure(path) }
    defer { unsafe closedir(listing) }
    while true {
      errno = 0
      guard let record = unsafe readdir(listing) else { break }
      let name = unsafe withUnsafePointer(to: &record.pointee.d_name) {
        unsafe $0.withMemoryRebound(to: UInt8.self, capacity: 256) {
          unsafe Array(UnsafeBufferPointer(start: $0, count: strlen($0)))
        }
      }
      if name.elementsEqual(".".utf8) || name.elementsEqual("..".utf8) { continue }
      let inner = path + [UInt8(ascii: "/")] + name
      guard let entry = OpenedFile(bytes: name, in: directory) else {
        // The entry has been deleted since the directory was read.
        if errno == ENOENT { continue }
        throw Self.failure(inner)
      }
      try add(entry, as: inner, depth: depth)
    }
    guard errno == 0 else { throw Self.failure(path) }
  }

  private mutating func addFile(_ entry: OpenedFile, as path: [UInt8], _ status: stat) throws(TaskFailure) {
    let inode = Inode(device: status.st_dev, number: status.st_ino)
    if status.st_nlink > 1 {
      if let first = firstPaths[inode] { return try putHeader(.hardLink, path, status, target: first) }
      firstPaths[inode] = path
    }
    guard let file = entry.readable() else { throw Self.failure(path) }
    let size = readsContent ? Int(status.st_size) : 0
    try putHeader(.file, path, status, size: size)
    var offset = 0
    while offset < size {
      errno = 0
      let chunk = file.read(at: Int64(offset), min(size - offset, Self.chunkBytes))
      guard !chunk.isEmpty else {
        throw errno == 0 ? TaskFailure(.setup, "\(Self.quotedPath(path)) has shrunk meanwhile") : Self.failure(path)
      }
      try put(chunk)
      offset += chunk.count
    }
    try put(Self.padding(after: size))
  }

  // MARK: The format

  /// Writes an extended header first if a value does not fit into its field.
  private func putHeader(_ type: EntryType, _ path: [UInt8], _ status: stat, size: Int = 0, target: [UInt8] = [])
    throws(TaskFailure)
  {
    var block = Self.emptyHeader
    var records: [UInt8] = []
    // In a ustar header, the path and the link target each have 100 bytes.
    for (key, text, offset) in [("path", path, 0), ("linkpath", target, 157)] {
      block.replaceSubrange(offset..<offset + min(text.count, 100), with: text.prefix(100))
      if text.count > 100 { records += Self.record(key, text) }
    }
    // Without this, `bsdtar` fails on a long name that is not UTF-8.
    if !records.isEmpty { records = Self.record("hdrcharset", Array("BINARY".utf8)) + records }
    let (user, group) = keepsOwners ? (status.st_uid, status.st_gid) : (0, 0)
    // For each numeric field: its pax key, its value, its offset in the header, and its count of octal digits.
    let numbers = [
      ("mode", Int(status.st_mode & 0o7777), 100, 7), ("uid", Int(user), 108, 7),
      ("gid", Int(group), 116, 7), ("size", size, 124, 11), ("mtime", status.st_mtim.tv_sec, 136, 11),
    ]
    for (key, number, offset, digits) in numbers {
      let fits = number >= 0 && number < 1 << (3 * digits)
      Self.set(fits ? number : 0, at: offset, digits: digits, in: &block)
      if !fits { records += Self.record(key, Array(String(number).utf8)) }
    }
    if !records.isEmpty {
      var extended = Self.emptyHeader
      extended.replaceSubrange(0..<9, with: "PaxHeader".utf8)
      Self.set(records.count, at: 124, digits: 11, in: &extended)
      try put(Self.finished(extended, as: .extendedHeader) + records + Self.padding(after: records.count))
    }
    try put(Self.finished(block, as: type))
  }

  private static var emptyHeader: [UInt8] {
    var block = [UInt8](repeating: 0, count: blockBytes)
    block.replaceSubrange(257..<265, with: "ustar\000".utf8)
    return block
  }

  /// Adds the type and the checksum, which counts its own field as spaces.
  private static func finished(_ header: [UInt8], as type: EntryType) -> [UInt8] {
    var block = header
    block[156] = UInt8(ascii: type.rawValue)
    block.replaceSubrange(148..<156, with: repeatElement(UInt8(ascii: " "), count: 8))
    set(block.reduce(0) { $0 + Int($1) }, at: 148, digits: 6, in: &block)
    return block
  }

  /// Writes octal digits and a NUL.
  private static func set(_ number: Int, at offset: Int, digits: Int, in block: inout [UInt8]) {
    for index in 0..<digits {
      block[offset + index] = UInt8(ascii: "0") + UInt8((number >> (3 * (digits - 1 - index))) & 7)
    }
    block[offset + digits] = 0
  }

  /// A line of an extended header. It begins with its length, which counts its own digits.
  private static func record(_ key: String, _ value: [UInt8]) -> [UInt8] {
    let rest = Array(" \(key)=".utf8) + value + [UInt8(ascii: "\n")]
    let estimate = rest.count + String(rest.count).utf8.count
    return Array(String(rest.count + String(estimate).utf8.count).utf8) + rest
  }

  private static func padding(after count: Int) -> [UInt8] {
    [UInt8](repeating: 0, count: (blockBytes - count % blockBytes) % blockBytes)
  }

  private func put(_ bytes: [UInt8]) throws(TaskFailure) {
    guard output(bytes) else { throw TaskDirectory.failure("write the archive") }
  }

  private static func quotedPath(_ path: [UInt8]) -> String { String(decoding: path, as: UTF8.self).quoted }

  private static func failure(_ path: [UInt8]) -> TaskFailure { TaskDirectory.failure("read \(quotedPath(path))") }
}
