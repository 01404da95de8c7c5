import Base
import Configuration
import Crypto
import Descriptors
import Durable
import Flags
import Glibc
import Joining

/// A file that holds a cluster's secret.
package struct SecretFile {
  /// An absolute path.
  package let path: String

  /// What a host is told of a secret for a CA that it does not trust, after the words "the secret".
  package static let unusedReason: String =
    "is not used, because this host belongs to a cluster with another CA. After `nomadd rotate-ca`, remove the file, "
    + "or put the new secret into it. To move the host to the cluster of this secret, use `nomadd join`."

  /// Throws if the secret itself was given in place of a path.
  package init(_ path: String) throws(StartFailure) {
    guard !path.hasPrefix(ClusterSecret.prefix), !path.isEmpty else {
      throw StartFailure(
        sentence: "--secret-file takes the name of a file, because every user can read a command line; if that was a "
          + "secret, make a new one")
    }
    self.path = path.absolute
  }

  /// `cluster.secret` in the folder; nil if it has none. A link that leads nowhere counts, and is an error later.
  init?(in folder: String) {
    var status = stat()
    path = (folder + "/" + SetUpFiles.clusterSecret).absolute
    guard unsafe lstat(path, &status) == 0 else { return nil }
  }

  /// The file that `--secret-file` names, or else `cluster.secret` beside the configuration. The default directory
  /// counts for an agent without `--config`, and for the host's own agent, which has the default `data_dir`.
  package static func find(for given: AgentConfiguration) throws(StartFailure) -> SecretFile? {
    if let path = given.secretFile { return try SecretFile(path) }
    guard !given.developmentMode else { return nil }
    var folders: [String] = given.configurationPaths.map {
      SmallFile.directoryExists($0) ? $0 : $0.absolute.parentDirectory
    }
    if let usual = SetUpDirectory.usual, folders.isEmpty || given.dataDirectory == HostFacts.defaultDataDirectory {
      folders.append(usual.path)
    }
    return folders.lazy.compactMap(SecretFile.init(in:)).first
  }

  /// Throws if another user could have read or planted the file.
  package func checkAccess() throws(StartFailure) {
    try PlantedPaths.refuse(path)
    var status = stat()
    guard unsafe stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_mode & 0o077 != 0 else {
      return
    }
    throw StartFailure(
      sentence: "\(path) is open to other users (mode \(String(status.st_mode & 0o777, radix: 8))), and its secret "
        + "admits hosts to the cluster; run: chmod 600 \(path.shellQuoted)")
  }

  package func read() throws(StartFailure) -> ClusterSecret {
    let text: String
    do { text = try readSecret(path) } catch { throw StartFailure(sentence: "cannot use the secret: " + error.text) }
    do { return try ClusterSecret(text) } catch { throw StartFailure(sentence: "\(path): \(error)") }
  }
}

extension AgentConfiguration {
  /// The clients' token that follows from the host's secret; nil if a running agent has no secret to read. A pipe gave
  /// it only once, and a confined server may not open the file.
  func secretToken(at now: WallTime) throws -> JoinToken? {
    guard !ServiceUnit.isConfined, let file = try SecretFile.find(for: self), SmallFile.regularFileExists(file.path)
    else { return nil }
    try file.checkAccess()
    return try file.read().clientToken(at: now)
  }
}
