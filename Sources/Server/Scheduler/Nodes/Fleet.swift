import Base
import Workload

/// All nodes as the scheduler reads them: flat arrays with one entry per node, sorted by ID.
///
/// The state's owner updates it on every node or allocation change, so evaluations never have to sum up usage. Copying
/// it costs a few references.
public struct Fleet: Sendable {
  private(set) var ids: [RecordID<NodeProfile>] = []
  private var nodeDetails: [NodeDetails] = []
  /// Each node's index into `kinds`.
  private(set) var kindIndexes: [Int] = []
  private(set) var isSchedulable: [Bool] = []
  private(set) var isDraining: [Bool] = []
  private(set) var statuses: [NodeProfile.Status] = []
  private(set) var capacities: [ScalarResources] = []
  private(set) var used: [ScalarResources] = []
  private(set) var freeCapacities: [FreeCapacity] = []
  private(set) var occupancies: [Occupancy] = []

  /// Nil entries are unused.
  private(set) var kinds: [Box<NodeKind>?] = []
  private var nodeCountByKind: [Int] = []
  private var indexByKind: [NodeKind: Int] = [:]

  public init() {}

  /// Number of nodes, whether schedulable or not.
  public var count: Int { ids.count }

  func details(at slot: Int) -> NodeDetails { nodeDetails[slot] }

  /// Whether the node has an address on the default host network.
  func hasAddress(at slot: Int) -> Bool { nodeDetails[slot].addresses.contains { $0.alias == "default" } }

  /// True if these ports, and the given number of others, are certainly free.
  func hasPorts(_ ports: [Int], others: Int, at slot: Int) -> Bool {
    let held = occupancies[slot].ports.count
    if others > 0, nodeDetails[slot].dynamicPortCount < held + ports.count + others { return false }
    // A set pays off only for many ports.
    if ports.count > 16 {
      let numbers = Set(occupancies[slot].ports.map(\.number))
      return ports.allSatisfy { !nodeDetails[slot].reserves($0) && !numbers.contains($0) }
    }
    return ports.allSatisfy { port in
      !nodeDetails[slot].reserves(port) && !occupancies[slot].ports.contains { $0.number == port }
    }
  }

  /// Never nil in practice: every node has a kind.
  func kind(at slot: Int) -> NodeKind? { kinds[kindIndexes[slot]]?.value }

  /// Adds or updates a node. `allocations` are those on the node; they are only read if the node is new.
  public mutating func set(_ profile: NodeProfile, allocations: some Sequence<Allocation> = []) {
    let slot = lowerBound(profile.id)
    let kind = NodeKind(profile)
    let number = claimKind(kind)
    if slot < ids.count, ids[slot] == profile.id {
      releaseKind(kindIndexes[slot])
      nodeDetails[slot] = NodeDetails(profile)
      kindIndexes[slot] = number
      isSchedulable[slot] = profile.isSchedulable
      isDraining[slot] = profile.drain != nil
      statuses[slot] = profile.status
      capacities[slot] = kind.capacity
      freeCapacities[slot] = FreeCapacity(used[slot], of: kind.capacity)
      return
    }
    var amounts = ScalarResources()
    var occupancy = Occupancy()
    for allocation in allocations where !allocation.clientStatus.hasEnded {
      amounts = amounts + ScalarResources(allocation.claim)
      occupancy.add(allocation.claim)
    }
    ids.insert(profile.id, at: slot)
    nodeDetails.insert(NodeDetails(profile), at: slot)
    kindIndexes.insert(number, at: slot)
    isSchedulable.insert(profile.isSchedulable, at: slot)
    isDraining.insert(profile.drain != nil, at: slot)
    statuses.insert(profile.status, at: slot)
    capacities.insert(kind.capacity, at: slot)
    used.insert(amounts, at: slot)
    freeCapacities.insert(FreeCapacity(amounts, of: kind.capacity), at: slot)
    occupancies.insert(occupancy, at: slot)
  }

  /// Removes a node in linear time; an unknown one is ignored.
  public mutating func remove(_ id: RecordID<NodeProfile>) {
    guard let slot = slot(of: id) else { return }
    releaseKind(kindIndexes[slot])
    ids.remove(at: slot)
    nodeDetails.remove(at: slot)
    kindIndexes.remove(at: slot)
    isSchedulable.remove(at: slot)
    isDraining.remove(at: slot)
    statuses.remove(at: slot)
    capacities.remove(at: slot)
    used.remove(at: slot)
    freeCapacities.remove(at: slot)
    occupancies.remove(at: slot)
  }

  /// Records an allocation write. Resources are held until the client reports it terminal, even if it was stopped long
  /// ago.
  public mutating func accountFor(_ new: Allocation?, replacing old: Allocation?) {
    if let old, !old.clientStatus.hasEnded, let slot = old.nodeID.flatMap(slot(of:)) {
      if let new, !new.clientStatus.hasEnded, new.nodeID == old.nodeID, new.claim == old.claim { return }
      setUsed(used[slot] - ScalarResources(old.claim), at: slot)
      occupancies[slot].remove(old.claim)
    }
    if let new, !new.clientStatus.hasEnded, let slot = new.nodeID.flatMap(slot(of:)) {
      setUsed(used[slot] + ScalarResources(new.claim), at: slot)
      occupancies[slot].add(new.claim)
    }
  }

  /// The node's index in the arrays, called its slot. It changes when nodes are added or removed.
  func slot(of id: RecordID<NodeProfile>) -> Int? {
    let slot = lowerBound(id)
    return slot < ids.count && ids[slot] == id ? slot : nil
  }

  private func lowerBound(_ id: RecordID<NodeProfile>) -> Int {
    firstPosition(of: ids.count) { ids[$0] >= id }
  }

  private mutating func setUsed(_ amounts: ScalarResources, at slot: Int) {
    used[slot] = amounts
    freeCapacities[slot] = FreeCapacity(amounts, of: capacities[slot])
  }

  private mutating func claimKind(_ kind: NodeKind) -> Int {
    if let number = indexByKind[kind] {
      nodeCountByKind[number] += 1
      return number
    }
    let number = kinds.firstIndex { $0 == nil } ?? kinds.count
    if number == kinds.count {
      kinds.append(Box(kind))
      nodeCountByKind.append(1)
    } else {
      kinds[number] = Box(kind)
      nodeCountByKind[number] = 1
    }
    indexByKind[kind] = number
    return number
  }

  private mutating func releaseKind(_ number: Int) {
    nodeCountByKind[number] -= 1
    guard nodeCountByKind[number] == 0, let kind = kinds[number] else { return }
    indexByKind[kind.value] = nil
    kinds[number] = nil
  }
}
