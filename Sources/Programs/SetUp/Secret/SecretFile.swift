import Base
import Daemon
import Descriptors
import Flags
import Glibc
import Joining
import Reactor

/// A file that holds a cluster's secret.
struct SecretFile {
  /// An absolute path.
  let path: String

  /// Throws if the secret itself was given in place of a path.
  init(_ path: String) throws(StartFailure) {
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

  /// Throws if another user could have read or planted the file.
  func checkAccess() throws(StartFailure) {
    try PlantedPaths.refuse(path)
    var status = stat()
    guard unsafe stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_mode & 0o077 != 0 else {
      return
    }
    throw StartFailure(
      sentence: "\(path) is open to other users (mode \(String(status.st_mode & 0o777, radix: 8))), and its secret "
        + "admits hosts to the cluster; run: chmod 600 \(path.shellQuoted)")
  }

  func read() throws(StartFailure) -> ClusterSecret {
    let text: String
    do { text = try readSecret(path) } catch { throw StartFailure(sentence: "cannot use the secret: " + error.text) }
    do { return try ClusterSecret(text) } catch { throw StartFailure(sentence: "\(path): \(error)") }
  }
}

extension Command {
  static let secret = Command(
    "nomadd secret", synopsis: "Print a secret with which agents form a secure cluster in any order",
    help: """
      Prints a new secret. With it, agents get TLS, ACLs and encrypted gossip by themselves:
        nomadd secret > cluster.secret
        nomadd --server --bootstrap-expect 3 --retry-join 10.0.0.1 --secret-file cluster.secret

      As cluster.secret in the folder of the configuration, such as /etc/nomadd.d, it needs no option. It grants full \
      access to the cluster until `nomadd rotate-ca`, so give hosts that are only clients a secret of their own:
        nomadd secret --client --secret-file cluster.secret > client.secret
      """, dashes: "--",
    options: [
      Option("client", help: "Derive the secret that admits only clients from that of the servers."),
      Option(
        "secret-file", .string, "<file>",
        "With --client: the servers' secret. Default: cluster.secret in /etc/nomadd.d or ~/.config/nomadd"),
    ])
}

/// `nomadd secret`
func printSecret(_ flags: Flags) throws {
  let secret: ClusterSecret
  if flags.bool("client") {
    let named: String? = flags.ifGiven("secret-file", flags.string)
    let file = try SecretFile(named ?? SetUpDirectory(flags).path + "/" + SetUpFiles.clusterSecret)
    try file.checkAccess()
    secret = try file.read().forClients(at: Loop.wallNow())
  } else {
    guard !flags.isGiven("secret-file") else {
      throw FlagError.misuse("--secret-file is read with --client; to write a new secret, use: nomadd secret > FILE")
    }
    secret = try .generate()
  }
  // The shell has made the file of a redirection readable for all.
  var status = stat()
  if unsafe fstat(STDOUT_FILENO, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_size == 0,
    fchmod(STDOUT_FILENO, 0o600) != 0
  {
    printText("Warning: the file cannot be closed to other users: \(systemMessage(errno))", to: STDERR_FILENO)
  }
  try printResult(secret.text)
}
