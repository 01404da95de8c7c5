/// The keys are those of the schema of docker-compose 5.5.1. docs/reference/compose.md is made from this table.
extension ComposeKey {
  /// Every key of a file.
  public static let all: [ComposeKey] = [file, service, limits, mounts, build, deploy].flatMap { $0 }

  /// Every variable that steers Compose.
  public static let variables: [ComposeKey] = [
    rows("COMPOSE_FILE COMPOSE_PATH_SEPARATOR", remark: "Unless the command names files. Never a remembered value."),
    rows("COMPOSE_PROJECT_NAME COMPOSE_PROFILES"),
    rows("COMPOSE_ENV_FILES COMPOSE_DISABLE_ENV_FILE", remark: "Only from the shell, as in Compose."),
    rows("COMPOSE_CONVERT_WINDOWS_PATHS", .leftOut("Write paths with slashes."), ["0 false": .moot]),
    rows("COMPOSE_COMPATIBILITY", .leftOut("Services are found by their own names."), ["0 false": .moot]),
    rows(
      """
      COMPOSE_ANSI COMPOSE_BAKE COMPOSE_DOCKER_CLI_BUILD COMPOSE_EXPERIMENTAL COMPOSE_EXPERIMENTAL_GIT_REMOTE
      COMPOSE_EXPERIMENTAL_OCI_REMOTE COMPOSE_EXPERIMENTAL_WATCH_TAR COMPOSE_HTTP_TIMEOUT COMPOSE_IGNORE_ORPHANS
      COMPOSE_MENU COMPOSE_PARALLEL_LIMIT COMPOSE_PROGRESS COMPOSE_REMOVE_ORPHANS COMPOSE_STATUS_STDOUT
      """, .moot),
  ].flatMap { $0 }

  /// A row for each of the names, which are separated by spaces.
  private static func rows(
    _ names: String, _ fate: Fate = .honoured, _ values: KeyValuePairs<String, Fate> = [:],
    secrecy: Secrecy = .refused, remark: String = "", inner: String = ""
  ) -> [ComposeKey] {
    names.split(whereSeparator: \.isWhitespace).map {
      ComposeKey(
        path: String($0), fate: fate, values: values, secrecy: secrecy, remark: remark, inner: inner.fields(" "))
    }
  }

  private static func below(_ parent: String, _ groups: [ComposeKey]...) -> [ComposeKey] {
    groups.joined().map {
      ComposeKey(
        path: parent + $0.path, fate: $0.fate, values: $0.values, secrecy: $0.secrecy, remark: $0.remark,
        inner: $0.inner)
    }
  }

  /// Only what can cost neither data, privacy nor a right result is left out. All else is refused.
  private static let omitted = Fate.leftOut("")
  private static let dispensable = Fate.refused("Remove it, if the service works without.")

  private static func consent(_ setting: String) -> Fate {
    .refused("Remove it, or take over the job and set \(setting) on the hosts.")
  }

  private static let file = below(
    "",
    rows("name services networks volumes secrets configs"),
    rows("version", .moot),
    rows("include include.path include.env_file include.project_directory", secrecy: .local),
    rows("models", .refused("Run the model as a service."), inner: "name model context_size runtime_flags"),
    rows("networks.*.name networks.*.attachable", .moot),
    rows("networks.*.driver", .refused("Remove it, and publish ports."), ["bridge overlay": .moot]),
    rows(
      "networks.*.external",
      .differs("Other jobs do not share this network. Give each service that they use the label nomadd.allow=JOB."),
      ["false": .moot]),
    rows("networks.*.internal", .refused("Remove it, if the services may reach the internet."), ["false": .moot]),
    rows("networks.*.enable_ipv4", omitted, ["true": .moot]),
    rows("networks.*.enable_ipv6", omitted, ["false": .moot]),
    rows("networks.*.driver_opts networks.*.labels volumes.*.labels", omitted),
    rows("networks.*.ipam", omitted, inner: "driver config options"),
    rows("volumes.*.name", remark: "A deploy offers to copy Docker's volume of that name, or to share another's."),
    rows(
      "volumes.*.external", .refused("Remove it, and give the volume its name. A deploy offers to copy or share it."),
      ["false": .moot], inner: "name"),
    rows("volumes.*.driver", .refused("Remove it, for a directory on one host."), ["local": .moot]),
    rows("volumes.*.driver_opts", .refused("Remove it, for a directory on one host.")),
    rows("secrets.*.file secrets.*.environment configs.*.file configs.*.environment", secrecy: .local),
    rows("configs.*.content", secrecy: .kept),
    rows("secrets.*.external configs.*.external", remark: "Whatever uses it is refused until it has a file."),
    rows("secrets.*.name configs.*.name", .moot),
    rows("networks.*.external.name secrets.*.external.name configs.*.external.name", .moot),
    rows("secrets.*.labels configs.*.labels secrets.*.driver secrets.*.driver_opts", omitted),
    rows("secrets.*.template_driver configs.*.template_driver", .refused("Give it the finished text.")))

  private static let service = below(
    "services.*.",
    rows("image", remark: "A build is named APPLICATION-SERVICE:1 instead."),
    rows("container_name hostname user working_dir init tty stdin_open read_only scale x-host expose links"),
    rows("x-schedule"),
    rows("extra_hosts group_add stop_signal build deploy"),
    rows("profiles extends extends.service extends.file", secrecy: .local),
    rows("command entrypoint environment healthcheck.test", secrecy: .kept),
    rows("labels", secrecy: .kept, remark: "Traefik's labels become tags, in which a secret is refused."),
    rows("env_file env_file.path env_file.required", secrecy: .local),
    rows("env_file.format", .refused("Write raw, or remove it."), ["raw": .honoured]),
    rows("label_file", .refused("Write the labels into the service.")),
    rows("attach", .moot),
    rows("develop", .moot, inner: "watch"),
    rows("provider", .refused("Give the service an image."), inner: "type options"),
    rows("models", .refused("Run the model as a service."), inner: "endpoint_var model_var"),
    rows(
      "pre_start", .refused("Make it a service, and wait for service_completed_successfully."),
      inner: "command image user privileged working_dir environment per_replica"),
    rows(
      "post_start pre_stop", .refused("Put the command into the image's entrypoint."),
      inner: "command user privileged working_dir environment"),
    rows(
      "restart", remark: "The attempts are limited, so that a release can fail. After `no` or a limit, it stays down."),
    rows("stop_grace_period", remark: "Up to an hour, unless a host sets max_kill_timeout."),
    rows(
      "pull_policy", .honoured, ["missing if_not_present build": .moot],
      remark: "With `always` or a period, each deploy asks the registry. `never` needs a pushed image."),
    rows("pull_refresh_after", .leftOut("A release keeps its images until nomad deploy -pull.")),
    rows("platform", remark: "Only a build uses it. Each host pulls the image for its own processor."),
    rows("depends_on"),
    rows(
      "depends_on.*.required", remark: "With `false`, a step may fail. An unhealthy service still fails the release."),
    rows(
      "depends_on.*.condition", .refused("Write service_started, service_healthy or service_completed_successfully."),
      ["service_started service_healthy service_completed_successfully": .honoured]),
    rows("depends_on.*.restart", .leftOut("A service is replaced only if it has changed itself."), ["false": .moot]),
    rows("healthcheck healthcheck.disable healthcheck.interval healthcheck.timeout healthcheck.start_period"),
    rows("healthcheck.start_interval", .moot),
    rows("healthcheck.retries", remark: "So many failures in a row withdraw an instance. It is not restarted."),
    rows("ports", remark: "Beside a host name, or of a database, cache, broker or console: public only with 0.0.0.0."),
    rows("ports.target ports.published ports.host_ip"),
    rows("ports.protocol ports.(option)", .refused("Only TCP and UDP are published."), ["tcp udp": .honoured]),
    rows("ports.name ports.mode ports.app_protocol", .moot),
    rows("networks networks.*.aliases"),
    rows(
      "networks.*.ipv4_address networks.*.ipv6_address networks.*.link_local_ips",
      .refused("Connect to the service by its name.")),
    rows("networks.*.interface_name networks.*.mac_address", dispensable),
    rows("networks.*.driver_opts", omitted),
    rows("networks.*.priority networks.*.gw_priority", .moot),
    rows(
      "network_mode", .refused("Connect by name, or take over the job and put both tasks into one group."),
      ["host none": .honoured, "bridge default": .moot]),
    rows("dns", .refused("Remove it. The hosts' resolvers answer for all names outside the cluster.")),
    rows("dns_search domainname external_links mac_address", dispensable),
    rows("annotations dns_opt", omitted),
    rows("logging"),
    rows(
      "logging.driver", .refused("Remove it. The hosts keep the output, and nomad logs shows it."),
      ["json-file local journald": .moot]),
    rows("logging.options", .leftOut("nomad logs shows the output, which the hosts rotate.")))

  private static let limits = below(
    "services.*.",
    rows("mem_limit mem_reservation pids_limit shm_size ulimits ulimits.*.soft ulimits.*.hard cap_drop"),
    rows("cpus deploy.resources.limits.cpus", remark: "A note says that it becomes a share."),
    rows("cap_add security_opt sysctls", remark: "A value that the hosts do not allow by default is refused."),
    rows("gpus deploy.resources.reservations.devices", remark: "Only NVIDIA's cards. Notes say what differs."),
    rows("gpus.capabilities gpus.count gpus.device_ids gpus.driver"),
    rows("gpus.options", omitted),
    rows("privileged", consent("allow_privileged"), ["false": .moot]),
    rows("pid", consent("allowed_modes")),
    rows("ipc", consent("allowed_modes"), ["private shareable": .moot]),
    rows(
      "runtime", .honoured, ["runc": .moot],
      remark: "Only nvidia with a card. Any other is refused."),
    rows(
      "devices", .refused("Take over the job, and give it a devices block and a constraint for the host that has it."),
      inner: "source target permissions"),
    rows("oom_kill_disable", omitted, ["false": .moot]),
    rows("use_api_socket", dispensable, ["false": .moot]),
    rows("cgroup device_cgroup_rules userns_mode uts", dispensable),
    rows("isolation", dispensable, ["default": .moot]),
    rows(
      """
      cgroup_parent cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpuset
      mem_swappiness memswap_limit oom_score_adj storage_opt
      """, omitted),
    rows("credential_spec", dispensable, inner: "config file registry"),
    rows(
      "blkio_config", omitted,
      inner: "device_read_bps device_read_iops device_write_bps device_write_iops weight weight_device"))

  private static let mounts = below(
    "services.*.",
    rows("volumes", remark: "Notes say what becomes of a path. /alloc, /local and /secrets are refused as targets."),
    rows("volumes.source volumes.target volumes.read_only volumes.bind volumes.volume volumes.volume.nocopy"),
    rows(
      "volumes.tmpfs volumes.tmpfs.size secrets secrets.source secrets.target configs configs.source configs.target"),
    rows("volumes.type", .refused("Use a volume, a bind or a tmpfs."), ["bind volume tmpfs": .honoured]),
    rows(
      "volumes.(option)", dispensable, ["ro rw nocopy": .honoured, "z cached delegated consistent rprivate": .moot]),
    rows("volumes.consistency volumes.bind.selinux volumes.bind.create_host_path", .moot),
    rows("volumes.bind.propagation", dispensable, ["rprivate": .moot]),
    rows("volumes.bind.recursive volumes.volume.labels volumes.tmpfs.mode", omitted),
    rows("volumes.volume.subpath", .refused("The whole volume would be mounted. Give that folder its own volume.")),
    rows("volumes.image", .refused("Copy the files into the service's image."), inner: "subpath"),
    rows("tmpfs", remark: "Its owner and mode get a note. Options such as `exec` are refused."),
    rows("volumes_from", .refused("Name the volumes in this service too.")),
    rows("secrets.uid secrets.gid secrets.mode configs.uid configs.gid configs.mode", omitted))

  private static let build = below(
    "services.*.build",
    rows(".target .secrets .secrets.source .secrets.target"),
    rows(".context .dockerfile .additional_contexts", secrecy: .local),
    rows(".args", secrecy: .kept),
    rows(".secrets.uid .secrets.gid .secrets.mode", .leftOut("Set it in the Dockerfile's --mount.")),
    rows(".dockerfile_inline", .refused("Put the text into a Dockerfile.")),
    rows(".ssh", .refused("Give the build a key or a token through build.secrets.")),
    rows(".pull .no_cache .network .extra_hosts"),
    rows(".no_cache_filter", .refused("Write no_cache: true.")),
    rows(".privileged .provenance .sbom", omitted, ["false": .moot]),
    rows(".isolation", omitted, ["default": .moot]),
    rows(".platforms", .leftOut("Name one with the service's platform.")),
    rows(".entitlements .labels .cache_from .cache_to .shm_size .tags", omitted),
    rows(".ulimits", omitted, inner: "soft hard"))

  private static let deploy = below(
    "services.*.deploy",
    rows(".replicas .resources .resources.limits .resources.limits.memory .resources.limits.pids"),
    rows(".resources.reservations .resources.reservations.cpus .resources.reservations.memory"),
    below(".resources.reservations.devices.", rows("capabilities count device_ids driver"), rows("options", omitted)),
    rows(".resources.reservations.generic_resources", omitted, inner: "discrete_resource_spec"),
    rows(".labels", secrecy: .kept, remark: "Traefik's labels become tags, in which a secret is refused."),
    rows(".mode", omitted, ["replicated": .moot]),
    rows(".endpoint_mode", omitted),
    rows(
      ".placement", .leftOut("Give the group a constraint block."),
      inner: "constraints preferences max_replicas_per_node"),
    rows(".restart_policy .restart_policy.delay .restart_policy.max_attempts .update_config"),
    rows(".restart_policy.condition", .refused("Write none, on-failure or any."), ["none on-failure any": .honoured]),
    rows(".update_config.order", .refused("Write start-first or stop-first."), ["start-first stop-first": .honoured]),
    rows(".update_config.parallelism", omitted, ["1": .moot]),
    rows(".update_config.failure_action", .leftOut("A release that fails is reverted."), ["rollback": .moot]),
    rows(
      ".restart_policy.window .update_config.delay .update_config.monitor .update_config.max_failure_ratio", omitted),
    rows(".rollback_config", omitted, inner: "parallelism delay failure_action monitor max_failure_ratio order"))
}
