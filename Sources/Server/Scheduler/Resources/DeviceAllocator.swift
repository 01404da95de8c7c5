import Workload

/// Assigns the devices of one node, for one allocation.
struct DeviceAllocator {
  private let node: NodeDetails
  private var occupancy: Occupancy
  private var preferences: [Double] = []
  /// The estimated time spent so far, in nanoseconds, for `WorkBudget`.
  private(set) var cost = 0

  init(_ node: NodeDetails, _ occupancy: Occupancy) {
    self.node = node
    self.occupancy = occupancy
  }

  /// The mean score of the requests that have affinities.
  var preference: Double { preferences.isEmpty ? 0 : preferences.reduce(0, +) / Double(preferences.count) }

  /// Assigns the requested instances from one device model: that with the best affinity score among those with enough
  /// free instances.
  mutating func take(_ demand: DeviceDemand) throws(ExhaustedResource) -> AllocatedDevice {
    var best: (device: AllocatedDevice, preference: Double)?
    for deviceGroup in node.devices where demand.accepts(deviceGroup.kind, deviceGroup.attributes) {
      let held = occupancy.deviceIDs(of: deviceGroup.kind)
      let free = deviceGroup.ids.filter { !held.contains($0) && demand.accepts(instance: $0) }
      cost += 1000 + 50 * (occupancy.devices.count + held.count + deviceGroup.ids.count)
      let preference = demand.preference(for: deviceGroup.kind, deviceGroup.attributes)
      guard free.count >= demand.count, preference > best?.preference ?? -.infinity else { continue }
      best = (AllocatedDevice(kind: deviceGroup.kind, ids: Array(free.prefix(demand.count))), preference)
    }
    guard let best else { throw .devices }
    occupancy.devices.append(best.device)
    if demand.hasAffinities { preferences.append(best.preference) }
    return best.device
  }
}
