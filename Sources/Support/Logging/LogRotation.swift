import Base
import Glibc

/// Decides when to move a log file away, under which name, and how many old files to keep.
public struct LogRotation: Sendable {
  /// 0 means no limit.
  public var bytesMax: Int
  /// Zero or less means no limit.
  public var interval: Interval
  /// Number of old files to keep; 0 keeps all, a negative number none.
  public var filesKept: Int

  private var bytes = 0
  /// Wall-clock time of the first line this process wrote to the file.
  private var began: WallTime?

  public init(bytesMax: Int = 0, interval: Interval = .zero, filesKept: Int = 0) {
    self.bytesMax = bytesMax
    self.interval = interval
    self.filesKept = filesKept
  }

  /// Restarts the size and age counts for a file that was just opened and already has this many bytes.
  mutating func opened(holding bytes: Int) {
    self.bytes = bytes
    began = nil
  }

  mutating func wrote(_ count: Int) { bytes += count }

  /// Called before each line; `waiting` bytes are not written yet. If the clock goes backwards, the interval starts
  /// again, so that a jump costs at most one rotation.
  mutating func isDue(adding waiting: Int, at wall: WallTime) -> Bool {
    guard bytes + waiting > 0 else {
      began = wall
      return false
    }
    if bytesMax > 0, bytes + waiting >= bytesMax { return true }
    guard interval > .zero, let began, began.unixNanoseconds <= wall.unixNanoseconds else {
      began = wall
      return false
    }
    return wall.unixNanoseconds - began.unixNanoseconds >= interval.nanoseconds
  }

  /// Renames `nomad.log` to `nomad-1700000000000000000.log` in the same directory, and deletes the surplus old files.
  public func rotateFile(_ path: String, at wall: WallTime) throws(LogFileError) {
    let (stem, ending) = Self.parts(of: path)
    let older = Self.rotatedFiles(stem, ending)
    // The names order the files. After a wrong clock, the time alone would mark the newest file for deletion.
    let time = max(wall.unixNanoseconds, (older.first?.time ?? 0) + 1)
    let rotatedPath = "\(stem)-\(time)\(ending)"
    guard unsafe rename(path, rotatedPath) == 0 else { throw LogFileError(path: path, code: errno, action: "rotate") }
    guard filesKept != 0 else { return }
    let all = [rotatedPath] + older.map { $0.path }
    // Files that cannot be deleted now are tried again at the next rotation.
    for old in all.dropFirst(max(0, filesKept)) { _ = unsafe unlink(old) }
  }

  /// The files that earlier rotations have left, the newest first.
  private static func rotatedFiles(_ stem: String, _ ending: String) -> [(time: Int64, path: String)] {
    let slash = stem.lastIndex(of: "/")
    let directory = slash.map { String(stem[...$0]) } ?? "./"
    let prefix = "\(slash.map { String(stem[stem.index(after: $0)...]) } ?? stem)-"
    var found: [(time: Int64, path: String)] = []
    for name in Self.names(in: directory) where name.hasPrefix(prefix) && name.hasSuffix(ending) {
      let middle = name.dropFirst(prefix.count).dropLast(ending.count)
      // Only a number as long as a time in nanoseconds marks a file that we rotated.
      guard middle.count >= 16, middle.allSatisfy(\.isNumber), let time = Int64(middle), time < .max else { continue }
      found.append((time, directory + name))
    }
    return found.sorted { $0.time > $1.time }
  }

  /// Splits a path before the last dot of the file name.
  private static func parts(of path: String) -> (String, String) {
    let name = path.lastIndex(of: "/").map { path.index(after: $0) } ?? path.startIndex
    guard let dot = path[name...].lastIndex(of: "."), dot > name else { return (path, "") }
    return (String(path[..<dot]), String(path[dot...]))
  }

  private static func names(in directory: String) -> [String] {
    guard let listing = unsafe opendir(directory) else { return [] }
    defer { unsafe closedir(listing) }
    var names: [String] = []
    while let entry = unsafe readdir(listing) {
      names.append(
        unsafe withUnsafePointer(to: &entry.pointee.d_name) { field in
          unsafe field.withMemoryRebound(to: CChar.self, capacity: 256) { unsafe String(cString: $0) }
        })
    }
    return names
  }
}
