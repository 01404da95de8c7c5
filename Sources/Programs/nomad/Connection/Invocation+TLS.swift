import Base
import Crypto

extension Invocation {
  /// Reads the TLS files that flags and the environment name. `setting` looks up a flag, then an environment variable.
  func readTLS(_ setting: (FlagName, String) -> String) throws(SystemError) -> CommandTLS {
    var tls = CommandTLS(serverName: setting(.tlsServerName, "NOMAD_TLS_SERVER_NAME"))
    tls.verifies = !["1", "t", "true"].contains(setting(.tlsSkipVerify, "NOMAD_SKIP_VERIFY").lowercased())
    let file = setting(.caCert, "NOMAD_CACERT")
    let directory = setting(.caPath, "NOMAD_CAPATH")
    if !file.isEmpty {
      tls.authorities = try system.readPEM(file, Certificate.all(inPEM:))
    } else if !directory.isEmpty {
      // Skip files without certificates, because the directory often holds keys too.
      let found = listFiles(below: system.absolute(directory)).sorted().flatMap {
        (try? system.readPEM(directory + "/" + $0, Certificate.all(inPEM:))) ?? []
      }
      guard !found.isEmpty else { throw SystemError(text: "\(directory) is not a directory with PEM certificates") }
      tls.authorities = found
    }
    let certificate = setting(.clientCert, "NOMAD_CLIENT_CERT")
    let key = setting(.clientKey, "NOMAD_CLIENT_KEY")
    guard certificate.isEmpty == key.isEmpty else {
      throw SystemError(text: "Both client cert and client key must be provided")
    }
    guard !key.isEmpty else { return tls }
    tls.credentials = TLSContext.Credentials(
      chain: try system.readPEM(certificate, Certificate.all(inPEM:)),
      key: try system.readPEM(key, PrivateKey.init(pem:)))
    guard tls.credentials != nil else {
      throw SystemError(text: "\(key) is not the key of \(certificate); name the two files that were made together")
    }
    return tls
  }
}

extension LocalSystem {
  /// Reads and parses a PEM file. Errors include the path.
  func readPEM<Value>(_ path: String, _ parse: (String) throws(CryptoError) -> Value) throws(SystemError) -> Value {
    let text = String(decoding: try read(path), as: UTF8.self)
    do throws(CryptoError) { return try parse(text) } catch { throw SystemError(text: "\(path): \(error)") }
  }
}
