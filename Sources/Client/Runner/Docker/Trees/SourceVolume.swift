import Base
import Client
import Glibc

/// A volume of sources, with the containers that use its trees at one moment. Its methods block.
struct SourceVolume: Sendable {
  let directory: String
  let users: [TreeUser]

  func isUsed(_ tree: SourceTree) -> Bool { users.contains { $0.root == tree.root } }

  func mountPoints(in tree: SourceTree) -> Set<String> {
    Set(users.filter { $0.root == tree.root }.flatMap(\.mountPoints))
  }

  /// The tree for a container that starts, which may have to be updated or created. A release leaves the files of the
  /// running instances alone, unless it needs their data.
  func choose(for mount: TreeMount) throws -> SourceTree {
    let trees: [SourceTree] = try SourceTree.all(in: directory)
    let used: [SourceTree] = trees.filter(isUsed)
    let unused: [SourceTree] = trees.filter { !isUsed($0) }
    let hasEdition = { (tree: SourceTree) throws -> Bool in try tree.editions().contains(mount.edition) }
    if let own: SourceTree = try used.first(where: hasEdition) { return own }
    if mount.place.kept.kind != .sources, let shared: SourceTree = used.last { return shared }
    if used.isEmpty, unused.count == 1 { return unused[0] }
    return try (used + unused).first { try !$0.data().isEmpty } ?? unused.first(where: hasEdition) ?? unused.first
      ?? SourceTree(directory: directory, number: (trees.last?.number ?? 0) + 1)
  }

  /// Merges the trees that nobody uses into one.
  func gather(into heir: SourceTree, aside: SetAside) throws {
    for tree in try SourceTree.all(in: directory) where tree != heir && !isUsed(tree) {
      try tree.dissolve(into: heir, mountPoints: mountPoints(in: heir), aside: aside)
    }
  }

  /// The trees that have the files of none of their users, as after a failed release, each with the one to return to.
  func estranged() throws -> [(tree: SourceTree, mount: TreeMount)] {
    try SourceTree.all(in: directory).compactMap { tree in
      let mounts: [TreeMount] = users.filter { $0.root == tree.root }.compactMap(\.mount).filter(\.fills)
      let editions: [String] = try tree.editions()
      guard let first: TreeMount = mounts.first, !mounts.contains(where: { editions.contains($0.edition) }) else {
        return nil
      }
      return (tree, first)
    }
  }
}
