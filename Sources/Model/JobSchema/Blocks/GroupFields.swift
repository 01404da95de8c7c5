import Base
import JSON
import Records

// Each field gives its name in the API, then its name in job files. `JobField` defines the modifiers: `or` sets the
// default; `zero` makes the CLI send "", 0 or false for an unset field; `inPlace` lets allocations survive a change;
// `diff` sets the position in a diff; `stage` says which forms of a job have the field; `passthrough` adds no defaults.

/// A job's `group` block.
public typealias JobGroup = JobBlock<GroupFields>

/// Tasks that are placed together. An allocation is one instance of a group.
public final class GroupFields: BlockFields {
  public static let declaration = BlockDeclaration(GroupFields(), "TaskGroup", .briefInDiffs)

  /// Unique within the job.
  public let name = blockLabel("Name").hiddenInDiffs
  /// How many allocations run.
  public let count = integer("Count", "count").or(1).inPlace
  /// Conditions on the nodes.
  public let constraints = blocks("Constraints", "constraint", ConstraintFields.self).inPlace.diff(1, as: "Constraint")
  /// Preferences for nodes.
  public let affinities = blocks("Affinities", "affinity", AffinityFields.self).inPlace.diff(2, as: "Affinity")
  /// How the allocations are distributed.
  public let spreads = blocks("Spreads", "spread", SpreadFields.self).inPlace.hiddenInDiffs
  /// The group's tasks. Adding or removing a task replaces the allocations.
  public let tasks = blocks("Tasks", "task", TaskFields.self).byField.hiddenInDiffs
  /// The volumes that the group's tasks may mount.
  public let volumes = labelledBlocks("Volumes", "volume", VolumeFields.self).diff(13, as: "Volume")
  /// Inherited by the tasks, field by field.
  public let restartPolicy = block("RestartPolicy", "restart", RestartFields.self).inPlace.diff(3)
  /// What happens to failed allocations.
  public let reschedulePolicy = block("ReschedulePolicy", "reschedule", RescheduleFields.self).inPlace.diff(5)
  /// What happens when a node is disconnected.
  public let disconnectBlock = block("Disconnect", "disconnect", DisconnectFields.self).inPlace.diff(9)
  /// The disk that the tasks share.
  public let disk = defaultedBlock("EphemeralDisk", "ephemeral_disk", DiskFields.self).diff(6)
  /// How a new version is rolled out.
  public let update = block("Update", "update", UpdateFields.self).inPlace.diff(8)
  /// How allocations leave a draining node.
  public let migrate = block("Migrate", "migrate", MigrateFields.self).inPlace.diff(4)
  /// The network and the ports that the tasks share.
  public let networks = blocks("Networks", "network", NetworkFields.self).diff(10, as: "Network")
  /// Given to its tasks as `NOMAD_META_...`.
  public let meta = textMap("Meta", "meta", .either)
  /// The services that the group registers.
  public let services = blocks("Services", "service", ServiceFields.self).byField.diff(12, as: "Service", by: "Name")
  /// The time between deregistering the group's services and stopping its tasks.
  public let shutdownDelay = duration("ShutdownDelay", "shutdown_delay").optional.inPlace
  /// Replaced by `disconnect` in Nomad 1.8.
  public let legacyStopAfter = duration("StopAfterClientDisconnect", "stop_after_client_disconnect").optional
    .stage(.obsolete).inPlace
  /// Replaced by `disconnect` in Nomad 1.8.
  public let legacyLostAfter = duration("MaxClientDisconnect", "max_client_disconnect").optional.stage(.obsolete)
    .inPlace
  /// Replaced by `disconnect` in Nomad 1.8.
  public let legacyPreventsReplacement = flag("PreventRescheduleOnLost", "prevent_reschedule_on_lost")
    .stage(.obsolete).inPlace
  /// How long an allocation of a batch job may run.
  public let maxRunDuration = duration("MaxRunDuration", "max_run_duration").optional.inPlace
  /// The bounds of `count`, and a policy for an autoscaler.
  public let scaling = block("Scaling", "scaling", ScalingFields.self).inPlace.diff(11)
  /// The Consul cluster, namespace and partition of the group's services.
  public let consul = block("Consul", "consul", ConsulFields.self).passthrough.diff(7)
  /// Inherited by the tasks that have none.
  public let vault = block("vault", "vault", VaultFields.self).stage(.file).duplicates(.lastWins)
  /// Inherited by the tasks that have none.
  public let secrets = blocks("secrets", "secret", SecretFields.self).stage(.file)
}

extension JobGroup {
  /// What happens when a node is disconnected, also for jobs that were stored before Nomad 1.8.
  public var disconnect: DisconnectStrategy? {
    if let block = self.disconnectBlock { return block }
    guard has(\.legacyLostAfter) || has(\.legacyStopAfter) || self.legacyPreventsReplacement else { return nil }
    return DisconnectStrategy {
      $0.lostAfter = self.legacyLostAfter ?? .zero
      $0.stopOnClientAfter = self.legacyStopAfter
      $0.wantsReplacement = !self.legacyPreventsReplacement
    }
  }

  /// The longest `kill_timeout` of the group's tasks.
  public var longestKillTimeout: Interval { self.tasks.map { $0.killTimeout }.max() ?? .zero }

  /// The group's own services, then those of its tasks.
  public var allServices: [ServiceBlock] { self.services + self.tasks.flatMap { $0.services } }
}

/// A group's `ephemeral_disk` block.
public typealias EphemeralDisk = JobBlock<DiskFields>

/// The disk that the tasks of an allocation share.
public final class DiskFields: BlockFields {
  public static let declaration = BlockDeclaration(DiskFields(), "EphemeralDisk")

  /// The replacement is placed on the same node if possible, and keeps the data.
  public let isSticky = flag("Sticky", "sticky")
  /// In MB.
  public let megabytes = integer("SizeMB", "size").or(300)
  /// Whether the data is copied to a replacement on another node.
  public let migrates = flag("Migrate", "migrate")
}

/// A group's `volume` block.
public typealias VolumeRequest = JobBlock<VolumeFields>

/// A volume that a group requires on its nodes.
public final class VolumeFields: BlockFields {
  public static let declaration = BlockDeclaration(VolumeFields(), "VolumeRequest")

  /// The name by which a `volume_mount` refers to the volume.
  public let name = blockLabel("Name")
  /// `host` or `csi`; a volume of any other type is dropped.
  public let type = text("Type", "type").zero
  /// The name of a host volume, or the ID of a CSI volume.
  public let source = text("Source", "source").zero
  /// No task may write to the volume.
  public let isReadOnly = flag("ReadOnly", "read_only").zero
  /// A replacement gets the same volume.
  public let isSticky = flag("Sticky", "sticky").zero
  /// Such as `single-node-writer`.
  public let accessMode = text("AccessMode", "access_mode").zero
  /// `file-system` or `block-device`.
  public let attachmentMode = text("AttachmentMode", "attachment_mode").zero
  /// The source's name ends in the allocation's index, `data[0]`.
  public let isPerAllocation = flag("PerAlloc", "per_alloc").zero
  /// Only for CSI volumes.
  public let mountOptions = block("MountOptions", "mount_options", MountOptionFields.self)
}

/// Replaces the mount options of a CSI volume.
public final class MountOptionFields: BlockFields {
  public static let declaration = BlockDeclaration(MountOptionFields(), "CSIMountOptions")

  /// Such as `ext4`.
  public let fileSystem = text("FSType", "fs_type").zero
  /// Such as `noatime`.
  public let flags = texts("MountFlags", "mount_flags")
}

/// The `scaling` block of a group or a task.
public typealias ScalingBlock = JobBlock<ScalingFields>

/// Bounds and a policy for an autoscaler. A task's block has the label `cpu` or `mem`.
public final class ScalingFields: BlockFields {
  public static let declaration = BlockDeclaration(ScalingFields(isOfTask: false), "ScalingPolicy", .briefInDiffs)
  static let ofTask = BlockDeclaration(ScalingFields(isOfTask: true), "ScalingPolicy", [.briefInDiffs, .labelled])

  /// Whether an autoscaler should act on the policy.
  public let isEnabled = flag("Enabled", "enabled").or(true)
  /// The lowest value; for a group, by default its count.
  public let least = integer64("Min", "min")
  /// Opaque configuration for the autoscaler.
  public let policy = tree("Policy", "policy").diff(1)
  /// Kept across the versions of the job.
  public let id = text("ID").zero.hiddenInDiffs
  /// Ignored; the job's namespace applies.
  public let namespace = text("Namespace").zero.orNull.stage(.posted)
  /// The namespace, job, group and task; set by the server.
  public let target = textMap("Target").hiddenInDiffs
  /// The Raft index at which the policy was first registered.
  public let createIndex = counter("CreateIndex").zero.hiddenInDiffs
  /// The Raft index of the policy's last change.
  public let modifyIndex = counter("ModifyIndex").zero.hiddenInDiffs
  /// The highest value.
  public let most: JobField<Int64>
  /// `horizontal` for a group; for a task it follows from the label.
  public let type = text("Type", "type").hiddenInDiffs

  private init(isOfTask: Bool) { most = Self.integer64("Max", "max").or(-1).with { $0.isRequired = !isOfTask } }
}

/// Which Consul a group or a task uses.
public final class ConsulFields: BlockFields {
  public static let declaration = BlockDeclaration(ConsulFields(), "Consul")

  /// A namespace of Consul Enterprise.
  public let namespace = text("Namespace", "namespace").zero
  /// One of the agent's `consul` blocks.
  public let cluster = text("Cluster", "cluster").zero
  /// A partition of Consul Enterprise.
  public let partition = text("Partition", "partition").zero
}
