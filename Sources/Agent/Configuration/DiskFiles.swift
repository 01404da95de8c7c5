import Glibc

/// The host's file system.
public struct DiskFiles: ConfigurationFiles {
  /// Keeps a path such as `/dev/zero` from exhausting memory.
  static let byteCountMax = 64 << 20
  /// The device number of `/dev/null` on Linux: major 1, minor 3.
  private static let nullDevice: dev_t = 0x103

  public init() {}

  /// Follows symbolic links. `/dev/null` is a file, since a link to it masks one. Nil if `stat` fails.
  public func kind(of path: String) -> ConfigurationFileKind? {
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { return nil }
    switch status.st_mode & S_IFMT {
    case S_IFDIR: return .directory
    case S_IFREG: return .file
    case S_IFCHR where status.st_rdev == Self.nullDevice: return .file
    default: return .special
    }
  }

  /// The entries except `.` and `..`, in any order; nil if the directory cannot be read to its end.
  public func names(in directory: String) -> [String]? {
    guard let stream = unsafe opendir(directory), let offset = MemoryLayout<dirent>.offset(of: \.d_name) else {
      return nil
    }
    defer { unsafe closedir(stream) }
    var names: [String] = []
    while true {
      errno = 0
      guard let entry = unsafe readdir(stream) else { return errno == 0 ? names : nil }
      let name = unsafe String(cString: (UnsafeRawPointer(entry) + offset).assumingMemoryBound(to: CChar.self))
      if name != ".", name != ".." { names.append(name) }
    }
  }

  /// Whether the file is larger than 64 MiB.
  public func isTooLarge(_ path: String) -> Bool {
    var status = stat()
    return unsafe stat(path, &status) == 0 && status.st_size > Self.byteCountMax
  }

  /// The whole file; nil if it cannot be read or is larger than 64 MiB.
  public func contents(of path: String) -> [UInt8]? {
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 16 << 10)
    while bytes.count <= Self.byteCountMax {
      let count = unsafe read(descriptor, &chunk, chunk.count)
      if count == 0 { return bytes }
      if count > 0 { bytes += chunk[..<count] } else if errno != EINTR { break }
    }
    return nil
  }
}
