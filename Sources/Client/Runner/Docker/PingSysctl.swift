import Base
import Glibc
import Reactor

/// The setting that lets every group send pings without the capability `net_raw`. Docker 20.10.24 makes it in each
/// network namespace, and Podman 4.3.1 and 5.8.2 do not.
enum PingSysctl {
  static let name = "net.ipv4.ping_group_range"
  static let allGroups = "0 2147483647"

  private static let configuration = "/etc/containers/containers.conf"

  /// Whether the Podman at `socket` is asked for it. The kernel refuses groups that a user namespace lacks, so no
  /// container would start in one. A range that the operator has chosen stays too.
  static func suitsPodman(at socket: String) -> Bool {
    guard FoundFile(onHost: socket)?.status?.st_uid == 0,
      FileBytes.read("/proc/self/gid_map")?.contains("\(UInt32.max)") != false
    else { return false }
    let files = [configuration] + FileTree.names(in: configuration + ".d").map { "\(configuration).d/\($0)" }
    let lines = files.flatMap { (FileBytes.read($0, maximum: 1 << 20) ?? "").fields(separatedBy: "\n") }
    return !lines.contains { line in
      let setting = line.prefix { $0 != "#" }
      return setting.contains(name) || (setting.contains("userns") && !setting.contains("host"))
    }
  }
}
