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
  private let isPlain: Bool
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
      sum.add(cpu: Int64(cpu), memoryMB: Int64(task.resources.memoryMB), in: task.lifecycle)
    }
    amounts = Amounts(cpu: sum.cpu, memory: sum.memoryMB, disk: Int64(group.disk.megabytes))
    cores = group.tasks.reduce(0) { $0 &+ max(0, $1.resources.cores) }
    let networks = group.networks.prefix(1) + group.tasks.flatMap(\.resources.networks)
    staticPorts = networks.flatMap(\.reservedPorts).map(\.value)
    dynamicPorts = networks.reduce(0) { $0 + $1.dynamicPorts.count }
    let hasSpecials = cores > 0 || !devices.allSatisfy(\.isEmpty) || networks.contains { $0.megabits > 0 }
    isPlain = !hasSpecials && staticPorts.isEmpty && dynamicPorts == 0
    needsOnlyPorts =
      !hasSpecials
      && networks.flatMap { $0.reservedPorts + $0.dynamicPorts }.allSatisfy {
        ["", "default"].contains($0.hostNetwork)
      }
  }

  /// On nodes of a kind.
  func amounts(on kind: NodeKind) -> Amounts {
    amounts + Amounts(cpu: Int64(cores) &* kind.megahertzPerCore, memory: 0, disk: 0, allocations: 0)
  }

  func amounts(at place: Int, in fleet: Fleet) -> Amounts {
    cores == 0 ? amounts : fleet.kind(at: place).map(amounts(on:)) ?? amounts
  }

  /// Fast path: true if the node certainly has all non-scalar resources. Ports are nearly always free.
  func isEasy(at place: Int, in fleet: Fleet) -> Bool {
    if isPlain { return true }
    guard needsOnlyPorts, fleet.hasAddress(at: place) else { return false }
    return fleet.hasPorts(staticPorts, others: dynamicPorts, at: place)
  }

  /// The first exhausted resource, in the order that peers report; nil if the allocation fits.
  func shortage(at place: Int, in draft: DraftFleet) -> Shortage? {
    let sum = draft.used(at: place) + amounts(at: place, in: draft.fleet)
    let capacity = draft.fleet.capacities[place]
    if sum.allocations > capacity.allocations { return .allocations }
    if !isPlain {
      var random = RandomSource(seed: 0)
      do throws(Shortage) { _ = try grant(at: place, in: draft, using: &random) } catch { return error }
    }
    if sum.cpu > capacity.cpu { return .cpu }
    if sum.memory > capacity.memory { return .memory }
    if sum.disk > capacity.disk { return .disk }
    return nil
  }

  /// Affinity score of the free devices, from -1 to 1.
  func devicePreference(at place: Int, in draft: DraftFleet) -> Double {
    var random = RandomSource(seed: 0)
    return (try? grant(at: place, in: draft, using: &random))?.devicePreference ?? 0
  }

  /// What the allocation gets on this node. The amounts are not checked.
  func grant(
    at place: Int, in draft: DraftFleet, using random: inout RandomSource
  ) throws(Shortage) -> Grant {
    let machine = draft.fleet.machine(at: place)
    let occupancy = draft.occupancy(at: place)
    var grant = Grant(resources: AllocatedResources())
    grant.resources.diskMB = Int64(group.disk.megabytes)
    let taskNetworks = group.tasks.flatMap(\.resources.networks)
    let wanted = (group.networks.prefix(1) + taskNetworks).flatMap(\.reservedPorts)
    var book = PortAllocator(machine, draft.fleet.kind(at: place), occupancy, wanted: wanted)
    if let network = group.networks.first {
      let ports = try grantPorts(of: network, from: &book, using: &random)
      grant.resources.ports = ports.reserved + ports.dynamic
      grant.resources.networks = [Self.network(network, ports, on: machine)]
    }
    if taskNetworks.contains(where: { $0.megabits > 0 }) {
      let megabits = taskNetworks.reduce(occupancy.megabits) { $0 &+ Int64($1.megabits) }
      if megabits > machine.megabits { throw .bandwidth }
    }
    var shelf = DeviceAllocator(machine, occupancy)
    var freeCores = machine.cores.filter { !occupancy.cores.contains($0) }
    for (task, devices) in zip(group.tasks, devices) {
      var given = AllocatedResources.Task()
      for network in task.resources.networks {
        let ports = try grantPorts(of: network, from: &book, using: &random)
        given.networks.append(Self.network(network, ports, on: machine))
      }
      for device in devices { given.devices.append(try shelf.take(device)) }
      given.cpu = Int64(task.resources.cpu)
      given.memoryMB = Int64(task.resources.memoryMB)
      if allowsOversubscription { given.memoryMaxMB = Int64(task.resources.memoryMaxMB) }
      if task.resources.cores > 0 {
        guard task.resources.cores <= freeCores.count else { throw .cores }
        given.cores = Array(freeCores.prefix(task.resources.cores))
        freeCores.removeFirst(task.resources.cores)
        given.cpu = Int64(task.resources.cores) &* (draft.fleet.kind(at: place)?.megahertzPerCore ?? 0)
      }
      grant.resources.tasks[task.name] = given
      grant.resources.lifecycles[task.name] = task.lifecycle
    }
    grant.devicePreference = shelf.preference
    return grant
  }

  private typealias Ports = (reserved: [AllocatedPort], dynamic: [AllocatedPort])

  private func grantPorts(
    of network: NetworkResource, from book: inout PortAllocator, using random: inout RandomSource
  ) throws(Shortage) -> Ports {
    var ports: Ports = ([], [])
    for request in network.reservedPorts { ports.reserved.append(try book.take(request)) }
    for request in network.dynamicPorts { ports.dynamic.append(try book.takeAny(request, using: &random)) }
    return ports
  }

  /// The network as the group asks for it, with the ports that it got.
  private static func network(_ request: NetworkResource, _ ports: Ports, on machine: Machine) -> NetworkResource {
    var network = request
    network.ip = machine.addresses.first?.address ?? ""
    for (place, port) in ports.reserved.enumerated() {
      network.reservedPorts[place].value = port.value
      network.reservedPorts[place].to = port.to
    }
    for (place, port) in ports.dynamic.enumerated() {
      network.dynamicPorts[place].value = port.value
      network.dynamicPorts[place].to = port.to
    }
    return network
  }
}
