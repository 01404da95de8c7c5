import Flags

extension Command {
  /// The command line of the agent. Values stay strings here: they are validated together with those from files, so
  /// that both get the same errors.
  static let agent = Command(
    "nomadd", synopsis: "Run a server agent, a client agent, or both",
    help: """
      Runs a Nomad agent: a server, a client, or both.

      Form a cluster with TLS and ACLs, from one secret and in any order:
        nomadd secret > cluster.secret      once; copy the file to each host
        nomadd --server --bootstrap-expect 3 --retry-join 10.0.0.1 --secret-file cluster.secret
        nomadd --client --servers 10.0.0.1 --secret-file cluster.secret

      Or set up one host after the other; each command has its own --help:
        nomadd init --client                on the first host; prints the next line
        nomadd join <token>                 on every other host
        nomadd join-token client|server     another token
        nomadd rebuild <repository>         bring a lost cluster back from its backups
        nomadd rotate-ca                    replace the CA and all certificates
        nomadd browser-ca                   the CA for a browser, limited to this server
        nomadd env                          variables for the nomad CLI
        nomadd migrate check <folder>       whether the files of a Nomad cluster work here

      Without a secret there are no TLS and no ACLs, and public addresses are turned away:
        nomadd --dev                        server and client in one process, in memory
      """,
    details: "Settings come from the --config files, in order, and then from the options, which override the files.",
    dashes: "--",
    essentials: ["config", "server", "client", "bootstrap-expect", "retry-join", "servers", "secret-file"],
    options: [
      Option(
        "config", .strings, "<path>", "File, or directory of *.hcl and *.json files. Repeatable; later files win."),
      Option(
        "secret-file", .string, "<file>",
        "File with a secret of `nomadd secret`. Default: cluster.secret in the folder of the configuration"),
      Option("dev", help: "Development mode: server and client in one process on 127.0.0.1, in memory."),
    ] + agentSettings.map(\.value) + [
      Option(
        "advertise", .string, "<address>", "Address at which other hosts reach this one, for HTTP, RPC and gossip."),
      Option(
        "servers", .strings, "<addresses>", "RPC addresses of the client's servers, separated by commas. Repeatable."),
      Option("meta", .strings, "<key>=<value>", "Metadata for this client node. Repeatable."),
    ] + joinSettings.map(\.value) + [Option("version", help: "Print the version.", aliases: ["v"])] + ignored + refused
  )

  /// Options that mirror configuration settings, keyed by setting path.
  static let agentSettings: KeyValuePairs<String, Option> = [
    "server.enabled": Option("server", help: "Run a server, which keeps the cluster's state and schedules jobs."),
    "client.enabled": Option("client", help: "Run a client, which runs tasks. A server can be one too."),
    "server.rejoin_after_leave": Option("rejoin", help: "Rejoin the cluster after a graceful leave."),
    "server.bootstrap_expect": Option(
      "bootstrap-expect", .string, "<number>", "Number of servers that form the first quorum."),
    "bind_addr": Option("bind", .string, "<address>", "Address to listen on."),
    "advertise.http": Option("advertise-http", .string, "<address>", "Address to advertise for HTTP."),
    "advertise.rpc": Option("advertise-rpc", .string, "<address>", "Address to advertise for RPC."),
    "advertise.serf": Option("advertise-serf", .string, "<address>", "Address to advertise for gossip."),
    "ports.http": Option("http-port", .string, "<port>", "HTTP port. Default: 4646"),
    "ports.rpc": Option("rpc-port", .string, "<port>", "RPC port. Default: 4647"),
    "ports.serf": Option("serf-port", .string, "<port>", "Gossip port. Default: 4648"),
    "data_dir": Option(
      "data-dir", .string, "<directory>",
      "Absolute path of the directory for the agent's state. Default: /var/lib/nomadd for root, otherwise "
        + "$XDG_STATE_HOME/nomadd or ~/.local/state/nomadd"),
    "name": Option(
      "name", .string, "<name>", "Name of this agent, unique in its region. Default: the host name", aliases: ["node"]),
    "region": Option("region", .string, "<name>", "Region. Default: global"),
    "datacenter": Option("dc", .string, "<name>", "Datacenter. Default: dc1"),
    "log_level": Option("log-level", .string, "<level>", "TRACE, DEBUG, INFO, WARN, ERROR or OFF."),
    "log_json": Option("log-json", help: "Log as JSON."),
    "server.encrypt": Option("encrypt", .string, "<key>", "Gossip key: base64 of 16, 24 or 32 bytes."),
    "server.raft_protocol": Option("raft-protocol", .string, "<number>", "Raft protocol, 2 or 3. Default: 3"),
    "server.raft_multiplier": Option(
      "raft-multiplier", .string, "<number>", "Multiplier for the Raft timeouts, 1 to 10."),
    "client.node_class": Option("node-class", .string, "<name>", "Class of this client node."),
    "client.node_pool": Option("node-pool", .string, "<name>", "Node pool of this client."),
    "client.intro_token": Option("client-intro-token", .string, "<token>", "Introduces this client to the servers."),
    "client.state_dir": Option(
      "state-dir", .string, "<directory>", "Absolute path of the directory for the client's identity."),
    "client.network_interface": Option(
      "network-interface", .string, "<name>", "Interface whose address the client node reports."),
    "client.alloc_dir": Option("alloc-dir", .string, "<directory>", "Absolute path of the directory for allocations."),
    "client.host_volumes_dir": Option(
      "host-volumes-dir", .string, "<directory>", "Absolute path of the directory for dynamic host volumes."),
    "client.host_volume_plugin_dir": Option(
      "host-volume-plugin-dir", .string, "<directory>", "Absolute path of the directory with their plugins."),
    "plugin_dir": Option("plugin-dir", .string, "<directory>", ""),
    "acl.enabled": Option("acl-enabled", help: ""),
    "acl.replication_token": Option("acl-replication-token", .string, "<value>", ""),
    "client.network_speed": Option("network-speed", .string, "<value>", ""),
    "client.preferred_address_family": Option("preferred-address-family", .string, "<value>", ""),
    "consul.address": Option("consul-address", .string, "<value>", ""),
    "consul.token": Option("consul-token", .string, "<value>", ""),
    "consul.auth": Option("consul-auth", .string, "<value>", ""),
    "consul.ca_file": Option("consul-ca-file", .string, "<value>", ""),
    "consul.cert_file": Option("consul-cert-file", .string, "<value>", ""),
    "consul.key_file": Option("consul-key-file", .string, "<value>", ""),
    "consul.ssl": Option("consul-ssl", help: ""),
    "consul.verify_ssl": Option("consul-verify-ssl", help: ""),
    "consul.auto_advertise": Option("consul-auto-advertise", help: ""),
    "consul.checks_use_advertise": Option("consul-checks-use-advertise", help: ""),
    "consul.server_auto_join": Option("consul-server-auto-join", help: ""),
    "consul.server_service_name": Option("consul-server-service-name", .string, "<value>", ""),
    "consul.server_http_check_name": Option("consul-server-http-check-name", .string, "<value>", ""),
    "consul.server_failures_before_critical": Option("consul-server-failures-before-critical", .string, "<value>", ""),
    "consul.server_failures_before_warning": Option("consul-server-failures-before-warning", .string, "<value>", ""),
    "consul.server_rpc_check_name": Option("consul-server-rpc-check-name", .string, "<value>", ""),
    "consul.server_serf_check_name": Option("consul-server-serf-check-name", .string, "<value>", ""),
    "consul.client_auto_join": Option("consul-client-auto-join", help: ""),
    "consul.client_service_name": Option("consul-client-service-name", .string, "<value>", ""),
    "consul.client_http_check_name": Option("consul-client-http-check-name", .string, "<value>", ""),
    "consul.client_failures_before_critical": Option("consul-client-failures-before-critical", .string, "<value>", ""),
    "consul.client_failures_before_warning": Option("consul-client-failures-before-warning", .string, "<value>", ""),
    "vault.enabled": Option("vault-enabled", help: ""),
    "vault.tls_skip_verify": Option("vault-tls-skip-verify", help: ""),
    "vault.address": Option("vault-address", .string, "<value>", ""),
    "vault.namespace": Option("vault-namespace", .string, "<value>", ""),
    "vault.create_from_role": Option("vault-create-from-role", .string, "<value>", ""),
    "vault.ca_file": Option("vault-ca-file", .string, "<value>", ""),
    "vault.ca_path": Option("vault-ca-path", .string, "<value>", ""),
    "vault.cert_file": Option("vault-cert-file", .string, "<value>", ""),
    "vault.key_file": Option("vault-key-file", .string, "<value>", ""),
    "vault.tls_server_name": Option("vault-tls-server-name", .string, "<value>", ""),
  ]

  /// Options that mirror join settings, keyed by their path inside `server_join`.
  static let joinSettings: KeyValuePairs<String, Option> = [
    "retry_join": Option(
      "retry-join", .strings, "<address>",
      "Address to join, retried in the background: host, host:port, provider=aws ... or exec=... Repeatable."),
    "start_join": Option(
      "join", .strings, "<address>", "Address to join before the agent starts; fatal if none answers. Repeatable."),
    "retry_max": Option("retry-max", .string, "<number>", "Retries after the first join attempt; 0 retries forever."),
    "retry_interval": Option("retry-interval", .string, "<duration>", "Time between join attempts, such as 30s."),
  ]

  /// Options of Nomad's agent that have no effect here, accepted so that existing command lines work.
  private static let ignored: [Option] = {
    let reason = Option.Use.ignored("nomadd does not use this setting")
    let withValue = ["alloc-mounts-dir", "eventlog-level", "vault-token"]
    let switches = ["log-include-location", "eventlog", "consul-allow-unauthenticated", "vault-allow-unauthenticated"]
    return withValue.map { Option($0, .string, "<value>", "", use: reason) }
      + switches.map { Option($0, .switch, "", "", use: reason) }
  }()

  /// Options that need other programs next to the agent.
  private static let refused = ["dev-connect", "dev-consul", "dev-vault"].map {
    Option(
      $0, .switch, "", "", use: .refused("starts a development setup that nomadd does not support; use -dev"))
  }
}
