import Glibc

/// Moves what was written in a tree that no container uses any more into the one that goes on. Deletions are not
/// repeated there. What cannot move is set aside, so the first tree can be deleted afterwards.
struct TreeMerge {
  private let source: TreeFolder
  private let changes: TreeChanges
  private let target: TreeFolder
  private let targetManifest: TreeManifest
  /// Whether the source has served before the target. Otherwise it is that of a failed release, which must not replace
  /// a file under the running instances.
  private let isOlder: Bool
  /// See `TreeUser.mountPoints`.
  private let mountPoints: Set<String>
  private let aside: SetAside

  static func run(from source: SourceTree, into target: SourceTree, mountPoints: Set<String>, aside: SetAside) throws {
    let from: TreeFolder = try source.open()
    let changes: TreeChanges = try TreeChanges(of: from)
    guard !changes.all.isEmpty else { return }
    let into: TreeFolder = try target.open()
    try TreeMerge(
      source: from, changes: changes, target: into, targetManifest: TreeManifest(reading: into),
      isOlder: source.number < target.number, mountPoints: mountPoints, aside: aside
    ).run()
  }

  private func run() throws {
    for change in changes.all {
      guard let from: TreeFolder = try source.folder(at: change.path), try from.status(change.name) != nil else {
        continue
      }
      // Litter is not worth bringing back a folder that the release has removed.
      if let into: TreeFolder = try target.folder(at: change.path, creatingLike: change.isData ? source : nil) {
        try move(change.name, from: from, into: into, at: change.path, isData: change.isData)
      } else if change.isData {
        try aside.take(change.name, from: from, at: change.path)
      }
    }
  }

  private func move(_ name: String, from: TreeFolder, into: TreeFolder, at path: String, isData: Bool) throws {
    guard let status: stat = try from.status(name), isData || isOlder else { return }
    if !status.isFolder, let members: [String] = try TreeNames.database(with: name, in: from) {
      // An empty file gives way to any database of the target's.
      if try isData || into.status(members[0]) == nil { try move(database: members, from: from, into: into, at: path) }
      return
    }
    let known: [TreeItem] = changes.manifest[path, name]
    let depth: Int = path.split(separator: "/").count
    if depth < TreeManifest.depthMax, let inner = try from.folder(name), let other = try into.folder(name) {
      for file in try inner.names() {
        let holdsData: Bool = try isData && TreeChanges.holdsData(file, in: inner, depth: depth)
        try move(file, from: inner, into: other, at: "\(path)/\(name)", isData: holdsData)
      }
    } else if try into.status(name) == nil, isOlder || known.isEmpty {
      try from.move(name, to: into)
    } else if try isData && (status.isFolder || from.hash(of: name) != into.hash(of: name)) {
      let theirs: [TreeItem] = targetManifest[path, name]
      let isSameRelease: Bool = known.elementsEqual(theirs) { $0.hasSameContent(as: $1) }
      if !status.isFolder, isSameRelease, try mayReplace(name, in: into, at: path) {
        try from.move(name, to: into)
      } else {
        try aside.take(name, from: from, at: path)
      }
    }
  }

  private func move(database members: [String], from: TreeFolder, into: TreeFolder, at path: String) throws {
    let own: [String] = try members.filter { try from.status($0) != nil }
    let theirs: [String] = try members.filter { try into.status($0) != nil }
    guard try theirs.allSatisfy({ try mayReplace($0, in: into, at: path) }) else {
      for name in own { try aside.take(name, from: from, at: path) }
      return
    }
    // A program may have the unused database open, and write to it later.
    for name in theirs { try aside.take(name, from: into, at: path) }
    for name in own { try from.move(name, to: into) }
  }

  /// Whether nobody has written to a file of the target.
  private func mayReplace(_ name: String, in folder: TreeFolder, at path: String) throws -> Bool {
    guard isOlder, !mountPoints.contains("\(path)/\(name)"), let status: stat = try folder.status(name),
      !status.isFolder
    else { return false }
    return try status.st_size == 0 || targetManifest[path, name].describe(name, in: folder, status)
  }
}
