import Records

/// The requests `ACL.OIDCAuthURL` and `ACL.OIDCCompleteAuth`. The second repeats the fields of the first.
public struct OIDCRequest: Record, Sendable {
  /// The name of an auth method; the default one is not assumed.
  public var method = ""
  /// A random text by which the caller proves that it has begun this login.
  public var clientNonce = ""
  /// Where the provider sends the browser back to.
  public var redirectURI = ""
  /// The parameters `state`, `code` and `iss` that the browser has brought back; empty in the first request.
  public var state = "", code = "", issuer = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AuthMethodName", &method)
    field("ClientNonce", &clientNonce)
    field("Code", &code)
    field("Iss", &issuer)
    field("RedirectURI", &redirectURI)
    field("State", &state)
  }
}

/// The reply to `ACL.OIDCAuthURL`.
public struct OIDCAuthURL: Record, Sendable {
  /// The provider's page at which the user logs in.
  public var url = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) { field("AuthURL", &url) }
}
