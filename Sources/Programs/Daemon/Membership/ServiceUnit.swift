import Base
import Configuration
import Durable
import Glibc

/// What a starting agent checks of the package's systemd unit, `deploy/nomadd.service`.
package enum ServiceUnit {
  package static let dataDirectory = "/var/lib/nomadd"
  /// The unit's `RestartPreventExitStatus`, which is `EX_CONFIG` of sysexits.h.
  static let finalExitStatus: Int32 = 78

  /// What to do about a `data_dir` that the unit does not use.
  package static let dataDirectoryRemedy =
    "remove data_dir, and to keep the state on another disk, mount that at \(dataDirectory)"

  /// Returns a warning if the unit's `--data-dir` overrides another `data_dir`, since the operator has not typed that
  /// flag. Throws instead if the agent would begin without state: the state may have been moved, and a new node would
  /// run its tasks a second time. The other directory cannot tell, as it may be unmounted or hidden from the unit.
  static func checkDataDirectory(of given: AgentConfiguration) throws(StartFailure) -> String? {
    guard given.dataDirectory == dataDirectory, let named = given.dataDirectoryInFiles, !isDataDirectory(named) else {
      return nil
    }
    let conflict = "data_dir is \(named), but --data-dir \(dataDirectory), which the systemd unit passes, overrides it"
    let identities = [
      (given.serverDirectory ?? dataDirectory + "/server") + "/node-id",
      (given.clientDirectory ?? dataDirectory + "/client") + "/client-state",
    ]
    if identities.contains(where: SmallFile.exists) { return "\(conflict); \(dataDirectoryRemedy)" }
    throw StartFailure(sentence: "\(conflict), and this agent would begin there without state; \(dataDirectoryRemedy)")
  }

  /// Whether the path leads to the unit's data directory, perhaps through a link or a bind mount.
  private static func isDataDirectory(_ path: String) -> Bool {
    if path.absolute == dataDirectory { return true }
    var own = stat()
    var other = stat()
    guard unsafe stat(dataDirectory, &own) == 0, unsafe stat(path, &other) == 0 else { return false }
    return own.st_dev == other.st_dev && own.st_ino == other.st_ino
  }

  /// Whether this process runs within the confinement of a server.
  package static var isConfined: Bool { ProcessEnvironment.all["NOMADD_CONFINED"] != nil }

  /// Refuses to run tasks within a server's confinement, where each of them would fail for another reason.
  static func checkConfinement(of given: AgentConfiguration) throws(StartFailure) {
    guard given.isClient, isConfined else { return }
    throw StartFailure(
      sentence: "the service was started as a server, which may not run tasks; enable the client in /etc/nomadd.d, "
        + "not by a flag, and run: systemctl restart nomadd")
  }
}
