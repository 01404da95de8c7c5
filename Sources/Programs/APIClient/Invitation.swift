import Base
import Crypto
import HTTP
import SavedText

/// Everything that a person or a CI system needs to use a cluster, as one string: `ni1.` and base64url of a JSON object
/// and its CRC-32. It is a secret if it holds a token.
package struct Invitation: Equatable {
  /// The URL of a server's HTTP API.
  package var address: String
  package var token: String
  /// The auth method from which `nomad login` gets `token`; empty if the invitation was made with its token.
  package var authMethod = ""
  /// Empty if the server's certificate is verified against the system's CAs, or if there is no TLS.
  package var authorities: [Certificate]
  /// The name that the certificate must have, such as `server.global.nomad`; empty for the host of the address.
  package var serverName: String
  /// The namespace that commands use unless they name another; empty for `default`.
  package var namespace: String
  /// The URLs to try if `address` does not answer.
  package var fallbacks: [String]
  /// The servers' HTTP port, with which further URLs follow from their Raft addresses; nil if the URLs are fixed.
  package var serverPort: UInt16?
  /// The `ssh://` addresses through which the URLs are reached, joined by commas; empty for direct connections.
  package var ssh = ""

  /// The environment variable from which every command reads an invitation.
  package static let variable = "NOMAD_INVITATION"
  private static let prefix = "ni1."

  package init(
    address: String, token: String, authorities: [Certificate] = [], serverName: String = "", namespace: String = "",
    fallbacks: [String] = [], serverPort: UInt16? = nil
  ) {
    self.address = address
    self.token = token
    self.authorities = authorities
    self.serverName = serverName
    self.namespace = namespace
    self.fallbacks = fallbacks
    self.serverPort = serverPort
  }

  /// Where it leads, for messages.
  package var route: String { ssh.isEmpty ? address : "\(address) through \(ssh)" }

  package var json: JSONValue {
    [
      "address": .string(address), "token": .string(token), "server_name": .string(serverName),
      "namespace": .string(namespace), "ca": .array(authorities.map { .string(Base64.encodeForURL($0.der)) }),
      "fallbacks": .array(fallbacks.map(JSONValue.string)), "server_port": .string(serverPort?.description ?? ""),
      "auth_method": .string(authMethod), "ssh": .string(ssh),
    ]
  }

  /// The encoded invitation. Treat it like a password.
  package var text: String {
    var bytes = Array(json.text().utf8)
    let checksum = CRC32.checksum(bytes.bytes)
    bytes.append(bigEndian: checksum)
    return Self.prefix + Base64.encodeForURL(bytes)
  }

  /// The invitation's values, by the environment variable that each replaces.
  package var variables: [String: String] {
    ["NOMAD_ADDR": address, "NOMAD_TOKEN": token, "NOMAD_TLS_SERVER_NAME": serverName, "NOMAD_NAMESPACE": namespace]
  }

  /// The file of the saved cluster that commands use, if there is one.
  package static func file(in environment: (String) -> String?) -> String? {
    SavedClusters(environment).flatMap { $0.chosen.map($0.file) }
  }
}

extension Invitation {
  /// Parses an invitation without contacting an agent, and ignores white space. Errors never repeat the text.
  package init(_ text: String) throws(ClientError) {
    let word = text.withoutPadding.filter { !$0.isWhitespace }
    guard word.hasPrefix(Self.prefix) else {
      throw ClientError(
        text: "this is not an invitation, which begins with \(Self.prefix); 'nomad acl invite' makes one")
    }
    let damaged = ClientError(text: "the invitation is incomplete or was changed; copy all of it")
    guard let bytes = try? Base64.decodeFromURL(word.utf8.dropFirst(Self.prefix.count)), bytes.count > 4 else {
      throw damaged
    }
    // The last four bytes are the CRC-32.
    let content = Array(bytes.dropLast(4))
    guard CRC32.checksum(content.bytes) == bytes.bytes.uint32(at: content.count),
      let object = try? JSONValue(parsing: content), let invitation = Invitation(json: object),
      !invitation.token.isEmpty || !invitation.authMethod.isEmpty
    else { throw damaged }
    self = invitation
  }

  /// The reverse of `json`; nil if a value is not valid.
  package init?(json object: JSONValue) {
    guard !object.text("address").isEmpty else { return nil }
    self.init(
      address: object.text("address"), token: object.text("token"), serverName: object.text("server_name"),
      namespace: object.text("namespace"), fallbacks: object.texts("fallbacks"),
      serverPort: UInt16(object.text("server_port")))
    authMethod = object.text("auth_method")
    ssh = object.text("ssh")
    // Allow only printable ASCII, because these values go into request headers and into messages.
    let texts = fallbacks + [authMethod, ssh] + variables.values
    guard texts.allSatisfy({ $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F } }) else { return nil }
    for encoded in object.texts("ca") {
      guard let der = try? Base64.decodeFromURL(encoded.utf8), let certificate = try? Certificate(der: der) else {
        return nil
      }
      authorities.append(certificate)
    }
  }
}
