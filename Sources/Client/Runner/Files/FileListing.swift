import Base
import Client
import Glibc
import Wire

/// File metadata in the form of Nomad's `AllocFileInfo`.
struct FileListing: Record {
  private var name = ""
  private var status = stat()
  /// Only for a single file.
  private var contentType = ""

  private static let countMax = 10_000

  mutating func declare(_ field: inout Fields) {
    let nanoseconds = Int64(status.st_mtim.tv_sec) &* 1_000_000_000 &+ Int64(status.st_mtim.tv_nsec)
    field("ContentType", &contentType, .sparse)
    field.derived("FileMode", Self.mode(status.st_mode))
    field.derived("IsDir", status.st_mode & S_IFMT == S_IFDIR)
    field.derived("ModTime", GoTime(WallTime(unixNanoseconds: nanoseconds)))
    field("Name", &name)
    field.derived("Size", Int64(status.st_size))
  }

  /// The reply of `FileSystem.List`.
  static func list(_ path: String, in tree: AllocationTree) throws(FileFailure) -> [UInt8] {
    let directory = try tree.find(path, for: "open")
    guard directory.kind == S_IFDIR else {
      throw FileFailure(500, "open \(tree.root)/\(path.drop { $0 == "/" }): not a directory")
    }
    let files = directory.withDescriptorPath { place in
      FileTree.names(in: place, maximum: FileTree.listedMax).prefix(countMax).compactMap { name in
        FileTree.status("\(place)/\(name)").map { FileListing(name, $0) }
      }
    }
    return reply(with: files)
  }

  static func reply(with files: [FileListing]) -> [UInt8] {
    var reply: [UInt8] = []
    Fields.write(into: &reply) { $0.derived(ReplyField.files.name, files, .neverNil) }
    return reply
  }

  /// The reply of `FileSystem.Stat`.
  static func describe(_ path: String, in tree: AllocationTree) throws(FileFailure) -> [UInt8] {
    guard let status = try tree.find(path, for: "stat").status else {
      throw FileFailure(500, "stat \(path): \(TaskDirectory.reason)")
    }
    var file = FileListing(AllocationPath.root.appending(path)?.parts.last ?? "/", status)
    file.contentType = contentType(path, status, in: tree)
    return EncodedFields(reply: .info, file).packed
  }

  init() {}

  private init(_ name: String, _ status: stat) {
    self.name = name
    self.status = status
  }

  /// Formats a mode like Go's `fs.FileMode`: `drwxr-xr-x`, with a letter for each special bit.
  static func mode(_ mode: mode_t) -> String {
    var letters =
      switch mode & S_IFMT {
      case S_IFDIR: "d"
      case S_IFLNK: "L"
      case S_IFBLK: "D"
      case S_IFCHR: "Dc"
      case S_IFIFO: "p"
      case S_IFSOCK: "S"
      default: ""
      }
    if mode & S_ISUID != 0 { letters += "u" }
    if mode & S_ISGID != 0 { letters += "g" }
    if mode & S_ISVTX != 0 { letters += "t" }
    if letters.isEmpty { letters = "-" }
    for (bit, letter) in zip((0..<9).reversed(), "rwxrwxrwx") {
      letters += mode & (1 << mode_t(bit)) != 0 ? String(letter) : "-"
    }
    return letters
  }

  private static func contentType(_ path: String, _ status: stat, in tree: AllocationTree) -> String {
    let binary = "application/octet-stream"
    guard status.st_mode & S_IFMT == S_IFREG else { return binary }
    do throws(FileFailure) {
      let start = try tree.open(path).read(at: 0, 512)
      // Text has no control characters other than tab, line feed, form feed, carriage return and escape.
      let isText = start.allSatisfy { $0 >= 0x20 || (0x09...0x0D).contains($0) && $0 != 0x0B || $0 == 0x1B }
      return isText ? "text/plain; charset=utf-8" : binary
    } catch {
      return binary
    }
  }
}

extension FileListing {
  /// For a file that a container has written. `facts` takes the place of the content's type; see `WrittenFiles`.
  init(_ path: String, isDirectory: Bool, facts: String = "") {
    var kind: stat = stat()
    kind.st_mode = isDirectory ? S_IFDIR : S_IFREG
    self.init(path, kind)
    contentType = facts
  }
}
