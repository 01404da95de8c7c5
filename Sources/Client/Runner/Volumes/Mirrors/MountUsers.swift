import Base
import Glibc

/// The processes that use a volume's own file system, whoever has started them. It reads only `/proc`, because any
/// access to the files could wait for a frozen disk.
struct MountUsers {
  private let mountPoint: String
  /// As `MAJOR:MINOR`.
  private let device: Substring

  init(of path: String) throws {
    guard let number: dev_t = FileTree.status(path)?.st_dev else { throw VolumeFailure(cannot: "find \(path)") }
    mountPoint = try VolumeScratch.resolve(path)
    device = "\(number >> 8 & 0xFFF):\(number & 0xFF | number >> 12 & 0xFFF00)"
  }

  /// A process that waits for the disk dies only afterwards, but does not return to its program.
  func kill() {
    var killed: Set<Int32> = [getpid()]
    // One of them may have forked since it was listed.
    while case let found = all().filter({ !killed.contains($0) }), !found.isEmpty {
      for process in found { Glibc.kill(process, SIGKILL) }
      killed.formUnion(found)
    }
  }

  private func all() -> [Int32] {
    let own: String? = Self.link("/proc/self/ns/mnt")
    return FileTree.names(in: "/proc").compactMap { Int32($0) }.filter { process in
      let home: String = "/proc/\(process)"
      if Self.link(home + "/ns/mnt") != own, hasData(FileBytes.read(home + "/mountinfo", maximum: 64 << 20) ?? "") {
        return true
      }
      let links: [String] = ["cwd"] + FileTree.names(in: home + "/fd").map { "fd/" + $0 }
      return links.contains { Self.link("\(home)/\($0)").map { ($0 + "/").hasPrefix(mountPoint + "/") } == true }
    }
  }

  /// Many services of the host have a namespace with the whole file system. Only tasks get a directory inside it.
  private func hasData(_ mounts: String) -> Bool {
    mounts.split(separator: "\n").contains { line in
      let fields: [Substring] = line.split(separator: " ", maxSplits: 4)
      return fields.count == 5 && fields[2] == device && fields[3] != "/"
    }
  }

  private static func link(_ path: String) -> String? {
    var bytes: [UInt8] = Array(repeating: 0, count: Int(PATH_MAX))
    let count: Int = unsafe readlink(path, &bytes, Int(PATH_MAX))
    return count > 0 ? String(decoding: bytes[..<count], as: UTF8.self) : nil
  }
}
