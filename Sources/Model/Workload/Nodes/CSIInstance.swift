import Base
import Wire

/// A place in a storage system, such as a zone. Nomad's `CSITopology`.
public struct CSITopology: Record, Hashable, Sendable {
  public var segments: NameMap<String> = [:]

  public init() {}

  public init(segments: NameMap<String>) { self.segments = segments }

  public mutating func declare(_ field: inout Fields) { field("Segments", &segments) }
}

/// One task of a CSI plugin, as its node reports it. Nomad's `CSIInfo`.
public struct CSIInstance: Record, Hashable, Sendable {
  /// What the controller service can do.
  public struct Controller: Record, Hashable, Sendable {
    public var attaches = false, attachesReadOnly = false, creates = false
    private var rest = EncodedFields()

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field.rest(&rest)
      field("SupportsAttachDetach", &attaches)
      field("SupportsCreateDelete", &creates)
      field("SupportsReadOnlyAttach", &attachesReadOnly)
    }
  }

  /// What the node service says about its host.
  public struct Host: Record, Hashable, Sendable {
    /// The storage system's name for the node.
    public var id = ""
    public var topology: CSITopology?
    public var volumesMax = Int64.max
    public var stages = false
    private var rest = EncodedFields()

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field.rest(&rest)
      field("AccessibleTopology", &topology)
      field("ID", &id)
      field("MaxVolumes", &volumesMax)
      field("RequiresNodeStageVolume", &stages)
    }
  }

  public var allocationID = "", pluginID = "", provider = "", version = "", healthDescription = ""
  public var isHealthy = false, hasControllerService = false, hasTopologies = false
  public var controller: Controller?
  public var host: Host?
  public var updateTime = GoTime.zero

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AllocID", &allocationID)
    field("ControllerInfo", &controller, .omitEmpty, json: .any)
    field("HealthDescription", &healthDescription)
    field("Healthy", &isHealthy)
    field("NodeInfo", &host, .omitEmpty, json: .any)
    field("PluginID", &pluginID)
    field("Provider", &provider)
    field("ProviderVersion", &version)
    field("RequiresControllerPlugin", &hasControllerService)
    field("RequiresTopologies", &hasTopologies)
    field("UpdateTime", &updateTime)
  }
}

/// The CSI plugins in the record of a node, by their IDs.
public struct NodePlugins: Record, Hashable, Sendable {
  public var controllers: NameMap<CSIInstance> = [:], nodes: NameMap<CSIInstance> = [:]

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.converted("CSIControllerPlugins", controllers.isEmpty ? Encoded() : Encoded(controllers), .neverNil) {
      controllers = (try? $0.decoded()) ?? [:]
    }
    field.converted("CSINodePlugins", nodes.isEmpty ? Encoded() : Encoded(nodes), .neverNil) {
      nodes = (try? $0.decoded()) ?? [:]
    }
  }
}
