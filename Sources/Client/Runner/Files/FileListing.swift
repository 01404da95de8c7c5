import Base
import Client
import Glibc
import Wire

/// File metadata in the form of Nomad's `AllocFileInfo`.
struct FileListing {
  private(set) var bytes: [UInt8] = []

  /// The reply of `FileSystem.List`.
  static func list(_ path: String, in tree: AllocationTree) -> Result<[UInt8], FileFailure> {
    do throws(FileFailure) {
      let directory = try tree.find(path, for: "open")
      guard directory.status.map({ $0.st_mode & S_IFMT == S_IFDIR }) ?? false else {
        throw FileFailure(500, "open \(tree.root)/\(path.drop { $0 == "/" }): not a directory")
      }
      let names = FileTree.names(in: directory.link, maximum: FileTree.listedMax)
      defer { withExtendedLifetime(directory) {} }
      var files: [(name: String, status: stat)] = []
      for name in names.prefix(maximumCount) {
        var status = stat()
        if unsafe fstatat(directory.descriptor, name, &status, AT_SYMLINK_NOFOLLOW) == 0 {
          files.append((name, status))
        }
      }
      var listing = FileListing()
      listing.bytes.packMapHeader(1)
      listing.bytes.pack("Files" as StaticString)
      listing.bytes.packArrayHeader(files.count)
      for file in files { listing.pack(file.name, file.status) }
      return .success(listing.bytes)
    } catch {
      return .failure(error)
    }
  }

  private static let maximumCount = 10_000

  /// The reply of `FileSystem.Stat`.
  static func describe(_ path: String, in tree: AllocationTree) -> Result<[UInt8], FileFailure> {
    do throws(FileFailure) {
      let file = try tree.find(path, for: "stat")
      guard let status = file.status else { throw FileFailure(500, "stat \(path): \(TaskDirectory.reason)") }
      var listing = FileListing()
      listing.bytes.packMapHeader(1)
      listing.bytes.pack("Info" as StaticString)
      let name = AllocationPath.root.appending(path)?.parts.last ?? "/"
      listing.pack(name, status, contentType: contentType(path, status, in: tree))
      return .success(listing.bytes)
    } catch {
      return .failure(error)
    }
  }

  private mutating func pack(_ name: String, _ status: stat, contentType: String? = nil) {
    bytes.packMapHeader(contentType == nil ? 5 : 6)
    if let contentType {
      bytes.pack("ContentType" as StaticString)
      bytes.pack(contentType)
    }
    bytes.pack("FileMode" as StaticString)
    bytes.pack(Self.mode(status.st_mode))
    bytes.pack("IsDir" as StaticString)
    bytes.pack(status.st_mode & S_IFMT == S_IFDIR)
    bytes.pack("ModTime" as StaticString)
    let nanoseconds = Int64(status.st_mtim.tv_sec) &* 1_000_000_000 &+ Int64(status.st_mtim.tv_nsec)
    bytes.pack(GoTime(WallTime(unixNanoseconds: nanoseconds)))
    bytes.pack("Name" as StaticString)
    bytes.pack(name)
    bytes.pack("Size" as StaticString)
    bytes.pack(signed: Int64(status.st_size))
  }

  /// As Go writes it: `drwxr-xr-x`, with a letter for each special bit.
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
      let isText = start.allSatisfy { $0 >= 0x20 || (0x09...0x0D).contains($0) && $0 != 0x0B || $0 == 0x1B }
      return isText ? "text/plain; charset=utf-8" : binary
    } catch {
      return binary
    }
  }
}
