import Base
import Client
import Glibc

/// The root file system of a container that has not started, without the container's mounts. Blocks.
///
/// An image is refused unless its system paths are what they are in any Linux.
struct ContainerRoot {
  private let root: OpenedFile

  private static let mountPoints = ["dev", "proc", "sys"]
  private static let userDatabases = ["/etc/passwd", "/etc/group"]
  /// The kernel's limit for one path.
  private static let linksMax = 40
  /// Each level holds a descriptor.
  private static let depthMax = 64

  /// Describes the first path in the tree at `path` that is neither missing nor of its usual type; nil if there is
  /// none. An empty tree does not pass, since a mount in another namespace looks the same.
  static func irregularity(at path: String) -> String? {
    // Two of the entries that are read may be `.` and `..`.
    guard let root = OpenedFile(onHost: path), !FileTree.names(in: path, maximum: 3).isEmpty else {
      return "the agent sees no files of the image in \(path); run it as root in Podman's mount namespace. "
        + "An unchecked image"
    }
    return ContainerRoot(root: root).irregularity
  }

  private var irregularity: String? {
    for name in Self.mountPoints {
      let isUsual = OpenedFile(bytes: Array(name.utf8), in: root).map { $0.kind == S_IFDIR } ?? (errno == ENOENT)
      if !isUsual { return "an image whose /\(name) is not a directory" }
    }
    return Self.userDatabases.first { !isRegularOrMissing($0) }.map { "an image whose \($0) is not a regular file" }
  }

  /// Follows links as the container would. A dangling link is refused, and does not count as missing.
  private func isRegularOrMissing(_ path: String) -> Bool {
    let slash = UInt8(ascii: "/")
    var remaining = Array(path.utf8).split(separator: slash).map { (name: Array($0), isFromLink: false) }[...]
    var ancestors = [root]
    var links = 0
    while let (name, isFromLink) = remaining.popFirst(), let parent = ancestors.last, ancestors.count <= Self.depthMax {
      if name.elementsEqual(".".utf8) { continue }
      if name.elementsEqual("..".utf8) {
        if ancestors.count > 1 { ancestors.removeLast() }
        continue
      }
      guard let entry = OpenedFile(bytes: name, in: parent) else { return errno == ENOENT && !isFromLink }
      switch entry.kind {
      case S_IFDIR: ancestors.append(entry)
      case S_IFLNK:
        links += 1
        guard links <= Self.linksMax, let target = entry.targetBytes else { return false }
        if target.first == slash { ancestors = [root] }
        remaining = target.split(separator: slash).map { (name: Array($0), isFromLink: true) } + remaining
      default: return entry.kind == S_IFREG && remaining.isEmpty
      }
    }
    return false
  }
}
