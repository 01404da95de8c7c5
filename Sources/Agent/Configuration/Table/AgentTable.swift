import API
import AgentSettings
import Base
import HTTP
import RPC
import Region
import Server
import Wire
import Workload

extension SettingBlock {
  /// The table of settings: all keys of Nomad's agents up to release 2.1, and those that nomadd adds.
  static let agent = SettingBlock(
    general + logging + blocks + unsupportedProtections,
    ignoredSilently: ["disable_update_check", "disable_anonymous_signature", "syslog_facility", "http_disable_http2"],
    ignoredWithWarning: [
      "enable_syslog", "log_include_location", "plugin", "sentinel", "reporting", "rpc", "eventlog",
      "http_disable_websocket_origin_check",
    ])

  private static let unsupportedProtections = [
    Setting("keyring", refused: .labelExcept("aead"), "keeps its root keys in the Raft log, not in a key service")
  ]

  private static let general: [Setting] = [
    Setting("region", .label, \.agent.region, "The region of this agent. Its servers share one state."),
    Setting("datacenter", .datacenter, \.agent.datacenter, "The datacenter, by which jobs choose their nodes."),
    Setting("name", .label, \.agent.name, "Unique in the region. Default: the host name.").shown(as: "NodeName"),
    Setting(
      "data_dir", .directory, optional: \.dataDirectory,
      "Holds the agent's state. Default: `/var/lib/nomadd` for root, otherwise `~/.local/state/nomadd`."),
    Setting("plugin_dir", .directory, "Not used: all drivers are built in."),
    Setting(
      "bind_addr", .text, effectiveValue: \.bind.serf.host.description,
      "The address to listen on, or a template such as `{{ GetInterfaceIP \"eth0\" }}`."),
    Setting(
      "prefer_network", .text, optional: \.preferredNetwork,
      "The interface, or network like `10.0.0.0/24`, whose address is advertised by default. `nomadd join` sets it."),
    Setting("leave_on_interrupt", .boolean, \.agent.leavesOnInterrupt, "Leave the cluster on SIGINT.")
      .shown(as: "LeaveOnInt"),
    Setting("leave_on_terminate", .boolean, \.agent.leavesOnTerminate, "Leave the cluster on SIGTERM.")
      .shown(as: "LeaveOnTerm"),
    Setting(
      "enable_debug", .overridableBoolean, \.agent.api.enableDebug,
      "Allows debugging endpoints such as `/v1/agent/host` without ACLs."),
    Setting(
      "http_api_response_headers", .map({ HTTPHeader($0, $1) }, { ($0.name, $0.value) }), \.agent.api.responseHeaders,
      "Headers that are added to every answer."),
    Setting(
      "http_api_hosts", .list(of: .text), \.agent.api.hosts,
      "Further host names by which browsers may reach this agent."),
    Setting(
      "operator_token", .text, \.agent.api.operatorToken,
      "Required for changes. Without one, this host, the servers and `trusted_networks` may make them."
    ).secret,
    Setting(
      "trusted_networks", .list(of: .network), \.agent.api.trustedNetworks,
      "Callers in these networks are admitted without TLS, may make changes without ACLs, and read metrics."),
    Setting(
      "rehearsal", .boolean, \.server.isRehearsal,
      "Containers reach nothing outside this host, and backups never resume. `nomadd rebuild --rehearse` sets it."),
    Setting(
      "private_network", .privateRange, optional: \.privateRange,
      "The range of the tasks' private network, or `off`. The same on all agents; `nomadd init` and `join` set it."),
  ]

  private static let logging: [Setting] = [
    Setting("log_level", .logLevel, \.log.levelText, "TRACE, DEBUG, INFO, WARN, ERROR or OFF. A reload applies it."),
    Setting("log_json", .boolean, \.log.json, "One JSON object for each line."),
    Setting(
      "log_file", .text, optional: \.log.file,
      "Write the log there instead of to standard output; to `nomad.log` if it ends in `/`."),
    Setting("log_rotate_bytes", .integer, \.log.rotateBytes, "Begin a new file at this size; 0: never."),
    Setting("log_rotate_duration", .durationShownAsText, \.log.rotateInterval, "Begin a new file after this time."),
    Setting("log_rotate_max_files", .integer, \.log.rotateFiles, "Old files to keep; 0: all."),
  ]

  private static let blocks: [Setting] = [
    Setting("ports", ports, "The ports of the three services."),
    Setting("addresses", addresses, "Replaces `bind_addr` for single services."),
    Setting(
      "advertise", advertise,
      "The addresses at which other agents reach this one, with or without a port. Needed behind NAT."
    )
    .shown(as: "AdvertiseAddrs"),
    Setting("tls", tls, "Encrypts RPC, Raft and HTTP, and makes agents prove who they are.").shown(as: "TLSConfig"),
    Setting("acl", acl, "Access control by tokens and policies."),
    Setting("audit", audit, "The audit log: one line for each write and each `exec`."),
    Setting("limits", limits, "Limits on connections and requests."),
    Setting("server", server, "A server holds the state of the region and places its jobs."),
    Setting("client", client, "A client runs tasks."),
    Setting(
      "autopilot", autopilot,
      "Initial values. In a running cluster, change them with `nomad operator autopilot set-config`."),
    Setting("ui", page, "The web UI at `/ui/`.").shown(as: "UI"),
    Setting("telemetry", telemetry, "What `/v1/metrics` shows."),
    Setting("consul", consul, "The Consul agent through which agents find servers, and register services.")
      .shown(as: "Consuls"),
    Setting("vault", vault, "The Vault or OpenBao from which tasks get secrets.").shown(as: "Vaults"),
  ]

  private static let page = SettingBlock(
    [
      Setting("enabled", .overridableBoolean, \.agent.api.webUI.isEnabled, "Whether this agent serves it."),
      Setting("show_cli_hints", .overridableBoolean, \.agent.api.webUI.showsHints, "Commands print links to it.")
        .shown(as: "ShowCLIHints"),
      Setting("label", pageLabel, "Shown on every page, to tell clusters apart."),
      Setting(
        "content_security_policy", refused: .stricterWebUIPolicy,
        "has a fixed policy, with `'self'` for scripts, styles, images and connections, and `'none'` for the rest"),
    ], ignoredWithWarning: ["consul", "vault"])

  private static let pageLabel = SettingBlock([
    Setting("text", .text, \.agent.api.webUI.label, "Such as `Production`."),
    Setting("background_color", .text, \.agent.api.webUI.labelBackground, "A CSS colour."),
    Setting("text_color", .text, \.agent.api.webUI.labelColor, "A CSS colour."),
  ])

  private static let ports = SettingBlock([
    Setting("http", .port, effectiveValue: \.bind.firstHTTP.port, "The API."),
    Setting("rpc", .port, effectiveValue: \.bind.rpc.port, "Calls between agents, and Raft. Servers only."),
    Setting("serf", .port, effectiveValue: \.bind.serf.port, "Gossip, by TCP and UDP. Servers only."),
  ])

  private static let addresses = SettingBlock([
    Setting("http", .text, effectiveValue: \.bind.httpHosts, "One or several, separated by spaces."),
    Setting("rpc", .text, effectiveValue: \.bind.rpc.host.description, "One address."),
    Setting("serf", .text, effectiveValue: \.bind.serf.host.description, "One address."),
  ])

  private static let advertise = SettingBlock([
    Setting("http", .text, effectiveValue: \.advertise.http.text, "Default: the bound address, or the host's."),
    Setting(
      "rpc", .text, effectiveValue: \.advertise.rpc.text, "Where clients reach this server. Default: as for `http`."),
    Setting(
      "serf", .text, effectiveValue: \.advertise.serf.text, "Where servers reach this one. Default: as for `http`."),
  ])

  private static let limits = SettingBlock([
    Setting(
      "https_handshake_timeout", .durationShownAsText, \.agent.http.handshakeTimeout,
      "Time for a handshake; 0: a minute."),
    Setting(
      "http_max_conns_per_client", .integerKeepingZero, \.agent.http.connectionsPerAddress,
      "HTTP connections from one address; 0: no limit."),
    Setting(
      "rpc_handshake_timeout", .durationShownAsText, \.server.rpc.handshakeTimeout,
      "Time for the first byte of an RPC connection; 0: no limit."),
    // Of one client's connections, 20 are reserved for non-streaming calls, so a smaller limit would leave few or none
    // for streams.
    Setting(
      "rpc_max_conns_per_client",
      SettingType<Int>.integerKeepingZero.checked {
        $0 == 0 || $0 > 25 ? nil : "{key} must be > 25; found: \($0); raise it, or use 0 for no limit"
      }, \.server.rpc.connectionsPerAddress, "RPC connections from one address; 0: no limit."),
    Setting(
      "max_streams", .integerKeepingZero.within(1...50_000, "between 1 and 50000"), \.agent.streams.total,
      "The most followed logs, `exec` sessions and event streams at once."),
    Setting(
      "max_streams_per_client", .integerKeepingZero.within(0...50_000, "between 0 and 50000"),
      \.agent.streams.perAddress,
      "The most such streams from one address; 0: no limit."),
    // The upper bounds ensure that a body fits into an RPC, and that a snapshot fits Raft's size limit.
    Setting(
      "http_max_body_size", .size.within(1024...50_331_648, "between 1KiB and 48MiB"),
      \.agent.http.bodies.ordinaryBytes, "The largest body of a request."),
    Setting(
      "max_snapshot_size", .size.within(1024...1_099_511_627_776, "between 1KiB and 1TiB"),
      \.agent.streams.snapshotBytes,
      "The largest snapshot that can be restored."),
    Setting(
      "rpc_max_buffer_size", .size.within(83_886_080...8_589_934_592, "between 80MiB and 8GiB"),
      \.server.rpc.totalBufferedBytesMax, "The most bytes that a server buffers for all RPC connections together."),
  ])

  private static let autopilot = SettingBlock([
    Setting(
      "cleanup_dead_servers", .overridableBoolean, \.server.region.autopilot.cleanupDeadServers,
      "Remove failed servers from Raft."),
    Setting(
      "server_stabilization_time", .duration, \.server.region.autopilot.serverStabilizationTime,
      "How long a new server must be healthy before it votes."),
    Setting(
      "last_contact_threshold", .duration, \.server.region.autopilot.lastContactThreshold,
      "A server that has not heard from the leader for longer is unhealthy."),
    Setting(
      "max_trailing_logs", .integer, \.server.region.autopilot.maxTrailingLogs,
      "A server that lags by more log entries than this is unhealthy."),
    Setting("min_quorum", .integer, \.server.region.autopilot.minQuorum, "Never remove voters below this number."),
    Setting(
      "enable_redundancy_zones", .overridableBoolean, \.server.region.autopilot.enableRedundancyZones,
      "One voter in each `redundancy_zone`."),
    Setting("disable_upgrade_migration", .overridableBoolean, \.server.region.autopilot.disableUpgradeMigration, "")
      .withoutEffect("it is only stored, for Nomad Enterprise servers"),
    Setting("enable_custom_upgrades", .overridableBoolean, \.server.region.autopilot.enableCustomUpgrades, "")
      .withoutEffect("it is only stored, for Nomad Enterprise servers"),
  ])

  private static let telemetry = SettingBlock(
    repeats: true,
    [
      Setting("prometheus_metrics", .overridableBoolean, \.agent.api.prometheus, "Allow `?format=prometheus`."),
      Setting("disable_hostname", .boolean.negated, \.labelsMetricsWithHost, "Leave out the label `host`."),
      Setting("use_node_name", .boolean, \.labelsMetricsWithName, "The label `host` holds `name`, not the host name."),
      Setting(
        "publish_node_metrics", .overridableBoolean, \.agent.metrics.publishesHost, "Publish a client's resource usage."
      ),
      Setting(
        "publish_allocation_metrics", .overridableBoolean, \.agent.metrics.publishesTasks,
        "Publish the resource usage of tasks."),
      Setting(
        "disable_dispatched_job_summary_metrics", .boolean.negated, \.agent.metrics.publishesDispatchedJobs,
        "Leave out the summaries of dispatched jobs."),
      Setting(
        "filter_default", .overridableBoolean, \.agent.metrics.filterDefault, "Show metrics that no prefix matches."),
      Setting(
        "prefix_filter", .list(of: .filterRule), \.agent.metrics.prefixFilter,
        "Prefixes of metrics to show (`+`) or to hide (`-`)."),
      Setting("collection_interval", .durationShownAsText, "Not used: metrics are collected on request."),
      Setting("statsd_address", .endpoint(defaultPort: 8125), "")
        .withoutEffect("metrics are only available at /v1/metrics"),
      Setting("in_memory_collection_interval", .duration, "").withoutEffect("/v1/metrics always shows current values"),
      Setting("in_memory_retention_period", .duration, "").withoutEffect("/v1/metrics always shows current values"),
    ],
    ignoredWithWarning: [
      "statsite_address", "datadog_address", "datadog_tags", "include_alloc_metadata_in_metrics",
      "allowed_metadata_keys_in_metrics", "disable_allocation_hook_metrics", "disable_quota_utilization_metrics",
      "disable_rpc_rate_metrics_labels", "backwards_compatible_metrics", "disable_tagged_metrics",
      "circonus_api_token", "circonus_api_app", "circonus_api_url", "circonus_submission_interval",
      "circonus_submission_url", "circonus_check_id", "circonus_check_force_metric_activation",
      "circonus_check_instance_id", "circonus_check_search_tag", "circonus_check_tags",
      "circonus_check_display_name", "circonus_broker_id", "circonus_broker_select_tag",
    ])
}

extension SettingType where Value == String {
  fileprivate static var datacenter: Self {
    label.checked {
      $0.contains("*") ? "datacenter is \($0.quoted), but its name cannot contain \"*\"; choose another name" : nil
    }
  }

  fileprivate static var logLevel: Self {
    text.checked {
      LogSettings.levels.keys.contains($0.uppercased())
        ? nil : "Invalid log level: \($0). Valid log levels are: [TRACE DEBUG INFO WARN ERROR OFF]"
    }
  }

  fileprivate static var filterRule: Self {
    text.checked {
      $0.hasPrefix("+") || $0.hasPrefix("-")
        ? nil : "Filter rule must begin with either '+' or '-': \($0.quoted); add one as a prefix"
    }
  }
}

extension HostAndPort {
  /// Empty until an address is known.
  fileprivate var text: String { host == .address(.any4) ? "" : description }
}

extension BindAddresses {
  fileprivate var firstHTTP: HostAndPort { http.first ?? rpc }
  fileprivate var httpHosts: String { http.map(\.host.description).joined(separator: " ") }
}

extension SettingType where Value == String {
  fileprivate static var privateRange: Self {
    text.checked {
      $0 == "off" || PrivateNetwork($0) != nil
        ? nil : "{key} is \($0.quoted); write a private IPv4 network from /12 to /21, like \"10.92.0.0/14\", or \"off\""
    }
  }
}
