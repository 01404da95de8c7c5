import Base
import Configuration
import Glibc

/// Refuses a path that another user has made first in a directory such as `/tmp`. He could add configuration files
/// there, or replace the agent's state, and so run programs as the agent's user.
package enum PlantedPaths {
  package static func refuse(in configuration: AgentConfiguration) throws(StartFailure) {
    let paths: [String?] = [
      configuration.dataDirectory, configuration.serverDirectory, configuration.clientDirectory,
      configuration.allocationDirectory, configuration.volumesDirectory, configuration.volumePluginDirectory,
      configuration.server.backup.directory, configuration.log.file, configuration.agent.audit.path,
    ]
    for path in paths.compactMap({ $0 }) + configuration.loadedFiles where !path.isEmpty { try refuse(path) }
  }

  /// Checks the components that exist. As with the kernel's `fs.protected_symlinks`, a shared directory is one that is
  /// sticky and world-writable, and its owner is trusted.
  package static func refuse(_ path: String) throws(StartFailure) {
    let sudoUser: uid_t = ProcessEnvironment.all["SUDO_UID"].flatMap { uid_t($0) } ?? 0
    let trusted: [uid_t] = [0, geteuid(), sudoUser]
    var current = ""
    for name in path.absolute.split(separator: "/") {
      var parent = stat()
      var entry = stat()
      guard unsafe stat(current + "/", &parent) == 0 else { return }
      current += "/" + name
      guard unsafe lstat(current, &entry) == 0 else { return }
      let isShared = parent.st_mode & 0o1002 == 0o1002
      guard isShared, entry.st_uid != parent.st_uid, !trusted.contains(entry.st_uid) else { continue }
      throw StartFailure(
        sentence: "\(current) belongs to user \(entry.st_uid), and any user could have put it there; choose another "
          + "path, or check its contents and make yourself its owner")
    }
  }
}
