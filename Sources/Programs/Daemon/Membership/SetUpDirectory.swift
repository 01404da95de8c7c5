import Base
import Configuration
import Crypto
import Durable
import Flags
import Glibc
import Joining

/// A configuration directory, and the files that `init` and `join` keep in it.
package struct SetUpDirectory {
  /// This file is written last, so its presence means that the directory is complete.
  package static let secureName = "secure.hcl"
  /// The file that holds the role, the data directory, the other servers and the options that were given.
  package static let optionsName = "options.hcl"

  /// The settings that `secure.hcl` turns on.
  package static let securitySettings = ["tls.http", "tls.rpc", "tls.verify_server_hostname", "acl.enabled"]

  /// An absolute path.
  package let path: String

  package init(path: String) { self.path = path }

  /// The user's default directory; nil for a user without a home.
  package static var usual: SetUpDirectory? {
    let environment = ProcessEnvironment.all
    return SetUpFiles.directory(
      isRoot: geteuid() == 0, configHome: environment["XDG_CONFIG_HOME"], home: environment["HOME"]
    ).map { SetUpDirectory(path: $0.absolute) }
  }

  /// The directory whose `secure.hcl` the agent has loaded, if any.
  init?(loadedBy configuration: AgentConfiguration) {
    guard let file = configuration.loadedFiles.first(where: { $0.hasSuffix("/" + Self.secureName) }) else { return nil }
    path = file.absolute.parentDirectory
  }

  /// Throws if the agent has loaded a directory of `init` or `join` whose `secure.hcl` is missing or incomplete. The
  /// remaining files would be a valid configuration of an insecure agent.
  static func requireSecureSettings(of configuration: AgentConfiguration) throws(StartFailure) {
    for file in configuration.loadedFiles where file.hasSuffix("/" + optionsName) {
      let directory = SetUpDirectory(path: file.parentDirectory)
      // Only `init` and `join` issue renewable certificates. Other directories need not have a `secure.hcl`.
      guard (try? SmallFile(directory.certificate).certificate())?.isRenewable == true else { continue }
      // The agent has just parsed the file, so parsing fails here only if the file is missing.
      let secure = (try? SettingsDraft(continuing: directory.secureFilePath)) ?? SettingsDraft()
      guard let lost = securitySettings.first(where: { !secure.contains($0) }) else { continue }
      throw StartFailure(
        sentence:
          "\(directory.secureFilePath) is missing or damaged: it does not set \(lost), so this agent would not be "
          + "secure. Run `nomadd join` here with a new token, or `nomadd init` on the only server. To open the agent "
          + "on purpose, remove \(directory.tls)")
    }
  }

  package var secureFilePath: String { path + "/" + Self.secureName }
  package var options: String { path + "/" + Self.optionsName }
  package var managementToken: String { path + "/" + SetUpFiles.managementToken }
  package var commandEnvironment: String { path + "/" + SetUpFiles.commandEnvironment }
  /// Holds the command line of an agent that a secret has set up, whose settings need not be in this directory.
  package var startRecord: String { path + "/started-with" }
  /// The only subdirectory that the agent writes to.
  package var tls: String { path + "/tls" }
  package var authority: String { tls + "/ca.pem" }
  package var certificate: String { tls + "/agent.pem" }
  package var key: String { tls + "/agent-key.pem" }
  /// Holds the new private key while a join token is redeemed, until it is installed as `key`.
  package var joiningKey: String { tls + "/joining-key.pem" }

  /// The agent's key and certificate; nil unless both can be read and belong together.
  package var credentials: (key: PrivateKey, certificate: Certificate)? {
    guard let key = try? SmallFile(key).decoded(PrivateKey.init(pem:)),
      let certificate = try? SmallFile(certificate).certificate(), certificate.publicKey == key.publicKey
    else { return nil }
    return (key, certificate)
  }

  /// The CAs that the agent trusts; empty if the file is missing or damaged.
  package var trustedAuthorities: [Certificate] { (try? SmallFile(authority).decoded(Certificate.all(inPEM:))) ?? [] }

  /// The secret in `management.token`; nil if there is none.
  package var managementSecret: String? {
    (try? SmallFile(managementToken).text())?.split(whereSeparator: \.isWhitespace).first.map(String.init)
  }
}

extension SmallFile {
  /// Nil if the file does not exist.
  package func text() throws(StartFailure) -> String? {
    try StartFailure.reporting { () throws(DurableError) in try read() }.map { String(decoding: $0, as: UTF8.self) }
  }

  /// Nil if the file does not exist.
  package func decoded<Value>(_ decode: (String) throws(CryptoError) -> Value) throws(StartFailure) -> Value? {
    guard let text = try text() else { return nil }
    do throws(CryptoError) { return try decode(text) } catch {
      throw StartFailure(sentence: "\(path): \(error); restore the file, or remove it and use `nomadd join` again")
    }
  }

  package func certificate() throws(StartFailure) -> Certificate? {
    try decoded { text throws(CryptoError) in try Certificate(pem: text) }
  }
}

extension String {
  /// The absolute form of this path, without empty and `.` components.
  package var absolute: String {
    var buffer = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
    let isRelative = unsafe !hasPrefix("/") && getcwd(&buffer, Int(PATH_MAX)) != nil
    let start =
      isRelative ? String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self) : ""
    return "/" + (start + "/" + self).split(separator: "/").filter { $0 != "." }.joined(separator: "/")
  }
}
