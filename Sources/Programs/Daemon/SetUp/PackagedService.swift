import Base
import Configuration
import Durable
import Glibc
import Reactor

/// One of the two units of the package: `deploy/nomadd.service`, or `deploy/nomadd-client.service` for an agent that
/// runs tasks.
struct PackagedService {
  static let dataDirectory = "/var/lib/nomadd"

  let runsTasks: Bool

  /// Whether the units are installed and the host was booted with systemd (sd_booted(3)).
  static var isInstalled: Bool {
    SmallFile.directoryExists("/run/systemd/system")
      && ["/etc", "/usr/local/lib", "/usr/lib", "/lib"].contains {
        SmallFile.exists($0 + "/systemd/system/nomadd.service")
      }
  }

  /// What to do about a `data_dir` that the units do not use.
  static let dataDirectoryRemedy =
    "remove data_dir, and to keep the state on another disk, mount that at \(dataDirectory)"

  /// Returns a warning if the units' `--data-dir` overrides another `data_dir`, since the operator has not typed that
  /// flag. Throws instead if the agent would begin without state: the state may have been moved, and a new node would
  /// run its tasks a second time. The other directory cannot tell, as it may be unmounted or hidden from the unit.
  static func checkDataDirectory(of given: AgentConfiguration) throws(StartFailure) -> String? {
    guard given.dataDirectory == dataDirectory, let named = given.dataDirectoryInFiles, !isDataDirectory(named) else {
      return nil
    }
    let conflict = "data_dir is \(named), but --data-dir \(dataDirectory), which the systemd units pass, overrides it"
    let identities = [
      (given.serverDirectory ?? dataDirectory + "/server") + "/node-id",
      (given.clientDirectory ?? dataDirectory + "/client") + "/client-state",
    ]
    if identities.contains(where: SmallFile.exists) { return "\(conflict); \(dataDirectoryRemedy)" }
    throw StartFailure(sentence: "\(conflict), and this agent would begin there without state; \(dataDirectoryRemedy)")
  }

  /// Whether the path leads to the units' data directory, perhaps through a link or a bind mount.
  private static func isDataDirectory(_ path: String) -> Bool {
    if path.absolute == dataDirectory { return true }
    var own = stat()
    var other = stat()
    guard unsafe stat(dataDirectory, &own) == 0, unsafe stat(path, &other) == 0 else { return false }
    return own.st_dev == other.st_dev && own.st_ino == other.st_ino
  }

  var name: String { runsTasks ? "nomadd-client" : "nomadd" }

  /// The account that the service runs as; nil for root.
  func account() throws(StartFailure) -> (user: UInt32, group: UInt32)? {
    if runsTasks { return nil }
    guard let entry = unsafe getpwnam("nomadd") else {
      throw StartFailure(sentence: "the service's user nomadd does not exist; run: systemd-sysusers nomadd.conf")
    }
    return unsafe (entry.pointee.pw_uid, entry.pointee.pw_gid)
  }

  /// Enables and starts the service, and waits until the agent is ready. `restarting` restarts a running service.
  func start(restarting: Bool) throws(StartFailure) {
    let other = PackagedService(runsTasks: !runsTasks).name
    if SmallFile.exists("/etc/systemd/system/multi-user.target.wants/\(other).service") {
      try control("disable", other)
    }
    try control("enable", name)
    try control(restarting ? "restart" : "start", name)
  }

  private func control(_ verb: String, _ unit: String) throws(StartFailure) {
    // The timeout is longer than the unit's TimeoutStopSec and TimeoutStartSec together.
    let call = ProgramCall(["systemctl", "--quiet", verb, unit + ".service"], within: .minutes(3))
    guard call.isSuccess else {
      throw StartFailure(
        sentence: "the files are written, but `systemctl \(verb) \(unit)` has failed; `journalctl -u \(unit)` says "
          + "why, and this command can be repeated\n" + call.errors)
    }
  }
}
