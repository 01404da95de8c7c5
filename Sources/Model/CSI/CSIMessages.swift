import Base
import Wire
import Workload

/// The request of the `CSIVolume` methods other than `Get` and `Claim`, and the log entries of types 35 and 36. Nomad
/// has a subset of these fields in each.
public struct CSIRequest: Record, Sendable {
  /// `Create` and `Register`, and their replies.
  public var volumes: [CSIVolume] = []
  /// `Delete` and `Deregister`.
  public var volumeIDs: [String] = []
  public var namespace = ""
  public var isForced = false
  public var secrets: NameMap<String> = [:]
  /// `Unpublish`. A claim without an allocation stands for all claims of its node.
  public var volumeID = "", claim: CSIClaim?
  /// `List`. An empty field selects all.
  public var nodeID = "", pluginID = ""

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Claim", &claim)
    field("Force", &isForced)
    field("Namespace", &namespace)
    field("NodeID", &nodeID)
    field("PluginID", &pluginID)
    field("Secrets", &secrets)
    field("VolumeID", &volumeID)
    field("VolumeIDs", &volumeIDs)
    field("Volumes", &volumes)
  }
}

/// The reply of `CSIVolume.Claim`: all that a node needs to mount the volume, secrets included.
public struct CSIGrant: Record, Sendable {
  public var volume = CSIVolume()
  /// What the controller has answered when it attached the volume.
  public var publishContext: NameMap<String> = [:]

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("PublishContext", &publishContext)
    field("Volume", &volume)
  }
}

/// The arguments or the results of a call to a plugin, and so of the methods `CSI.*` that servers call on clients.
/// Nomad has a subset of these fields in each, and some under two names.
public struct CSIOrder: NodeCallRequest, Hashable {
  /// The node that gets the call.
  public var nodeID = ""
  /// The storage system's ID of the volume, but the volume's own ID in `CSI.NodeDetachVolume`.
  public var volumeID = ""
  public var pluginID = "", name = "", namespace = "", externalID = "", snapshotID = "", cloneID = ""
  /// Without its node and its state.
  public var claim = CSIClaim()
  public var capabilities: [HostVolume.Capability] = []
  public var mountOptions = CSIMountOptions()
  public var bytes: Int64 = 0, bytesMin: Int64 = 0, bytesMax: Int64 = 0
  public var parameters: NameMap<String> = [:], secrets: NameMap<String> = [:]
  public var context: NameMap<String> = [:], publishContext: NameMap<String> = [:]
  public var requestedTopologies: CSITopologyRequest?
  public var topologies: [CSITopology] = []

  public init() {}

  /// These are Nomad's calls, which get no further fields.
  public var effect: NodeCallHeader.Effect? { nil }

  /// The arguments for any call about this volume and claim.
  public init(_ volume: CSIVolume, _ claim: CSIClaim = CSIClaim()) {
    self.claim = claim
    volumeID = volume.externalID.isEmpty ? volume.key.name : volume.externalID
    externalID = volumeID
    pluginID = volume.pluginID
    name = volume.name
    namespace = volume.key.namespace
    capabilities = volume.capabilities
    mountOptions = volume.mountOptions ?? CSIMountOptions()
    bytesMin = volume.bytesMin
    bytesMax = volume.bytesMax
    parameters = volume.parameters
    secrets = volume.secrets
    context = volume.context
    requestedTopologies = volume.requestedTopologies
  }

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("AccessMode", &claim.accessMode)
    field("AllocID", &claim.allocationID)
    field("AttachmentMode", &claim.attachmentMode)
    field("CapacityBytes", &bytes)
    field("CapacityMax", &bytesMax)
    field("CapacityMin", &bytesMin)
    field("ClientCSINodeID", &claim.externalNodeID)
    field("CloneID", &cloneID)
    field("Context", &context)
    field("ControllerNodeID", &nodeID)
    field("ExternalID", &externalID)
    field("ExternalVolumeID", &volumeID)
    field.group("MountOptions") { field in
      field.embed(&mountOptions)
      field("Filesystem", &mountOptions.fileSystem)
    }
    field("Name", &name)
    field("NodeID", &nodeID)
    field("Parameters", &parameters)
    field("PluginID", &pluginID)
    field("PublishContext", &publishContext)
    field.converted("ReadOnly", !claim.writes, .always) { claim.writes = !$0 }
    field("RequestedTopologies", &requestedTopologies)
    field("Secrets", &secrets)
    field("SnapshotID", &snapshotID)
    field("Topologies", &topologies)
    field("VolumeCapabilities", &capabilities)
    field("VolumeContext", &context)
    field("VolumeID", &volumeID)
    field("VolumeNamespace", &namespace)
  }
}

extension NodeCall<CSIOrder, CSIOrder> {
  /// One of the methods `CSI.*`.
  public static func csi(_ method: RPCMethod) -> Self { Self(method: method, patience: NodeCallHeader.patienceMax) }
}
