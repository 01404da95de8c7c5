import Base
import Configuration
import Daemon
import Durable
import Flags
import Glibc
import Reactor

/// The package's systemd unit, `deploy/nomadd.service`, in the role that the host's configuration gives it.
struct PackagedService {
  let runsTasks: Bool

  /// Whether the unit is installed and the host was booted with systemd (sd_booted(3)).
  static var isInstalled: Bool {
    SmallFile.directoryExists("/run/systemd/system")
      && ["/etc", "/usr/local/lib", "/usr/lib", "/lib"].contains {
        SmallFile.exists($0 + "/systemd/system/nomadd.service")
      }
  }

  /// The account that the service runs as; nil for root.
  func account() throws(StartFailure) -> (user: UInt32, group: UInt32)? {
    if runsTasks { return nil }
    guard let entry = unsafe getpwnam("nomadd") else {
      throw StartFailure(sentence: "the service's user nomadd does not exist; run: systemd-sysusers nomadd.conf")
    }
    return unsafe (entry.pointee.pw_uid, entry.pointee.pw_gid)
  }

  /// Enables and starts the service, and waits until the agent is ready. A running service is restarted if
  /// `restarting` is set or its role has changed.
  func start(restarting: Bool) throws(StartFailure) {
    let changesRole = runsTasks != Self.mayRunTasks
    // The unit would do this too, but by then systemd 252 has put a server's device filter on its cgroup.
    if changesRole, runsTasks { try prepare() }
    for verb in ["enable", restarting || changesRole ? "restart" : "start"] {
      // The timeout is longer than the unit's TimeoutStopSec and TimeoutStartSec together.
      let call = ProgramCall(["systemctl", "--quiet", verb, "nomadd.service"], within: .minutes(3))
      guard call.isSuccess else {
        throw StartFailure(
          sentence: "the files are written, but `systemctl \(verb) nomadd` has failed; `journalctl -u nomadd` says "
            + "why, and this command can be repeated\n" + call.errors)
      }
    }
  }

  // MARK: The role's rights

  /// A link to `/dev/null` here masks the package's file of that name, which confines a server (systemd.unit(5)).
  private static let mask = "/etc/systemd/system/nomadd.service.d/10-server.conf"

  /// Whether the confinement of a server is masked.
  static var mayRunTasks: Bool {
    var status = stat()
    return unsafe stat(mask, &status) == 0 && status.st_mode & S_IFMT == S_IFCHR
  }

  /// Gives the unit the rights of the role, and the agent its own files. Volumes and the files of tasks keep their
  /// owners, whichever role the host had before.
  func prepare() throws(StartFailure) {
    let writer = SetUpWriter(service: try account() ?? (0, 0))
    try writer.makeDirectory(ServiceUnit.dataDirectory, mode: 0o700, .agent)
    // Tasks of other users must reach their directories.
    try require(unsafe chmod(ServiceUnit.dataDirectory, runsTasks ? 0o711 : 0o700), "change", ServiceUnit.dataDirectory)
    if !runsTasks {
      let own = ["server", "backups", "audit", "setting-up"].map { ServiceUnit.dataDirectory + "/" + $0 }
      for path in own + ["/etc/nomadd.d/tls"] { try writer.chownToService(path) }
      // `init` and `join` write these for root alone on a host that runs tasks.
      for path in ["/etc/nomadd.d/options.hcl", "/etc/nomadd.d/secure.hcl"]
      where !writer.hasOwnerAndMode(path, to: .both) {
        try require(unsafe chown(path, 0, writer.service?.group ?? 0), "hand over", path)
        try require(unsafe chmod(path, 0o640), "hand over", path)
      }
    }
    guard runsTasks != Self.mayRunTasks else { return }
    if runsTasks {
      try writer.makeDirectory(Self.mask.parentDirectory, mode: 0o755, .operator)
      try require(unsafe symlink("/dev/null", Self.mask), "create", Self.mask)
    } else {
      try require(unsafe unlink(Self.mask), "remove", Self.mask)
    }
    // systemd goes on with this start, and runs the agent with the settings that it has just read.
    let call = ProgramCall(["systemctl", "daemon-reload"], within: .minutes(1))
    guard call.isSuccess else { throw StartFailure(sentence: "`systemctl daemon-reload` has failed\n" + call.errors) }
  }

  private func require(_ result: Int32, _ operation: String, _ path: String) throws(StartFailure) {
    guard result != 0 else { return }
    throw StartFailure(sentence: "cannot \(operation) \(path): \(unsafe String(cString: strerror(errno)))")
  }
}

/// Runs `nomadd prepare-service`, which the unit calls as root before each start, with the agent's arguments. Returns
/// the exit status.
public func runServicePreparation(arguments: [String]) -> Int32 {
  // The agent itself reports a configuration that is wrong, and the role stays as it is until that is mended.
  var runsTasks = PackagedService.mayRunTasks
  if case .run(let given, _) = resolveCommandLine(arguments, host: .forAgent(arguments), version: "") {
    runsTasks = given.isClient
    var mayHavePrivateNetwork: Bool = given.server.privateNetwork != nil
    do {
      let start: SecretStart? = try SecretStart(given, usesService: true)
      mayHavePrivateNetwork = mayHavePrivateNetwork || start != nil && given.privateRange == nil
      // A confined server could not write its files. A client is not confined, and may have to wait for its servers.
      if given.isServer { _ = try start?.run() }
    } catch {
      return exitStatus(of: "nomadd", after: error)
    }
    // The unit does not let the agent load modules. It reports these if they are needed and missing.
    if runsTasks, mayHavePrivateNetwork { ProgramCall(["modprobe", "br_netfilter"]) }
    if runsTasks, SmallFile.exists("/usr/sbin/drbdsetup") { ProgramCall(["modprobe", "drbd"]) }
  }
  do { try PackagedService(runsTasks: runsTasks).prepare() } catch { return exitStatus(of: "nomadd", after: error) }
  return 0
}
