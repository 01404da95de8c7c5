/// The environment variables that Nomad's agent reads through the libraries of Consul, Vault and Docker. Each one
/// stands for a setting, or is named in a warning. The daemon itself reads `CONSUL_HTTP_TOKEN` and `CONSUL_HTTP_SSL`.
extension Settings {
  /// The variables that give a setting its default, and those settings.
  static let variables: KeyValuePairs<String, String> = [
    "CONSUL_HTTP_ADDR": "consul.address", "VAULT_CACERT": "vault.ca_file", "VAULT_CAPATH": "vault.ca_path",
    "VAULT_CLIENT_CERT": "vault.cert_file", "VAULT_CLIENT_KEY": "vault.key_file",
    "VAULT_TLS_SERVER_NAME": "vault.tls_server_name",
  ]

  /// Without these the agent has fewer rights or checks more. Those about Consul's TLS protect nothing that is sent,
  /// because a Consul with TLS is not called at all.
  static let unreadVariables = [
    "CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_AUTH", "CONSUL_HTTP_SSL_VERIFY", "CONSUL_CACERT", "CONSUL_CAPATH",
    "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY", "CONSUL_TLS_SERVER_NAME", "CONSUL_NAMESPACE", "CONSUL_GRPC_ADDR",
    "CONSUL_GRPC_CACERT", "VAULT_ADDR", "VAULT_TOKEN", "VAULT_NAMESPACE", "VAULT_SKIP_VERIFY", "DOCKER_CERT_PATH",
    "DOCKER_TLS_VERIFY",
  ]

  /// Call it after the files and options are merged, which take precedence. Only clients call those programs.
  mutating func merge(environment: [String: String]) throws(ConfigurationError) {
    guard boolean("client.enabled") == true else { return }
    let usesVault = boolean("vault.enabled") == true
    let given = environment.filter { !$0.value.isEmpty && (usesVault || !$0.key.hasPrefix("VAULT_")) }
    // A file of CAs would take the place of a configured directory of them.
    let namesAuthorities = self["vault.ca_path"] != nil
    for (name, path) in Self.variables where self[path] == nil && !(namesAuthorities && path == "vault.ca_file") {
      if let text = given[name] { try merge(path, .text(text), from: .option(name)) }
    }
    for name in Self.unreadVariables where given[name] != nil {
      warn("ignored: the environment variable \(name): nomadd does not use it")
    }
    if given["DOCKER_HOST"]?.hasPrefix("unix://") == false {
      warn("ignored: the environment variable DOCKER_HOST: nomadd reaches an engine only at unix://PATH")
    }
    if given["VAULT_CACERT_BYTES"] != nil, self["vault.ca_file"] == nil, self["vault.ca_path"] == nil {
      throw ConfigurationError(
        "it asks for a protection that this agent cannot give: nomadd reads Vault's CAs only from files; set "
          + "vault.ca_file", at: .option("VAULT_CACERT_BYTES"))
    }
  }
}
