/// The role that a connection's TLS certificate proves.
public enum CertificateRole: Hashable, Sendable {
  /// Certificates prove no roles here: TLS or `verify_server_hostname` is off, or the connection is a plain one during
  /// an upgrade.
  case unchecked
  /// A server or a client of this region.
  case server, client
  /// Anybody else, such as a server of another region, or a user.
  case other
}
