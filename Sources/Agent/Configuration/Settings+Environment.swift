import Client

/// The environment variables that Nomad's agent reads through the libraries of Consul, Vault and Docker. Each one
/// stands for a setting, or is named in a warning.
extension Settings {
  /// Maps each environment variable to the setting whose default it provides.
  static let variables: KeyValuePairs<String, String> = [
    "CONSUL_HTTP_ADDR": "consul.address", "CONSUL_HTTP_TOKEN": "consul.token",
    "CONSUL_HTTP_TOKEN_FILE": "consul.token_file", "CONSUL_HTTP_AUTH": "consul.auth", "CONSUL_HTTP_SSL": "consul.ssl",
    "CONSUL_HTTP_SSL_VERIFY": "consul.verify_ssl", "CONSUL_CACERT": "consul.ca_file", "CONSUL_CAPATH": "consul.ca_path",
    "CONSUL_CLIENT_CERT": "consul.cert_file", "CONSUL_CLIENT_KEY": "consul.key_file",
    "CONSUL_GRPC_ADDR": "consul.grpc_address", "CONSUL_GRPC_CACERT": "consul.grpc_ca_file",
    "CONSUL_TLS_SERVER_NAME": "consul.tls_server_name", "VAULT_CACERT": "vault.ca_file",
    "VAULT_CAPATH": "vault.ca_path", "VAULT_CLIENT_CERT": "vault.cert_file", "VAULT_CLIENT_KEY": "vault.key_file",
    "VAULT_TLS_SERVER_NAME": "vault.tls_server_name", "VAULT_SKIP_VERIFY": "vault.tls_skip_verify",
    "VAULT_NAMESPACE": "vault.namespace",
  ]

  /// Variables that are safe to ignore: without them the agent has fewer privileges or verifies more. Nomad 1.11.3 does
  /// not take Vault's address from `VAULT_ADDR` either.
  static let unreadVariables = [
    "CONSUL_NAMESPACE", "VAULT_ADDR", "VAULT_TOKEN", "DOCKER_CERT_PATH",
    "DOCKER_TLS_VERIFY",
  ]

  /// Merges the environment. Call this after merging files and options, which take precedence. Without a client only
  /// Consul's variables count, because servers call neither Vault nor Docker.
  mutating func merge(environment: [String: String]) throws(ConfigurationError) {
    let environment = environment.filter { boolean("client.enabled") == true || $0.key.hasPrefix("CONSUL_") }
    let usesVault = boolean("vault.enabled") == true
    let given = environment.filter { !$0.value.isEmpty && (usesVault || !$0.key.hasPrefix("VAULT_")) }
    // Skip the variable for `ca_file` if `ca_path` is configured, because `ca_file` would override it. The same holds
    // for `token` and `token_file`.
    let overridingSettings = [
      "vault.ca_file": "vault.ca_path", "consul.ca_file": "consul.ca_path", "consul.token": "consul.token_file",
    ]
    let outranked = overridingSettings.filter { text($0.value) != nil }.keys
    for (name, path) in Self.variables where !outranked.contains(path) && text(path) == nil && boolean(path) == nil {
      if let text = given[name] { try merge(path, .text(text), from: .option(name)) }
    }
    // Nomad 1.11.3 uses TLS if this variable asks for it, even with `ssl = false` in the configuration.
    if given["CONSUL_HTTP_SSL"]?.optionFlag == true {
      try merge("consul.ssl", .boolean(true), from: .option("CONSUL_HTTP_SSL"))
    }
    // In Nomad 1.11.3 this variable takes precedence over the configuration, so that a local proxy gets all calls.
    if let text = given["VAULT_AGENT_ADDR"] {
      try merge("vault.address", .text(text), from: .option("VAULT_AGENT_ADDR"))
    }
    for name in Self.unreadVariables where given[name] != nil {
      ignore("the environment variable \(name)", "nomadd does not use it")
    }
    for name in EndpointProxies.variables + EndpointProxies.vaultVariables {
      guard usesVault || text("consul.address") != nil, let url = given[name], EndpointProxies.Proxy(url) == nil
      else { continue }
      ignore("the environment variable \(name)", "nomadd reaches Consul and Vault only through an http:// proxy")
    }
    if given["DOCKER_HOST"]?.hasPrefix("unix://") == false {
      ignore("the environment variable DOCKER_HOST", "nomadd reaches an engine only at unix://PATH")
    }
    if given["VAULT_CACERT_BYTES"] != nil, self["vault.ca_file"] == nil, self["vault.ca_path"] == nil {
      throw ConfigurationError(
        "it asks for a protection that this agent cannot give: nomadd reads Vault's CAs only from files; set "
          + "vault.ca_file", at: .option("VAULT_CACERT_BYTES"))
    }
  }
}
