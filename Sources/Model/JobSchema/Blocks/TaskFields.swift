import Base
import JSON
import Records

// Each field gives its name in the API, then its name in job files. `JobField` defines the modifiers: `or` sets the
// default; `zero` makes the CLI send "", 0 or false for an unset field; `inPlace` lets allocations survive a change;
// `diff` sets the position in a diff; `stage` says which forms of a job have the field; `passthrough` adds no defaults.

/// A `task` block.
public typealias JobTask = JobBlock<TaskFields>

/// One program or container of a group.
public final class TaskFields: BlockFields {
  public static let declaration = BlockDeclaration(TaskFields(), "Task", .briefInDiffs)

  /// Unique within the group.
  public let name = blockLabel("Name").hiddenInDiffs
  /// The task driver, such as `docker` or `exec`.
  public let driver = text("Driver", "driver").zero
  /// The OS user that the task runs as.
  public let user = text("User", "user").zero
  /// When the task runs, if it is not a main task.
  public let lifecycle = block("Lifecycle", "lifecycle", LifecycleFields.self).hiddenInDiffs
  /// Opaque configuration for the task driver.
  public let config = tree("Config", "config").diff(3)
  /// Conditions on the nodes.
  public let constraints = blocks("Constraints", "constraint", ConstraintFields.self).inPlace.diff(1, as: "Constraint")
  /// Preferences for nodes.
  public let affinities = blocks("Affinities", "affinity", AffinityFields.self).inPlace.diff(2, as: "Affinity")
  /// Environment variables.
  public let environment = textMap("Env", "env", .either)
  /// The services that the task registers.
  public let services = blocks("Services", "service", ServiceFields.self).inPlace.diff(8, as: "Service", by: "Name")
  /// The resources reserved for the task.
  public let resources = defaultedBlock("Resources", "resources", ResourcesFields.self).diff(4)
  /// Overrides the group's, field by field.
  public let restartPolicy = block("RestartPolicy", "restart", RestartFields.self).byField.hiddenInDiffs
  /// Given to the task as `NOMAD_META_...`.
  public let meta = textMap("Meta", "meta", .either)
  /// The time between `kill_signal` and SIGKILL.
  public let killTimeout = duration("KillTimeout", "kill_timeout").or(.seconds(5)).inPlace
  /// The rotation settings of the task's logs.
  public let logs = defaultedBlock("LogConfig", "logs", LogFields.self).byField.diff(5)
  /// Files that are downloaded before the task starts.
  public let artifacts = blocks("Artifacts", "artifact", ArtifactFields.self).diff(7, as: "Artifact")
  /// The task's access to Vault.
  public let vault = block("Vault", "vault", VaultFields.self).diff(9)
  /// The Consul cluster, namespace and partition of the task's services.
  public let consul = block("Consul", "consul", ConsulFields.self).passthrough.diff(11)
  /// Files and variables that are rendered for the task.
  public let templates = blocks("Templates", "template", TemplateFields.self).diff(12, as: "Template", by: "DestPath")
  /// Where the task finds the payload of a dispatch.
  public let dispatchPayload = block("DispatchPayload", "dispatch_payload", PayloadFields.self).inPlace.diff(6)
  /// Where the task finds the group's volumes.
  public let volumeMounts = blocks("VolumeMounts", "volume_mount", MountFields.self).diff(16, as: "VolumeMount")
  /// Makes the task a CSI plugin.
  public let storagePlugin = block("CSIPluginConfig", "csi_plugin", StoragePluginFields.self).omitted
  /// When the leader task ends, the other tasks are stopped.
  public let isLeader = flag("Leader", "leader").zero.inPlace
  /// The time between deregistering the task's services and stopping it.
  public let shutdownDelay = duration("ShutdownDelay", "shutdown_delay").zero.inPlace
  /// The signal that asks the task to stop; by default the driver's.
  public let killSignal = text("KillSignal", "kill_signal").zero.inPlace
  /// nomadd only: exit codes that count as success besides 0, such as `[24]` for `rsync`.
  public let successExitCodes = integers("SuccessExitCodes", "success_exit_codes").nomaddOnly
  /// `connect-proxy:NAME` and the like.
  public let kind = text("Kind", "kind").zero.inPlace
  /// Policies for an autoscaler.
  public let scalingPolicies = blocks(
    "ScalingPolicies", "scaling", ScalingFields.self, schema: ScalingFields.ofTask.schema
  ).inPlace.hiddenInDiffs
  /// The `identity` block without a name, or named `default`.
  public let identity = defaultedBlock("Identity", nil, IdentityFields.self).stage(.leader).diff(13)
  /// The other `identity` blocks.
  public let identities = blocks("Identities", nil, IdentityFields.self).diff(14, as: "Identity", by: "Name")
  /// The task's workload identities.
  public let identityBlocks = blocks("identities", "identity", IdentityFields.self).stage(.file)
  /// Commands for `nomad job action`.
  public let actions = blocks("Actions", "action", ActionFields.self).inPlace.diff(15, as: "Action", by: "Name")
  /// Values that a provider fetches for the task.
  public let secrets = blocks("Secrets", "secret", SecretFields.self).diff(10, as: "Secret", by: "Name")
  /// Rejected, because task schedules need Nomad Enterprise.
  public let schedule = value("Schedule", "schedule", .block(scheduleSchema)).passthrough.inPlace.diff(17)

  private static let scheduleSchema = BlockSchema("TaskSchedule", [value("Cron", "cron", .block(cronSchema))])
  private static let cronSchema = BlockSchema(
    "TaskScheduleCron", [text("Start", "start").zero, text("End", "end").zero, text("Timezone", "timezone").zero])
}

extension JobTask {
  /// Whether the task's default identity is exposed in its environment or in a file.
  public var exposesIdentity: Bool { self.identity.isExposed }

  /// Whether the task has templates or secrets, for which its client may read variables and services.
  public var readsVariablesOrServices: Bool { !self[json: \.templates].isZero || !self[json: \.secrets].isZero }
}

/// When a task runs, relative to the main tasks of its group.
public final class LifecycleFields: BlockFields {
  public static let declaration = BlockDeclaration(LifecycleFields(), "TaskLifecycle")

  /// The moments at which tasks start.
  public enum Hook: String, WireEnum, Sendable {
    case prestart, poststart, poststop
    case none = ""
  }

  /// `prestart`, `poststart` or `poststop`.
  public let hook = word("Hook", "hook", other: Hook.none).zero.required
  /// The task keeps running alongside the main tasks.
  public let isSidecar = flag("Sidecar", "sidecar").zero
}

/// How much of a task's output is kept.
public final class LogFields: BlockFields {
  public static let declaration = BlockDeclaration(LogFields(), "LogConfig")

  /// How many log files are kept, for each of standard output and standard error.
  public let files = integer("MaxFiles", "max_files").or(10).inPlace
  /// The size at which a log file is rotated, in MB.
  public let fileMB = integer("MaxFileSizeMB", "max_file_size").or(10).inPlace
  /// Ignored; use `disabled`.
  public let isEnabled = flag("Enabled", "enabled").orNull.stage(.posted).inPlace
  /// The task's output is not logged.
  public let isDisabled = flag("Disabled", "disabled")
}

/// An `artifact` block.
public typealias ArtifactBlock = JobBlock<ArtifactFields>

/// Something that is downloaded before a task starts.
public final class ArtifactFields: BlockFields {
  public static let declaration = BlockDeclaration(ArtifactFields(), "TaskArtifact")

  /// The URL to download.
  public let source = text("GetterSource", "source")
  /// Such as `checksum` and `archive`.
  public let options = textMap("GetterOptions", "options")
  /// Sent with an HTTP request.
  public let headers = textMap("GetterHeaders", "headers")
  /// `any`, `file` or `dir`.
  public let mode = text("GetterMode", "mode").defaultIfEmpty("any")
  /// The server's certificate is not verified.
  public let isInsecure = flag("GetterInsecure", "insecure")
  /// Relative to the task's directory.
  public let destination = text("RelativeDest", "destination").or("local/")
  /// The files belong to the task's `user`.
  public let changesOwner = flag("Chown", "chown").zero
}

/// A `vault` block.
public typealias VaultBlock = JobBlock<VaultFields>

/// A task's access to Vault.
public final class VaultFields: BlockFields {
  public static let declaration = BlockDeclaration(VaultFields(), "Vault")

  /// Ignored; the Vault role determines the policies.
  public let policies = texts("Policies", "policies").stage(.posted)
  /// The role that the task logs in with.
  public let role = text("Role", "role").zero
  /// A namespace of Vault Enterprise.
  public let namespace = text("Namespace", "namespace")
  /// One of the agent's `vault` blocks.
  public let cluster = text("Cluster", "cluster").zero.defaultIfEmpty("default")
  /// The token is in `VAULT_TOKEN`.
  public let isInEnvironment = flag("Env", "env").or(true).preset(true)
  /// The token is not written to a file.
  public let disablesFile = flag("DisableFile", "disable_file").preset(false)
  /// What a new token causes: `noop`, `restart` or `signal`.
  public let changeMode = text("ChangeMode", "change_mode").or("restart").preset("restart")
  /// The signal that is sent if `change_mode` is `signal`.
  public let changeSignal = text("ChangeSignal", "change_signal").or("SIGHUP")
  /// The token is not renewed.
  public let allowsExpiration = flag("AllowTokenExpiration", "allow_token_expiration")
}

extension VaultBlock {
  /// The identity that the task logs in with.
  public var identityName: String { "vault_" + self.cluster }
}

/// A `template` block.
public typealias TemplateBlock = JobBlock<TemplateFields>

/// A file that is rendered for a task, and again when its inputs change.
public final class TemplateFields: BlockFields {
  public static let declaration = BlockDeclaration(TemplateFields(), "Template")

  /// The file that holds the template, if there is no `data`.
  public let source = text("SourcePath", "source")
  /// Relative to the task's directory.
  public let destination = text("DestPath", "destination")
  /// The template.
  public let data = text("EmbeddedTmpl", "data")
  /// What a change causes: `noop`, `restart`, `signal` or `script`.
  public let changeMode = text("ChangeMode", "change_mode").or("restart").preset("restart")
  /// The script that runs if `change_mode` is `script`.
  public let changeScript = block("ChangeScript", "change_script", ChangeScriptFields.self)
  /// The signal that is sent if `change_mode` is `signal`.
  public let changeSignal = text("ChangeSignal", "change_signal")
  /// The template is rendered only once.
  public let isOnce = flag("Once", "once")
  /// The longest random wait before a change is acted on.
  public let splay = duration("Splay", "splay").or(.seconds(5)).preset(.seconds(5))
  /// The file mode, in octal.
  public let permissions = text("Perms", "perms").or("0644").preset("0644")
  /// The UID of the file's owner.
  public let user = integer64("Uid", "uid").optional
  /// The GID of the file's group.
  public let group = integer64("Gid", "gid").optional
  /// The delimiter that opens a template expression.
  public let leftDelimiter = text("LeftDelim", "left_delimiter").or("{{")
  /// The delimiter that closes a template expression.
  public let rightDelimiter = text("RightDelim", "right_delimiter").or("}}")
  /// The rendered lines `NAME=value` become environment variables.
  public let setsEnvironment = flag("Envvars", "env")
  /// Stored and not used.
  public let vaultGrace = duration("VaultGrace", "vault_grace")
  /// How long changes are collected; by default as the client is configured.
  public let wait = block("Wait", "wait", WaitFields.self)
  /// A key that a map lacks is an error.
  public let failsOnMissingKey = flag("ErrMissingKey", "error_on_missing_key").zero
}

/// How long the changes of a template's inputs are collected.
public final class WaitFields: BlockFields {
  public static let declaration = BlockDeclaration(WaitFields(), "WaitConfig")

  /// The minimum wait, counted from the latest change.
  public let least = duration("Min", "min").optional
  /// The maximum wait, counted from the first change.
  public let most = duration("Max", "max").optional
}

/// A `change_script` block.
public typealias ChangeScriptBlock = JobBlock<ChangeScriptFields>

/// The script that runs in a task when its template has changed.
public final class ChangeScriptFields: BlockFields {
  public static let declaration = BlockDeclaration(ChangeScriptFields(), "ChangeScript")

  /// The program.
  public let command = text("Command", "command")
  /// The arguments of `command`.
  public let arguments = texts("Args", "args").preset([])
  /// The script is killed after this time.
  public let timeout = duration("Timeout", "timeout").or(.seconds(5)).preset(.seconds(5))
  /// If the script fails, so does the task.
  public let failsTask = flag("FailOnError", "fail_on_error").zero
  /// The script also runs when the task has started.
  public let runsAtStart = flag("RunOnFirstRender", "run_on_first_render").zero
}

/// Where a task finds the payload of a dispatch.
public final class PayloadFields: BlockFields {
  public static let declaration = BlockDeclaration(PayloadFields(), "DispatchPayloadConfig")

  /// Relative to the task's `local` directory.
  public let file = text("File", "file").zero
}

/// A `volume_mount` block.
public typealias MountBlock = JobBlock<MountFields>

/// Where a task finds one of its group's volumes.
public final class MountFields: BlockFields {
  public static let declaration = BlockDeclaration(MountFields(), "VolumeMount")

  /// The label of the group's `volume` block.
  public let volume = text("Volume", "volume")
  /// The path inside the task.
  public let destination = text("Destination", "destination")
  /// The task may not write to the volume.
  public let isReadOnly = flag("ReadOnly", "read_only")
  /// `private`, `host-to-task` or `bidirectional`.
  public let propagation = text("PropagationMode", "propagation_mode").or("private")
  /// `z` or `Z`.
  public let selinuxLabel = text("SELinuxLabel", "selinux_label")
}

/// An `identity` block.
public typealias IdentityBlock = JobBlock<IdentityFields>

/// A workload identity: a JWT, signed by the servers, that identifies a task or a service.
public final class IdentityFields: BlockFields {
  public static let declaration = BlockDeclaration(IdentityFields(), "WorkloadIdentity")

  /// An unnamed block configures the default identity, which the servers accept.
  public let name = text("Name", "name").zero
  /// The JWT's `aud` claim.
  public let audience = texts("Audience", "aud")
  /// What a new token causes: `noop`, `restart` or `signal`.
  public let changeMode = text("ChangeMode", "change_mode").zero
  /// The signal that is sent if `change_mode` is `signal`.
  public let changeSignal = text("ChangeSignal", "change_signal").zero
  /// The JWT is in `NOMAD_TOKEN`, or `NOMAD_TOKEN_NAME`.
  public let isInEnvironment = flag("Env", "env").zero
  /// The JWT is written to a file.
  public let isInFile = flag("File", "file").zero
  /// The path of the JWT file; by default in the `secrets` directory.
  public let path = text("Filepath", "filepath").zero
  /// The service that the identity is for.
  public let serviceName = text("ServiceName", "service_name").zero
  /// How long a token is valid; 0: for ever.
  public let lifetime = duration("TTL", "ttl").zero
  /// Stored for Nomad's servers.
  public let extraClaims = textMap("ExtraClaims", "extra_claims", .argument).passthrough
}

extension IdentityBlock {
  /// Whether the JWT is given to the task, in its environment or in a file.
  public var isExposed: Bool { self.isInEnvironment || self.isInFile }
}

/// An `action` block.
public typealias TaskAction = JobBlock<ActionFields>

/// A named command that users may run in a task.
public final class ActionFields: BlockFields {
  public static let declaration = BlockDeclaration(ActionFields(), "Action")

  /// Letters, digits, `-` and `_`.
  public let name = blockLabel("Name")
  /// The program.
  public let command = text("Command", "command").zero
  /// The arguments of `command`.
  public let arguments = texts("Args", "args")
}

/// Values that a provider fetches for a task.
public final class SecretFields: BlockFields {
  public static let declaration = BlockDeclaration(SecretFields(), "Secret")

  /// The `NAME` in `${secret.NAME.KEY}`.
  public let name = blockLabel("Name")
  /// `nomad`, `vault` or a plugin.
  public let provider = text("Provider", "provider").zero
  /// Where the provider keeps the secret.
  public let path = text("Path", "path").zero
  /// Opaque configuration for the provider.
  public let config = tree("Config", "config")
  /// The environment of a plugin.
  public let environment = textMap("Env", "env")
}

/// How the client reaches a task that is a CSI plugin.
public final class StoragePluginFields: BlockFields {
  public static let declaration = BlockDeclaration(StoragePluginFields(), "TaskCSIPluginConfig")

  /// The name that volumes give as `plugin_id`.
  public let id = text("ID", "id").zero
  /// `node`, `controller`, or `monolith` for both.
  public let type = text("Type", "type").zero
  /// Where the plugin creates `csi.sock`; `/csi` if empty.
  public let socketDirectory = text("MountDir", "mount_dir").zero
  /// Where the plugin mounts volumes.
  public let mountsDirectory = text("StagePublishBaseDir", "stage_publish_base_dir").zero.defaultIfEmpty("/local/csi")
  /// The task is restarted if the plugin is not ready within this time.
  public let healthTimeout = duration("HealthTimeout", "health_timeout").zero.defaultIfEmpty(.seconds(30))
}
