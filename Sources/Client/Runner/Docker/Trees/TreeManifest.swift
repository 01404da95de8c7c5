import Glibc

/// What its sources have put into a tree. Whatever differs from it, a service has written.
struct TreeManifest {
  /// By the path of a folder, such as `/root/src`, and by name. A name has one version, unless an update that changes
  /// it was interrupted. Then it has each that it may have on the disk.
  var folders: [String: [String: [TreeItem]]] = [:]

  /// Bounds the recursion through a tree.
  static let depthMax: Int = 64
  private static let fileName: String = "manifest"
  /// Enough for two million files.
  private static let bytesMax: Int = 256 << 20

  /// Describes the files of a source, which are in the entry `SourceTree.rootName` of a folder.
  init(scanning top: TreeFolder, provider: String) throws {
    try add([SourceTree.rootName], of: top, at: "", provider: provider, depth: 0)
    guard [.file, .folder].contains(self["", SourceTree.rootName].first?.kind) else {
      throw VolumeFailure("its source is neither a file nor a folder")
    }
  }

  init() {}

  /// Without the file, all in the tree counts as the service's.
  init(reading top: TreeFolder) throws {
    var path: String = ""
    for line in try top.read(Self.fileName, bytesMax: Self.bytesMax)?.split(separator: UInt8(ascii: "\n")) ?? [] {
      let words: [String] = line.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
      if words.count == 1 { path = String(words[0].dropLast()) }
      guard let item: TreeItem = TreeItem(words: words.dropFirst()) else { continue }
      self[path, words[0]].append(item)
    }
  }

  subscript(path: String, name: String) -> [TreeItem] {
    get { folders[path]?[name] ?? [] }
    set { folders[path, default: [:]][name] = newValue.isEmpty ? nil : newValue }
  }

  /// Each folder has a line with its path and a slash, and then one for each item.
  func write(to top: TreeFolder) throws {
    var text: String = ""
    for (path, items) in folders {
      text += path + "/\n"
      for (name, versions) in items {
        for item in versions { text += "\(name) \(item.text)\n" }
      }
    }
    try top.write(text, to: Self.fileName)
  }

  /// The manifest that is true at every moment of an update to `next`.
  func during(updateTo next: TreeManifest) -> TreeManifest {
    var both: TreeManifest = self
    for path in Set(folders.keys).union(next.folders.keys) {
      for name in Set((folders[path] ?? [:]).keys).union((next.folders[path] ?? [:]).keys) {
        let known: [TreeItem] = self[path, name].isEmpty ? [TreeItem()] : self[path, name]
        let wanted: TreeItem = next[path, name].first ?? TreeItem()
        if !known.contains(where: wanted.hasSameContent) { both[path, name] = known + [wanted] }
      }
    }
    return both
  }

  private mutating func add(_ names: [String], of folder: TreeFolder, at path: String, provider: String, depth: Int)
    throws
  {
    guard depth < Self.depthMax else { throw VolumeFailure("its source has more than \(Self.depthMax) nested folders") }
    for name in names {
      guard let item: TreeItem = try TreeItem(name, in: folder, provider: provider) else {
        // A device would be the host's.
        try folder.removeFile(name)
        continue
      }
      self[path, name] = [item]
      guard item.kind == .folder, let inner: TreeFolder = try folder.folder(name) else { continue }
      try add(inner.names(), of: inner, at: "\(path)/\(name)", provider: provider, depth: depth + 1)
    }
  }
}
