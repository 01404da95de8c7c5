import Base
import Client
import Glibc
import Workload

/// The trees of one family in a volume, with the containers that use them at one moment. Its methods block.
struct SourceVolume: Sendable {
  let directory: String
  var family: String = ""
  let users: [TreeUser]

  func trees() throws -> [SourceTree] { try SourceTree.all(in: directory, family: family) }

  func isUsed(_ tree: SourceTree) -> Bool { users.contains { $0.root == tree.root } }

  func mountPoints(in tree: SourceTree) -> Set<String> {
    Set(users.filter { $0.root == tree.root }.flatMap(\.mountPoints))
  }

  /// The tree for a container that starts, which may have to be updated or created. A release leaves the files of the
  /// running instances alone, unless it needs their data.
  func choose(for mount: TreeMount) throws -> SourceTree {
    let trees: [SourceTree] = try self.trees()
    let used: [SourceTree] = trees.filter(isUsed)
    let unused: [SourceTree] = trees.filter { !isUsed($0) }
    let hasEdition = { (tree: SourceTree) throws -> Bool in try tree.editions().contains(mount.edition) }
    if let own: SourceTree = try used.first(where: hasEdition) { return own }
    if [.mixed, .guest].contains(mount.place.kept.kind), let shared: SourceTree = used.last { return shared }
    if used.isEmpty, unused.count == 1 { return unused[0] }
    return try (used + unused).first { try $0.changes().content == .data } ?? unused.first(where: hasEdition)
      ?? unused.first ?? SourceTree(directory: directory, family: family, number: (trees.last?.number ?? 0) + 1)
  }

  /// Merges the trees that nobody uses into one.
  func gather(into heir: SourceTree, aside: SetAside) throws {
    // Containers would not see another file in the place of one that they have mounted.
    let own: [String] = isUsed(heir) ? [SourceTree.rootName, SQLiteFiles.logName, SQLiteFiles.indexName] : []
    for tree in try trees() where tree != heir && !isUsed(tree) {
      try tree.dissolve(into: heir, mountPoints: mountPoints(in: heir).union(own.map { "/" + $0 }), aside: aside)
    }
  }

  /// The trees that have the files of none of their users, as after a failed release, each with the one to return to.
  func estranged() throws -> [(tree: SourceTree, mount: TreeMount)] {
    try trees().compactMap { tree in
      let mounts: [TreeMount] = users.filter { $0.root == tree.root }.compactMap(\.mount).filter(\.fills)
      let editions: [String] = try tree.editions()
      guard let first: TreeMount = mounts.first, !mounts.contains(where: { editions.contains($0.edition) }) else {
        return nil
      }
      return (tree, first)
    }
  }
}

extension KeptVolume {
  /// What all its trees hold. Anything beside them, such as a file that was set aside, counts too. It blocks.
  func content(with trees: [SourceTree]) throws -> KeptContent {
    let top = try TreeFolder(trusted: directory)
    let others = try top.names().filter { name in
      try !trees.contains { $0.name == name } && top.status(name).flatMap(TreeItem.Kind.init) != .link
        && TreeChanges.content(of: name, in: top, depth: 0) != .unwritten
    }
    return try trees.map { try $0.changes().content }.reduce(
      others.isEmpty ? .unwritten : .transient, KeptContent.larger)
  }
}
