import Glibc

/// Brings a tree from its manifest to an image. What the release has changed arrives, what it has removed goes, and
/// what the service has written stays. It can be repeated after an interruption, also with another image.
struct TreeUpdate {
  /// A folder of the tree, beside the image's.
  private struct Place {
    let path: String
    let live: TreeFolder
    let staged: TreeFolder?
    let isThrowAway: Bool
  }

  private let old: TreeManifest
  private let fresh: TreeManifest
  /// The manifest to store before `run`.
  let interim: TreeManifest
  /// The manifest to store after it.
  private(set) var next: TreeManifest
  /// Whether a file of an image has gone or changed, so that the tree is no longer that of the other providers.
  private(set) var hasReplaced: Bool = false
  private let provider: String
  /// See `TreeUser.mountPoints`.
  private let mountPoints: Set<String>
  private let aside: SetAside
  /// Folders go here to be deleted.
  private let trash: TreeFolder
  private var trashCount: Int = 0

  init(
    from old: TreeManifest, to fresh: TreeManifest, provider: String, mountPoints: Set<String>, aside: SetAside,
    trash: TreeFolder
  ) {
    self.old = old
    self.fresh = fresh
    interim = old.during(updateTo: fresh)
    next = fresh
    self.provider = provider
    self.mountPoints = mountPoints
    self.aside = aside
    self.trash = trash
  }

  /// Moves what is needed out of `staged`, which `fresh` describes.
  mutating func run(on top: TreeFolder, from staged: TreeFolder) throws {
    try update(SourceTree.rootName, in: Place(path: "", live: top, staged: staged, isThrowAway: false))
  }

  private mutating func update(_ name: String, in place: Place) throws {
    let status: stat? = try place.live.status(name)
    let wanted: TreeItem? = fresh[place.path, name].first
    let isFolder: Bool = status?.isFolder == true || wanted?.kind == .folder
    let isThrowAway: Bool = place.isThrowAway || (isFolder && TreeNames.isThrowAway(folder: name, in: place.path))
    if let wanted, wanted.kind == .folder { return try provide(folder: name, wanted, status, in: place, isThrowAway) }
    let known: [TreeItem] = old[place.path, name]
    if status?.isFolder == true, known.hasFolder || isThrowAway { try withdraw(folder: name, in: place, isThrowAway) }
    if wanted == nil, isForeign(known) || next.folders["\(place.path)/\(name)"]?.isEmpty == false {
      next[place.path, name] = known
    } else {
      try update(file: name, wanted, status?.isFolder == true ? place.live.status(name) : status, in: place)
    }
  }

  /// Whether another service's image has brought it.
  private func isForeign(_ known: [TreeItem]) -> Bool {
    provider != TreeMount.everybody && known.contains { ![provider, TreeMount.everybody].contains($0.provider) }
  }

  // MARK: Folders

  private mutating func enter(_ name: String, in outer: Place, _ isThrowAway: Bool) throws {
    let path: String = "\(outer.path)/\(name)"
    // A manifest that another job has written could be of any depth.
    guard path.utf8.count(where: { $0 == UInt8(ascii: "/") }) <= TreeManifest.depthMax,
      let live: TreeFolder = try outer.live.folder(name)
    else { return }
    let place: Place = Place(path: path, live: live, staged: try outer.staged?.folder(name), isThrowAway: isThrowAway)
    var names: Set<String> = Set(try live.names().filter { isThrowAway || TreeNames.isThrowAway(folder: $0, in: path) })
    names.formUnion((old.folders[path] ?? [:]).keys)
    names.formUnion((fresh.folders[path] ?? [:]).keys)
    for inner in names { try update(inner, in: place) }
  }

  private mutating func provide(
    folder name: String, _ wanted: TreeItem, _ status: stat?, in place: Place, _ isThrowAway: Bool
  )
    throws
  {
    let known: [TreeItem] = old[place.path, name]
    let isUnchanged: Bool = known.count == 1 && known.hasFolder && !isThrowAway
    if status?.isFolder == true {
      if known.map(\.access) != [wanted.access] { try place.live.folder(name)?.set(wanted.access) }
      return try enter(name, in: place, isThrowAway)
    }
    if let status {
      // The service has put something else there, such as a link.
      if isUnchanged || mountPoints.contains("\(place.path)/\(name)") { return }
      let isPristine: Bool = try isThrowAway || known.describe(name, in: place.live, status)
      if isPristine { try place.live.removeFile(name) } else { try aside.take(name, from: place.live, at: place.path) }
    }
    guard isUnchanged else { return try place.staged?.move(name, to: place.live) ?? () }
    // The service has deleted the folder, so it returns only for files that the release has changed.
    try place.live.makeFolder(name, wanted.access)
    try enter(name, in: place, isThrowAway)
    if !place.path.isEmpty { place.live.removeFolderIfEmpty(name) }
  }

  /// Takes the image's files out of a folder that it no longer has.
  private mutating func withdraw(folder name: String, in place: Place, _ isThrowAway: Bool) throws {
    let known: [TreeItem] = old[place.path, name]
    let isMounted: Bool = mountPoints.contains("\(place.path)/\(name)")
    if known.isEmpty, !isMounted {
      trashCount += 1
      return try place.live.move(name, to: trash, as: "trash-\(trashCount)")
    }
    try enter(name, in: place, isThrowAway)
    if !isMounted, !isForeign(known) { place.live.removeFolderIfEmpty(name) }
  }

  // MARK: Files and links

  private mutating func update(file name: String, _ wanted: TreeItem?, _ status: stat?, in place: Place) throws {
    let known: [TreeItem] = old[place.path, name]
    let isPristine: Bool = try status.map { try known.describe(name, in: place.live, $0) } ?? false
    let isUnchanged: Bool = known.count == 1 && wanted?.hasSameContent(as: known[0]) == true
    if isUnchanged, isPristine ? wanted?.access == known[0].access : !place.isThrowAway {
      next[place.path, name][0].modifiedAtSeconds = known[0].modifiedAtSeconds
      return
    }
    if status != nil, mountPoints.contains("\(place.path)/\(name)") {
      next[place.path, name] = known.filter { $0.kind != .folder }
      return
    }
    if !place.isThrowAway, try isInUsedDatabase(name, in: place) { return }
    if let status, status.isFolder || !(isPristine || place.isThrowAway) {
      // What the service has written stays, also where the release has removed the file.
      guard let wanted, try !wanted.describes(name, in: place.live, status) else { return }
      try aside.take(name, from: place.live, at: place.path)
    }
    hasReplaced = hasReplaced || !known.isEmpty
    if wanted == nil { try place.live.removeFile(name) } else { try place.staged?.move(name, to: place.live) }
  }

  /// Whether the name belongs to a database to which the service has written.
  private func isInUsedDatabase(_ name: String, in place: Place) throws -> Bool {
    try (TreeNames.database(with: name, in: place.live) ?? []).contains { member in
      guard let status: stat = try place.live.status(member), !status.isFolder else { return false }
      return try !interim[place.path, member].describe(member, in: place.live, status)
    }
  }
}
