/// Why each key of a job may be accepted, unless a scenario of `Tests/Clusters` is marked as its test.
enum JobKeyEvidence {
  /// A job with a key that has no effect. A semicolon stands for a line break.
  struct Unused {
    let key: String
    var job = ""
    var group = ""
    var task = ""
    /// What the error or the warning must contain, if not the name of the key.
    var words: String?

    init(_ key: String, job: String = "", group: String = "", task: String = "", words: String? = nil) {
      self.key = key
      self.job = job
      self.group = group
      self.task = task
      self.words = words
    }
  }

  /// Blocks that nomadd refuses or warns about as a whole.
  static let closedBlocks = [
    "job.multiregion", "job.ui", "task.schedule", "service.connect", "resources.device",
  ]

  /// The name of a test, and the keys whose effect it shows.
  static let tests: [(test: String, keys: [String])] = table.map { ($0.key, words($0.value)) }

  private static let table: KeyValuePairs<String, String> = [
    // Consul.
    "the_keys_of_a_service_arrive_in_consul": """
    service.enable_tag_override service.meta service.tagged_addresses service.kind service.weights weights.passing
    weights.warning check.notes
    """,
    "each_task_and_service_has_a_consul_token_of_its_own": "group.consul service.identity",
    "an_initial_status_is_no_result": "check.initial_status",
    "a_canary_has_its_own_tags_and_meta_until_it_is_promoted": "service.canary_meta",
    "a_deployment_waits_while_consul_counts_successes": "check.success_before_passing",
    "check_restart_follows_consul": "check.failures_before_critical",
    "a_key_that_this_consul_lacks_is_refused_by_name": "check.failures_before_warning",
    "a_partition_that_this_consul_lacks_keeps_a_job_from_the_node": "consul.partition",
    // The scheduler.
    "attempts to reschedule count for their interval": "reschedule.interval",
    "a sticky group returns to its volumes, and only then claims more": "volume.sticky",
    "access_modes_decide_what_fits": "volume.access_mode volume.attachment_mode",
    "allocations whose own volume is missing fail together, and leave the others their place": "volume.per_alloc",
    "an overlap is seen after the parent was purged and run again": "periodic.prohibit_overlap",
    "cron expressions launch at the same times as in Nomad": "periodic.time_zone",
    // Everyday scenarios.
    "restarts_and_rescheduling": "group.restart restart.attempts reschedule.attempts",
    "order_of_steps": "task.lifecycle lifecycle.hook lifecycle.sidecar",
    "leader_and_kill_timeout": "task.leader",
    "templates_follow_a_variable": "template.change_mode template.change_signal template.env",
    "memory_limit": "resources.memory",
    "log_rotation": "task.logs logs.max_files logs.max_file_size",
    "automatic_revert": "update.auto_revert",
    "canary": "update.canary",
    "periodic": "job.periodic periodic.crons",
    "artifact": "task.artifact artifact.source",
    "drain_moves_the_disk": "ephemeral_disk.migrate",
    // The client.
    "in delay mode a task waits until its interval ends": "restart.interval restart.mode",
    "render_templates evaluates templates for each restart": "restart.render_templates",
    "a group can stop itself when no server is reachable": "disconnect.stop_on_client_after",
    "the update block decides when a new version is healthy":
      "update.health_check update.min_healthy_time update.healthy_deadline",
    "the migrate block decides when a replacement is healthy":
      "migrate.health_check migrate.min_healthy_time migrate.healthy_deadline",
    "a change is written after the least wait, and a stream of changes after the longest":
      "template.wait wait.min wait.max",
    "a task waits for its named identity, keeps it across restarts, and is told of renewals":
      "identity.change_mode identity.change_signal",
    // Containers.
    "containers_of_a_group_have_a_name_server_and_one_host_name": "network.hostname",
    "ports_are_published": "resources.network",
    // CSI.
    "a_volume_follows_its_job_through_a_drain": "volume.mount_options mount_options.fs_type mount_options.mount_flags",
    "a_share_needs_no_controller": "csi_plugin.stage_publish_base_dir",
    "a_plugin_that_is_not_ready_in_time_is_restarted":
      "task.csi_plugin csi_plugin.id csi_plugin.type csi_plugin.mount_dir csi_plugin.health_timeout",
    // Vault.
    "a_task_gets_a_token_that_names_it": "task.vault",
    "a_token_can_be_hidden_from_its_task": "vault.env vault.disable_file",
    "an_unknown_role_fails_the_task": "vault.role",
    "a_revoked_token_is_replaced": "vault.change_mode vault.change_signal",
    "a token that may expire is neither renewed nor replaced": "vault.allow_token_expiration",
  ]

  private static let volume = #"volume "v" {;type = "host";source = "v";};"#
  private static let mount = #"volume_mount {;volume = "v";destination = "/v";"#

  /// Keys that do nothing, at least for a task of `exec`.
  static let unused: [Unused] =
    ["set_contains_any", "set_contains_all", "is_set", "is_not_set"].map {
      Unused("constraint.\($0)", job: #"constraint {;attribute = "a";value = "b";\#($0) = "c";}"#)
    } + [
      Unused("job.all_at_once", job: "all_at_once = true"),
      Unused("job.ui", job: #"ui { description = "a" }"#, words: "job.ui"),
      Unused("job.multiregion", job: #"multiregion {;region "a" {};}"#, words: "Multiregion"),
      Unused("update.stagger", group: #"update { stagger = "5s" }"#),
      Unused("group.stop_after_client_disconnect", group: #"stop_after_client_disconnect = "5s""#),
      Unused("group.max_client_disconnect", group: #"max_client_disconnect = "5s""#),
      Unused("group.prevent_reschedule_on_lost", group: "prevent_reschedule_on_lost = true"),
      Unused("network.device", group: #"network { device = "eth1" }"#),
      Unused("network.cidr", group: #"network { cidr = "10.0.0.0/8" }"#),
      Unused("network.mbits", group: "network { mbits = 10 }"),
      Unused("service.cluster", group: #"service { cluster = "other" }"#),
      Unused("task.kind", task: #"kind = "other""#),
      Unused("task.schedule", task: #"schedule {;cron { start = "0 9 * * *" };}"#),
      Unused("resources.disk", task: "resources { disk = 500 }"),
      Unused("resources.iops", task: "resources { iops = 500 }"),
      Unused("resources.numa", task: #"resources {;numa { affinity = "require" };}"#),
      Unused("numa.affinity", task: #"resources {;numa { affinity = "prefer" };}"#, words: "numa"),
      Unused("numa.devices", task: #"resources {;numa { devices = ["a"] };}"#),
      Unused("volume_mount.selinux_label", group: volume, task: mount + #"selinux_label = "z";}"#),
      Unused("logs.enabled", task: "logs { enabled = false }"),
      Unused("vault.policies", task: #"vault { policies = ["a"] }"#),
      Unused("vault.cluster", task: #"vault { cluster = "other" }"#, words: #"Vault "other""#),
      Unused("vault.namespace", task: #"vault { namespace = "a" }"#, words: "Vault namespaces requires"),
      Unused("template.vault_grace", task: #"template {;data = "a";destination = "local/a";vault_grace = "5s";}"#),
      Unused("task.consul", task: "consul {}", words: "gets no CONSUL_TOKEN"),
      Unused("consul.namespace", group: #"consul { namespace = "a" }"#, words: "consul.namespace"),
      Unused("consul.cluster", group: #"consul { cluster = "other" }"#, words: "non-default Consul cluster"),
      Unused("check.expose", group: #"service {;check {;type = "http";expose = true;};}"#, words: "expose has no"),
      Unused("secret.env", task: #"secret "a" {;provider = "nomad";path = "a";env { a = "b" };}"#),
      Unused("identity.service_name", task: #"identity { service_name = "a" }"#),
      Unused("identity.extra_claims", task: #"identity { extra_claims = { a = "b" } }"#),
    ]

  /// Keys that have an effect elsewhere.
  static let unusedInPlace = [
    Unused("job.affinity", job: #"type = "sysbatch";affinity {;attribute = "a";value = "b";}"#),
    Unused("group.spread", job: #"type = "sysbatch""#, group: #"spread { attribute = "a" }"#),
    Unused("group.network", group: "network {};network {}", words: "second network"),
    Unused("volume.type", group: #"volume "v" { source = "v" }"#),
    Unused("volume.mount_options", group: #"volume "v" {;type = "host";mount_options {};}"#, words: "mount options"),
    Unused("network.cni", group: #"network {;cni { args = { a = "b" } };}"#),
    Unused("network.hostname", group: #"network {;mode = "bridge";hostname = "a";}"#),
    Unused("resources.network", task: #"resources {;network { mode = "bridge" };}"#, words: "resources.network"),
    Unused("task.dispatch_payload", task: #"dispatch_payload { file = "a" }"#),
    Unused("lifecycle.sidecar", task: #"lifecycle {;hook = "poststop";sidecar = true;}"#),
    Unused("secret.config", task: #"secret "a" {;provider = "nomad";path = "a";config { engine = "b" };}"#),
    Unused("artifact.headers", task: #"artifact {;source = "git::https://a/b";headers { a = "b" };}"#),
    Unused("template.destination", task: #"template {;data = "a";destination = "etc/a";}"#),
    Unused("volume_mount.propagation_mode", group: volume, task: mount + #"propagation_mode = "bidirectional";}"#),
    Unused("consul.namespace", task: #"consul { namespace = "a" }"#, words: "consul.namespace"),
    Unused("consul.cluster", task: #"consul { cluster = "other" }"#, words: "non-default Consul cluster"),
    Unused("identity.name", task: #"identity { name = "consul_other" }"#, words: "consul_default"),
    Unused("identity.ttl", task: #"identity { ttl = "1h" }"#),
    Unused("identity.change_mode", task: #"identity { change_mode = "restart" }"#),
    Unused("identity.filepath", task: #"identity { filepath = "local/a" }"#),
  ]

  private static func words(_ text: String) -> [String] { text.split(whereSeparator: \.isWhitespace).map(String.init) }
}
