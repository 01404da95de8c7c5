import Base
import Wire
import Workload

/// The fields that sum up a plugin, in its own record and in those of its volumes.
public struct CSIHealth: Record, Hashable, Sendable {
  public var provider = ""
  public var requiresController = false
  public var controllers = 0, healthyControllers = 0, nodes = 0, healthyNodes = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ControllerRequired", &requiresController)
    field("ControllersExpected", &controllers)
    field("ControllersHealthy", &healthyControllers)
    field("NodesExpected", &nodes)
    field("NodesHealthy", &healthyNodes)
    field("Provider", &provider)
  }
}

/// A plugin in a list: Nomad's `CSIPluginListStub`.
public struct CSIPluginStub: Record, Sendable {
  public var id = ""
  public var health = CSIHealth()
  public var indexes = RecordIndexes()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.embed(&health)
    field.embed(&indexes)
    field("ID", &id)
  }
}

/// All instances of a plugin. Nomad's `CSIPlugin`, which here is derived from the records of the nodes.
public struct CSIPlugin: Record, Sendable {
  public var stub = CSIPluginStub()
  public var version = ""
  /// By node ID.
  public private(set) var controllers: NameMap<CSIInstance> = [:], nodes: NameMap<CSIInstance> = [:]
  /// Only in the reply of `CSIPlugin.Get`.
  public var allocations: [Encoded<AllocationStub>] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.embed(&stub)
    field("Allocations", &allocations, .neverNil)
    field.derived("ControllerJobs", NameMap<Untyped>(), .neverNil)
    field("Controllers", &controllers, .neverNil)
    field.derived("NodeJobs", NameMap<Untyped>(), .neverNil)
    field("Nodes", &nodes, .neverNil)
    field("Version", &version)
  }

  /// Adds what a node runs of this plugin.
  public mutating func add(_ plugins: NodePlugins, of node: String) {
    controllers[node] = plugins.controllers[stub.id]
    nodes[node] = plugins.nodes[stub.id]
    stub.health.controllers = controllers.count
    stub.health.nodes = nodes.count
    stub.health.requiresController = !controllers.isEmpty
    if controllers[node]?.isHealthy == true { stub.health.healthyControllers += 1 }
    if nodes[node]?.isHealthy == true { stub.health.healthyNodes += 1 }
    for case let instance? in [controllers[node], nodes[node]] where !instance.provider.isEmpty {
      stub.health.provider = instance.provider
      version = instance.version
    }
  }

  /// What the healthy controllers can do; nil if there is none.
  public var controller: CSIInstance.Controller? { controllers.first { $0.value.isHealthy }?.value.controller }

  /// Whether a controller must attach the volume before a node can mount it.
  public func attaches(_ volume: CSIVolume) -> Bool { controller?.attaches ?? volume.health.requiresController }

  /// The volume with the plugin's present health.
  public func describing(_ volume: CSIVolume) -> CSIVolume {
    var copy = volume
    copy.health = stub.health
    copy.health.requiresController = stub.health.requiresController || attaches(volume)
    if !version.isEmpty { copy.providerVersion = version }
    copy.isSchedulable = stub.health.healthyNodes > 0 && (controller != nil || !attaches(volume))
    return copy
  }
}

/// What the scheduler needs to know about a volume.
public struct CSIOffer: Sendable {
  /// Nil if there is no such volume.
  public var volume: CSIVolume?
  public var plugin = CSIPlugin()
  /// The claims of the allocations that are meant to run.
  public var liveClaims: [CSIClaim] = []
  /// By node ID: how many other volumes of the plugin the node has. Empty if no node has a limit.
  public var volumeCounts: [String: Int] = [:]

  public init() {}
}
