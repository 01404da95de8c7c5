import Base
import Client
import JobRules
import Server

extension SettingBlock {
  /// Servers only admit jobs and sign identities; clients call Vault.
  static let vault = SettingBlock(
    repeats: true,
    [
      Setting(
        "enabled", .overridableBoolean, \.client.rules.vault.isEnabled,
        "Servers accept jobs with a `vault` block, and clients run them."),
      Setting("name", refused: .except(["", "default"]), "has one Vault, and would merge this block into its own"),
      Setting("address", .vaultAddress, \.client.rules.vault.address, "Where clients reach Vault.").shown(as: "Addr"),
      Setting("namespace", .label, \.client.rules.vault.namespace, "The Vault namespace of every request."),
      Setting("jwt_auth_backend_path", .text, \.client.rules.vault.authPath, "Where the JWT auth method is mounted.")
        .shown(as: "JWTAuthBackendPath"),
      Setting("create_from_role", .text, \.client.rules.vault.role, "The Vault role for tasks that do not specify one.")
        .shown(
          as: "Role"),
      Setting("ca_file", .text, \.client.rules.vault.tls.caFile, "The CAs to trust, as PEM. Default: the system's.")
        .shown(as: "TLSCaFile"),
      Setting("ca_path", .text, \.client.rules.vault.tls.caDirectory, "A directory of such files.").shown(
        as: "TLSCaPath"),
      Setting("cert_file", .text, \.client.rules.vault.tls.certFile, "A certificate to show to Vault.")
        .shown(as: "TLSCertFile"),
      Setting("key_file", .text, \.client.rules.vault.tls.keyFile, "Its private key.").shown(as: "TLSKeyFile"),
      Setting("tls_server_name", .text, \.client.rules.vault.tls.serverName, "The name in Vault's certificate."),
      Setting(
        "tls_skip_verify", .overridableBoolean.negated, \.client.rules.vault.tls.verifiesCertificate,
        "Do not verify Vault's certificate."),
      Setting("allow_unauthenticated", .overridableBoolean, "")
        .withoutEffect("as in Nomad 1.11, those who submit jobs need no Vault token"),
      Setting("default_identity", vaultIdentity, "What servers give a task that has no identity `vault_default`."),
    ],
    ignoredWithWarning: ["token", "task_token_ttl"])

  /// The keys of a block that defines a default workload identity. `audience` says what `aud` must match.
  static func identitySettings(
    _ identity: DefaultIdentityKind, audience: String
  ) -> [Setting] {
    [
      Setting(
        "aud", .list(of: .text), \.server.admission[identity].audience,
        audience + " Without it there is no default identity."
      ).shown(as: "Audience"),
      Setting("ttl", .duration.zeroMeansDefault, \.server.admission[identity].lifetime, "Default: it does not expire."),
      Setting(
        "env", .overridableBoolean, \.server.admission[identity].isInEnvironment,
        "The task gets the JWT in an environment variable."),
      Setting("file", .overridableBoolean, \.server.admission[identity].isInFile, "The task gets the JWT in a file."),
      Setting("filepath", .text, \.server.admission[identity].path, "The path of that file."),
    ]
  }

  private static let vaultIdentity = SettingBlock(
    identitySettings(.vault, audience: "The `bound_audiences` of Vault's roles.") + [
      Setting(
        "extra_claims", .map({ (name: $0, value: $1) }, { ($0.name, $0.value) }),
        \.server.admission.vaultIdentity.extraClaims,
        "Added to the JWT's `extra_claims`. Values can use variables such as `${job.id}`.")
    ])

  static let vaultRetry = SettingBlock([
    Setting(
      "attempts", .integerKeepingZero, \.client.rules.vault.attempts,
      "After so many refusals of a secret, a task that waits for it fails; 0: never. Outages do not count."),
    Setting(
      "backoff", .duration.atLeast(.milliseconds(10)).atMost(.hours(1)), \.client.rules.vault.backoffMin,
      "The delay before the first retry."),
    Setting(
      "max_backoff", .duration.zeroMeansDefault, \.client.rules.vault.backoffMax, "The longest delay between retries."),
  ])
}

/// Selects one of the servers' default identities. A key path cannot do that, since an appended one is not `Sendable`.
enum DefaultIdentityKind {
  case vault, consulService, consulTask

  fileprivate var path: WritableKeyPath<AdmissionSettings, AdmissionSettings.DefaultIdentity> {
    switch self {
    case .vault: \.vaultIdentity
    case .consulService: \.consulServiceIdentity
    case .consulTask: \.consulTaskIdentity
    }
  }
}

extension AdmissionSettings {
  fileprivate subscript(kind: DefaultIdentityKind) -> DefaultIdentity {
    get { self[keyPath: kind.path] }
    set { self[keyPath: kind.path] = newValue }
  }
}

extension SettingType where Value == String {
  fileprivate static var vaultAddress: Self {
    text.checked {
      guard EndpointAddress($0) == nil else { return nil }
      let fault = $0.contains("@") ? "has a user or a password" : "is \($0.quoted)"
      return "{key} \(fault); write a URL, like \"https://vault.example.com:8200\""
    }
  }
}
