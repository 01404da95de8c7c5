import Client
import Glibc

/// Refuses an `exec` task whose user has supplementary groups if its `/etc/group` is not the one that the host
/// provides.
enum GroupFile {
  private static let path = "/etc/group"

  /// The host's file that the task must have; nil if `hostPaths`, with outer directories first, provide no `/etc`
  /// with such a file.
  static func source(in hostPaths: [(source: String, target: String)]) -> String? {
    guard hostPaths.contains(where: { $0.target == "/etc" }),
      let inner = hostPaths.last(where: { $0.target == "/etc" || $0.target == path }),
      let resolved = OpenedFile(onHost: inner.source)?.resolvedPath
    else { return nil }
    let file = inner.target == path ? resolved : resolved + "/group"
    return OpenedFile(file, in: AT_FDCWD)?.kind == S_IFREG ? file : nil
  }

  /// Throws unless the task's finished `root` has the file `source`, with no link on the way.
  static func require(_ source: String, in root: String) throws(TaskFailure) {
    guard FileTree.isDirectory(root + "/etc"), let found = FileTree.status(root + path),
      let expected = FileTree.status(source), found.st_dev == expected.st_dev, found.st_ino == expected.st_ino
    else {
      throw TaskFailure(
        .setup, "a volume may not hide \(path) if the task's user has supplementary groups; choose another destination")
    }
  }
}
