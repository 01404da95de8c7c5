import Archive
import Base
import Crypto
import Glibc

/// Volumes of 0.3.0 have the files of templates in the entry `files`, and their hashes in `sent`.
extension SourceTree {
  static let formerEntry: String = "files"
  private static let formerManifest: String = "sent"

  /// The tree that those files become.
  static func migrated(in directory: String) -> SourceTree { SourceTree(directory: directory, number: 0) }

  /// Turns the entry into a tree, if the volume has it. That disturbs no running container, and can be repeated after
  /// an interruption. It blocks.
  static func migrate(in directory: String) throws {
    let (top, tree) = (try TreeFolder(trusted: directory), migrated(in: directory))
    guard let status = try top.status(formerEntry), TreeItem.Kind(status) != .link else { return }
    try top.makeFolder(tree.name, TreeItem.Access(mode: 0o755))
    let inner = try tree.open()
    try manifest(ofFormerEntryIn: top).write(to: inner)
    for ending in ["-wal", "-shm", ""] {
      guard let found = try top.status(formerEntry + ending), TreeItem.Kind(found) != .link else { continue }
      try top.move(formerEntry + ending, to: inner, as: rootName + ending)
      // The engine reads a former container only if the sources of its mounts are still there.
      try top.makeLink(formerEntry + ending, to: Array("\(tree.name)/\(rootName)\(ending)".utf8))
    }
    try top.removeFile(formerManifest)
  }

  /// Each line of `sent` has a file's SHA-256, a space, and its path below the entry. No such file had two chunks.
  private static func manifest(ofFormerEntryIn top: TreeFolder) throws -> TreeManifest {
    var manifest = TreeManifest()
    let empty = FilePack.hash(ofDigests: [])
    for line in try top.read(formerManifest, bytesMax: 4 << 20)?.split(separator: UInt8(ascii: "\n")) ?? [] {
      let digits = Array(line.prefix(64))
      let digest = stride(from: 0, to: digits.count - 1, by: 2).compactMap {
        UInt8(String(decoding: digits[$0...$0 + 1], as: UTF8.self), radix: 16)
      }
      let names = FilePack.escaped(Array(line.dropFirst(65))).split(separator: "/").map(String.init)
      var (folder, path): (TreeFolder?, String) = (top, "")
      for (depth, name) in ([formerEntry] + names).enumerated() {
        let (status, own) = (try folder?.status(name), depth == 0 ? rootName : name)
        var item = TreeItem(kind: .folder, access: status.map(TreeItem.Access.init) ?? TreeItem.Access())
        if depth == names.count {
          let wasEmpty = digest == Digest.sha256.of([])
          item.kind = .file
          item.hash = wasEmpty ? empty : FilePack.hash(ofDigests: digest)
          item.size = status?.st_size ?? 0
        }
        manifest[path, own] = [item]
        folder = try folder?.folder(name)
        path = "\(path)/\(own)"
      }
    }
    return manifest
  }
}
