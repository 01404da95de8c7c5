import Configuration
import Crypto
import Durable
import Joining

extension ServerSecrets {
  /// The text of `ca-key.pem`. Throws if the file is missing, cannot be decoded, or its key fails a test signature.
  func checkedAuthorityText() throws(StartFailure) -> String {
    let text = try authorityFile.text()
    let probe = Array("the key belongs to the certificate".utf8)
    // The decoding error is dropped, because the remedy is the same for every error.
    if let text, let signer = (try? authority())?.authority, let signature = try? signer.key.sign(probe),
      signer.certificate.publicKey.verifySignature(probe, with: signature)
    {
      return text
    }
    // Do not advise restoring only the key: `nomadd init` would then bootstrap an empty cluster.
    if text == nil, origin == nil, !hasCommitted {
      throw StartFailure(
        sentence: "\(authorityFile.path) is missing, and so is the server's state; name the right data_dir, or run "
          + "`nomadd join` with a token for a server. If all servers are lost, see `nomadd rebuild -h`")
    }
    throw StartFailure(
      sentence: "\(authorityFile.path) is \(text == nil ? "missing" : "damaged"); get it from the newest backup with "
        + "'tar -xf BACKUP -C \(directory) ca-key.pem' and then run `nomadd init`, or run `nomadd join` with a token "
        + "for a server" + (text == nil ? ", or name the right data_dir" : ""))
  }

  /// Throws if this is a server whose certificate `nomadd init` or `nomadd join` has made, and it lacks the CA's key.
  static func checkAuthority(of configuration: AgentConfiguration) throws(StartFailure) {
    // Certificate errors are reported when the certificate is loaded for TLS.
    guard configuration.isServer, configuration.serverDirectory != nil, configuration.tls.rpc,
      (try? SmallFile(configuration.tls.certFile).certificate())?.isRenewable == true
    else { return }
    _ = try ServerSecrets(configuration).checkedAuthorityText()
  }
}
