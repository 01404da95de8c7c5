import Base

/// What docker-compose 5.5.1 takes at each key. `OracleTests` holds this table against that program.
extension ComposeShape {
  /// A whole file.
  static let file = record([
    "version name": text, "include": list(include).orNull, "services": declarations(service),
    "networks": map(network.orNull), "volumes": declarations(volume.orNull), "secrets": declarations(secret),
    "configs": declarations(config), "models": map(model),
  ])

  private static let paths = text.or(distinctTexts).short(.entry)
  private static let include = text.or(record(["path env_file": paths, "project_directory": text], needs: "path"))
  private static let external = flag.or(record(["name": text]))
  private static let options = map(textOrNumber)

  private static let network = record([
    "name driver": text, "driver_opts": options, "external": external, "labels": pairs,
    "internal enable_ipv4 enable_ipv6 attachable": flag,
    "ipam": record([
      "driver": text, "options": map(text),
      "config": list(record(["subnet ip_range gateway": text, "aux_addresses": map(text)])),
    ]),
  ]).checked { try requireOneName(in: $0) }
  private static let volume = record([
    "name driver": text, "driver_opts": options, "external": external, "labels": pairs,
  ]).checked { try check(declaredVolume: $0) }
  private static let secret = record([
    "name environment file driver template_driver": text, "driver_opts": options, "external": external,
    "labels": pairs,
  ]).checked { try require(oneOf: "file environment", in: $0) }
  private static let config = record([
    "name content environment file template_driver": text, "external": external, "labels": pairs,
  ]).checked { try require(oneOf: "file environment content", in: $0) }
  private static let model = record(
    ["name model": text, "context_size": single("a whole number", .integer), "runtime_flags": texts], needs: "model")

  // MARK: A service

  static let service = record([
    """
    cgroup_parent cpuset domainname hostname image ipc isolation mac_address network_mode pid platform
    pull_refresh_after restart runtime stop_signal user userns_mode uts working_dir
    """: text,
    "attach init oom_kill_disable privileged read_only stdin_open tty": flag, "use_api_socket": bareFlag,
    "cpu_shares cpu_quota cpu_period cpu_rt_period cpu_rt_runtime pids_limit": whole,
    "oom_score_adj": integer(in: -1000...1000), "cpu_percent": integer(in: 0...100),
    "scale cpu_count": count, "cpus": number, "stop_grace_period": duration,
    "mem_limit mem_reservation mem_swappiness memswap_limit shm_size": size, "cgroup": word("host private"),
    "annotations environment labels sysctls": pairs, "command entrypoint": command,
    "cap_add cap_drop dns_opt links profiles": set, "dns dns_search": text.or(set).short(.entry),
    "device_cgroup_rules external_links security_opt volumes_from": distinctTexts,
    "tmpfs": text.or(set).short(.entry).checked { try check(tmpfs: $0) }, "label_file": text.or(texts).short(.entry),
    "expose": list(single("a port", .text, .integer), .replace { $0.text ?? "" }),
    "group_add": list(single("a name or a number", .text, .integer), .refused), "extra_hosts": hosts,
    "ulimits": ulimits(single("a whole number", .text, .integer) { Int($0) != nil }),
    "container_name": single("a name of two or more letters or digits", .text) { name in
      zip(name, name.dropFirst()).contains { $0.isAlphanumeric && ($1.isOfName || $1 == "." || $1 == "-") }
    },
    "pull_policy": single("always, never, build, missing, daily, weekly or one such as every_12h", .text) {
      $0.isOne(of: "always never build if_not_present missing refresh daily weekly")
        || $0.hasPrefix("every_") && String($0.dropFirst(6)).secondsOfDuration != nil
    },
    "build": build, "deploy": deploy.orNull, "develop": develop.orNull, "healthcheck": healthcheck,
    "extends": text.or(record(["service file": text], needs: "service")), "env_file": variableFiles,
    "depends_on": declarations(dependency).short(.names(["condition": "service_started", "required": "true"])),
    "networks": declarations(attachment.orNull).short(.names([:])),
    "models": map(record(["endpoint_var model_var": text]).orNull).short(.names([:])),
    "ports": list(port, .replace { identity(ofPort: $0) }), "volumes": list(mount, .replace { target(ofMount: $0) }),
    "secrets": list(mountedFile, .replace { target(ofFile: $0, in: "/run/secrets/") }),
    "configs": list(mountedFile, .replace { target(ofFile: $0, in: "/") }),
    "devices": list(device, .replace { target(ofMount: $0) }), "gpus": word("all").or(list(request(needs: ""))),
    "logging": record(["driver": text, "options": map(textOrNumber.orNull)]), "blkio_config": blockDevices,
    "credential_spec": record(["config file registry": text]),
    "storage_opt": map(single("text or a whole number", .text, .integer).orNull),
    "provider": record(["type": text, "options": map(setting.or(list(setting)))], needs: "type"),
    "post_start pre_stop": list(hook), "pre_start": list(firstHook),
  ])

  private static let setting = single("a single value", .text, .flag, .integer, .fraction)
  private static let hosts = list(
    single("entries such as NAME=ADDRESS", .text) { $0.dropFirst().contains { $0 == "=" || $0 == ":" } }, .refused
  ).short(.hosts)
  private static let variableFiles = text.or(
    list(
      text.or(record(["path format": text, "required": flag], needs: "path")),
      .replace { ($0.place.base + "/" + (($0.peek("path") ?? $0).text ?? "")).normalizedPath })
  ).short(.entry)

  private static let healthcheck = record([
    "disable": flag, "interval timeout start_period start_interval": duration, "retries": count,
    "test": text.or(texts).replaced,
  ])
  private static let dependency = record(
    [
      "condition": word("service_started service_healthy service_completed_successfully"), "restart": flag,
      "required": flag,
    ], needs: "condition")
  private static let attachment = record([
    "aliases link_local_ips": set, "interface_name ipv4_address ipv6_address mac_address": text,
    "driver_opts": options, "priority gw_priority": bareNumber,
  ])
  private static let port = single("ports such as 8080:80", .text, .integer).or(
    record([
      "name mode host_ip protocol app_protocol": text, "target": whole, "published": single("a port", .text, .integer),
    ])
  ).checked { try check(port: $0) }
  private static let mount = text.or(
    record(
      [
        "type": word("bind volume tmpfs cluster npipe image"), "source target consistency": text, "read_only": flag,
        "bind": record([
          "propagation": text, "create_host_path": flag, "selinux": word("z Z"),
          "recursive": word("enabled disabled writable readonly"),
        ]),
        "volume": record(["labels": pairs, "nocopy": flag, "subpath": text]),
        "tmpfs": record([
          "size": single("a size such as 512m", .text, .integer) { $0.bytesOfSize != nil }, "mode": bareCount,
        ]), "image": record(["subpath": text]),
      ], needs: "type")
  ).checked { try check(mount: $0) }
  private static let mountedFile = text.or(record(["source target uid gid": text, "mode": mode], needs: "source"))
  private static let device = text.or(record(["source target permissions": text], needs: "source target"))
  private static let hook = record(
    ["command": command, "user working_dir": text, "privileged": flag, "environment": pairs], needs: "command")
  private static let firstHook = record([
    "command": command, "image user working_dir": text, "privileged per_replica": flag, "environment": pairs,
  ])
  private static let blockDevices = record([
    "device_read_bps device_read_iops device_write_bps device_write_iops": list(record(["path": text, "rate": size])),
    "weight": bareCount, "weight_device": list(record(["path": text, "weight": bareCount])),
  ])

  private static func ulimits(_ limit: Self) -> Self { map(limit.or(record(["soft hard": limit], needs: "soft hard"))) }

  /// A request for graphics cards or other devices.
  private static func request(needs required: String) -> Self {
    let count = single("a whole number or all", .text, .integer) { Int($0) != nil || $0.lowercased() == "all" }
    return record(
      ["capabilities device_ids": distinctTexts, "count": count, "driver": text, "options": pairs], needs: required
    ).checked { if $0.peek("count") != nil, $0.peek("device_ids") != nil { throw $0.expected("count or device_ids") } }
  }

  private static let build = text.or(
    record([
      "context dockerfile dockerfile_inline network target isolation": text, "no_cache pull privileged": flag,
      "args labels": pairs, "additional_contexts": map(text.replaced).short(.pairs),
      "ssh": pairs.checked { try check(ssh: $0) },
      "entitlements cache_from cache_to platforms": texts, "tags": set,
      "no_cache_filter": paths, "provenance sbom": single("text, true or false", .text, .flag), "shm_size": size,
      "extra_hosts": hosts, "secrets": list(mountedFile),
      "ulimits": ulimits(single("a whole number, without quotes", .integer)),
    ])
  ).short(.key("context"))

  private static let develop = record([
    "watch": list(
      record(
        [
          "ignore include": paths, "path target": text, "exec": hook, "initial_sync": bareFlag,
          "action": word("rebuild sync restart sync+restart sync+exec"),
        ], needs: "path action"
      ).checked { try check(watch: $0) })
  ])

  private static let deploy = record([
    "mode endpoint_mode": text, "replicas": count, "labels": pairs,
    "rollback_config update_config": record([
      "parallelism": count, "delay monitor": duration, "failure_action": text, "max_failure_ratio": number,
      "order": word("start-first stop-first"),
    ]),
    "resources": record([
      "limits": record(["cpus": number, "memory": sizeText, "pids": whole]),
      "reservations": record([
        "cpus": number, "memory": sizeText, "devices": list(request(needs: "capabilities")),
        "generic_resources": list(record(["discrete_resource_spec": record(["kind": text, "value": whole])])),
      ]),
    ]),
    "restart_policy": record(["condition": text, "delay window": duration, "max_attempts": count]),
    "placement": record([
      "constraints": texts, "preferences": list(record(["spread": text])), "max_replicas_per_node": count,
    ]),
  ])
}
