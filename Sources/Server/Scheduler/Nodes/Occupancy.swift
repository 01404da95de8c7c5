import Workload

/// The bandwidth, ports, cores and devices that a node's allocations hold.
struct Occupancy: Hashable, Sendable {
  var megabits: Int64 = 0
  var ports: [ResourceClaim.Port] = []
  var cores: [UInt16] = []
  var devices: [AllocatedDevice] = []

  mutating func add(_ claim: ResourceClaim) {
    megabits &+= claim.megabits
    ports += claim.ports
    cores += claim.cores
    devices += claim.devices
  }

  /// Precondition: the claim was added before.
  mutating func remove(_ claim: ResourceClaim) {
    megabits &-= claim.megabits
    ports.removeEach(claim.ports)
    cores.removeEach(claim.cores)
    devices.removeEach(claim.devices)
  }

  /// The model is ignored, because a new driver may give a card in use another name.
  func deviceIDs(of kind: DeviceKind) -> Set<String> {
    Set(devices.filter { $0.kind.vendor == kind.vendor && $0.kind.type == kind.type }.flatMap(\.ids))
  }
}

extension Array where Element: Equatable {
  /// Removes one element for each of `others`.
  fileprivate mutating func removeEach(_ others: [Element]) {
    for other in others {
      if let position = firstIndex(of: other) { remove(at: position) }
    }
  }
}
