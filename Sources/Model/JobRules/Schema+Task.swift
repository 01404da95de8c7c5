extension Schema {
  static let task = Schema(
    "Task",
    [
      .list("Actions", Schema("Action", [.texts("Args"), .text("Command"), .text("Name")])),
      .list("Affinities", affinity),
      .list("Artifacts", artifact),
      .object("CSIPluginConfig", plugin),
      .tree("Config"),
      .list("Constraints", constraint),
      .any("Consul"),
      .object("DispatchPayload", Schema("DispatchPayloadConfig", [.text("File")])),
      .text("Driver"),
      .map("Env"),
      .list("Identities", identity),
      .part("Identity", identity, .late),
      .text("KillSignal"),
      .duration("KillTimeout", 5_000_000_000),
      .text("Kind"),
      .flag("Leader"),
      .object("Lifecycle", Schema("TaskLifecycle", [.text("Hook"), .flag("Sidecar")])),
      .part("LogConfig", logs),
      .map("Meta"),
      .text("Name"),
      .part("Resources", resources),
      .object("RestartPolicy", restart),
      .list("ScalingPolicies", scaling),
      .any("Schedule"),
      .list("Secrets", secret),
      .list("Services", service),
      .duration("ShutdownDelay"),
      .list("Templates", template),
      .text("User"),
      .object("Vault", vault),
      .list("VolumeMounts", mount),
    ])

  static let resources = Schema(
    "Resources",
    [
      .integer("CPU", 100),
      .integer("Cores"),
      .list("Devices", device),
      .integer("DiskMB", 0, .obsolete),
      .integer("IOPS", 0, .obsolete),
      .integer("MemoryMB", 300),
      .integer("MemoryMaxMB", 0, .late),
      .any("NUMA"),
      .list("Networks", network),
      .integer("SecretsMB", 0, .late),
    ])

  static let device = Schema(
    "RequestedDevice",
    [.list("Affinities", affinity), .list("Constraints", constraint), .integer("Count", 1), .text("Name")])

  static let logs = Schema(
    "LogConfig",
    [.flag("Disabled"), .flag("Enabled", nil, .posted), .integer("MaxFileSizeMB", 10), .integer("MaxFiles", 10)])

  static let artifact = Schema(
    "TaskArtifact",
    [
      .flag("Chown"),
      .map("GetterHeaders"),
      .flag("GetterInsecure"),
      .text("GetterMode", orEmpty: "any"),
      .map("GetterOptions"),
      .text("GetterSource"),
      .text("RelativeDest", "local/"),
    ])

  static let template = Schema(
    "Template",
    [
      .text("ChangeMode", "restart"),
      .object("ChangeScript", changeScript),
      .text("ChangeSignal"),
      .text("DestPath"),
      .text("EmbeddedTmpl"),
      .flag("Envvars"),
      .flag("ErrMissingKey"),
      .integer("Gid", nil),
      .text("LeftDelim", "{{"),
      .flag("Once"),
      .text("Perms", "0644"),
      .text("RightDelim", "}}"),
      .text("SourcePath"),
      .duration("Splay", 5_000_000_000),
      .integer("Uid", nil),
      .duration("VaultGrace"),
      .object("Wait", Schema("WaitConfig", [.duration("Max", nil), .duration("Min", nil)])),
    ])

  static let changeScript = Schema(
    "ChangeScript",
    [
      .texts("Args"),
      .text("Command"),
      .flag("FailOnError"),
      .flag("RunOnFirstRender"),
      .duration("Timeout", 5_000_000_000),
    ])

  static let identity = Schema(
    "WorkloadIdentity",
    [
      .texts("Audience"),
      .text("ChangeMode"),
      .text("ChangeSignal"),
      .flag("Env"),
      .any("ExtraClaims"),
      .flag("File"),
      .text("Filepath"),
      .text("Name"),
      .text("ServiceName"),
      .duration("TTL"),
    ])

  static let vault = Schema(
    "Vault",
    [
      .flag("AllowTokenExpiration"),
      .text("ChangeMode", "restart"),
      .text("ChangeSignal", "SIGHUP"),
      .text("Cluster", orEmpty: "default"),
      .flag("DisableFile"),
      .flag("Env", true),
      .text("Namespace"),
      .texts("Policies", nil, .posted),
      .text("Role"),
    ])

  static let secret = Schema(
    "Secret", [.tree("Config"), .map("Env"), .text("Name"), .text("Path"), .text("Provider")])

  static let mount = Schema(
    "VolumeMount",
    [
      .text("Destination"),
      .text("PropagationMode", "private"),
      .flag("ReadOnly"),
      .text("SELinuxLabel"),
      .text("Volume"),
    ])

  static let plugin = Schema(
    "TaskCSIPluginConfig",
    [
      .duration("HealthTimeout", orEmpty: 30_000_000_000),
      .text("ID"),
      .text("MountDir"),
      .text("StagePublishBaseDir", orEmpty: "/local/csi"),
      .text("Type"),
    ])
}
