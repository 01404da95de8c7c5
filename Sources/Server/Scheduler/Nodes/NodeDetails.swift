import Workload

/// Per-node details, read only for candidates or when a job has special requirements.
final class NodeDetails: Sendable {
  let id: RecordID<NodeProfile>
  let name: String
  let uniqueAttributes: NameMap<String>
  let uniqueMeta: NameMap<String>
  let addresses: [NodeResources.Address]
  let reservedPorts: PortRanges
  let dynamicPorts: ClosedRange<Int>
  /// How many of `dynamicPorts` are not reserved.
  let dynamicPortCount: Int
  let megabits: Int64
  /// Cores that tasks can reserve.
  let cores: [UInt16]
  let devices: [NodeResources.Devices]
  /// The IDs of the node's dynamic host volumes, by name.
  let volumeIDs: NameMap<String>

  init(_ profile: NodeProfile) {
    let resources = profile.resources
    id = profile.id
    name = profile.name
    uniqueAttributes = profile.attributes.filtered { $0.hasPrefix(Target.uniquePrefix) }
    uniqueMeta = profile.meta.filtered { $0.hasPrefix(Target.uniquePrefix) }
    addresses = resources.addresses
    reservedPorts = resources.reservedPorts
    dynamicPorts = resources.dynamicPorts
    let reserved = ([resources.reservedPorts] + resources.addresses.map(\.reservedPorts)).flatMap(\.ranges)
    let range = resources.dynamicPorts
    dynamicPortCount = reserved.reduce(range.count) { $0 - $1.clamped(to: range).count }
    megabits = resources.megabits
    let reservedCores = Set(resources.reservedCores)
    cores = resources.cores.filter { !reservedCores.contains($0) }
    devices = resources.devices
    volumeIDs = profile.volumeIDs
  }

  /// Whether the port is reserved on any address.
  func reserves(_ port: Int) -> Bool {
    reservedPorts.contains(port) || addresses.contains { $0.reservedPorts.contains(port) }
  }
}
