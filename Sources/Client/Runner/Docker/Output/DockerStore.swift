import Base
import Client
import Glibc
import HTTP

/// The directory in which Docker stores its containers. For the log driver `local`, 20.10.24 leaves `LogPath` empty,
/// and a job's mounts can change the other paths in a container's description.
///
/// The path is cached in a file, because an agent that restarts recovers its tasks before the engine has responded.
struct DockerStore {
  private let record: String
  /// Exists if `DirectOutput` can work with the engine.
  private var outputRecord: String { record + "-output" }

  /// The runtimes whose containers run on the host's kernel, and so can share a pipe with it.
  static let nativeRuntimes = ["runc", "crun", "nvidia", "io.containerd.runc.v2"]

  init(_ settings: RunnerSettings) { record = "\(settings.records)/docker-store" }

  /// Nil if the directory is unknown, or if the agent cannot write there.
  var directory: String? { FileBytes.read(record) }

  /// Updates the cached values from the response to `GET /info`.
  func updateCache(_ info: JSONValue) {
    recordOutput(info)
    guard let found = info["DockerRootDir"]?.string.map({ $0 + "/containers" }), unsafe access(found, W_OK) == 0 else {
      unsafe unlink(record)
      return
    }
    if found != directory { FileBytes.replace(record, with: Array(found.utf8)) }
  }

  var supportsDirectOutput: Bool { FileBytes.read(outputRecord) != nil }

  /// An engine whose root directory does not exist here runs on another host, such as a VM. SELinux and user namespace
  /// remapping deny a container access to the pipes.
  private func recordOutput(_ info: JSONValue) {
    let options = (info["SecurityOptions"]?.array ?? []).compactMap(\.string)
    guard FileTree.isDirectory((info["DockerRootDir"]?.string).map { $0 + "/" } ?? ""),
      Self.nativeRuntimes.contains(info["DefaultRuntime"]?.string ?? ""),
      info["OperatingSystem"]?.string != "Docker Desktop",
      !options.contains(where: { $0.hasPrefix("name=selinux") || $0.hasPrefix("name=userns") })
    else {
      unsafe unlink(outputRecord)
      return
    }
    if !supportsDirectOutput { FileBytes.replace(outputRecord, with: Array("supported".utf8)) }
  }

  func localLog(of container: String) -> String? { directory.map { "\($0)/\(container)\(LocalLogRecord.pathSuffix)" } }
}
