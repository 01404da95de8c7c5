import Workload

/// All nodes as the scheduler reads them: flat arrays with one entry per node, sorted by ID.
///
/// The state's owner updates it on every node or allocation change, so evaluations never have to sum up usage. Copying
/// it costs a few references.
public struct Fleet: Sendable {
  private(set) var ids: [RecordID<NodeProfile>] = []
  private var machines: [Machine] = []
  /// Which of `kinds` each node is.
  private(set) var kindNumbers: [Int] = []
  private(set) var takesWork: [Bool] = []
  private(set) var isDraining: [Bool] = []
  private(set) var statuses: [NodeProfile.Status] = []
  private(set) var capacities: [Amounts] = []
  private(set) var used: [Amounts] = []
  private(set) var emptiness: [Emptiness] = []
  private(set) var occupancies: [Occupancy] = []

  /// Nil: the number is free.
  private(set) var kinds: [Box<NodeKind>?] = []
  private var kindUses: [Int] = []
  private var numbersOfKinds: [NodeKind: Int] = [:]

  public init() {}

  public var count: Int { ids.count }

  func machine(at place: Int) -> Machine { machines[place] }

  /// Whether there is an address for jobs that ask for none by name.
  func hasAddress(at place: Int) -> Bool { machines[place].addresses.contains { $0.alias == "default" } }

  /// True if these ports, and the given number of others, are certainly free.
  func hasPorts(_ ports: [Int], others: Int, at place: Int) -> Bool {
    let held = occupancies[place].ports.count
    if others > 0, machines[place].dynamicPortCount < held + ports.count + others { return false }
    return ports.allSatisfy { port in
      !machines[place].reserves(port) && !occupancies[place].ports.contains { $0.number == port }
    }
  }

  /// Every node has one.
  func kind(at place: Int) -> NodeKind? { kinds[kindNumbers[place]]?.value }

  /// Adds a node or replaces what is known of it. `allocations` are those on it that have not ended; they are only
  /// looked at when the node is new.
  public mutating func set(_ profile: NodeProfile, allocations: some Sequence<Allocation> = []) {
    let place = lowerBound(profile.id)
    let kind = NodeKind(profile)
    let number = claimKind(kind)
    if place < ids.count, ids[place] == profile.id {
      releaseKind(kindNumbers[place])
      machines[place] = Machine(profile)
      kindNumbers[place] = number
      takesWork[place] = profile.takesWork
      isDraining[place] = profile.drain != nil
      statuses[place] = profile.status
      capacities[place] = kind.capacity
      emptiness[place] = Emptiness(used[place], of: kind.capacity)
      return
    }
    var amounts = Amounts()
    var occupancy = Occupancy()
    for allocation in allocations where !allocation.clientStatus.hasEnded {
      amounts = amounts + Amounts(allocation.claim)
      occupancy.add(allocation.claim)
    }
    ids.insert(profile.id, at: place)
    machines.insert(Machine(profile), at: place)
    kindNumbers.insert(number, at: place)
    takesWork.insert(profile.takesWork, at: place)
    isDraining.insert(profile.drain != nil, at: place)
    statuses.insert(profile.status, at: place)
    capacities.insert(kind.capacity, at: place)
    used.insert(amounts, at: place)
    emptiness.insert(Emptiness(amounts, of: kind.capacity), at: place)
    occupancies.insert(occupancy, at: place)
  }

  public mutating func remove(_ id: RecordID<NodeProfile>) {
    guard let place = place(of: id) else { return }
    releaseKind(kindNumbers[place])
    ids.remove(at: place)
    machines.remove(at: place)
    kindNumbers.remove(at: place)
    takesWork.remove(at: place)
    isDraining.remove(at: place)
    statuses.remove(at: place)
    capacities.remove(at: place)
    used.remove(at: place)
    emptiness.remove(at: place)
    occupancies.remove(at: place)
  }

  /// Records an allocation write. Resources are held until the client reports it terminal, even if it was stopped long
  /// ago.
  public mutating func note(_ new: Allocation?, insteadOf old: Allocation?) {
    if let old, !old.clientStatus.hasEnded, let place = old.nodeID.flatMap(place(of:)) {
      if let new, !new.clientStatus.hasEnded, new.nodeID == old.nodeID, new.claim == old.claim { return }
      setUsed(used[place] - Amounts(old.claim), at: place)
      occupancies[place].remove(old.claim)
    }
    if let new, !new.clientStatus.hasEnded, let place = new.nodeID.flatMap(place(of:)) {
      setUsed(used[place] + Amounts(new.claim), at: place)
      occupancies[place].add(new.claim)
    }
  }

  func place(of id: RecordID<NodeProfile>) -> Int? {
    let place = lowerBound(id)
    return place < ids.count && ids[place] == id ? place : nil
  }

  private func lowerBound(_ id: RecordID<NodeProfile>) -> Int {
    var low = 0
    var high = ids.count
    while low < high {
      let middle = (low + high) / 2
      if ids[middle] < id { low = middle + 1 } else { high = middle }
    }
    return low
  }

  private mutating func setUsed(_ amounts: Amounts, at place: Int) {
    used[place] = amounts
    emptiness[place] = Emptiness(amounts, of: capacities[place])
  }

  private mutating func claimKind(_ kind: NodeKind) -> Int {
    if let number = numbersOfKinds[kind] {
      kindUses[number] += 1
      return number
    }
    let number = kinds.firstIndex { $0 == nil } ?? kinds.count
    if number == kinds.count {
      kinds.append(Box(kind))
      kindUses.append(1)
    } else {
      kinds[number] = Box(kind)
      kindUses[number] = 1
    }
    numbersOfKinds[kind] = number
    return number
  }

  private mutating func releaseKind(_ number: Int) {
    kindUses[number] -= 1
    guard kindUses[number] == 0, let kind = kinds[number] else { return }
    numbersOfKinds[kind.value] = nil
    kinds[number] = nil
  }
}
