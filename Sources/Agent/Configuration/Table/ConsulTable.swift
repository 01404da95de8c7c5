import AgentSettings
import Client

extension SettingBlock {
  static let consul = SettingBlock(
    repeats: true,
    [
      Setting(
        "address", .text, \.client.rules.consul.addressText,
        "`host:port`, perhaps after `http://` or `https://`, or `unix:///path`. Default: `CONSUL_HTTP_ADDR`."
      ).shown(as: "Addr"),
      Setting(
        "grpc_address", .text, \.client.rules.consul.grpcAddressText,
        "Consul's gRPC, for Envoy. Default: `CONSUL_GRPC_ADDR`, or the host of `address` with Consul's gRPC port."
      ).shown(as: "GRPCAddr"),
      Setting(
        "grpc_ca_file", .text, \.client.rules.consul.grpcCAFile,
        "The CAs that Envoy trusts there. Default: `CONSUL_GRPC_CACERT`."
      ).shown(as: "GRPCCAFile"),
      Setting(
        "share_ssl", .overridableBoolean, \.client.rules.consul.sharesTLS,
        "Connect-native tasks get copies of `ca_file`, `cert_file` and `key_file`."
      ).shown(as: "ShareSSL"),
      Setting("token", .text, \.client.rules.consul.token, "Default: `CONSUL_HTTP_TOKEN`.").secret,
      Setting(
        "token_file", .text, \.client.rules.consul.tokenFile,
        "Holds the token, if there is no `token`. Default: `CONSUL_HTTP_TOKEN_FILE`."),
      Setting("auth", .text, \.client.rules.consul.credentials, "`user:password`. Default: `CONSUL_HTTP_AUTH`.").secret,
      Setting("ssl", .overridableBoolean, \.client.rules.consul.usesTLS, "Use TLS. Default: `CONSUL_HTTP_SSL`.")
        .shown(as: "EnableSSL"),
      Setting(
        "verify_ssl", .overridableBoolean, \.client.rules.consul.tls.verifiesCertificate,
        "Check Consul's certificate. Default: `CONSUL_HTTP_SSL_VERIFY`."
      ).shown(as: "VerifySSL"),
      Setting(
        "ca_file", .text, \.client.rules.consul.tls.caFile,
        "The CAs to trust, as PEM. Default: `CONSUL_CACERT`, or the system's."
      ).shown(as: "CAFile"),
      Setting(
        "ca_path", .text, \.client.rules.consul.tls.caDirectory, "A directory of such files. Default: `CONSUL_CAPATH`."
      ).shown(as: "CAPath"),
      Setting(
        "cert_file", .text, \.client.rules.consul.tls.certFile,
        "A certificate to show to Consul. Default: `CONSUL_CLIENT_CERT`."),
      Setting("key_file", .text, \.client.rules.consul.tls.keyFile, "Its private key. Default: `CONSUL_CLIENT_KEY`."),
      Setting(
        "tls_server_name", .text, \.client.rules.consul.tls.serverName,
        "The name in Consul's certificate. Default: `CONSUL_TLS_SERVER_NAME`."),
      Setting(
        "timeout", .duration.zeroMeansDefault, \.client.rules.consul.timeout,
        "How long Consul may take to answer a call about services and checks."),
      Setting(
        "service_identity", consulIdentity(.consulService),
        "What servers give a service that has no `identity`."),
      Setting(
        "task_identity", consulIdentity(.consulTask),
        "What servers give a task with a `consul` block that has no identity `consul_default`."),
      Setting("service_auth_method", .text, \.client.rules.consul.serviceAuthMethod, "Where services log in.")
        .shown(as: "ServiceIdentityAuthMethod"),
      Setting("task_auth_method", .text, \.client.rules.consul.taskAuthMethod, "Where tasks log in.")
        .shown(as: "TaskIdentityAuthMethod"),
      Setting("auto_advertise", .overridableBoolean, \.agent.consul.advertises, "Register this agent in Consul."),
      Setting("tags", .list(of: .text), \.agent.consul.tags, "Further tags of this agent's services."),
      Setting(
        "checks_use_advertise", .overridableBoolean, \.agent.consul.checksUseAdvertise,
        "Consul checks the advertised addresses, not the bound ones."),
      Setting(
        "server_auto_join", .overridableBoolean, \.agent.consul.server.autoJoins,
        "A server looks for servers in Consul."),
      Setting("server_service_name", .text, \.agent.consul.server.serviceName, "The service of servers."),
      Setting("server_http_check_name", .text, \.agent.consul.server.httpCheckName, "The name of its HTTP check.")
        .shown(as: "ServerHTTPCheckName"),
      Setting(
        "server_failures_before_critical", .integer, \.agent.consul.server.failuresBeforeCritical,
        "Failures until that check is `critical`."),
      Setting(
        "server_failures_before_warning", .integer, \.agent.consul.server.failuresBeforeWarning,
        "Failures until that check is `warning`."),
      Setting("server_rpc_check_name", .text, \.agent.consul.rpcCheckName, "The name of its RPC check.").shown(
        as: "ServerRPCCheckName"),
      Setting("server_serf_check_name", .text, \.agent.consul.serfCheckName, "The name of its gossip check."),
      Setting(
        "client_auto_join", .overridableBoolean, \.agent.consul.client.autoJoins,
        "A client looks for servers in Consul."),
      Setting("client_service_name", .text, \.agent.consul.client.serviceName, "The service of clients."),
      Setting("client_http_check_name", .text, \.agent.consul.client.httpCheckName, "The name of its HTTP check.")
        .shown(as: "ClientHTTPCheckName"),
      Setting(
        "client_failures_before_critical", .integer, \.agent.consul.client.failuresBeforeCritical,
        "Failures until that check is `critical`."),
      Setting(
        "client_failures_before_warning", .integer, \.agent.consul.client.failuresBeforeWarning,
        "Failures until that check is `warning`."),
      Setting("name", refused: .except(["", "default"]), "has one Consul, and would merge this block into its own"),
      Setting("allow_unauthenticated", .overridableBoolean, "")
        .withoutEffect("as in Nomad 1.11, those who submit jobs need no Consul token"),
    ],
    ignoredWithWarning: ["namespace"])

  private static func consulIdentity(_ identity: DefaultIdentityKind) -> SettingBlock {
    SettingBlock(
      identitySettings(identity, audience: "The `BoundAudiences` of the auth method."),
      ignoredWithWarning: ["extra_claims"])
  }
}
