import Glibc
import Workload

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
  /// The `identity` of each file that `share` has given to both trees.
  private let shared: Set<String>

  private static let sharedName: String = "shared"

  static func run(from source: SourceTree, into target: SourceTree, mountPoints: Set<String>, aside: SetAside) throws {
    let from: TreeFolder = try source.open()
    let changes: TreeChanges = try TreeChanges(of: from)
    guard !changes.all.isEmpty else { return }
    let into: TreeFolder = try target.open()
    let isOlder: Bool = source.number < target.number
    let lines: [UInt8] = try (isOlder ? into : from).read(sharedName, bytesMax: 64 << 20) ?? []
    try TreeMerge(
      source: from, changes: changes, target: into, targetManifest: TreeManifest(reading: into), isOlder: isOlder,
      mountPoints: mountPoints, aside: aside,
      shared: Set(lines.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) })
    ).run()
  }

  /// Gives a canary's tree a hard link to each file that the running instances have added, so both see it from the
  /// start.
  static func share(from source: SourceTree, with target: SourceTree) throws {
    let (from, into) = (try source.open(), try target.open())
    var linked: [String] = []
    func link(_ name: String, from: TreeFolder, into: TreeFolder, depth: Int) throws {
      guard let status = try from.status(name), depth < TreeManifest.depthMax else { return }
      if let inner = try from.folder(name) {
        try into.makeFolder(name, TreeItem.Access(status))
        guard let other = try into.folder(name) else { return }
        for file in try inner.names() { try link(file, from: inner, into: other, depth: depth + 1) }
      } else if TreeItem.Kind(status) != nil, !name.hasSuffix(".pid"), try into.status(name) == nil {
        try from.link(name, into: into)
        linked.append(status.identity)
      }
    }
    let changes = try TreeChanges(of: from)
    for change in changes.all where !change.path.isEmpty && changes.manifest[change.path, change.name].isEmpty {
      guard let folder = try from.folder(at: change.path), let other = try into.folder(at: change.path) else {
        continue
      }
      try link(change.name, from: folder, into: other, depth: 1)
    }
    try into.write(linked.joined(separator: "\n"), to: sharedName)
  }

  private func run() throws {
    for change in changes.all {
      guard let from: TreeFolder = try source.folder(at: change.path), try from.status(change.name) != nil else {
        continue
      }
      // What is empty is not worth bringing back a folder that the release has removed.
      let model: TreeFolder? = change.content == .unwritten ? nil : source
      if let into: TreeFolder = try target.folder(at: change.path, creatingLike: model) {
        try move(change.name, from: from, into: into, at: change.path, change.content)
      } else if change.content != .unwritten {
        try aside.take(change.name, from: from, at: change.path)
      }
    }
  }

  private func move(_ name: String, from: TreeFolder, into: TreeFolder, at path: String, _ content: KeptContent) throws
  {
    let hasBytes: Bool = content != .unwritten
    guard let status: stat = try from.status(name), hasBytes || isOlder, !shared.contains(status.identity),
      try into.status(name)?.st_ino != status.st_ino
    else { return }
    if !status.isFolder, let members: [String] = try SQLiteFiles.members(with: name, in: from) {
      if try hasBytes || into.status(members[0]) == nil {
        try move(database: members, from: from, into: into, at: path)
      }
      return
    }
    let known: [TreeItem] = changes.manifest[path, name]
    let depth: Int = path.split(separator: "/").count
    if depth < TreeManifest.depthMax, let inner = try from.folder(name), let other = try into.folder(name) {
      for file in try inner.names() {
        let own: KeptContent = try TreeChanges.content(of: file, in: inner, depth: depth)
        try move(file, from: inner, into: other, at: "\(path)/\(name)", own == .data ? content : own)
      }
    } else if try into.status(name) == nil, isOlder || (known.isEmpty && content == .data) {
      try from.move(name, to: into)
    } else if try hasBytes && (status.isFolder || from.hash(of: name) != into.hash(of: name)) {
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

extension stat {
  /// Changes when the file is written to or replaced.
  fileprivate var identity: String { "\(st_ino) \(st_size) \(st_mtim.tv_sec) \(st_mtim.tv_nsec)" }
}
