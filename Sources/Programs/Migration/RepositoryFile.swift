import Base
import Configuration
import Descriptors
import Glibc

/// A text file in the folder that is checked, or a document inside of one.
struct RepositoryFile {
  var path: String
  var text: String

  private static let bytesMax = 4 << 20
  private static let skippedFolders: Set = [".git/", ".terraform/", ".terragrunt-cache/", ".venv/", "node_modules/"]

  var kind: ContentKind? { ContentKind(of: text) }
  var folders: [Substring] { path.split(separator: "/").dropLast() }
  var name: Substring { path.split(separator: "/").last ?? "" }

  /// Visits the text files at or below `path` in the order of their names. Links to folders are followed only at the
  /// top, so there are no cycles.
  static func walk(_ path: String, unreadable: (String) -> Void, visit: (RepositoryFile) -> Void) {
    let disk = DiskFiles()
    switch disk.kind(of: path) {
    case .directory:
      guard disk.names(in: path) != nil else { return unreadable(path) }
      for name in listDirectory(path).sorted() where !skippedFolders.contains(name) {
        let inner = "\(path)/\(name)".canonicalPath
        guard name.hasSuffix("/") || disk.kind(of: inner) == .file else { continue }
        walk(inner, unreadable: unreadable, visit: visit)
      }
    case .file:
      var status = stat()
      guard unsafe stat(path, &status) == 0, status.st_size <= bytesMax else { return }
      guard let bytes = disk.contents(of: path) else { return unreadable(path) }
      let isBinary = bytes.prefix(1024).contains(0)
      guard !isBinary else { return }
      visit(RepositoryFile(path: path, text: String(decoding: bytes, as: UTF8.self)))
    case .special, nil: unreadable(path)
    }
  }
}
