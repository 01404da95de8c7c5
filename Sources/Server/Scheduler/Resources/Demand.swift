import Base
import Workload

/// The resources that one allocation needs, and how they are assigned on a node.
struct Demand {
  struct Grant {
    var resources: AllocatedResources
    /// Device affinity score, from -1 to 1.
    var devicePreference = 0.0
  }

  private let group: JobGroup
  private let allowsOversubscription: Bool
  private let devices: [[DeviceDemand]]
  /// Excludes reserved cores, whose MHz depend on the node.
  private let amounts: Amounts
  private let cores: Int
  /// Requests only scalar resources, so comparing totals is enough.
  private let isScalarOnly: Bool
  /// Requests only scalar resources and ports on the default address.
  private let needsOnlyPorts: Bool
  private let staticPorts: [Int]
  private let dynamicPorts: Int
  let hasDeviceAffinities: Bool

  init(_ group: JobGroup, _ settings: SchedulerSettings) {
    self.group = group
    allowsOversubscription = settings.allowsMemoryOversubscription
    devices = group.tasks.map { $0.resources.devices.map(DeviceDemand.init) }
    hasDeviceAffinities = devices.contains { $0.contains(where: \.hasAffinities) }
    var sum = PhaseSum()
    for task in group.tasks {
      let cpu = task.resources.cores > 0 ? 0 : task.resources.cpu
      sum.add(cpu: Int64(cpu), memoryMB: Int64(task.resources.reservedMemoryMB), in: task.lifecycle)
    }
    amounts = Amounts(cpu: sum.cpu, memory: sum.memoryMB, disk: Int64(group.disk.megabytes))
    cores = group.tasks.reduce(0) { $0 &+ max(0, $1.resources.cores) }
    let networks = group.networks.prefix(1) + group.tasks.flatMap(\.resources.networks)
    staticPorts = networks.flatMap(\.reservedPorts).map(\.value)
    dynamicPorts = networks.reduce(0) { $0 + $1.dynamicPorts.count }
    let needsMoreThanPorts = cores > 0 || !devices.allSatisfy(\.isEmpty) || networks.contains { $0.megabits > 0 }
    isScalarOnly = !needsMoreThanPorts && staticPorts.isEmpty && dynamicPorts == 0
    needsOnlyPorts =
      !needsMoreThanPorts
      && networks.flatMap { $0.reservedPorts + $0.dynamicPorts }.allSatisfy {
        ["", "default"].contains($0.hostNetwork)
      }
  }

  /// The amounts needed on nodes of this kind.
  func amounts(on kind: NodeKind) -> Amounts {
    amounts + Amounts(cpu: Int64(cores) &* kind.megahertzPerCore, memory: 0, disk: 0, allocations: 0)
  }

  func amounts(at slot: Int, in fleet: Fleet) -> Amounts {
    cores == 0 ? amounts : fleet.kind(at: slot).map(amounts(on:)) ?? amounts
  }

  /// Fast path: true if the node certainly has all non-scalar resources. Ports are nearly always free.
  func hasNonScalarResources(at slot: Int, in fleet: Fleet) -> Bool {
    if isScalarOnly { return true }
    guard needsOnlyPorts, fleet.hasAddress(at: slot) else { return false }
    return fleet.hasPorts(staticPorts, others: dynamicPorts, at: slot)
  }

  /// The first exhausted resource, in Nomad's reporting order; nil if the allocation fits.
  func shortage(at slot: Int, in draft: DraftFleet) -> Shortage? {
    let sum = draft.used(at: slot) + amounts(at: slot, in: draft.fleet)
    let capacity = draft.fleet.capacities[slot]
    if sum.allocations > capacity.allocations { return .allocations }
    if !isScalarOnly {
      var random = RandomSource(seed: 0)
      do throws(Shortage) { _ = try grant(at: slot, in: draft, using: &random) } catch { return error }
    }
    if sum.cpu > capacity.cpu { return .cpu }
    if sum.memory > capacity.memory { return .memory }
    if sum.disk > capacity.disk { return .disk }
    return nil
  }

  /// Affinity score of the free devices, from -1 to 1.
  func devicePreference(at slot: Int, in draft: DraftFleet) -> Double {
    var random = RandomSource(seed: 0)
    return (try? grant(at: slot, in: draft, using: &random))?.devicePreference ?? 0
  }

  /// Assigns resources on this node. Does not check scalar capacity.
  func grant(
    at slot: Int, in draft: DraftFleet, using random: inout RandomSource
  ) throws(Shortage) -> Grant {
    let node = draft.fleet.details(at: slot)
    let occupancy = draft.occupancy(at: slot)
    var grant = Grant(resources: AllocatedResources())
    grant.resources.diskMB = Int64(group.disk.megabytes)
    let taskNetworks = group.tasks.flatMap(\.resources.networks)
    let wanted = (group.networks.prefix(1) + taskNetworks).flatMap(\.reservedPorts)
    var portAllocator = PortAllocator(node, draft.fleet.kind(at: slot), occupancy, wanted: wanted)
    if let network = group.networks.first {
      let ports = try grantPorts(of: network, from: &portAllocator, using: &random)
      grant.resources.ports = ports.reserved + ports.dynamic
      grant.resources.networks = [Self.network(network, ports, on: node)]
    }
    if taskNetworks.contains(where: { $0.megabits > 0 }) {
      let megabits = taskNetworks.reduce(occupancy.megabits) { $0 &+ Int64($1.megabits) }
      if megabits > node.megabits { throw .bandwidth }
    }
    var deviceAllocator = DeviceAllocator(node, occupancy)
    var freeCores = node.cores.filter { !occupancy.cores.contains($0) }
    for (task, devices) in zip(group.tasks, devices) {
      var assigned = AllocatedResources.Task()
      for network in task.resources.networks {
        let ports = try grantPorts(of: network, from: &portAllocator, using: &random)
        assigned.networks.append(Self.network(network, ports, on: node))
      }
      for device in devices { assigned.devices.append(try deviceAllocator.take(device)) }
      assigned.cpu = Int64(task.resources.cpu)
      assigned.memoryMB = Int64(task.resources.reservedMemoryMB)
      if allowsOversubscription {
        let limit = task.resources.memoryMaxMB
        assigned.memoryMaxMB = Int64(limit > 0 ? task.resources.addingSecrets(to: limit) : limit)
      }
      if task.resources.cores > 0 {
        guard task.resources.cores <= freeCores.count else { throw .cores }
        assigned.cores = Array(freeCores.prefix(task.resources.cores))
        freeCores.removeFirst(task.resources.cores)
        assigned.cpu = Int64(task.resources.cores) &* (draft.fleet.kind(at: slot)?.megahertzPerCore ?? 0)
      }
      grant.resources.tasks[task.name] = assigned
      grant.resources.lifecycles[task.name] = task.lifecycle
    }
    grant.devicePreference = deviceAllocator.preference
    return grant
  }

  private typealias Ports = (reserved: [AllocatedPort], dynamic: [AllocatedPort])

  private func grantPorts(
    of network: NetworkResource, from portAllocator: inout PortAllocator, using random: inout RandomSource
  ) throws(Shortage) -> Ports {
    var ports: Ports = ([], [])
    for request in network.reservedPorts { ports.reserved.append(try portAllocator.take(request)) }
    for request in network.dynamicPorts { ports.dynamic.append(try portAllocator.takeAny(request, using: &random)) }
    return ports
  }

  /// The requested network with its assigned ports filled in.
  private static func network(_ request: NetworkResource, _ ports: Ports, on node: NodeDetails) -> NetworkResource {
    var network = request
    network.ip = node.addresses.first?.address ?? ""
    for (position, port) in ports.reserved.enumerated() {
      network.reservedPorts[position].value = port.value
      network.reservedPorts[position].to = port.to
    }
    for (position, port) in ports.dynamic.enumerated() {
      network.dynamicPorts[position].value = port.value
      network.dynamicPorts[position].to = port.to
    }
    return network
  }
}

extension RequestedResources {
  /// The memory that the task takes on its node.
  var reservedMemoryMB: Int { addingSecrets(to: memoryMB) }

  /// Files in the secrets directory are in memory. The sum is capped far above any node's size, so that no sum of
  /// tasks wraps around to something that fits.
  fileprivate func addingSecrets(to megabytes: Int) -> Int {
    min(megabytes, 1 << 40) + min(max(0, secretsMB), 1 << 40)
  }
}
