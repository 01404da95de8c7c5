import Base
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Glibc
import Joining

extension Command {
  static let browserAuthority = Command(
    "nomadd browser-ca", synopsis: "Print the CA for a browser, limited to this server's names",
    help: """
      Prints a certificate of the cluster's CA that is valid only for the names and addresses of this server. A \
      browser that imports it can open the web UI, and does not trust the CA for any other site. Run it on a server:
        nomadd browser-ca > nomadd.crt
      """, dashes: "--",
    options: [
      directory, data,
      Option(
        "for", .strings, "<name or address>",
        "Allow this name too. Another server needs all names and addresses of its certificate. Repeatable."),
    ])
}

/// `nomadd browser-ca`: prints the CA certificate with name constraints.
///
/// The agents' own copy of the CA has no name constraints, because the names of servers that join later are unknown,
/// and one name outside the constraints would invalidate their whole certificate.
func printBrowserAuthority(_ flags: Flags) throws {
  guard flags.arguments.isEmpty else { throw FlagError.misuse("name further hosts with --for") }
  let configuration = try SetUpDirectory(flags).configuration(flags)
  let secrets = try ServerSecrets(configuration)
  guard let authority = try secrets.authority(), let own = try SmallFile(configuration.tls.certFile).certificate()
  else {
    throw StartFailure(
      sentence: "\(secrets.directory) holds no CA; run this on a server that `nomadd init` or `nomadd join` has set up")
  }
  let further = flags.strings("for")
  let names = own.dnsNames + further.filter { IPAddress($0) == nil }
  let limited = try authority.authority.certificate(
    limitedTo: names, addresses: own.addresses + further.compactMap { IPAddress($0) })
  // Name constraints cannot permit a name and only some of the names below it.
  for name in names {
    guard let below = names.first(where: { $0.lowercased().hasSuffix("." + name.lowercased()) }) else { continue }
    printText(
      "Warning: this certificate is valid for every name that ends in .\(name), because it has to cover both \(name) "
        + "and \(below). If that domain is not yours, change one of the two names.", to: STDERR_FILENO)
  }
  try printResult(limited.pem)
}
