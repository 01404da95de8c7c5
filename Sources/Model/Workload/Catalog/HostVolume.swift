import Base
import Wire

/// A directory of one node that was created or registered through the API. Nomad's `HostVolume`: in the RPCs of that
/// name, log entries of type 75 and snapshots.
public struct HostVolume: Record, Hashable, Sendable {
  /// One way in which jobs may use a volume.
  public struct Capability: Record, Hashable, Sendable {
    /// One of `accessModes`.
    public var accessMode = "single-node-writer"
    /// `file-system` or `block-device`.
    public var attachmentMode = "file-system"

    /// The mode that allows only one writer at a time.
    public static let singleWriter = "single-node-single-writer"
    /// The mode of jobs that only read.
    public static let readerOnly = "single-node-reader-only"
    /// All access modes that a host volume can have.
    public static let accessModes = [readerOnly, "single-node-writer", singleWriter, "single-node-multi-writer"]

    /// The default capability, for a volume that declares none.
    public init() {}

    /// The capability that a job's `volume` block asks for, with the defaults for what it leaves out.
    public init(_ request: VolumeRequest) {
      if request.isReadOnly { accessMode = Self.readerOnly }
      if !request.accessMode.isEmpty { accessMode = request.accessMode }
      if !request.attachmentMode.isEmpty { attachmentMode = request.attachmentMode }
    }

    public mutating func declare(_ field: inout Fields) {
      field("AccessMode", &accessMode)
      field("AttachmentMode", &attachmentMode)
    }
  }

  /// A constraint on the node on which the volume is created.
  public struct NodeCondition: Record, Hashable, Sendable {
    private var left = ""
    private var operand = ""
    private var right = ""

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("LTarget", &left)
      field("Operand", &operand)
      field("RTarget", &right)
    }

    /// The condition as a job constraint.
    public var constraint: Constraint { Constraint(left: left, operand: operand, right: right) }
  }

  /// The state of a volume that its node has not reported yet.
  public static let pending = "pending"
  /// The state of a volume that its node offers.
  public static let ready = "ready"
  /// The state of a volume whose node no longer offers it, or is gone.
  public static let unavailable = "unavailable"

  /// The volume's ID, name, path, plugin and capacity: the fields that its node stores too.
  public var config = HostVolumeConfig()
  /// nomadd only: the ID of the job for which `nomad deploy` has made the volume. It never changes.
  public var application: String = ""
  /// nomadd only: nil unless the volume has ever been mirrored.
  public var mirror: VolumeMirror?
  /// The pool of the volume's node; in a request, the pool from which to choose a node.
  public var nodePool = ""
  /// The constraints that a node must meet for the volume to be created on it.
  public var conditions: [NodeCondition] = []
  /// Jobs can only ask for one of these.
  public var capabilities: [Capability] = []
  /// `pending`, `ready` or `unavailable`.
  public var state = ""
  /// By the leader's clock.
  public var createTime = WallTime(unixNanoseconds: 0)
  /// By the leader's clock.
  public var modifyTime = WallTime(unixNanoseconds: 0)
  public var indexes = RecordIndexes()
  /// The allocations that use the volume. Only in the reply of `HostVolume.Get`.
  public var allocations = Encoded<[AllocationStub]>()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Allocations", &allocations, .sparseInJSON)
    field("Application", &application, .omitEmpty)
    field("Constraints", &conditions, .sparseInJSON)
    field("CreateTime", &createTime)
    field.embed(&indexes)
    field.embed(&config)
    field("Mirror", &mirror, .omitEmpty)
    field("ModifyTime", &modifyTime)
    field("NodePool", &nodePool)
    field("RequestedCapabilities", &capabilities)
    field("State", &state)
  }

  /// The record's ID and namespace.
  public var key: ScopedName { ScopedName(config.id, in: config.namespace) }
  /// The volume's node; nil if the node ID is invalid.
  public var node: NodeID? { try? NodeID(config.nodeID) }
}

/// A volume in a list: Nomad's `HostVolumeStub`.
public struct HostVolumeStub: Record, Sendable {
  private var whole = HostVolume()

  public init() {}
  /// Leaves out the path, the parameters and what was requested.
  public init(_ volume: HostVolume) { whole = volume }

  public mutating func declare(_ field: inout Fields) {
    field("Application", &whole.application, .omitEmpty)
    field("CapacityBytes", &whole.config.bytes)
    field("CreateTime", &whole.createTime)
    field("ID", &whole.config.id)
    field.embed(&whole.indexes)
    field("ModifyTime", &whole.modifyTime)
    field("Name", &whole.config.name)
    field("Namespace", &whole.config.namespace)
    field("NodeID", &whole.config.nodeID)
    field("NodePool", &whole.nodePool)
    field("PluginID", &whole.config.plugin)
    field("State", &whole.state)
  }
}

/// The part of a volume that concerns its node: the request and the reply when a server calls `HostVolume.Create`,
/// `Register` or `Delete` on a client, and what the client keeps. Nomad has a subset of these fields in each.
public struct HostVolumeConfig: Record, Hashable, Sendable {
  /// A UUID.
  public var id = ""
  /// The name that jobs give as `source`. Unique on the node.
  public var name = ""
  /// Only jobs of this namespace can use the volume.
  public var namespace = ""
  /// Empty in a request that leaves the choice to the servers.
  public var nodeID = ""
  /// Empty for a registered volume.
  public var plugin = ""
  /// Options that are passed to the volume's plugin.
  public var parameters: NameMap<String> = [:]
  /// The minimum capacity requested from the plugin; 0 for any size.
  public var bytesMin: Int64 = 0
  /// The maximum capacity requested from the plugin; 0 for any size.
  public var bytesMax: Int64 = 0
  /// The size that the plugin reported; 0 if it is not known.
  public var bytes: Int64 = 0
  /// The volume's directory on the host.
  public var path = ""
  /// nomadd only, in a deletion: the data is not set aside as a `FormerCopy`.
  public var isErased: Bool = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("CapacityBytes", &bytes)
    field("HostPath", &path)
    field("ID", &id)
    field("Name", &name)
    field("Namespace", &namespace)
    field("NodeID", &nodeID)
    field("NomaddErase", &isErased, [.omitEmpty, .hidden])
    field("Parameters", &parameters, .sparseInJSON)
    field("PluginID", &plugin)
    field("RequestedCapacityMaxBytes", &bytesMax)
    field("RequestedCapacityMinBytes", &bytesMin)
  }

  /// Why the name is refused; nil if it is fine. Plugins put it into paths.
  public var nameError: String? {
    if name.isEmpty { return "missing name" }
    let isPlain = name.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F && $0 != UInt8(ascii: "/") }
    if isPlain, name.utf8.count <= 255, name != ".", name != ".." { return nil }
    return "invalid name \(name.quoted): use at most 255 bytes that could name a file, without control characters"
  }

  /// The node attribute that has the version of a plugin.
  public static func attribute(ofPlugin name: String) -> String { "plugins.host_volume.\(name).version" }
  /// The error for a second volume of one name.
  public static let nameTaken = "volume name already exists on this node"
}

/// Ties a group with a `sticky` volume to the volume that one of its allocations got. Nomad's
/// `TaskGroupHostVolumeClaim`. Every server derives it from the plan.
public struct VolumeClaim: Record, Hashable, Sendable {
  /// A UUID.
  public var id = ""
  /// The job that holds the claim.
  public var job = JobKey()
  /// The name of the task group.
  public var group = ""
  /// The latest allocation that was placed on the volume.
  public var allocationID = ""
  /// A volume in the job's namespace.
  public var volumeID = ""
  /// The `source` in the job.
  public var volumeName = ""
  public var indexes = RecordIndexes()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AllocID", &allocationID)
    field("ID", &id)
    field.embed(&indexes)
    field("JobID", &job.id)
    field("Namespace", &job.namespace)
    field("TaskGroupName", &group)
    field("VolumeID", &volumeID)
    field("VolumeName", &volumeName)
  }
}

extension HostVolumeConfig {
  /// The size of the file that holds a volume of this capacity, with room for XFS's log and metadata. `mkfs.xfs` makes
  /// nothing below 300 MiB.
  public static func imageBytes(for capacity: Int64) -> Int64 { max(300, (capacity + capacity / 32) >> 20 + 128) << 20 }
}

extension VolumeRequest {
  /// The name of the volume for the allocation with this name index.
  public func sourceName(forIndex index: Int) -> String {
    self.isPerAllocation ? "\(self.source)[\(index)]" : self.source
  }
}

extension Allocation {
  /// The `volume` blocks with which the allocation asks for the host volume of this name; none once it has ended on its
  /// client.
  public func requests(forVolume name: String) -> [VolumeRequest] {
    guard !clientStatus.hasEnded else { return [] }
    return group?.volumes.values.filter { $0.type == "host" && $0.sourceName(forIndex: index ?? 0) == name } ?? []
  }
}

extension HostVolumeConfig: NodeCallRequest {
  /// These are Nomad's calls, which get no further fields.
  public var effect: NodeCallHeader.Effect? { nil }
}

extension NodeCall<HostVolumeConfig, HostVolumeConfig> {
  /// `HostVolume.Create`, `Register` or `Delete`. A volume's plugin may take a minute.
  public static func hostVolume(_ method: RPCMethod) -> Self { Self(method: method, patience: .seconds(80)) }
}
