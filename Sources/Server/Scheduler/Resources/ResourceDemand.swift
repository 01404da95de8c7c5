import Base
import Workload

/// The resources that one allocation needs, and how they are assigned on a node. A slot is a node's index in `Fleet`,
/// the scheduler's table of nodes.
struct ResourceDemand {
  struct Grant {
    var resources: AllocatedResources
    /// Device affinity score, from -1 to 1.
    var devicePreference = 0.0
    /// The estimated time that choosing the ports and devices took, in nanoseconds.
    var cost = 0
  }

  /// What one task needs, read from the job once for all placements.
  private struct TaskDemand {
    let name: String
    let lifecycle: TaskLifecycle?
    let networks: [NetworkResource]
    let devices: [DeviceDemand]
    let cores: Int
    /// CPU and memory.
    var scalars = AllocatedResources.Task()

    init(_ task: JobTask, _ settings: SchedulerSettings) {
      let resources = task.resources
      name = task.name
      lifecycle = TaskLifecycle(of: task)
      cores = resources.cores
      networks = resources.networks.map(NetworkResource.init)
      devices = resources.devices.map(DeviceDemand.init)
      scalars.cpu = cores > 0 ? 0 : Int64(resources.cpu)
      scalars.memoryMB = Int64(resources.reservedMemoryMB)
      guard settings.allowsMemoryOversubscription else { return }
      let limit = resources.memoryMaxMB
      scalars.memoryMaxMB = Int64(limit > 0 ? resources.addingSecrets(to: limit) : limit)
    }
  }

  private let tasks: [TaskDemand]
  /// The group-level network.
  private let network: NetworkResource?
  private let reservedPorts: [PortRequest]
  /// Excludes reserved cores, whose MHz depend on the node.
  private let amounts: ScalarResources
  private let cores: Int
  /// Requests only scalar resources, so comparing totals is enough.
  private let isScalarOnly: Bool
  /// Requests only scalar resources and ports on the default address.
  private let needsOnlyPorts: Bool
  private let staticPorts: [Int]
  private let dynamicPorts: Int
  let hasDeviceAffinities: Bool
  /// The estimated time to check one node, in nanoseconds, for `WorkBudget`.
  let cost: Int

  init(_ group: JobGroup, _ settings: SchedulerSettings) {
    tasks = group.tasks.map { TaskDemand($0, settings) }
    network = group.networks.first.map(NetworkResource.init)
    hasDeviceAffinities = tasks.contains { $0.devices.contains(where: \.hasAffinities) }
    // Tasks of different lifecycle phases do not run at the same time, so this is not a plain sum.
    var sum = PhaseSum()
    for task in tasks { sum.add(cpu: task.scalars.cpu, memoryMB: task.scalars.memoryMB, in: task.lifecycle) }
    amounts = ScalarResources(cpu: sum.cpu, memory: sum.memoryMB, disk: Int64(group.disk.megabytes))
    cores = tasks.reduce(0) { $0 &+ max(0, $1.cores) }
    let networks = [network].compactMap(\.self) + tasks.flatMap { $0.networks }
    reservedPorts = networks.flatMap { $0.reservedPorts }
    staticPorts = reservedPorts.map(\.value)
    dynamicPorts = networks.reduce(0) { $0 + $1.dynamicPorts.count }
    let needsMoreThanPorts =
      cores > 0 || tasks.contains { !$0.devices.isEmpty } || networks.contains { $0.megabits > 0 }
    isScalarOnly = !needsMoreThanPorts && staticPorts.isEmpty && dynamicPorts == 0
    let devices: Int = tasks.lazy.flatMap { $0.devices }.reduce(0) { $0 + $1.cost }
    cost = 20 * staticPorts.count + (needsMoreThanPorts ? 1000 * tasks.count + devices : 10)
    needsOnlyPorts =
      !needsMoreThanPorts
      && networks.flatMap { $0.reservedPorts + $0.dynamicPorts }.allSatisfy {
        ["", "default"].contains($0.hostNetwork)
      }
  }

  /// The amounts needed on nodes of this kind.
  func amounts(on kind: NodeKind) -> ScalarResources {
    amounts + ScalarResources(cpu: Int64(cores) &* kind.megahertzPerCore, memory: 0, disk: 0, allocations: 0)
  }

  func amounts(at slot: Int, in fleet: Fleet) -> ScalarResources {
    cores == 0 ? amounts : fleet.kind(at: slot).map(amounts(on:)) ?? amounts
  }

  /// Fast path: true if the node certainly has all non-scalar resources. Ports are nearly always free.
  func hasNonScalarResources(at slot: Int, in fleet: Fleet) -> Bool {
    if isScalarOnly { return true }
    guard needsOnlyPorts, fleet.hasAddress(at: slot) else { return false }
    return fleet.hasPorts(staticPorts, others: dynamicPorts, at: slot)
  }

  /// The first exhausted resource, in the order of Nomad's recorded decisions (Tests/Server/Scheduler/Corpus); nil if
  /// the allocation fits.
  func shortage(at slot: Int, in draft: DraftFleet) -> ExhaustedResource? {
    let sum = draft.used(at: slot) + amounts(at: slot, in: draft.fleet)
    let capacity = draft.fleet.capacities[slot]
    if sum.allocations > capacity.allocations { return .allocations }
    if !isScalarOnly {
      // This trial assignment is discarded, so it does not matter which dynamic ports it picks.
      var random = RandomSource(seed: 0)
      do throws(ExhaustedResource) { _ = try grant(at: slot, in: draft, using: &random) } catch { return error }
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
  ) throws(ExhaustedResource) -> Grant {
    let node = draft.fleet.details(at: slot)
    let occupancy = draft.occupancy(at: slot)
    var grant = Grant(resources: AllocatedResources())
    grant.resources.diskMB = amounts.disk
    let taskNetworks = tasks.flatMap { $0.networks }
    var portAllocator = PortAllocator(
      node, draft.fleet.kind(at: slot), occupancy, wanted: reservedPorts, mode: network?.mode ?? "")
    if let network {
      let ports = try grantPorts(of: network, from: &portAllocator, using: &random)
      grant.resources.ports = ports.reserved + ports.dynamic
      grant.resources.networks = [Self.network(network, ports, on: node)]
    }
    if taskNetworks.contains(where: { $0.megabits > 0 }) {
      let megabits = taskNetworks.reduce(occupancy.megabits) { $0 &+ Int64($1.megabits) }
      if megabits > node.megabits { throw .bandwidth }
    }
    var deviceAllocator = DeviceAllocator(node, occupancy)
    let takenCores = Set(occupancy.cores)
    var freeCores = node.cores.filter { !takenCores.contains($0) }
    for task in tasks {
      var assigned = task.scalars
      for network in task.networks {
        let ports = try grantPorts(of: network, from: &portAllocator, using: &random)
        assigned.networks.append(Self.network(network, ports, on: node))
      }
      for device in task.devices { assigned.devices.append(try deviceAllocator.take(device)) }
      if task.cores > 0 {
        guard task.cores <= freeCores.count else { throw .cores }
        assigned.cores = Array(freeCores.prefix(task.cores))
        freeCores.removeFirst(task.cores)
        assigned.cpu = Int64(task.cores) &* (draft.fleet.kind(at: slot)?.megahertzPerCore ?? 0)
      }
      grant.resources.tasks[task.name] = assigned
      grant.resources.lifecycles[task.name] = task.lifecycle
    }
    grant.devicePreference = deviceAllocator.preference
    grant.cost = portAllocator.cost + deviceAllocator.cost
    return grant
  }

  private typealias Ports = (reserved: [AllocatedPort], dynamic: [AllocatedPort])

  private func grantPorts(
    of network: NetworkResource, from portAllocator: inout PortAllocator, using random: inout RandomSource
  ) throws(ExhaustedResource) -> Ports {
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
  var reservedMemoryMB: Int { addingSecrets(to: self.memoryMB) }

  /// Files in the secrets directory are in memory. The sum is capped far above any node's size, so that no sum of
  /// tasks wraps around to something that fits.
  fileprivate func addingSecrets(to megabytes: Int) -> Int {
    min(megabytes, 1 << 40) + min(max(0, self.secretsMB), 1 << 40)
  }
}
