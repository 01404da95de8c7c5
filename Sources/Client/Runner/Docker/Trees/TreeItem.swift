import Glibc

/// A file, a link or a folder as an image has it.
struct TreeItem {
  enum Kind: String {
    case file, link, folder
    /// Only in a manifest of an unfinished update, which adds or removes the name.
    case absent
  }

  struct Access: Equatable {
    var mode: mode_t = 0
    var user: uid_t = 0
    var group: gid_t = 0
  }

  var kind: Kind = .absent
  /// See `TreeFolder.hash`. Times could not tell two images apart, since each clone of a repository has its own.
  var hash: String = "-"
  var size: Int = 0
  /// With `size`, it saves reading a file to learn that the service has not changed it.
  var modifiedAtSeconds: Int = 0
  var access: Access = Access()
  /// See `TreeMount.provider`.
  var provider: String = TreeMount.everybody

  func hasSameContent(as other: TreeItem) -> Bool { kind == other.kind && hash == other.hash }

  /// Whether this is what a folder has under a name.
  func describes(_ name: String, in folder: TreeFolder, _ status: stat) throws -> Bool {
    guard kind == Kind(status) else { return false }
    if kind == .folder { return true }
    guard size == status.st_size else { return false }
    if kind == .file, modifiedAtSeconds == status.st_mtim.tv_sec, status.st_mtim.tv_nsec == 0 { return true }
    return try folder.hash(of: name) == hash
  }
}

extension TreeItem {
  /// Nil for a device, a pipe or a socket.
  init?(_ name: String, in folder: TreeFolder, provider: String) throws {
    guard let status: stat = try folder.status(name), let kind: Kind = Kind(status) else { return nil }
    self.init(
      kind: kind, hash: try folder.hash(of: name) ?? "-", size: status.st_size,
      modifiedAtSeconds: status.st_mtim.tv_sec, access: Access(status), provider: provider)
  }

  /// Reads the words of `text`.
  init?(words: ArraySlice<String>) {
    let numbers: [Int] = words.dropFirst(3).compactMap { Int($0) }
    guard numbers.count == 5, let kind: Kind = Kind(rawValue: words[words.startIndex]) else { return nil }
    let access: Access = Access(
      mode: mode_t(clamping: numbers[2]), user: uid_t(clamping: numbers[3]), group: gid_t(clamping: numbers[4]))
    self.init(
      kind: kind, hash: words[words.startIndex + 1], size: numbers[0], modifiedAtSeconds: numbers[1], access: access,
      provider: words[words.startIndex + 2])
  }

  var text: String {
    "\(kind.rawValue) \(hash) \(provider) \(size) \(modifiedAtSeconds) \(access.mode) \(access.user) \(access.group)"
  }
}

extension TreeItem.Kind {
  init?(_ status: stat) {
    switch status.st_mode & S_IFMT {
    case S_IFREG: self = .file
    case S_IFLNK: self = .link
    case S_IFDIR: self = .folder
    default: return nil
    }
  }
}

extension TreeItem.Access {
  init(_ status: stat) { self.init(mode: status.st_mode & 0o7777, user: status.st_uid, group: status.st_gid) }
}

extension [TreeItem] {
  /// Whether one of these versions is what a folder has under a name.
  func describe(_ name: String, in folder: TreeFolder, _ status: stat) throws -> Bool {
    try contains { try $0.describes(name, in: folder, status) }
  }

  var hasFolder: Bool { contains { $0.kind == .folder } }
}
