import Base
import Glibc

/// The output of a task in numbered files, `<task>.stdout.0` and so on: numbers only grow, and the oldest files are
/// deleted.
///
/// Writes go to the page cache from the loop's thread; a write takes a few microseconds.
struct LogFile: ~Copyable {
  /// Kept open, because a task can replace it with a link.
  private let directory: Int32
  private let prefix: String
  private let filesMax: Int
  private let bytesMax: Int
  private var descriptor: Int32 = -1
  private var number = 0
  private var size = 0

  /// Longer lines are split.
  private static let lineMax = 64 << 10

  /// Continues in the newest file.
  init(directory: String, name: String, filesMax: Int, megabytesMax: Int) {
    self.directory = unsafe open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    prefix = name + "."
    self.filesMax = max(1, filesMax)
    bytesMax = min(max(1, megabytesMax), 1 << 20) << 20
    number = Self.numbers(in: directory, of: name).max() ?? 0
    openFile()
  }

  deinit {
    if descriptor >= 0 { close(descriptor) }
    if directory >= 0 { close(directory) }
  }

  /// Output is dropped when the disk is full: logging must not block a task.
  mutating func append(_ bytes: [UInt8]) {
    var rest = bytes[...]
    while !rest.isEmpty {
      let room = bytesMax - size
      if rest.count <= room { return write(rest) }
      // Rotate after the last line that fits, or else at the end of the current line.
      let newline = UInt8(ascii: "\n")
      if let end = rest.prefix(max(0, room)).lastIndex(of: newline) ?? rest.firstIndex(of: newline) {
        write(rest[...end])
        rest = rest[(end + 1)...]
      } else if size < bytesMax + Self.lineMax {
        return write(rest)
      }
      openNext()
    }
  }

  private mutating func write(_ bytes: ArraySlice<UInt8>) {
    guard descriptor >= 0, FileBytes.write(Array(bytes), to: descriptor) else { return }
    size += bytes.count
  }

  private mutating func openNext() {
    if descriptor >= 0 { close(descriptor) }
    number += 1
    openFile()
    let oldest = number - filesMax
    if oldest >= 0 { unsafe unlinkat(directory, prefix + "\(oldest)", 0) }
  }

  private mutating func openFile() {
    // A task can leave a FIFO under this name, and opening that would block forever.
    descriptor = unsafe openat(
      directory, prefix + "\(number)", O_WRONLY | O_CREAT | O_APPEND | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC, 0o644)
    size = descriptor >= 0 ? max(0, Int(lseek(descriptor, 0, SEEK_END))) : 0
  }

  private static func numbers(in directory: String, of name: String) -> [Int] {
    names(in: directory).compactMap {
      $0.hasPrefix(name + ".") ? UInt32($0.dropFirst(name.utf8.count + 1)).map { Int($0) } : nil
    }
  }

  static func names(in directory: String) -> [String] {
    guard let listing = unsafe opendir(directory) else { return [] }
    defer { unsafe closedir(listing) }
    var names: [String] = []
    while let entry = unsafe readdir(listing) {
      names.append(
        unsafe withUnsafePointer(to: &entry.pointee.d_name) {
          unsafe $0.withMemoryRebound(to: CChar.self, capacity: 256) { unsafe String(cString: $0) }
        })
    }
    return names
  }
}
