import Base
import Client
import JSON
import Wire

extension SettingBlock {
  static let client = SettingBlock(
    repeats: true, if: \.isClient, node + resources + allocations + networks + clientBlocks,
    ignoredSilently: ["stats", "no_host_uuid"],
    ignoredWithWarning: [
      "cpu_disable_dmidecode", "client_min_port", "client_max_port", "gc_parallel_destroys",
      "bridge_network_subnet_ipv6", "alloc_mounts_dir", "users", "fingerprint",
      "disable_allocation_hook_metrics", "common_plugin_dir", "log_file", "selinux",
    ])

  private static let node: [Setting] = [
    Setting("enabled", .boolean, effectiveValue: \.isClient, "This agent is a client."),
    Setting(
      "servers", .list(of: .endpoint(defaultPort: AgentConfiguration.defaultRPCPort)).merged(as: .appendedList),
      \.servers, "Servers, at their RPC ports. They are kept even when they do not answer."),
    Setting("state_dir", .directory, optional: \.clientDirectory, "Default: `client` in the agent's `data_dir`."),
    Setting("alloc_dir", .directory, optional: \.allocationDirectory, "Default: `alloc` in the agent's `data_dir`."),
    Setting(
      "host_volumes_dir", .directory, optional: \.volumesDirectory,
      "Holds dynamic host volumes. Default: `host_volumes` in the agent's `data_dir`."),
    Setting(
      "host_volume_plugin_dir", .directory, optional: \.volumePluginDirectory,
      "The directory of host volume plugins. Default: `host_volume_plugins` in the agent's `data_dir`."),
    Setting(
      "gc_volumes_on_node_gc", .boolean, \.client.node.gcVolumesOnNodeGC,
      "The servers forget this node's dynamic host volumes when they forget the node."),
    Setting("node_class", .text, \.client.node.nodeClass, "The node class, for use in job constraints."),
    Setting("node_pool", .poolName, \.client.node.nodePool, "Only jobs of this pool run here."),
    Setting("meta", .meta, \.client.node.meta, "Values that constraints and tasks can use."),
    Setting("options", .pairs, \.driverOptions, "[Options of drivers](#options-of-drivers).").secret,
    Setting("cgroup_parent", refused: .except(["", "nomad.slice", "/nomad"]), "has its own parent for control groups"),
    Setting(
      "default_ineligible", refused: .equals(true),
      "registers a new node as eligible, so keep work off it with a `node_pool` of its own"),
    Setting("nomad_service_discovery", .overridableBoolean, "").withoutEffect("every client can register services"),
    Setting("intro_token", .text, \.introduction.token, "The introduction token that a new client registers with.")
      .secret,
  ]

  private static let resources: [Setting] = [
    Setting("cpu_total_compute", .amount, optional: \.node.cpu, "MHz of all cores. Default: detected.")
      .shown(as: "CpuCompute"),
    Setting("memory_total_mb", .amount, optional: \.node.memoryMB, "Default: detected.").shown(as: "MemoryMB"),
    Setting("disk_total_mb", .amount, optional: \.node.diskMB, "Default: detected."),
    Setting("disk_free_mb", .amount, optional: \.node.freeDiskMB, "Replaces `disk_total_mb`."),
    Setting("network_speed", .amount, optional: \.node.megabits, "Megabits per second. Default: detected."),
    Setting(
      "reservable_cores", .numbers, optional: \.node.reservableCores, "Cores that tasks may reserve. Default: all."),
    Setting("node_max_allocs", .integer, \.client.node.allocationsMax, "Allocations on this node; 0: no limit."),
  ]

  private static let allocations: [Setting] = [
    Setting(
      "gc_interval", .duration.zeroMeansDefault.atLeast(.seconds(1)), \.client.rules.gcInterval,
      "How often directories of finished allocations are considered for removal."),
    Setting(
      "gc_max_allocs", .integer.defaulting(at: 0), \.client.rules.gcCount,
      "Finished allocations are removed while the node has more allocations than this."),
    Setting(
      "gc_disk_usage_threshold", .decimal.defaulting(at: 0), \.client.rules.gcDiskPercent,
      "Finished allocations are removed while disk usage is above this percentage."),
    Setting(
      "gc_inode_usage_threshold", .decimal.defaulting(at: 0), \.client.rules.gcInodePercent,
      "Finished allocations are removed while inode usage is above this percentage."),
    Setting(
      "log_retention", .durationShownAsText.zeroMeansDefault, \.client.rules.keptLogs.retention,
      "How long the logs of an allocation are kept after its directory is removed."),
    Setting(
      "log_retention_size", .size, \.client.rules.keptLogs.bytesMax,
      "The most that those logs take on this node; `\"0\"` keeps none. The job with the most gives way first."),
    Setting(
      "max_kill_timeout", .durationShownAsText.zeroMeansDefault, \.client.rules.killTimeoutMax,
      "Caps every `kill_timeout`. Unless it is set, a Compose service may take an hour."),
    Setting(
      "max_running_checks", .integer.defaulting(at: 0), \.client.rules.runningChecksMax,
      "Checks of one job that run at the same time; further ones wait. Each holds a connection or a process."),
    Setting(
      "withdraw_failing_services", .boolean, \.client.rules.withdrawsFailingServices,
      "A service of the provider `nomad` leaves the catalog while its check fails, as other services do."),
    Setting(
      "keep_secrets_on_disk", .overridableBoolean, \.keepsSecretsOnDisk,
      "Lets tasks with secrets start after a reboot without a server. Anyone with the disk can read the secrets."),
    Setting("disable_remote_exec", .boolean.negated, \.client.rules.allowsExec, "Refuse `nomad alloc exec`."),
    Setting(
      "chroot_env", .pairs, \.execPaths,
      "Paths of the host that `exec` tasks see, and where. Default: the system's programs and libraries."),
  ]

  private static let networks: [Setting] = [
    Setting(
      "network_interface", .text, optional: \.node.interface,
      "The interface whose addresses tasks get. Default: that of the advertised address or the default route."),
    Setting(
      "preferred_address_family", .oneOf("ipv4", "ipv6"), \.node.addressFamily,
      "The family to use if the interface has both."),
    Setting("min_dynamic_port", .port, \.node.dynamicPortMin, "The lowest port that is chosen for tasks."),
    Setting("max_dynamic_port", .port, \.node.dynamicPortMax, "The highest port that is chosen for tasks."),
    Setting(
      "bind_wildcard_default_host_network", .overridableBoolean, \.client.rules.publishesPortsEverywhere,
      "Ports of bridge and CNI networks answer at every address of the host. Any `host_network` turns it off."),
    Setting("cni_path", .text, \.groupNetworks.pluginPath, "Directories of CNI plugins, separated by colons."),
    Setting("cni_config_dir", .text, \.groupNetworks.configurationDirectory, "Holds the networks `cni/NAME`."),
    Setting(
      "bridge_network_name", .text, \.groupNetworks.bridgeName,
      "The name of the bridge interface for `bridge` networking."),
    Setting("bridge_network_subnet", .networkText, \.groupNetworks.bridgeSubnet, "The subnet of that bridge."),
    Setting(
      "bridge_network_hairpin_mode", .boolean, \.groupNetworks.usesHairpin,
      "Tasks can reach their own ports through the host's address."),
    Setting(
      "dns_addresses", .list(of: .socketAddress), optional: \.dnsAddresses,
      "Where DNS is answered; `[]`: nowhere. Default: port 4653 of the API's address, or of loopback with ACLs."),
    Setting(
      "task_dns", .overridableBoolean, optional: \.taskDNS,
      "The client is the name server of its tasks. Default: true on a host that `nomadd init` or `join` has set up."),
    Setting(
      "consul_dns_address", .socketAddress, optional: \.discovery.consulDNS,
      "Where a real Consul answers DNS. Default: port 8600 of the IP address in `consul.address`, or of 127.0.0.1."),
  ]

  private static let clientBlocks: [Setting] = [
    Setting("server_join", join(\.clientJoin), "Servers, at their RPC ports, that are looked for until one answers."),
    Setting("reserved", reserved, "Resources that are kept back for the host."),
    Setting("host_volume", each: hostVolume, "A directory that jobs can mount.") { configuration in
      .array(
        configuration.node.volumes.map {
          ["Name": .string($0.name), "Path": .string($0.path), "ReadOnly": .bool($0.isReadOnly)]
        })
    }.shown(as: "HostVolumes"),
    Setting("host_network", each: hostNetwork, "A named network that a job's ports can bind to.") { configuration in
      .array(
        configuration.node.networks.map {
          [
            "CIDR": .string($0.range?.description ?? ""), "Interface": .string($0.interface ?? ""),
            "Name": .string($0.name), "ReservedPorts": .string($0.reservedPorts),
          ]
        })
    }.shown(as: "HostNetworks"),
    Setting(
      "consul_catalog", consulCatalog,
      "With this block, even an empty one, the client serves Consul's catalog API, read-only."),
    Setting("artifact", artifact, "Limits of downloads; 0 lifts a limit of size or number."),
    Setting("template", template, "What templates may do.").shown(as: "TemplateConfig"),
    Setting(
      "drain_on_shutdown", drain,
      "With this block, even an empty one, the client drains its node when a signal makes it leave."
    ).shown(as: "Drain"),
  ]

  private static let reserved = SettingBlock(
    [
      Setting("cpu", .amount, \.client.node.reserved.cpu, "MHz."),
      Setting("cores", .numbers, \.node.reservedCores, "Whole cores, such as `0-1`. Replaces `cpu`."),
      Setting("memory", .amount, \.client.node.reserved.memoryMB, "MB.").shown(as: "MemoryMB"),
      Setting("disk", .amount, \.client.node.reserved.diskMB, "MB.").shown(as: "DiskMB"),
      Setting("reserved_ports", .ports, \.client.node.reserved.ports, "Such as `22,8500-8600`."),
    ],
    ignoredSilently: ["iops"])

  private static let hostVolume = SettingBlock([
    Setting("path", .directory, "The path on the host, which must exist."),
    Setting("read_only", .overridableBoolean, "No job may write to it."),
  ])

  private static let hostNetwork = SettingBlock([
    Setting("cidr", .network, "Addresses in this range."), Setting("interface", .text, "Addresses of this interface."),
    Setting("reserved_ports", .ports, "Ports that tasks do not get."),
  ])

  private static let artifact = SettingBlock(
    [
      Setting(
        "http_read_timeout", .durationShownAsText.zeroMeansDefault, \.artifactDownloads.httpTimeout,
        "The time limit of one download."),
      Setting(
        "git_timeout", .durationShownAsText.zeroMeansDefault, \.artifactDownloads.gitTimeout,
        "The time limit of one clone."),
      Setting("http_max_size", .size.orUnlimited, \.artifactDownloads.downloadBytesMax, "The largest download."),
      Setting(
        "decompression_size_limit", .size.orUnlimited, \.artifactDownloads.unpackedBytesMax,
        "The largest size of an unpacked archive."),
      Setting(
        "decompression_file_count_limit", .integerKeepingZero.orUnlimited, \.artifactDownloads.unpackedFilesMax,
        "The most files in an archive."),
      Setting(
        "set_environment_variables", .text, optional: \.artifactVariables,
        "The environment variables that a download gets, besides `PATH`, `HOME` and the proxies. Default: all."),
      Setting("disable_filesystem_isolation", .overridableBoolean, "")
        .withoutEffect("downloads have the agent's view of the files"),
    ],
    ignoredWithWarning: [
      "gcs_timeout", "hg_timeout", "s3_timeout", "filesystem_isolation_extra_paths", "disable_artifact_inspection",
    ])

  /// Templates always read from the leader, which satisfies any `max_stale`.
  private static let template = SettingBlock(
    [
      Setting(
        "disable_file_sandbox", .overridableBoolean.negated, \.client.rules.templates.isSandboxed,
        "Templates may read files outside their task's directory."
      ).shown(as: "DisableSandbox"),
      Setting(
        "function_denylist", .list(of: .text), \.client.rules.templates.deniedFunctions,
        "Functions that templates must not call."),
      Setting("function_blacklist", .list(of: .text), "An older name of `function_denylist`."),
      Setting(
        "block_query_wait", .duration.zeroMeansDefault.atLeast(.seconds(1)).atMost(.minutes(5)),
        \.client.rules.templates.queryWait, "How long a server may hold a template's query."
      ).shown(as: "BlockQueryWaitTime"),
      Setting(
        "max_queries_per_task", .integer.defaulting(at: 0), \.client.rules.templates.queriesPerTaskMax,
        "Variables, services and files that the templates of one task may read."),
      Setting(
        "max_queries_per_job", .integer.defaulting(at: 0), \.client.rules.templates.queriesPerJobMax,
        "The same for all tasks of one job on this node."),
      Setting(
        "max_input_size", .size, \.client.rules.templates.inputBytesMax,
        "The most bytes that one task's templates may read."),
      Setting("max_output_size", .size, \.client.rules.templates.outputBytesMax, "The most bytes that they may write."),
      Setting("wait", templateWait, "For templates without a `wait` of their own."),
      Setting("wait_bounds", templateBounds, "Bounds for the `wait` of any template."),
      Setting("nomad_retry", templateRetry, "Retries of a template's failed queries."),
      Setting("vault_retry", vaultRetry, "Retries of failed calls to Vault."),
      Setting(
        "use_client_consul_token", .overridableBoolean, \.client.rules.consul.sharesTokenWithTemplates,
        "Tasks without an identity read Consul with the agent's token, and not anonymously."),
    ],
    ignoredSilently: ["max_stale"], ignoredWithWarning: ["consul_retry"])

  private static let templateWait = SettingBlock([
    Setting(
      "min", .duration.atMost(.hours(365 * 24)), \.client.rules.templates.waitMin, "Quiet time before rendering."),
    Setting("max", .duration.zeroMeansDefault, \.client.rules.templates.waitMax, "Render after this time in any case."),
  ])

  private static let templateBounds = SettingBlock([
    Setting("min", .duration.atMost(.hours(365 * 24)), \.client.rules.templates.boundMin, "The lower bound."),
    Setting("max", .duration.zeroMeansDefault, \.client.rules.templates.boundMax, "The upper bound."),
  ])

  private static let templateRetry = SettingBlock([
    Setting(
      "attempts", .integerKeepingZero.defaulting(at: 0), optional: \.client.rules.templates.attempts,
      "After this many failed attempts the task fails. Default: never."),
    Setting(
      "backoff", .duration.atLeast(.milliseconds(10)).atMost(.hours(365 * 24)), \.client.rules.templates.backoffMin,
      "The delay before the first retry."),
    Setting(
      "max_backoff", .duration.zeroMeansDefault, \.client.rules.templates.backoffMax,
      "The longest delay between retries."),
  ])

  private static let drain = SettingBlock([
    Setting(
      "deadline", .durationShownAsText.adjusted { $0 == .zero ? .hours(365 * 24) : $0 }.atMost(.hours(365 * 24)),
      \.drain.deadline, "Tasks that have not moved by then are stopped; 0: after a year."),
    Setting("force", .overridableBoolean, \.drain.isForced, "Stop them at once."),
    Setting(
      "ignore_system_jobs", .overridableBoolean, \.drain.ignoresSystemJobs, "Leave those of system jobs running."),
  ])
}

extension SettingType where Value == Int64 {
  /// A resource amount, capped so that sums cannot overflow.
  fileprivate static var amount: Self { integer.defaulting(at: 0).atMost(1 << 40) }
}

extension SettingType where Value == String {
  fileprivate static var poolName: Self {
    text.checked { name in
      name.utf8.count <= 128 && name.utf8.allSatisfy { $0.isWordByte && $0 < 0x80 && $0 != UInt8(ascii: ".") }
        ? nil : "Invalid node pool: \(name.quoted); use 1 to 128 letters, digits, \"-\" and \"_\""
    }
  }

  fileprivate static var networkText: Self {
    text.checked {
      IPNetwork($0) == nil ? "{key} is \($0.quoted), which is not a network; write it like \"172.26.64.0/20\"" : nil
    }
  }
}

extension SettingType where Value == SocketAddress {
  fileprivate static var socketAddress: Self {
    SettingType<String>.text.converted { text throws(InvalidSettingValue) in
      guard let address = SocketAddress(text) else {
        throw InvalidSettingValue("{key} has \(text.quoted); write an IP address and a port, like \"127.0.0.1:53\"")
      }
      return address
    } back: {
      $0.description
    }
  }
}

extension SettingType where Value == [KeyValue] {
  fileprivate static var pairs: Self { map({ KeyValue(key: $0, value: $1) }, { ($0.key, $0.value) }) }
}

extension SettingType where Value == [NodeAttribute] {
  fileprivate static var meta: Self {
    map({ NodeAttribute($0, $1) }, { ($0.name, $0.value) }) { key in
      key.isEmpty || key.hasPrefix(".") || key.hasSuffix(".") || key.contains("..")
        ? "Invalid Client.Meta key: \(key.quoted); remove leading, trailing and double dots" : nil
    }
  }
}
