import Glibc

/// What the services have written, changed or deleted in a tree, outside its throw-away folders.
struct TreeChanges {
  /// A file, or the topmost of new folders.
  struct Change {
    /// That of its folder in the manifest.
    let path: String
    let name: String
    /// False for litter and for what is empty, such as the points that the engine makes for mounts.
    let isData: Bool
  }

  let manifest: TreeManifest
  private(set) var all: [Change] = []

  init(of top: TreeFolder) throws {
    manifest = try TreeManifest(reading: top)
    guard let root: TreeFolder = try top.folder(SourceTree.rootName) else { return }
    try search(root, at: "/" + SourceTree.rootName, isLitter: false, depth: 1)
  }

  private mutating func search(_ folder: TreeFolder, at path: String, isLitter: Bool, depth: Int) throws {
    var missing: [String: [TreeItem]] = manifest.folders[path] ?? [:]
    for name in try folder.names() {
      let known: [TreeItem] = missing.removeValue(forKey: name) ?? []
      guard let status: stat = try folder.status(name), TreeItem.Kind(status) != nil else { continue }
      if status.isFolder, TreeNames.isThrowAway(folder: name, in: path) { continue }
      if status.isFolder, known.hasFolder, depth < TreeManifest.depthMax, let inner = try folder.folder(name) {
        try search(inner, at: "\(path)/\(name)", isLitter: isLitter || TreeNames.isLitter(name), depth: depth + 1)
      } else if try status.isFolder || !known.describe(name, in: folder, status) {
        let isData: Bool =
          try known.isEmpty ? Self.holdsData(name, in: folder, depth: depth) : !TreeNames.isLitter(name)
        all.append(Change(path: path, name: name, isData: isData && !isLitter))
      }
    }
    for (name, known) in missing where known.count == 1 && !TreeNames.isThrowAway(folder: name, in: path) {
      all.append(Change(path: path, name: name, isData: !isLitter && !TreeNames.isLitter(name)))
    }
  }

  /// For what no image has brought.
  static func holdsData(_ name: String, in folder: TreeFolder, depth: Int) throws -> Bool {
    guard !TreeNames.isLitter(name), let status: stat = try folder.status(name) else { return false }
    guard let inner: TreeFolder = try folder.folder(name) else { return status.st_size > 0 }
    return try depth >= TreeManifest.depthMax
      || inner.names().contains { try holdsData($0, in: inner, depth: depth + 1) }
  }
}
