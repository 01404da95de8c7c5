import Configuration
import Crypto
import Durable
import Joining

extension ServerSecrets {
  /// The text of `ca-key.pem`. Throws if the file is missing or damaged, even so that it can still be decoded.
  func checkedAuthorityText() throws(StartFailure) -> String {
    let text = try authorityFile.text()
    let probe = Array("the key belongs to the certificate".utf8)
    // Whatever the decoder objects to, the remedy is the same.
    if let text, let signer = (try? authority())?.authority, let signature = try? signer.key.sign(probe),
      signer.certificate.publicKey.hasSigned(probe, with: signature)
    {
      return text
    }
    // With the key alone, `nomadd init` would found an empty cluster.
    if text == nil, origin == nil, !hasCommitted {
      throw StartFailure(
        sentence: "\(authorityFile.path) is missing, and so is the server's state; name the right data_dir, or run "
          + "`nomadd join` with a token for a server. If all servers are lost, run `nomadd init --from-backup`")
    }
    throw StartFailure(
      sentence: "\(authorityFile.path) is \(text == nil ? "missing" : "damaged"); get it from the newest backup with "
        + "'tar -xf BACKUP -C \(directory) ca-key.pem' and then run `nomadd init`, or run `nomadd join` with a token "
        + "for a server" + (text == nil ? ", or name the right data_dir" : ""))
  }

  /// Throws if this is a server whose certificate `nomadd init` or `nomadd join` has made, and it lacks the CA's key.
  static func checkAuthority(of configuration: AgentConfiguration) throws(StartFailure) {
    // Whatever is wrong with the certificate is reported when it is loaded for TLS.
    guard configuration.isServer, configuration.serverDirectory != nil, configuration.tls.rpc,
      (try? SmallFile(configuration.tls.certFile).certificate())?.isRenewable == true
    else { return }
    _ = try ServerSecrets(configuration).checkedAuthorityText()
  }
}
