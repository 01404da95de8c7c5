import Glibc

/// Brings a tree from its manifest to a source. What the release has changed arrives, what it has removed goes, and
/// what the service has written stays. It can be repeated after an interruption, also with another source.
struct TreeUpdate {
  /// A folder of the tree, beside the source's.
  private struct Place {
    let path: String
    let live: TreeFolder
    let staged: TreeFolder?
  }

  private let old: TreeManifest
  private let fresh: TreeManifest
  /// The manifest to store before `run`.
  let interim: TreeManifest
  /// The manifest to store after it.
  private(set) var next: TreeManifest
  /// Whether a file of a source has gone or changed, so that the tree is no longer that of the other providers.
  private(set) var hasReplaced: Bool = false
  private let mount: TreeMount
  /// See `TreeUser.mountPoints`.
  private let mountPoints: Set<String>
  private let aside: SetAside

  init(from old: TreeManifest, to fresh: TreeManifest, for mount: TreeMount, mountPoints: Set<String>, aside: SetAside)
  {
    self.old = old
    self.fresh = fresh
    interim = old.during(updateTo: fresh)
    next = fresh
    self.mount = mount
    self.mountPoints = mountPoints
    self.aside = aside
  }

  /// Moves what is needed out of `staged`, which `fresh` describes.
  mutating func run(on top: TreeFolder, from staged: TreeFolder) throws {
    try update(SourceTree.rootName, in: Place(path: "", live: top, staged: staged))
  }

  /// The first file that both the service and the release have changed.
  func conflict(in top: TreeFolder) throws -> TreeChanges.Change? {
    try TreeChanges(of: top).all.first { change in
      let (known, wanted) = (old[change.path, change.name], fresh[change.path, change.name])
      return change.content != .unwritten && !known.elementsEqual(wanted) { $0.hasSameContent(as: $1) }
    }
  }

  private mutating func update(_ name: String, in place: Place) throws {
    let status = try place.live.status(name)
    let wanted = fresh[place.path, name].first
    if let wanted, wanted.kind == .folder { return try provide(folder: name, wanted, status, in: place) }
    let known = old[place.path, name]
    if status?.isFolder == true, known.hasFolder { try withdraw(folder: name, in: place) }
    if wanted == nil, isForeign(known) || next.folders["\(place.path)/\(name)"]?.isEmpty == false {
      next[place.path, name] = known
    } else {
      try update(file: name, wanted, status?.isFolder == true ? place.live.status(name) : status, in: place)
    }
  }

  /// Whether another service's image has brought it.
  private func isForeign(_ known: [TreeItem]) -> Bool {
    mount.provider != TreeMount.everybody
      && known.contains { ![mount.provider, TreeMount.everybody].contains($0.provider) }
  }

  /// Makes room for the release's version of what the service has written. Returns false if that stays instead.
  private func displace(_ name: String, in place: Place) throws -> Bool {
    guard mount.replacesWrittenFiles else {
      aside.noteKept(name, at: place.path)
      return false
    }
    try aside.take(name, from: place.live, at: place.path)
    return true
  }

  // MARK: Folders

  private mutating func enter(_ name: String, in outer: Place) throws {
    let path = "\(outer.path)/\(name)"
    // A manifest that another job has written could be of any depth.
    guard path.utf8.count(where: { $0 == UInt8(ascii: "/") }) <= TreeManifest.depthMax,
      let live = try outer.live.folder(name)
    else { return }
    let place = Place(path: path, live: live, staged: try outer.staged?.folder(name))
    for inner in Set((old.folders[path] ?? [:]).keys).union((fresh.folders[path] ?? [:]).keys) {
      try update(inner, in: place)
    }
  }

  private mutating func provide(folder name: String, _ wanted: TreeItem, _ status: stat?, in place: Place) throws {
    let known = old[place.path, name]
    let isUnchanged = known.count == 1 && known.hasFolder
    if status?.isFolder == true {
      if known.map(\.access) != [wanted.access] { try place.live.folder(name)?.set(wanted.access) }
      return try enter(name, in: place)
    }
    if let status {
      // The service has put something else there, such as a link.
      if isUnchanged || mountPoints.contains("\(place.path)/\(name)") { return }
      guard try known.describe(name, in: place.live, status) || displace(name, in: place) else { return }
      try place.live.removeFile(name)
    }
    guard isUnchanged else { return try place.staged?.move(name, to: place.live) ?? () }
    // The service has deleted the folder, so it returns only for files that the release has changed.
    try place.live.makeFolder(name, wanted.access)
    try enter(name, in: place)
    if !place.path.isEmpty { place.live.removeFolderIfEmpty(name) }
  }

  /// Takes the source's files out of a folder that it no longer has.
  private mutating func withdraw(folder name: String, in place: Place) throws {
    try enter(name, in: place)
    if !mountPoints.contains("\(place.path)/\(name)"), !isForeign(old[place.path, name]) {
      place.live.removeFolderIfEmpty(name)
    }
  }

  // MARK: Files and links

  private mutating func update(file name: String, _ wanted: TreeItem?, _ status: stat?, in place: Place) throws {
    let known = old[place.path, name]
    let isPristine = try status.map { try known.describe(name, in: place.live, $0) } ?? false
    let isUnchanged = known.count == 1 && wanted?.hasSameContent(as: known[0]) == true
    if isUnchanged, !isPristine || wanted?.access == known[0].access {
      next[place.path, name][0].modifiedAtSeconds = known[0].modifiedAtSeconds
      return
    }
    if status != nil, mountPoints.contains("\(place.path)/\(name)") {
      next[place.path, name] = known.filter { $0.kind != .folder }
      return
    }
    if try isInUsedDatabase(name, in: place) { return }
    if let status, status.isFolder || !isPristine {
      // What the service has written stays, also where the release has removed the file.
      guard let wanted, try !wanted.describes(name, in: place.live, status), try displace(name, in: place) else {
        return
      }
    }
    hasReplaced = hasReplaced || !known.isEmpty
    if wanted == nil { try place.live.removeFile(name) } else { try place.staged?.move(name, to: place.live) }
  }

  /// Whether the name belongs to a database to which the service has written. A reader also writes to the index.
  private func isInUsedDatabase(_ name: String, in place: Place) throws -> Bool {
    try (SQLiteFiles.members(with: name, in: place.live) ?? []).contains { member in
      guard !member.hasSuffix("-shm"), let status = try place.live.status(member), !status.isFolder, status.st_size > 0
      else { return false }
      return try !interim[place.path, member].describe(member, in: place.live, status)
    }
  }
}
