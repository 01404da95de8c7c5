import JSON

extension BlockShape {
  static let task = BlockShape(
    "Task", label: "Name",
    [
      .text("driver").zero, .text("user").zero, .block("lifecycle", lifecycle), .free("config"),
      .blocks("constraint", "Constraints", constraint), .blocks("affinity", "Affinities", affinity), .eitherMap("env"),
      .blocks("service", "Services", service), .block("resources", resources),
      .block("restart", "RestartPolicy", restart), .eitherMap("meta"), .duration("kill_timeout"),
      .block("logs", "LogConfig", logs), .blocks("artifact", "Artifacts", artifact), .block("vault", vault),
      .block("consul", consul), .blocks("template", "Templates", template),
      .block("dispatch_payload", BlockShape("DispatchPayloadConfig", [.text("file").zero])),
      .blocks("volume_mount", "VolumeMounts", volumeMount),
      .block("csi_plugin", "CSIPluginConfig", csiPlugin).omitted, .flag("leader").zero,
      .duration("shutdown_delay").zero, .text("kill_signal").zero, .text("kind").zero,
      .blocks("scaling", "ScalingPolicies", taskScaling), .managed("Identity", .block(identity)),
      .managed("Identities", .blocks(identity)), .blocks("identity", "identities", identity),
      .blocks("action", "Actions", BlockShape("Action", label: "Name", [.text("command").zero, .texts("args")])),
      .blocks("secret", "Secrets", secret),
      .block(
        "schedule",
        BlockShape(
          "TaskSchedule",
          [
            .block(
              "cron",
              BlockShape("TaskScheduleCron", [.text("start").zero, .text("end").zero, .text("timezone").zero]))
          ])),
    ]
  ) { _, _, task in
    guard var identities = task["identities"]?.array else { return }
    let first = identities.firstIndex { ["", "default"].contains($0["Name"]?.string) }
    if let first { task.set("Identity", identities.remove(at: first)) }
    task.set("Identities", .array(identities))
  }

  static let lifecycle = BlockShape("TaskLifecycle", [.text("hook").zero.required, .flag("sidecar").zero])

  static let logs = BlockShape(
    "LogConfig",
    [.integer("max_files"), .integer("max_file_size", "MaxFileSizeMB"), .flag("enabled"), .flag("disabled")])

  static let artifact = BlockShape(
    "TaskArtifact",
    [
      .text("source", "GetterSource"), .textMap("options", "GetterOptions"), .textMap("headers", "GetterHeaders"),
      .text("mode", "GetterMode"), .flag("insecure", "GetterInsecure"), .text("destination", "RelativeDest"),
      .flag("chown").zero,
    ])

  static let vault = BlockShape(
    "Vault",
    [
      .texts("policies"), .text("role").zero, .text("namespace"), .text("cluster").zero, .flag("env").otherwise(true),
      .flag("disable_file").otherwise(false), .text("change_mode").otherwise("restart"), .text("change_signal"),
      .flag("allow_token_expiration"),
    ])

  static let template = BlockShape(
    "Template",
    [
      .text("source", "SourcePath"), .text("destination", "DestPath"), .text("data", "EmbeddedTmpl"),
      .text("change_mode").otherwise("restart"), .block("change_script", changeScript), .text("change_signal"),
      .flag("once"), .duration("splay").otherwise(.integer(5_000_000_000)), .text("perms").otherwise("0644"),
      .integer("uid"), .integer("gid"), .text("left_delimiter", "LeftDelim"), .text("right_delimiter", "RightDelim"),
      .flag("env", "Envvars"), .duration("vault_grace"),
      .block("wait", BlockShape("WaitConfig", [.duration("min"), .duration("max")])),
      .flag("error_on_missing_key", "ErrMissingKey").zero,
    ])

  static let changeScript = BlockShape(
    "ChangeScript",
    [
      .text("command"), .texts("args").otherwise([]), .duration("timeout").otherwise(.integer(5_000_000_000)),
      .flag("fail_on_error").zero, .flag("run_on_first_render").zero,
    ])

  static let volumeMount = BlockShape(
    "VolumeMount",
    [
      .text("volume"), .text("destination"), .flag("read_only"), .text("propagation_mode"),
      .text("selinux_label", "SELinuxLabel"),
    ])

  static let csiPlugin = BlockShape(
    "TaskCSIPluginConfig",
    [
      .text("id", "ID").zero, .text("type").zero, .text("mount_dir").zero, .text("stage_publish_base_dir").zero,
      .duration("health_timeout").zero,
    ])

  static let identity = BlockShape(
    "WorkloadIdentity",
    [
      .text("name").zero, .texts("aud", "Audience"), .text("change_mode").zero, .text("change_signal").zero,
      .flag("env").zero, .flag("file").zero, .text("filepath").zero, .text("service_name").zero,
      .duration("ttl", "TTL").zero, .argumentMap("extra_claims"),
    ])

  static let secret = BlockShape(
    "Secret", label: "Name", [.text("provider").zero, .text("path").zero, .free("config"), .textMap("env")])
}
