import Base
import Wire
import Workload

/// Everything a driver needs to run a task. Variables are already interpolated.
public struct TaskSpecification: Hashable, Sendable {
  /// The name of the socket in `secrets/` at which a task reaches the HTTP API.
  public static let apiSocket = "api.sock"

  /// The copy of the Vault token that only the agent can read, relative to the task's directory.
  public static let vaultTokenPath = "private/vault_token"

  /// A file that exists before the task starts.
  public struct File: Hashable, Sendable {
    /// Relative to the task's directory. It may point elsewhere in the allocation's directory.
    public var path: String
    public var bytes: [UInt8]
    /// Mode bits, such as `0o644`.
    public var permissions: UInt32
    /// The numeric ID of the file's owner; nil leaves the choice to `owner`.
    public var user: UInt32?
    /// The numeric ID of the file's group, if the job sets one.
    public var group: UInt32?
    /// The only user who may read the file, if that user exists on the host and the agent may change file owners.
    public var soleReader: String?
    /// The host user who owns the file, unless `user` is set, and the directories that are created for it.
    public var owner = ""
    /// False if the file was written before, and the task may have edited it since.
    public var overwrites = true

    public init(path: String, bytes: [UInt8], permissions: UInt32 = 0o644) {
      self.path = path
      self.bytes = bytes
      self.permissions = permissions
    }
  }

  public var id: TaskID
  /// Nil unless this is the container of a `job exec -new`.
  public var copy: TaskCopy?
  /// The task's restart count, which identifies this run.
  public var run: UInt64 = 0
  /// The driver's name as in the job, such as `docker`.
  public var driver = ""
  /// The task's `user`; empty if the job names none.
  public var user = ""
  /// The task's `config` block, which only the driver understands.
  public var config: NameMap<DriverValue> = [:]
  /// The pushed image that replaces the one in `config`.
  public var pushedImage: ImageReference?
  /// The `jobModifyIndex` of the task's job, by which it finds an image that was fetched for it.
  public var jobIndex: UInt64 = 0
  /// If set, `config` lacks the keys with expressions, and the I/O layer must replace it with this result.
  public var configWork: ConfigWork?
  /// Those of `HOME`, `LOGNAME` and `USER` that the job has set, and that the task's account must not replace.
  public var ownAccountVariables: [String] = []
  public var environment: NameMap<String> = [:]
  /// Written before the task starts.
  public var files: [File] = []
  /// The volumes that the task mounts.
  public var mounts: [TaskMount] = []
  public var keptPaths: [KeptPlace] = []
  /// By their paths in the container, the bundles of the `MountedFiles` that are not kept.
  public var readOnlyFiles: [String: [ImageReference]] = [:]
  /// Nil unless the task is the container of a Compose service.
  public var service: ServiceInstance?
  /// Nil unless the task is a CSI plugin.
  public var plugin: CSIPaths?
  /// Whether another task could swap a directory that this one mounts for a symbolic link while it starts.
  public var hasExposedPaths = false
  /// MHz.
  public var cpu: Int64 = 0
  /// The CPU cores that are reserved for the task; empty for none.
  public var cores: [UInt16] = []
  /// The devices that the scheduler has assigned to the task.
  public var devices: [AllocatedDevice] = []
  /// How a container gets `devices`, which the I/O layer fills in.
  public var deviceGrant = DeviceGrant()
  /// The memory reserved for the task, in MiB.
  public var memoryMB: Int64 = 0
  /// 0: no more than `memoryMB`; -1: no limit.
  public var memoryMaxMB: Int64 = 0
  /// The size of `secrets/`; 0: the default.
  public var secretsMB = 0
  /// Nil: the host's network.
  public var network: GroupNetwork?
  /// Whether the task's services may need the address of its container.
  public var wantsAddress = false
  /// The container's address in the private network, which the I/O layer fills in.
  public var privateAddress: IPAddress?
  /// The task is not started again once it has succeeded, like the main task of a batch job or a prestart task.
  public var runsOnce = false
  /// Nil unless the private network stands in for the Connect sidecars of the group.
  public var sidecarPorts: SidecarPorts?
  /// Nil unless the task is a proxy of Consul Connect, or speaks Connect itself.
  public var connect: ConnectSetup?
  /// The job and node values that the driver's configuration may select as container labels.
  public var labels: NameMap<String> = [:]
  /// The group's ports.
  public var ports: [AllocatedPort] = []
  /// The ports of the task's own `network` block, as jobs had before Nomad 0.12.
  public var ownPorts: [AllocatedPort] = []
  /// See `JobTask.transports`.
  public var transports: [String: String] = [:]
  /// The labels of the `ports` that also answer at the host's IPv6 addresses.
  public var publicPorts: [String] = []
  /// False if the `logs` block is disabled.
  public var keepsLogs = true
  /// How many files are kept of each of stdout and stderr.
  public var logFiles = 10
  /// The size at which the next log file is begun.
  public var logFileMB = 10

  public init(id: TaskID) { self.id = id }

  /// Whether its container stays after a run, for the next run and for a successor that takes over its files.
  public var keepsContainer: Bool { service != nil && !runsOnce && copy == nil }

  /// The parent cgroup of plain processes with cgroups v2.
  public static let parentGroup = "nomad.slice"
}

/// What tasks can see of their host.
public struct TaskHost: Hashable, Sendable {
  /// False while driver attributes are still missing, which must not prevent a task from being recovered.
  var isFingerprinted = true
  /// For `${node.unique.id}`.
  public var nodeID = ""
  /// Identifies this client by host, name, address and directory. Unlike `nodeID` it survives the loss of the data
  /// directory, and it is unique among running clients. Empty if it is not known.
  var installation = ""
  /// For `${node.unique.name}`.
  public var nodeName = ""
  /// For `${node.class}`; empty if the node has none.
  public var nodeClass = ""
  /// For `${node.pool}`.
  public var nodePool = ""
  /// For `${node.datacenter}`.
  public var datacenter = ""
  /// For `${node.region}`.
  public var region = ""
  /// The values of `${attr.NAME}`.
  public var attributes: NameMap<String> = [:]
  /// The values of `${meta.NAME}`.
  public var meta: NameMap<String> = [:]
  /// The directories of the host that jobs may mount.
  public var volumes: [NodeVolume] = []
  /// The names of the volumes that a plugin is working on, or that could not be restored. No task starts on them.
  var busyVolumes: Set<String> = []
  var csiMounts: [CSIMount] = []
  var csiDirectory = ""
  /// The operator's limits on what allocations may do.
  public var rules = AllocationRules()
  /// Contains a directory for each allocation.
  public var allocationsDirectory = ""
  /// The agent's own environment, for drivers without an isolated file system.
  public var environment: NameMap<String> = [:]

  public init() {}

  /// Whether a variable is one of the agent's secrets or of its systemd variables, which no task inherits. A suffix
  /// changes nothing: `CONSUL_HTTP_TOKEN_east` is the token for a further cluster.
  public static func isPrivate(variable name: String) -> Bool {
    privateVariables.contains(name)
      || name.indices.contains { name[$0] == "_" && privateVariables.contains(String(name[..<$0])) }
  }

  private static let privateVariables: Set<String> = [
    "CONSUL_TOKEN", "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE", "NOMAD_TOKEN", "VAULT_TOKEN", "BAO_TOKEN",
    "NOMAD_CLIENT_INTRO_TOKEN", "CONSUL_HTTP_AUTH", "NOMAD_HTTP_AUTH", "NOMAD_INVITATION", "DOCKER_AUTH_CONFIG",
    "CONSUL_LICENSE", "CONSUL_LICENSE_PATH", "NOMAD_LICENSE", "NOMAD_LICENSE_PATH", "VAULT_LICENSE",
    "VAULT_LICENSE_PATH", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_METADATA_URL",
    "GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN", "NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC",
    "VAULT_MFA", "VAULT_HEADERS", "AWS_SECURITY_TOKEN", "AWS_SECRET_KEY", "AWS_CONTAINER_AUTHORIZATION_TOKEN",
  ]
}

extension TaskSpecification {
  mutating func setLogLimits(of task: JobTask) {
    keepsLogs = !task.logs.isDisabled
    logFiles = max(1, task.logs.files)
    logFileMB = max(1, task.logs.fileMB)
  }
}
