import Base
import Client
import Glibc
import HTTP

/// The directory in which Docker stores its containers. It is needed to find the files of the log driver `local`, for
/// which Docker 20.10.24 reports no `LogPath`. The other paths that it reports can be changed by a job's mounts.
///
/// The path is cached in a file, because an agent that restarts recovers its tasks before the engine has responded.
struct DockerStore {
  private let cachePath: String
  /// Exists if `DirectOutput` can work with the engine.
  private var directOutputMarker: String { cachePath + "-output" }
  private var cgroupParentPath: String { cachePath + "-cgroup" }
  private var layersPath: String { cachePath + "-layers" }
  private var firewallPath: String { cachePath + "-firewall" }

  /// The runtimes whose containers run on the host's kernel, and so can share a pipe with it.
  static let nativeRuntimes = ["runc", "crun", "nvidia", "io.containerd.runc.v2"]

  init(_ settings: RunnerSettings) { cachePath = "\(settings.records)/docker-store" }

  /// Nil if the directory is unknown, or if the agent cannot write there.
  var directory: String? { FileBytes.read(cachePath) }

  /// Updates the cached values from the response to `GET /info`.
  func updateCache(_ info: JSONValue) {
    recordDirectOutputSupport(info)
    recordCgroupParent(info)
    _ = FileBytes.truncateAndWrite(firewallPath, with: Array((info["FirewallBackend"]?["Driver"]?.string ?? "").utf8))
    // The engine does not tell containerd's directory. This is its default, until a container shows the real one.
    let isSnapshotter: Bool = info["DriverStatus"]?.text().contains("io.containerd.snapshotter") == true
    if layers == nil, isSnapshotter, info["Containerd"]?["Address"]?.string?.hasPrefix("/run/containerd/") == true {
      record(layers: "/var/lib/containerd")
    }
    guard let found = info["DockerRootDir"]?.string.map({ $0 + "/containers" }), unsafe access(found, W_OK) == 0 else {
      unsafe unlink(cachePath)
      return
    }
    // Without this file, logs are read through the API, and each task gets an event that says so.
    if found != directory { _ = FileBytes.truncateAndWrite(cachePath, with: Array(found.utf8)) }
  }

  /// A directory on the disk of the images and of the containers' own files; nil if none is known. With the containerd
  /// store, which is Docker 29's default, `data-root` does not move them.
  var layers: String? { FileBytes.read(layersPath).flatMap { FileTree.isDirectory($0 + "/") ? $0 : nil } }

  /// Learns `layers` from a running container's first process.
  func noteLayers(of process: Int64) {
    guard let upper: String = Self.writableLayer(of: process) else { return }
    // The last two parts, as in `17/fs`, go with the container.
    record(layers: "/" + upper.split(separator: "/").dropLast(2).joined(separator: "/"))
  }

  private func record(layers found: String) {
    // Without this file, only Docker's own directory is watched.
    if found != layers { _ = FileBytes.truncateAndWrite(layersPath, with: Array(found.utf8)) }
  }

  /// The kernel knows it for every store that uses overlayfs, also where the engine does not describe it.
  static func writableLayer(of process: Int64) -> String? {
    let root = FileBytes.read("/proc/\(process)/mounts")?.prefix { $0 != "\n" }.split(separator: " ") ?? []
    guard root.count > 3, root[1] == "/", root[2] == "overlay" else { return nil }
    return root[3].split(separator: ",").first { $0.hasPrefix("upperdir=/") }.map { String($0.dropFirst(9)) }
  }

  /// Whether Docker has its rules in tables of its own, and none in those of iptables.
  var usesNftables: Bool { FileBytes.read(firewallPath)?.hasPrefix("nftables") == true }

  /// Where containers join the other tasks; nil if they stay where the engine puts them.
  var cgroupParent: String? { FileBytes.read(cgroupParentPath).flatMap { $0.isEmpty ? nil : $0 } }

  private func recordCgroupParent(_ info: JSONValue) {
    let isRootless = info["SecurityOptions"]?.array?.contains("name=rootless") == true || info["Rootless"]?.bool == true
    let driver = isRootless || getuid() != 0 ? nil : info["CgroupDriver"]?.string
    let parent = driver.flatMap(ControlGroup.parent(forDriver:))
    if parent != cgroupParent { _ = FileBytes.truncateAndWrite(cgroupParentPath, with: Array((parent ?? "").utf8)) }
  }

  var supportsDirectOutput: Bool { FileBytes.read(directOutputMarker) != nil }

  /// An engine whose root directory does not exist here runs on another host, such as a VM. SELinux and user namespace
  /// remapping deny a container access to the pipes.
  private func recordDirectOutputSupport(_ info: JSONValue) {
    let options = (info["SecurityOptions"]?.array ?? []).compactMap(\.string)
    guard FileTree.isDirectory((info["DockerRootDir"]?.string).map { $0 + "/" } ?? ""),
      Self.nativeRuntimes.contains(info["DefaultRuntime"]?.string ?? ""),
      info["OperatingSystem"]?.string != "Docker Desktop",
      !options.contains(where: { $0.hasPrefix("name=selinux") || $0.hasPrefix("name=userns") })
    else {
      unsafe unlink(directOutputMarker)
      return
    }
    // Without this file, output is read from the engine's log.
    if !supportsDirectOutput { _ = FileBytes.truncateAndWrite(directOutputMarker, with: Array("supported".utf8)) }
  }

  func localLog(of container: String) -> String? { directory.map { "\($0)/\(container)\(LocalLogRecord.pathSuffix)" } }
}
