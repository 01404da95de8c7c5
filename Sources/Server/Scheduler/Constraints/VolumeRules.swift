import Wire
import Workload

/// Why an allocation cannot have a node's dynamic host volume.
public enum VolumeProblem: Hashable, Sendable {
  /// The volume is being created, or the servers have no record of it.
  case notReady
  /// The leader has stopped the volume's users, or is about to, so that it can change the volume.
  case withheld
  case otherNamespace
  /// The volume lacks the capability that the job asks for.
  case lacks(HostVolume.Capability)
  /// The job wants to be the only writer, and there is another.
  case hasWriter
  /// The group asks for a sticky volume, and this node's volume is not one that it has claimed for the allocation.
  case notClaimed
}

/// The volume restrictions that apply to one allocation rather than to its whole group.
struct VolumeRequirement: Hashable {
  /// The allocation's name index, if the group has volumes per allocation.
  var index = 0
  /// The nodes whose volumes the allocation may not use, by slot (a node's index in `Fleet`).
  var exclusions: [Int: FilterReason] = [:]
}

/// Excludes the volumes that a placement may not use because of other allocations: single-writer volumes that already
/// have a writer and, for a sticky group, volumes that the group has not claimed.
struct VolumeRules {
  /// By the volume's name and then by slot: the stored allocations that write to it. Filled when needed.
  private var writers: [String: [Int: [AllocationID]]] = [:]

  /// The current group's volumes that must be checked for each allocation. `guarded` are the sticky and the
  /// single-writer ones.
  private var current: (group: String, version: UInt64, perAllocation: [VolumeRequest], guarded: [VolumeRequest])?
  /// The requirement of the group's first allocation whose `per_alloc` volume exists on no node. All such allocations
  /// share this value, so that the failing search runs only once.
  private var unsatisfiable: VolumeRequirement?
  /// The names of all volumes of the fleet. Filled when needed.
  private var fleetVolumeNames: Set<String>?
  /// The current group's CSI volumes.
  private var storage: [VolumeRequest] = []
  private var csi = CSIRules()

  /// Whether the last `VolumeRequirement` depended on the allocation's name.
  var dependsOnNameIndex: Bool { current?.perAllocation.isEmpty == false || storage.contains { $0.isPerAllocation } }

  /// The cost of computing the last `VolumeRequirement`, for `WorkBudget`. `allocations` are the job's, stored and
  /// planned.
  func cost(nodes: Int, allocations: Int) -> Int {
    ((current?.guarded.count ?? 0) + storage.count) * (200 * nodes + 500 * allocations)
  }

  /// `plan` holds the decisions so far. O(nodes + allocations) for a group with sticky or single-writer volumes.
  mutating func volumeRequirement(
    for request: PlacementRequest, of group: JobGroup, _ plan: Plan, on snapshot: some SchedulerSnapshot
  ) -> VolumeRequirement {
    var volumeRequirement = VolumeRequirement()
    let fleet = snapshot.fleet
    if current?.version != request.job.version || current?.group != group.name {
      let requests = group.volumes.values
      storage = requests.filter { $0.type == "csi" }
      let all = requests.filter { $0.type == "host" }
      let guarded = all.filter { $0.isSticky || $0.accessMode == HostVolume.Capability.singleWriter }
      current = (group.name, request.job.version, all.filter { $0.isPerAllocation }, guarded)
      unsatisfiable = nil
    }
    if let own = current?.perAllocation, !own.isEmpty {
      volumeRequirement.index = Allocation.index(in: request.name) ?? 0
      let names = fleetVolumeNames ?? Set(fleet.kinds.flatMap { $0?.value.hostVolumes.map { $0.name } ?? [] })
      fleetVolumeNames = names
      if own.contains(where: { !names.contains($0.sourceName(forIndex: volumeRequirement.index)) }) {
        if let unsatisfiable { return unsatisfiable }
        unsatisfiable = volumeRequirement
        return volumeRequirement
      }
    }
    if !storage.isEmpty { volumeRequirement.exclusions = csi.exclusions(for: request, of: group, plan, on: snapshot) }
    for volume in current?.guarded ?? [] {
      let isExclusive = volume.accessMode == HostVolume.Capability.singleWriter
      let name = volume.sourceName(forIndex: volumeRequirement.index)
      let slots = (0..<fleet.count).filter { fleet.kind(at: $0)?.hostVolumes[name] != nil }
      if isExclusive {
        let dynamic = slots.filter { fleet.details(at: $0).volumeIDs[name] != nil }
        for slot in nodesWithWriter(name, at: dynamic, replacing: request.previous, plan, snapshot) {
          volumeRequirement.exclusions[slot] = .dynamicVolume(name, .hasWriter)
        }
      }
      guard volume.isSticky else { continue }
      let claimed = Self.claimed(name, for: request, of: group, plan, snapshot)
      for slot in slots {
        // A static volume has no ID that could be claimed.
        let isAllowed = fleet.details(at: slot).volumeIDs[name].map { claimed?.contains($0) ?? true } ?? false
        if !isAllowed { volumeRequirement.exclusions[slot] = .dynamicVolume(name, .notClaimed) }
      }
    }
    return volumeRequirement
  }

  /// The nodes among `slots` where the volume has a writer, apart from those for which the client waits. Every client
  /// waits for `previous`, and one of nomadd's also for any other allocation that is stopping.
  private mutating func nodesWithWriter(
    _ name: String, at slots: [Int], replacing previous: Allocation?, _ plan: Plan, _ snapshot: some SchedulerSnapshot
  ) -> [Int] {
    func writes(_ allocation: Allocation) -> Bool { allocation.requests(forVolume: name).contains { !$0.isReadOnly } }
    let ids = snapshot.fleet.ids
    func waits(at slot: Int) -> Bool {
      snapshot.fleet.kind(at: slot)?.attributes[NodeAttribute.nomaddMarker.name] != nil
    }
    func storedWriters(at slot: Int) -> [AllocationID] {
      let waits = waits(at: slot)
      return snapshot.allocations(on: ids[slot]).filter { writes($0) && (!waits || $0.desiredStatus == .run) }.map(\.id)
    }
    let stored = writers[name] ?? Dictionary(uniqueKeysWithValues: slots.map { ($0, storedWriters(at: $0)) })
    writers[name] = stored
    let planned = Set(plan.placed.filter(writes).compactMap(\.nodeID))
    func remains(_ id: AllocationID, at slot: Int) -> Bool {
      id != previous?.id && !(waits(at: slot) && plan.stopped.contains { $0.id == id })
    }
    return slots.filter { slot in
      planned.contains(ids[slot]) || stored[slot]?.contains { remains($0, at: slot) } == true
    }
  }

  /// The IDs of the volumes to which an allocation of a sticky group is tied; nil if it may claim a new one.
  private static func claimed(
    _ name: String, for request: PlacementRequest, of group: JobGroup, _ plan: Plan, _ snapshot: some SchedulerSnapshot
  ) -> Set<String>? {
    // These jobs have an allocation for each node, so the claims on other nodes do not concern it.
    if request.job.type == .system || request.job.type == .sysbatch { return nil }
    let claims = snapshot.volumeClaims(of: request.job.key).filter { $0.group == group.name && $0.volumeName == name }
    guard !claims.isEmpty else { return nil }
    let all = Set(claims.map(\.volumeID))
    let fleet = snapshot.fleet
    func volume(of allocation: Allocation) -> String? {
      allocation.nodeID.flatMap(fleet.slot(of:)).flatMap { fleet.details(at: $0).volumeIDs[name] }
    }
    if let previous = request.previous {
      let own = claims.first { $0.allocationID == "\(previous.id)" }?.volumeID ?? volume(of: previous)
      if let own, all.contains(own) { return [own] }
    }
    let stopped = Set(plan.stopped.map(\.id))
    let others = (snapshot.allocations(of: request.job.key) + plan.placed).filter {
      $0.groupName == group.name && !$0.isTerminal && !stopped.contains($0.id) && $0.id != request.previous?.id
    }
    let unused = all.subtracting(others.compactMap(volume))
    // Prefer claimed volumes that are free. A new one may be claimed only while there are fewer claims than `count`.
    return !unused.isEmpty ? unused : all.count >= group.count ? all : nil
  }
}

extension Fleet {
  /// The steps that the regular expressions of a new volume may take on all nodes together.
  private static let volumeMatchStepsMax = 32_000_000

  /// The nodes on which a new volume could be created, fewest dynamic volumes first. Of the pool's other nodes, `taken`
  /// already have a volume of that name and `unfit` are infeasible.
  public func nodes(for volume: HostVolume) -> (fit: [RecordID<NodeProfile>], taken: Int, unfit: Int) {
    let all = volume.conditions.map { Condition($0.constraint) }
    var steps = Self.volumeMatchStepsMax
    // Matching a long literal is too slow to repeat for each node on the event loop.
    let isPossible = all.allSatisfy {
      !$0.isConstant || $0.isSatisfied($0.left.literalText, $0.right.literalText, within: &steps)
    }
    let conditions = all.filter { !$0.isConstant }
    let plugin = HostVolumeConfig.attribute(ofPlugin: volume.config.plugin)
    var fit = [Int]()
    var taken = 0
    var unfit = 0
    for slot in 0..<count {
      guard let kind = kind(at: slot), ["", "all", kind.pool].contains(volume.nodePool) else { continue }
      let node = details(at: slot)
      if kind.hostVolumes[volume.config.name] != nil {
        taken += 1
      } else if isPossible, isSchedulable[slot], kind.attributes[plugin] != nil,
        conditions.allSatisfy({
          $0.isSatisfied(node.value(of: $0.left, kind), node.value(of: $0.right, kind), within: &steps)
        })
      {
        fit.append(slot)
      } else {
        unfit += 1
      }
    }
    fit.sort { (details(at: $0).volumeIDs.count, $0) < (details(at: $1).volumeIDs.count, $1) }
    return (fit.map { ids[$0] }, taken, unfit)
  }
}
