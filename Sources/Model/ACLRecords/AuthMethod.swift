import Base
import MessagePack
import Records

/// Configures an issuer of JWTs, or an OIDC provider, for logins. Raft messages 55 and 56, snapshot record 26.
public struct AuthMethod: ACLObject {
  public static let names = ACLNames(
    one: "AuthMethod", many: "AuthMethods", key: "MethodName", keys: "Names", deletedKeys: "Names")

  /// Unique among auth methods; logins and binding rules refer to it.
  public var name = ""
  /// `JWT` or `OIDC`.
  public var type = ""
  /// `local` or `global`: the kind of token that a login gives.
  public var tokenLocality = ""
  /// The name of such a token, with `${auth_method_type}`, `${auth_method_name}` and `${value.x}` filled in.
  public var tokenNameFormat = ""
  /// The TTL of the tokens that a login creates.
  public var tokenTTL = Interval.zero
  /// Whether `nomad login` uses this method when none is named. At most one method is the default.
  public var isDefault = false
  /// Nil if `Config` is absent.
  public var settings: Settings?
  /// Taken from the wall clock of the server that created the method.
  public var createTime = GoTime.zero
  /// Taken from the wall clock of the server that last changed the method.
  public var modifyTime = GoTime.zero
  public var hash: [UInt8] = []
  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  private var rest = EncodedFields()

  /// Nomad's `Config`.
  public struct Settings: Record, Hashable, Sendable {
    /// Static keys in PEM: an alternative to `keySetURL` and `discoveryURL`.
    public var publicKeys: [String] = []
    /// Where the keys that sign the JWTs are published, as a JWK set.
    public var keySetURL = ""
    /// The CA certificate for `keySetURL`, in PEM; empty for the system's CAs.
    public var keySetCA = ""
    /// The issuer, below which `/.well-known/openid-configuration` names the key set.
    public var discoveryURL = ""
    /// The CA certificates for `discoveryURL`, in PEM; empty for the system's CAs.
    public var discoveryCAs: [String] = []
    /// The accepted signing algorithms; empty means RS256.
    public var algorithms: [String] = []
    /// Empty accepts any issuer.
    public var issuers: [String] = []
    /// Empty accepts any audience.
    public var audiences: [String] = []
    /// Maps a claim, given by name or JSON pointer, to the `NAME` by which binding rules read it as `value.NAME`.
    public var claims: [String: String] = [:]
    /// Like `claims`, for claims that are lists. Binding rules read them as `list.NAME`.
    public var listClaims: [String: String] = [:]
    /// The tolerances for checking the times in a JWT. Zero selects the default, and a negative value allows none.
    public var expirationLeeway = Interval.zero, notBeforeLeeway = Interval.zero, clockSkewLeeway = Interval.zero
    /// Nomad's `OIDCClientID`.
    public var clientID = ""
    /// Nomad's `OIDCClientSecret`.
    public var clientSecret = ""
    /// Kept as it was encoded, for Nomad's servers. nomadd refuses logins through a method that has one.
    public var clientAssertion = Encoded<Untyped>()
    /// Where the provider may send a browser back to.
    public var redirectURIs: [String] = []
    /// The scopes to request besides `openid`.
    public var scopes: [String] = []
    public var enablesPKCE = false, disablesUserInfo = false, logsVerbosely = false
    fileprivate var rest = EncodedFields()

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("AllowedRedirectURIs", &redirectURIs)
      field("BoundAudiences", &audiences)
      field("BoundIssuer", &issuers)
      field("ClaimMappings", &claims)
      field("ClockSkewLeeway", &clockSkewLeeway, json: .durationOrEmpty)
      field("DiscoveryCaPem", &discoveryCAs)
      field("ExpirationLeeway", &expirationLeeway, json: .durationOrEmpty)
      field("JWKSCACert", &keySetCA)
      field("JWKSURL", &keySetURL)
      field("JWTValidationPubKeys", &publicKeys)
      field("ListClaimMappings", &listClaims)
      field("NotBeforeLeeway", &notBeforeLeeway, json: .durationOrEmpty)
      field("OIDCClientAssertion", &clientAssertion, .hidden)
      field("OIDCClientID", &clientID)
      field("OIDCClientSecret", &clientSecret, json: .blank)
      field("OIDCDisableUserInfo", &disablesUserInfo)
      field("OIDCDiscoveryURL", &discoveryURL)
      field("OIDCEnablePKCE", &enablesPKCE)
      field("OIDCScopes", &scopes)
      field("SigningAlgs", &algorithms)
      field("VerboseLogging", &logsVerbosely)
      field.rest(&rest)
    }
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    declareListed(&field)
    field("Config", &settings)
    field("CreateTime", &createTime, json: .time)
    field("MaxTokenTTL", &tokenTTL, json: .durationOrEmpty)
    field("ModifyTime", &modifyTime, json: .time)
    field("TokenLocality", &tokenLocality)
    field("TokenNameFormat", &tokenNameFormat)
    field.rest(&rest)
  }

  /// Declares the fields of a list stub, which omits the settings because they hold secrets.
  public mutating func declareListed(_ field: inout Fields) {
    field("CreateIndex", &createIndex)
    field("Default", &isDefault)
    field("Hash", &hash)
    field("ModifyIndex", &modifyIndex)
    field("Name", &name)
    field("Type", &type)
  }

  public var key: String { name }
  public var unknownFields: [String] { rest.namesWithValues + (settings?.rest.namesWithValues ?? []) }

  public mutating func clearIncidentalFields() {
    createTime = .zero
    modifyTime = .zero
  }

  /// Covers all settings, and differs from Nomad's hash.
  public var fallbackHash: [UInt8] {
    let own = [name, type, tokenLocality, tokenNameFormat, GoDuration.text(tokenTTL), "\(isDefault)"]
    return contentHash(bytes: own.packed + settings.packed)
  }
}
