import ACL
import Base

/// The block `tls`.
public struct TLSSettings: Hashable, Sendable {
  /// Whether the API speaks HTTPS only.
  public var http = false
  /// Whether RPC and Raft use TLS, with certificates on both sides.
  public var rpc = false
  /// `ca_file`: the path of the trusted authorities' certificates, as PEM.
  public var caFile = ""
  /// `cert_file`: the path of this agent's certificate, followed by any intermediate ones.
  public var certFile = ""
  /// `key_file`: the path of the agent's private key, ECDSA or RSA.
  public var keyFile = ""
  /// The setting `verify_server_hostname`.
  public var verifiesServerHostname = false
  /// `verify_https_client`: callers of the API need a certificate.
  public var verifiesHTTPSClient = false
  /// `rpc_upgrade_mode`: also accept plaintext RPC while a cluster migrates to TLS.
  public var isUpgradeMode = false
  /// `tls10` to `tls13`.
  public var minVersion = "tls12"
  /// Go's cipher suite names, separated by commas; empty for the defaults.
  public var cipherSuites = ""

  /// Whether the RPC port takes connections without TLS.
  public var admitsPlainRPC: Bool { !rpc || isUpgradeMode }
}

extension SettingBlock {
  static let tls = SettingBlock(
    [
      Setting("http", .boolean, \.tls.http, "The API speaks HTTPS only.").shown(as: "EnableHTTP"),
      Setting("rpc", .boolean, \.tls.rpc, "RPC and Raft use TLS, with certificates on both sides.")
        .shown(as: "EnableRPC"),
      Setting("ca_file", .text, \.tls.caFile, "The certificates of the authorities that are trusted, as PEM."),
      Setting("cert_file", .text, \.tls.certFile, "This agent's certificate, followed by any intermediate ones."),
      Setting("key_file", .text, \.tls.keyFile, "Its private key: ECDSA or RSA."),
      Setting(
        "verify_server_hostname", .boolean, \.tls.verifiesServerHostname,
        "Certificates must name `server.REGION.nomad` or `client.REGION.nomad`, so that no client can pose as a server."
      ),
      Setting("verify_https_client", .boolean, \.tls.verifiesHTTPSClient, "Callers of the API need a certificate."),
      Setting(
        "rpc_upgrade_mode", .overridableBoolean, \.tls.isUpgradeMode,
        "Also accept RPC without TLS, and use it with servers that have none."),
      Setting("tls_min_version", .oneOf("tls10", "tls11", "tls12", "tls13"), \.tls.minVersion, "For RPC and HTTP."),
      Setting("tls_cipher_suites", .text, \.tls.cipherSuites, "For TLS 1.2 and older, separated by commas."),
    ],
    ignoredSilently: ["tls_prefer_server_cipher_suites"])

  static let acl = SettingBlock([
    Setting("enabled", .boolean, \.acl.isEnabled, "Must be the same on all agents."),
    Setting("token_ttl", .duration.zeroMeansDefault, \.acl.tokenTTL, "How long a client caches a token."),
    Setting("policy_ttl", .duration.zeroMeansDefault, \.acl.policyTTL, "How long a client caches a policy."),
    Setting("role_ttl", .duration.zeroMeansDefault, \.acl.roleTTL, "How long a client caches a role."),
    Setting(
      "token_min_expiration_ttl", .duration.zeroMeansDefault, \.acl.tokenExpirationMin,
      "The shortest life of a token that expires."),
    Setting(
      "token_max_expiration_ttl", .duration.defaulting(at: .zero), \.acl.tokenExpirationMax,
      "The longest life of a token that expires."),
    Setting(
      "replication_token", .text, \.acl.replicationToken,
      "A management token of `authoritative_region`, with which other regions copy its policies and tokens."
    ).secret,
    Setting(
      "replication_max_stale", .duration.zeroMeansDefault, \.acl.replicationMaxStale,
      "How long a server accepts global tokens while its region cannot reach `authoritative_region`."),
  ])

  static let introduction = SettingBlock([
    Setting(
      "enforcement", .oneOf("none", "warn", "strict"), \.introduction.enforcement,
      "What happens to a new client without an introduction token."),
    Setting("default_identity_ttl", .duration.zeroMeansDefault, \.introduction.defaultTTL, "The life of such a token."),
    Setting(
      "max_identity_ttl", .duration.zeroMeansDefault, \.introduction.maxTTL, "The longest life that may be requested."),
  ])
}
