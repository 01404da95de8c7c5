/// What the certificate of a connection proves.
public enum CertificateRole: Hashable, Sendable {
  /// Certificates prove no roles here: TLS or `verify_server_hostname` is off, or the connection is a plain one during
  /// an upgrade.
  case unchecked
  /// Of our region.
  case server, client
  /// Anybody else, such as a server of another region, or a user.
  case other
}
