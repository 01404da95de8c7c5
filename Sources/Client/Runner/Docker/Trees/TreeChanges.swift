import Glibc
import Workload

/// What the services have written, changed or deleted in a tree.
struct TreeChanges {
  /// A file, or the topmost of new folders.
  struct Change {
    /// That of its folder in the manifest.
    let path: String
    let name: String
    /// `unwritten` for what is new and has no byte, such as the points that the engine makes for mounts.
    let content: KeptContent
  }

  let manifest: TreeManifest
  private(set) var all: [Change] = []

  init(of top: TreeFolder) throws {
    manifest = try TreeManifest(reading: top)
    try search([SourceTree.rootName, SQLiteFiles.logName], in: top, at: "", isTransient: false, depth: 0)
  }

  var content: KeptContent { all.map(\.content).reduce(.unwritten, KeptContent.larger) }

  private mutating func search(_ names: [String], in folder: TreeFolder, at path: String, isTransient: Bool, depth: Int)
    throws
  {
    var missing = manifest.folders[path] ?? [:]
    func add(_ name: String, _ content: KeptContent) {
      let isSmaller = content == .data && (isTransient || TransientNames.contains(name))
      all.append(Change(path: path, name: name, content: isSmaller ? .transient : content))
    }
    for name in names {
      guard let status = try folder.status(name) else { continue }
      let known = missing.removeValue(forKey: name) ?? []
      guard TreeItem.Kind(status) != nil else { continue }
      if status.isFolder, known.hasFolder, depth < TreeManifest.depthMax, let inner = try folder.folder(name) {
        let isInside = isTransient || TransientNames.contains(name)
        try search(inner.names(), in: inner, at: "\(path)/\(name)", isTransient: isInside, depth: depth + 1)
      } else if try status.isFolder || !known.describe(name, in: folder, status) {
        add(name, known.isEmpty ? try Self.content(of: name, in: folder, depth: depth) : .data)
      }
    }
    for (name, known) in missing where known.count == 1 { add(name, .data) }
  }

  /// For what no source has brought.
  static func content(of name: String, in folder: TreeFolder, depth: Int) throws -> KeptContent {
    guard let status = try folder.status(name) else { return .unwritten }
    var found: KeptContent = status.st_size > 0 ? .data : .unwritten
    if depth < TreeManifest.depthMax, let inner = try folder.folder(name) {
      found = .unwritten
      for file in try inner.names() where found != .data {
        found = .larger(found, try content(of: file, in: inner, depth: depth + 1))
      }
    }
    return found == .data && TransientNames.contains(name) ? .transient : found
  }
}

extension KeptContent {
  static func larger(_ one: KeptContent, _ other: KeptContent) -> KeptContent {
    one == .data || other == .unwritten ? one : other
  }
}
