extension BlockSchema {
  /// All configuration keys of Nomad agents up to release 2.0.
  static let agent = BlockSchema(
    [
      "region": .text, "datacenter": .text, "name": .text, "data_dir": .text, "plugin_dir": .text, "bind_addr": .text,
      "log_level": .text, "log_json": .boolean, "log_file": .text, "log_rotate_bytes": .integer,
      "log_rotate_duration": .duration, "log_rotate_max_files": .integer,
      "leave_on_interrupt": .boolean, "leave_on_terminate": .boolean, "enable_debug": .boolean,
      "http_api_response_headers": .map, "http_api_hosts": .replacedList, "operator_token": .text,
      "trusted_networks": .replacedList,
      "ports": .block(ports), "addresses": .block(hosts), "advertise": .block(hosts),
      "limits": .block(limits), "server": .block(server), "client": .block(client), "autopilot": .block(autopilot),
      "telemetry": .block(telemetry), "tls": .block(tls), "acl": .block(acl), "consul": .block(consul),
    ],
    silent: ["disable_update_check", "disable_anonymous_signature", "syslog_facility"],
    ignored: [
      "enable_syslog", "log_include_location", "vault", "plugin", "sentinel", "audit", "ui", "reporting",
      "rpc", "keyring", "eventlog",
    ])

  static let ports = BlockSchema(["http": .port, "rpc": .port, "serf": .port])

  static let hosts = BlockSchema(["http": .text, "rpc": .text, "serf": .text])

  static let limits = BlockSchema([
    "https_handshake_timeout": .duration, "http_max_conns_per_client": .explicitInteger,
    "rpc_handshake_timeout": .duration, "rpc_max_conns_per_client": .explicitInteger,
    "max_streams": .explicitInteger, "max_streams_per_client": .explicitInteger, "http_max_body_size": .text,
    "max_snapshot_size": .text,
  ])

  static let join = BlockSchema([
    "start_join": .replacedList, "retry_join": .replacedList, "retry_max": .integer, "retry_interval": .duration,
  ])

  static let scheduler = BlockSchema(
    [
      "scheduler_algorithm": .text, "memory_oversubscription_enabled": .boolean,
      "preemption_config": .block(preemption),
    ],
    ignored: ["reject_job_registration", "pause_eval_broker", "node_limit_for_feasibility_checks"])

  static let search = BlockSchema(
    ["fuzzy_enabled": .choice, "limit_results": .integer, "min_term_length": .integer], ignored: ["limit_query"])

  static let preemption = BlockSchema([
    "system_scheduler_enabled": .choice, "sysbatch_scheduler_enabled": .choice, "batch_scheduler_enabled": .choice,
    "service_scheduler_enabled": .choice,
  ])

  static let server = BlockSchema(
    repeats: true,
    [
      "enabled": .boolean, "bootstrap_expect": .integer, "data_dir": .text, "server_join": .block(join),
      "start_join": .appendedList, "retry_join": .appendedList, "retry_max": .integer, "retry_interval": .duration,
      "encrypt": .text, "rejoin_after_leave": .boolean, "protocol_version": .integer, "raft_protocol": .integer,
      "raft_multiplier": .explicitInteger, "heartbeat_grace": .duration, "min_heartbeat_ttl": .duration,
      "max_heartbeats_per_second": .decimal, "failover_heartbeat_ttl": .duration,
      "node_gc_threshold": .duration, "max_nodes": .integer, "job_gc_interval": .duration,
      "job_gc_threshold": .duration, "eval_gc_threshold": .duration, "batch_eval_gc_threshold": .duration,
      "deployment_gc_threshold": .duration, "job_max_priority": .integer, "job_max_count": .explicitInteger,
      "job_default_priority": .integer, "job_max_source_size": .text, "job_max_total_size": .text,
      "job_tracked_versions": .integer,
      "default_scheduler_config": .block(scheduler), "search": .block(search),
      "oidc_issuer": .text, "enable_event_broker": .choice, "event_buffer_size": .explicitInteger,
      "authoritative_region": .text, "federates_with": .replacedList, "non_voting_server": .boolean,
      "witness": .boolean, "redundancy_zone": .text, "upgrade_version": .text,
      "raft_snapshot_threshold": .integer, "raft_snapshot_interval": .duration, "raft_trailing_logs": .integer,
    ],
    silent: ["start_timeout"],
    ignored: [
      "csi_volume_claim_gc_interval", "csi_volume_claim_gc_threshold", "csi_plugin_gc_threshold",
      "acl_token_gc_threshold", "root_key_gc_interval", "root_key_gc_threshold", "root_key_rotation_threshold",
      "num_schedulers", "enabled_schedulers", "deploy_query_rate_limit", "license_path", "raft_boltdb",
      "raft_logstore", "plan_rejection_tracker", "plan_apply_pipeline", "client_introduction", "log_file",
      "non_production",
    ])

  static let client = BlockSchema(
    repeats: true,
    [
      "cni_path": .text, "cni_config_dir": .text, "bridge_network_name": .text, "bridge_network_subnet": .text,
      "bridge_network_hairpin_mode": .boolean, "dns_addresses": .replacedList,
      "enabled": .boolean, "servers": .appendedList, "server_join": .block(join), "state_dir": .text,
      "network_speed": .integer, "cpu_total_compute": .integer, "memory_total_mb": .integer, "disk_total_mb": .integer,
      "disk_free_mb": .integer, "reservable_cores": .text, "reserved": .block(reserved), "min_dynamic_port": .port,
      "max_dynamic_port": .port, "node_max_allocs": .integer, "preferred_address_family": .text,
      "host_volume": .labelled(hostVolume), "host_network": .labelled(hostNetwork), "artifact": .block(artifact),
      "gc_interval": .duration, "gc_max_allocs": .integer, "gc_disk_usage_threshold": .decimal,
      "gc_inode_usage_threshold": .decimal, "max_kill_timeout": .duration, "disable_remote_exec": .boolean,
      "alloc_dir": .text, "node_class": .text, "node_pool": .text, "meta": .map, "options": .map,
      "network_interface": .text, "chroot_env": .map, "template": .block(template),
      "drain_on_shutdown": .block(drain),
    ],
    silent: ["stats", "no_host_uuid"],
    ignored: [
      "cpu_disable_dmidecode", "client_min_port", "client_max_port", "gc_parallel_destroys", "gc_volumes_on_node_gc",
      "host_volumes_dir", "host_volume_plugin_dir", "bridge_network_subnet_ipv6",
      "cgroup_parent", "alloc_mounts_dir", "bind_wildcard_default_host_network", "users",
      "fingerprint", "nomad_service_discovery", "disable_allocation_hook_metrics",
      "intro_token", "common_plugin_dir", "log_file",
    ])

  static let autopilot = BlockSchema([
    "cleanup_dead_servers": .choice, "server_stabilization_time": .duration, "last_contact_threshold": .duration,
    "max_trailing_logs": .integer, "min_quorum": .integer, "enable_redundancy_zones": .choice,
    "disable_upgrade_migration": .choice, "enable_custom_upgrades": .choice,
  ])

  static let telemetry = BlockSchema(
    repeats: true,
    [
      "collection_interval": .duration, "prometheus_metrics": .boolean, "disable_hostname": .boolean,
      "use_node_name": .boolean, "publish_node_metrics": .boolean, "filter_default": .choice,
      "prefix_filter": .replacedList, "statsd_address": .text, "in_memory_collection_interval": .duration,
      "in_memory_retention_period": .duration,
      "publish_allocation_metrics": .boolean, "disable_dispatched_job_summary_metrics": .boolean,
    ],
    ignored: [
      "statsite_address", "datadog_address", "datadog_tags", "include_alloc_metadata_in_metrics",
      "allowed_metadata_keys_in_metrics", "disable_allocation_hook_metrics", "disable_quota_utilization_metrics",
      "disable_rpc_rate_metrics_labels", "backwards_compatible_metrics", "disable_tagged_metrics",
      "circonus_api_token", "circonus_api_app", "circonus_api_url", "circonus_submission_interval",
      "circonus_submission_url", "circonus_check_id", "circonus_check_force_metric_activation",
      "circonus_check_instance_id", "circonus_check_search_tag", "circonus_check_tags",
      "circonus_check_display_name", "circonus_broker_id", "circonus_broker_select_tag",
    ])

  static let tls = BlockSchema(
    [
      "http": .boolean, "rpc": .boolean, "ca_file": .text, "cert_file": .text, "key_file": .text,
      "verify_server_hostname": .boolean, "verify_https_client": .boolean, "rpc_upgrade_mode": .boolean,
      "tls_min_version": .text, "tls_cipher_suites": .text,
    ],
    silent: ["tls_prefer_server_cipher_suites"])

  static let acl = BlockSchema(
    ["enabled": .boolean],
    silent: [
      "token_ttl", "policy_ttl", "role_ttl", "token_min_expiration_ttl", "token_max_expiration_ttl",
      "replication_token",
    ])
}
