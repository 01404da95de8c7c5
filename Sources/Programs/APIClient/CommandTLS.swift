import Base
import Crypto
import Descriptors

/// The settings from `-ca-cert` and the other TLS flags. They apply to `https://` addresses only.
package struct CommandTLS: Equatable {
  /// The trusted CAs; `nil` for those of the operating system.
  package var authorities: [Certificate]?
  package var credentials: TLSContext.Credentials?
  /// The name that the agent's certificate must have; empty for the host of its address.
  package var serverName: String
  package var verifies = true

  package init(serverName: String = "") { self.serverName = serverName }

  /// Reads the files that the settings name. `setting` gets the name of an environment variable, and returns its value
  /// or that of the flag which overrides it. `list` returns the files below a directory.
  package init(
    setting: (String) -> String,
    read: (String) throws(SystemError) -> [UInt8] = { path throws(SystemError) in try readFile(path) },
    list: (String) -> [String] = { listFiles(below: $0) }
  ) throws(SystemError) {
    self.init(serverName: setting("NOMAD_TLS_SERVER_NAME"))
    verifies = !["1", "t", "true"].contains(setting("NOMAD_SKIP_VERIFY").lowercased())
    let file = setting("NOMAD_CACERT")
    let directory = setting("NOMAD_CAPATH")
    if !file.isEmpty {
      authorities = try parsePEM(read(file), from: file, Certificate.all(inPEM:))
    } else if !directory.isEmpty {
      // Skip files without certificates, because the directory often holds keys too.
      let found = list(directory).sorted().flatMap {
        (try? parsePEM(read(directory + "/" + $0), from: $0, Certificate.all(inPEM:))) ?? []
      }
      guard !found.isEmpty else { throw SystemError(text: "\(directory) is not a directory with PEM certificates") }
      authorities = found
    }
    let certificate = setting("NOMAD_CLIENT_CERT")
    let key = setting("NOMAD_CLIENT_KEY")
    guard certificate.isEmpty == key.isEmpty else {
      throw SystemError(text: "Both client cert and client key must be provided")
    }
    guard !key.isEmpty else { return }
    credentials = TLSContext.Credentials(
      chain: try parsePEM(read(certificate), from: certificate, Certificate.all(inPEM:)),
      key: try parsePEM(read(key), from: key, PrivateKey.init(pem:)))
    guard credentials != nil else {
      throw SystemError(text: "\(key) is not the key of \(certificate); name the two files that were made together")
    }
  }

  /// Each session has its own TLS context, because commands send requests from several threads.
  package func makeSession(with address: Address) throws(TransportError) -> TLSSession {
    do {
      let context = try TLSContext(trusting: verifies ? authorities : [], showing: credentials)
      return try TLSSession(
        .dialHost(name: serverName.isEmpty ? address.host : serverName, verifies: verifies), in: context)
    } catch {
      throw TransportError(text: "tls: \(error)")
    }
  }
}

/// Parses the content of a PEM file. Errors include its path.
package func parsePEM<Value>(
  _ bytes: [UInt8], from path: String, _ parse: (String) throws(CryptoError) -> Value
) throws(SystemError) -> Value {
  let text = String(decoding: bytes, as: UTF8.self)
  do throws(CryptoError) { return try parse(text) } catch { throw SystemError(text: "\(path): \(error)") }
}
