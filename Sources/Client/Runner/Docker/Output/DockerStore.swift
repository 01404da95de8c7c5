import Base
import Client
import Glibc
import HTTP

/// Where Docker has the directories of its containers. For the log driver `local`, 20.10.24 leaves `LogPath` empty, and
/// a job's mounts can change the other paths in a container's description.
///
/// It is kept in a file, because an agent that restarts takes up its tasks before the engine has answered.
struct DockerStore {
  private let record: String

  init(_ settings: RunnerSettings) { record = "\(settings.records)/docker-store" }

  /// Nil if it is unknown, or if the agent cannot write there.
  var directory: String? { FileBytes.read(record) }

  /// Takes the answer to `GET /info`.
  func note(_ info: JSONValue) {
    guard let found = info["DockerRootDir"]?.string.map({ $0 + "/containers" }), unsafe access(found, W_OK) == 0 else {
      unsafe unlink(record)
      return
    }
    if found != directory { FileBytes.replace(record, with: Array(found.utf8)) }
  }

  func localLog(of container: String) -> String? { directory.map { "\($0)/\(container)\(LocalLogRecord.pathSuffix)" } }
}
