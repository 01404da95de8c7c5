import ACLRecords
import Base
import JSON
import State

/// What a login needs of a provider's discovery document (OpenID Connect Discovery 1.0, section 3).
struct OIDCProvider: Hashable, Sendable {
  let authorizationURL: String, tokenURL: String, keySetURL: String
  /// Nil if the provider has none, or the auth method does not use it.
  let userInfoURL: String?
  /// Whether each callback must name the issuer (RFC 9207).
  let sendsIssuer: Bool
  let usesPKCE: Bool

  init(_ document: JSONValue, for settings: AuthMethod.Settings) throws(RequestError) {
    guard let issuer = document["issuer"]?.string else { throw Self.failure("its discovery document names no issuer") }
    guard issuer.utf8.elementsEqual(settings.discoveryURL.utf8) else {
      throw Self.failure("it calls itself \(issuer.quoted); OIDCDiscoveryURL must equal that, including a final slash")
    }
    func url(_ name: String) throws(RequestError) -> String {
      guard let url = document[name]?.string, issuer.isHTTPS ? url.isHTTPS : url.isWebURL else {
        throw Self.failure("its \(name) must be a URL with \(issuer.isHTTPS ? "https" : "http or https")")
      }
      return url
    }
    authorizationURL = try url("authorization_endpoint")
    tokenURL = try url("token_endpoint")
    keySetURL = try url("jwks_uri")
    let usesUserInfo = !settings.disablesUserInfo && document["userinfo_endpoint"]?.string?.isEmpty == false
    userInfoURL = usesUserInfo ? try url("userinfo_endpoint") : nil
    sendsIssuer = document["authorization_response_iss_parameter_supported"]?.bool == true
    let offersPKCE = document["code_challenge_methods_supported"]?.array?.contains("S256") == true
    usesPKCE = settings.enablesPKCE || offersPKCE || settings.clientSecret.isEmpty
  }

  static func failure(_ reason: String) -> RequestError { .coded(500, "failed to generate OIDC provider: \(reason)") }

  /// A query, or the body of a form, sorted by name.
  static func encode(_ fields: [String: String]) -> String {
    fields.sorted(by: <).map { "\($0.key)=\($0.value.percentEncoded())" }.joined(separator: "&")
  }
}

extension AuthMethod.Settings {
  /// The CA certificates of the issuer, as `Lookup` takes them.
  var discoveryAuthorities: String { discoveryCAs.joined(separator: "\n") }

  var discoveryDocument: Lookup {
    let base = discoveryURL.hasSuffix("/") ? discoveryURL : discoveryURL + "/"
    return .document(url: base + ".well-known/openid-configuration", authorities: discoveryAuthorities)
  }

  /// URIs are compared byte by byte, but one on the user's own machine may have any port (RFC 8252, section 7.3).
  func allows(redirect uri: String) -> Bool {
    let wanted = Self.withoutLoopbackPort(uri)
    return redirectURIs.contains { Self.withoutLoopbackPort($0) == wanted }
  }

  private static func withoutLoopbackPort(_ uri: String) -> [UInt8] {
    for origin in ["http://localhost", "http://127.0.0.1", "http://[::1]"]
    where uri.utf8.starts(with: (origin + ":").utf8) {
      let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
      let path = uri.utf8.dropFirst(origin.utf8.count + 1).drop(while: digits.contains)
      if path.first == UInt8(ascii: "/") { return Array(origin.utf8) + path }
    }
    return Array(uri.utf8)
  }
}
