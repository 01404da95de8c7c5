import Workload

/// What equal nodes have in common. A job's conditions are tried once on each kind, not on each node.
///
/// More than a node's computed class: the health of drivers and the networks count as well, so that a kind never
/// speaks for a node that differs.
struct NodeKind: Hashable, Sendable {
  var datacenter: String
  var pool: String
  var nodeClass: String
  var attributes: NameMap<String>
  var meta: NameMap<String>
  /// Healthy ones, sorted.
  var drivers: [String]
  /// By name: may be read only.
  var hostVolumes: NameMap<Bool>
  var networkModes: [String]
  var addressAliases: [String]
  /// Without the names of the instances.
  var devices: [DeviceStock]
  /// Allocatable resources: total minus reserved.
  var capacity: Amounts
  /// MHz per reserved core.
  var megahertzPerCore: Int64

  struct DeviceStock: Hashable, Sendable {
    var kind: DeviceKind
    var count: Int
    var attributes: NameMap<DeviceAttribute>
  }

  init(_ profile: NodeProfile) {
    datacenter = profile.datacenter
    pool = profile.pool
    nodeClass = profile.nodeClass
    attributes = profile.attributes.filtered { !$0.hasPrefix(Target.uniquePrefix) }
    meta = profile.meta.filtered { !$0.hasPrefix(Target.uniquePrefix) }
    drivers = profile.drivers.filter(\.value).map(\.name)
    hostVolumes = profile.hostVolumes
    networkModes = profile.resources.networkModes.sorted()
    addressAliases = Set(profile.resources.addresses.map(\.alias)).sorted()
    devices = profile.resources.devices.map {
      DeviceStock(kind: $0.kind, count: $0.ids.count, attributes: $0.attributes)
    }
    let resources = profile.resources
    let limit = resources.maximumAllocations
    capacity = Amounts(
      cpu: resources.cpu &- resources.reservedCPU, memory: resources.memoryMB &- resources.reservedMemoryMB,
      disk: resources.diskMB &- resources.reservedDiskMB, allocations: limit > 0 ? Int64(limit) : .max)
    megahertzPerCore = resources.coreCount > 0 ? resources.cpu / Int64(resources.coreCount) : 0
  }
}

extension NameMap {
  func filtered(_ isWanted: (String) -> Bool) -> NameMap {
    NameMap(filter { isWanted($0.name) })
  }
}
