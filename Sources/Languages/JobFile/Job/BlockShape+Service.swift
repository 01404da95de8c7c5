extension BlockShape {
  static let service = BlockShape(
    "Service",
    [
      .text("name").zero, .texts("tags"), .texts("canary_tags"), .flag("enable_tag_override").zero,
      .text("port", "PortLabel").zero, .text("address_mode").zero, .text("address").zero,
      .blocks("check", "Checks", check),
      .block("check_restart", checkRestart), .block("connect", connect), .textMap("meta"), .textMap("canary_meta"),
      .textMap("tagged_addresses"), .text("task", "TaskName").zero, .text("on_update").zero,
      .block("identity", identity), .block("weights", weights), .text("provider").zero, .text("cluster").zero,
      .text("kind").zero,
    ])

  static let weights = BlockShape("ServiceWeights", [.integer("passing").zero, .integer("warning").zero])

  static let check = BlockShape(
    "ServiceCheck",
    [
      .text("name").zero, .text("type").zero, .text("command").zero, .texts("args"), .text("path").zero,
      .text("protocol").zero, .text("port", "PortLabel").zero, .flag("expose").zero, .text("address_mode").zero,
      .managed("Advertise", .text).zero, .duration("interval").zero, .duration("timeout").zero,
      .text("initial_status").zero, .text("notes").zero, .text("tls_server_name", "TLSServerName").zero,
      .flag("tls_skip_verify", "TLSSkipVerify").zero, .textLists("header"), .text("method").zero,
      .block("check_restart", checkRestart), .text("grpc_service", "GRPCService").zero,
      .flag("grpc_use_tls", "GRPCUseTLS").zero, .text("task", "TaskName").zero,
      .integer("success_before_passing").zero, .integer("failures_before_critical").zero,
      .integer("failures_before_warning").zero, .text("body").zero, .text("on_update").zero,
    ])

  static let checkRestart = BlockShape(
    "CheckRestart", [.integer("limit").zero, .duration("grace"), .flag("ignore_warnings").zero])

  // MARK: Connect

  static let connect = BlockShape(
    "ConsulConnect",
    [
      .flag("native").zero, .block("gateway", gateway), .block("sidecar_service", sidecarService),
      .block("sidecar_task", sidecarTask),
    ])

  static let sidecarService = BlockShape(
    "ConsulSidecarService",
    [
      .texts("tags"), .text("port").zero, .block("proxy", proxy),
      .flag("disable_default_tcp_check", "DisableDefaultTCPCheck").zero, .textMap("meta"),
    ])

  static let sidecarTask = BlockShape(
    "SidecarTask",
    [
      .text("name").zero, .text("driver").zero, .text("user").zero, .free("config"), .textMap("env"),
      .block("resources", resources), .textMap("meta"), .duration("kill_timeout"), .block("logs", "LogConfig", logs),
      .duration("shutdown_delay"), .text("kill_signal").zero, .blocks("volume_mount", "VolumeMounts", volumeMount),
      .blocks("identity", "Identities", identity),
    ])

  static let proxy = BlockShape(
    "ConsulProxy",
    [
      .text("local_service_address").zero, .integer("local_service_port").zero, .block("expose", expose),
      .managed("ExposeConfig"), .blocks("upstreams", upstream), .block("transparent_proxy", transparentProxy),
      .free("config"),
    ])

  static let expose = BlockShape(
    "ConsulExposeConfig",
    [
      .managed("Path"),
      .blocks(
        "path", "Paths",
        BlockShape(
          "ConsulExposePath",
          [
            .text("path").zero, .text("protocol").zero, .integer("local_path_port").zero,
            .text("listener_port").zero,
          ])),
    ])

  static let upstream = BlockShape(
    "ConsulUpstream",
    [
      .text("destination_name").zero, .text("destination_namespace").zero, .text("destination_peer").zero,
      .text("destination_partition").zero, .text("destination_type").zero, .integer("local_bind_port").zero,
      .text("datacenter").zero, .text("local_bind_address").zero, .text("local_bind_socket_path").zero,
      .text("local_bind_socket_mode").zero,
      .block("mesh_gateway", BlockShape("ConsulMeshGateway", [.text("mode").zero])),
      .free("config"),
    ])

  static let transparentProxy = BlockShape(
    "ConsulTransparentProxy",
    [
      .text("uid", "UID").zero, .integer("outbound_port").zero, .texts("exclude_inbound_ports"),
      .integers("exclude_outbound_ports"), .texts("exclude_outbound_cidrs", "ExcludeOutboundCIDRs"),
      .texts("exclude_uids", "ExcludeUIDs"), .flag("no_dns", "NoDNS").zero,
    ])

  // MARK: Gateways

  static let gateway = BlockShape(
    "ConsulGateway",
    [
      .block("proxy", gatewayProxy),
      .block(
        "ingress",
        BlockShape(
          "ConsulIngressConfigEntry", [.block("tls", "TLS", gatewayTLS), .blocks("listener", "Listeners", listener)])),
      .block(
        "terminating", BlockShape("ConsulTerminatingConfigEntry", [.blocks("service", "Services", linkedService)])),
      .block("mesh", BlockShape("ConsulMeshConfigEntry", [])),
    ])

  static let gatewayProxy = BlockShape(
    "ConsulGatewayProxy",
    [
      .duration("connect_timeout"), .flag("envoy_gateway_bind_tagged_addresses").zero,
      .blockMap(
        "envoy_gateway_bind_addresses",
        BlockShape("ConsulGatewayBindAddress", label: "Name", [.text("address").zero, .integer("port").zero])),
      .flag("envoy_gateway_no_default_bind").zero, .text("envoy_dns_discovery_type", "EnvoyDNSDiscoveryType").zero,
      .free("config"),
    ])

  static let gatewayTLS = BlockShape(
    "ConsulGatewayTLSConfig",
    [
      .flag("enabled").zero, .text("tls_min_version", "TLSMinVersion").zero,
      .text("tls_max_version", "TLSMaxVersion").zero, .texts("cipher_suites"), .block("sds", "SDS", sds),
    ])

  static let sds = BlockShape("ConsulGatewayTLSSDSConfig", [.text("cluster_name").zero, .text("cert_resource").zero])

  static let listener = BlockShape(
    "ConsulIngressListener",
    [.integer("port").zero, .text("protocol").zero, .blocks("service", "Services", ingressService)])

  static let ingressService = BlockShape(
    "ConsulIngressService",
    [
      .text("name").zero, .texts("hosts"), .block("tls", "TLS", gatewayTLS), .block("request_headers", headerChanges),
      .block("response_headers", headerChanges), .integer("max_connections"), .integer("max_pending_requests"),
      .integer("max_concurrent_requests"),
    ])

  static let headerChanges = BlockShape(
    "ConsulHTTPHeaderModifiers", [.textMap("add"), .textMap("set"), .texts("remove")])

  static let linkedService = BlockShape(
    "ConsulLinkedService",
    [
      .text("name").zero, .text("ca_file", "CAFile").zero, .text("cert_file").zero, .text("key_file").zero,
      .text("sni", "SNI").zero,
    ])
}
