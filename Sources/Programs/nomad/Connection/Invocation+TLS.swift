import Base
import Crypto

extension Invocation {
  /// Reads the TLS files that flags and the environment name. `setting` looks up a flag, then an environment variable.
  func readTLS(_ setting: (FlagName, String) -> String) throws(SystemError) -> CommandTLS {
    let options: [String: FlagName] = [
      "NOMAD_TLS_SERVER_NAME": .tlsServerName, "NOMAD_SKIP_VERIFY": .tlsSkipVerify, "NOMAD_CACERT": .caCert,
      "NOMAD_CAPATH": .caPath, "NOMAD_CLIENT_CERT": .clientCert, "NOMAD_CLIENT_KEY": .clientKey,
    ]
    return try CommandTLS(
      setting: { variable in options[variable].map { setting($0, variable) } ?? "" },
      read: { path throws(SystemError) in try system.read(path) }, list: { listFiles(below: system.absolute($0)) })
  }
}

extension LocalSystem {
  /// Reads and parses a PEM file. Errors include the path.
  func readPEM<Value>(_ path: String, _ parse: (String) throws(CryptoError) -> Value) throws(SystemError) -> Value {
    try parsePEM(read(path), from: path, parse)
  }
}
