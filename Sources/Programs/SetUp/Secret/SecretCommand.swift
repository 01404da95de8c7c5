import Base
import Daemon
import Descriptors
import Flags
import Glibc
import Joining
import Reactor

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
