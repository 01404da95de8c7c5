import Archive
import Base
import Descriptors
import Glibc

/// An open folder in which containers may be writing. No method follows a link, and all block.
///
/// The kernel's names need not be UTF-8, and Swift would take two spellings of an accent for one name. So each name
/// here is `FilePack.escaped`.
final class TreeFolder {
  private let handle: OpenedFile
  private var descriptor: Int32 { handle.descriptor }

  private static let flags: Int32 = O_RDONLY | O_DIRECTORY | O_CLOEXEC

  /// No task may be able to replace a part of the path.
  init(trusted path: String) throws {
    guard let opened: OpenedFile = OpenedFile(onHost: path) else { throw VolumeFailure(cannot: "open \(path)") }
    handle = opened
  }

  private init(_ handle: OpenedFile) { self.handle = handle }

  // MARK: Reading

  /// Nil if the name is not that of a folder. Any other failure is thrown, or it would pass for a lack of data.
  func folder(_ name: String) throws -> TreeFolder? {
    try opened(name).flatMap { $0.kind == S_IFDIR ? TreeFolder($0) : nil }
  }

  /// The folder at a path below this one. With a `model`, a missing part is made like the one in there.
  func folder(at path: String, creatingLike model: TreeFolder? = nil) throws -> TreeFolder? {
    var current: TreeFolder? = self
    var model: TreeFolder? = model
    for name in path.split(separator: "/").map(String.init) {
      if let status: stat = try model?.status(name) { try current?.makeFolder(name, TreeItem.Access(status)) }
      current = try current?.folder(name)
      model = try model?.folder(name)
    }
    return current
  }

  func names() throws -> [String] {
    guard let listing = unsafe fdopendir(openat(descriptor, ".", Self.flags)) else {
      throw VolumeFailure(cannot: "list a folder")
    }
    defer { unsafe closedir(listing) }
    var names: [String] = []
    while true {
      errno = 0
      guard let entry = unsafe readdir(listing) else { break }
      let name: String = unsafe withUnsafePointer(to: &entry.pointee.d_name) {
        unsafe $0.withMemoryRebound(to: CChar.self, capacity: 256) {
          unsafe FilePack.escaped(Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))))
        }
      }
      if name != ".", name != ".." { names.append(name) }
    }
    guard errno == 0 else { throw VolumeFailure(cannot: "list a folder") }
    return names
  }

  /// Nil if nothing has the name.
  func status(_ name: String) throws -> stat? {
    var status: stat = stat()
    if unsafe fstatat(descriptor, Self.bytes(of: name), &status, AT_SYMLINK_NOFOLLOW) == 0 { return status }
    guard errno == ENOENT || errno == ENAMETOOLONG else { throw VolumeFailure(cannot: "examine \(name)") }
    return nil
  }

  /// The hash of a file's bytes, or of a link's target. Nil for anything else.
  func hash(of name: String) throws -> String? {
    guard let file: OpenedFile = try opened(name) else { return nil }
    if file.kind == S_IFLNK { return FilePack.hash(ofDigests: file.targetBytes ?? []) }
    guard file.kind == S_IFREG else { return nil }
    guard let readable: OpenedFile = file.readable() else { throw VolumeFailure(cannot: "read \(name)") }
    return FilePack.hash(size: Int(file.size)) { readable.read(at: Int64($0.lowerBound), $0.count) }
  }

  /// The start of a regular file; nil if the name is not that of one.
  func read(_ name: String, bytesMax: Int) throws -> [UInt8]? {
    guard let file: OpenedFile = try opened(name), file.kind == S_IFREG else { return nil }
    guard let readable: OpenedFile = file.readable() else { throw VolumeFailure(cannot: "read \(name)") }
    return readable.read(at: 0, min(bytesMax, Int(file.size)))
  }

  /// Nil if nothing has the name.
  func opened(_ name: String) throws -> OpenedFile? {
    if let file: OpenedFile = OpenedFile(bytes: Self.unescaped(name), in: handle) { return file }
    guard errno == ENOENT else { throw VolumeFailure(cannot: "open \(name)") }
    return nil
  }

  // MARK: Writing

  /// Replaces a file that has the new name.
  func move(_ name: String, to other: TreeFolder, as newName: String? = nil) throws {
    guard unsafe renameat(descriptor, Self.bytes(of: name), other.descriptor, Self.bytes(of: newName ?? name)) == 0
    else { throw VolumeFailure(cannot: "move \(name)") }
  }

  /// Does nothing if something has the name.
  func makeFolder(_ name: String, _ access: TreeItem.Access? = nil) throws {
    guard unsafe mkdirat(descriptor, Self.bytes(of: name), 0o700) == 0 else {
      if errno == EEXIST { return }
      throw VolumeFailure(cannot: "create \(name)")
    }
    if let access { try folder(name)?.set(access) }
  }

  func set(_ access: TreeItem.Access) throws {
    let isSet: Bool = handle.withDescriptorPath { path in
      // An agent that is not root has containers that run under its own user.
      unsafe (chown(path, access.user, access.group) == 0 || geteuid() != 0) && chmod(path, access.mode) == 0
    }
    guard isSet else { throw VolumeFailure(cannot: "set the owner of a folder") }
  }

  /// Removes anything but a folder, if it is there.
  func removeFile(_ name: String) throws {
    guard unsafe unlinkat(descriptor, Self.bytes(of: name), 0) == 0 || errno == ENOENT else {
      throw VolumeFailure(cannot: "remove \(name)")
    }
  }

  func removeFolderIfEmpty(_ name: String) { unsafe unlinkat(descriptor, Self.bytes(of: name), AT_REMOVEDIR) }

  /// Gives a file a second name in another folder.
  func link(_ name: String, into other: TreeFolder) throws {
    guard unsafe linkat(descriptor, Self.bytes(of: name), other.descriptor, Self.bytes(of: name), 0) == 0 else {
      throw VolumeFailure(cannot: "link \(name)")
    }
  }

  func makeLink(_ name: String, to target: [UInt8]) throws {
    guard unsafe symlinkat(target + [0], descriptor, Self.bytes(of: name)) == 0 else {
      throw VolumeFailure(cannot: "create \(name)")
    }
  }

  /// Makes a new file with `size` bytes. Its time has whole seconds, by which `TreeItem` knows that nobody has written.
  func makeFile(_ name: String, _ access: TreeItem.Access, size: Int = 0, read: (Range<Int>) -> [UInt8] = { _ in [] })
    throws
  {
    let path = Self.bytes(of: name).map { CChar(truncatingIfNeeded: $0) }
    let file = unsafe openat(descriptor, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw VolumeFailure(cannot: "create \(name)") }
    defer { close(file) }
    for offset in stride(from: 0, to: size, by: FilePack.chunkBytes) {
      let range = offset..<min(size, offset + FilePack.chunkBytes)
      let bytes = read(range)
      guard bytes.count == range.count, Descriptor.writeAll(bytes, to: file) else {
        throw VolumeFailure(cannot: "write \(name)")
      }
    }
    var status = stat()
    guard unsafe fstat(file, &status) == 0, fchown(file, access.user, access.group) == 0 || geteuid() != 0,
      fchmod(file, access.mode) == 0, case let time = timespec(tv_sec: status.st_mtim.tv_sec, tv_nsec: 0),
      unsafe futimens(file, [time, time]) == 0
    else { throw VolumeFailure(cannot: "write \(name)") }
  }

  /// Replaces a file at once and durably.
  func write(_ text: String, to name: String) throws {
    let draft: String = name + ".new"
    try removeFile(draft)
    let file: Int32 = unsafe openat(descriptor, draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw VolumeFailure(cannot: "create \(draft)") }
    defer { close(file) }
    let folder: Int32 = unsafe openat(descriptor, ".", Self.flags)
    defer { close(folder) }
    guard Descriptor.writeAll(Array(text.utf8), to: file), fsync(file) == 0,
      unsafe renameat(descriptor, draft, descriptor, name) == 0, fsync(folder) == 0
    else { throw VolumeFailure(cannot: "write \(name)") }
  }

  // MARK: Names

  private static let percent: UInt8 = UInt8(ascii: "%")

  static func unescaped(path: String) -> [UInt8] {
    var parts: [Substring] = path.split(separator: "%", omittingEmptySubsequences: false)
    var bytes: [UInt8] = Array(parts.removeFirst().utf8)
    for part in parts { bytes += [UInt8(part.prefix(2), radix: 16) ?? percent] + part.utf8.dropFirst(2) }
    return bytes
  }

  /// Another job may mount the volume and write a manifest. So a name that would leave the folder becomes the empty
  /// one, which nothing has.
  private static func unescaped(_ name: String) -> [UInt8] {
    if unsafe strpbrk(name, "%/") == nil, name != ".", name != "..", unsafe strlen(name) == name.utf8.count {
      return Array(name.utf8)
    }
    let bytes: [UInt8] = unescaped(path: name)
    let isDots: Bool = bytes.count <= 2 && bytes.allSatisfy { $0 == UInt8(ascii: ".") }
    return isDots || bytes.contains(0) || bytes.contains(UInt8(ascii: "/")) ? [] : bytes
  }

  /// With the closing NUL, for system calls.
  private static func bytes(of name: String) -> [UInt8] { unescaped(name) + [0] }
}

extension stat {
  var isFolder: Bool { st_mode & S_IFMT == S_IFDIR }
}
