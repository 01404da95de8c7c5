import Base
import Workload

/// Assigns the ports of one node, for one allocation.
struct PortAllocator {
  private let node: NodeDetails
  private let kind: NodeKind?
  /// Ports held by other allocations or already assigned to this one.
  private var taken: [ResourceClaim.Port]
  /// The group's static ports, which are never assigned as dynamic ones.
  private let wanted: Set<Int>
  /// The numbers in `taken`, which are not assigned as dynamic ports on any address. The same number on two addresses
  /// would be valid, but would look like a collision to users.
  private var takenNumbers: Set<Int>
  /// The estimated time spent so far, in nanoseconds, for `WorkBudget`.
  private(set) var cost = 0
  /// The allocation's ports will answer on all addresses, so each must be free on all.
  private let mapsAllAddresses: Bool

  /// `mode` is the group's network mode. A client without a `host_network` maps its ports on all addresses.
  init(_ node: NodeDetails, _ kind: NodeKind?, _ occupancy: Occupancy, wanted: [PortRequest], mode: String) {
    mapsAllAddresses = !["", "host", "none"].contains(mode) && node.addresses.allSatisfy { $0.alias == "default" }
    self.node = node
    self.kind = kind
    taken = occupancy.ports
    self.wanted = Set(wanted.map(\.value))
    takenNumbers = Set(occupancy.ports.map(\.number))
  }

  /// Binds a static port to the first address of its network on which it is free.
  mutating func take(_ request: PortRequest) throws(ExhaustedResource) -> AllocatedPort {
    let addresses = try addresses(for: request)
    cost += 200 + 20 * node.addresses.count
    let holders = takenNumbers.contains(request.value) ? taken.filter { $0.number == request.value } : []
    if !holders.isEmpty { cost += taken.count + holders.count * addresses.count }
    guard let address = addresses.first(where: { isFree(request, on: $0, holders: holders) }) else {
      throw .port(label: request.label, number: request.value)
    }
    return assign(request.value, on: address, to: request)
  }

  /// Binds a request to any free port of the node's range.
  mutating func takeAny(_ request: PortRequest, using random: inout RandomSource) throws(ExhaustedResource)
    -> AllocatedPort
  {
    let range = node.dynamicPorts
    let start = random.below(range.count)
    var addresses = try self.addresses(for: request)
    if addresses.count > 1 {
      // Of the addresses that reserve the same ports, only the first can be chosen.
      var seen: Set<PortRanges> = []
      addresses = addresses.filter { seen.insert($0.reservedPorts).inserted }
    }
    cost += 200 + 100 * node.addresses.count
    for offset in 0..<range.count {
      cost += 30 + 10 * addresses.count
      let port = range.lowerBound + (start + offset) % range.count
      if !takenNumbers.contains(port), !wanted.contains(port), !node.reservedPorts.contains(port),
        let address = addresses.first(where: { !$0.reservedPorts.contains(port) })
      {
        return assign(port, on: address, to: request)
      }
    }
    throw .dynamicPorts
  }

  private func isFree(_ request: PortRequest, on address: NodeResources.Address, holders: [ResourceClaim.Port]) -> Bool
  {
    !node.reservedPorts.contains(request.value) && !address.reservedPorts.contains(request.value)
      && !holders.contains {
        (mapsAllAddresses || $0.address == address.address || $0.address.isEmpty)
          && !(request.ignoresCollision && $0.ignoresCollision)
      }
  }

  private mutating func assign(
    _ port: Int, on address: NodeResources.Address, to request: PortRequest
  ) -> AllocatedPort {
    // In a job, `to = -1` means the same port number as on the host.
    var result = AllocatedPort(
      request.label, value: port, to: request.to == -1 ? port : request.to, hostIP: address.address)
    result.ignoresCollision = request.ignoresCollision
    taken.append(
      ResourceClaim.Port(address: result.hostIP, number: port, ignoresCollision: request.ignoresCollision))
    takenNumbers.insert(port)
    return result
  }

  private func addresses(for request: PortRequest) throws(ExhaustedResource) -> [NodeResources.Address] {
    let name = kind?.hostNetwork(of: request) ?? request.hostNetwork
    let found = node.addresses.filter { $0.alias == name }
    if found.isEmpty { throw .address(network: name) }
    return found
  }
}
