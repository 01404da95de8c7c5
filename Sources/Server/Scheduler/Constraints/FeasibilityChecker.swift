import Base
import Workload

/// A group's node requirements that do not depend on existing allocations.
struct FeasibilityChecker {
  /// Job, group and task constraints, in that order.
  private let conditions: [Condition]
  /// The constraints on `unique.` values, which must be checked node by node.
  private let uniqueConditions: [Condition]
  private let drivers: [String]
  private let volumes: [VolumeRequest]
  private let networkMode: String
  private let ports: [PortRequest]
  private let devices: [DeviceDemand]
  private let datacenters: [String]
  private let pool: String
  private let namespace: String
  /// Whether native service discovery can stand in for Consul for this group's services.
  private let allowsNativeDiscovery: Bool
  /// Some volumes are per allocation, so the result for one allocation does not apply to the others.
  let dependsOnNameIndex: Bool
  /// The cost, for `WorkBudget`, of checking one `NodeKind` (a refined computed node class) and of checking one node's
  /// unique attributes.
  let cost: (kind: Int, node: Int)

  /// Operands that do not apply to a single node; `DistinctRules` handles them.
  static let distinctOperands: Set<String> = ["distinct_hosts", "distinct_property"]

  init(_ group: JobGroup, of job: Job) {
    // Closures replace key paths here, because a key path to a job field is built at every use, which takes
    // microseconds.
    var constraints = job.constraints + group.constraints + group.tasks.flatMap { $0.constraints }
    constraints += NomadOnlyFeature.constraints(for: group)
    if NomadOnlyFeature.omitsSidecars(group) {
      constraints.append(Constraint(left: "${attr.nomadd.upstreams}", operand: "is_set", right: ""))
      constraints.append(Constraint(left: "${attr.consul.datacenter}", operand: "is_not_set", right: ""))
    } else if NomadOnlyFeature.needsConsulForConnect(group) {
      // The version of Consul says too little, because nomadd's clients report one without Consul.
      constraints.append(Constraint(left: "${attr.consul.connect}", operand: "is_set", right: ""))
    }
    if job.specification.order.ends(group.name) {
      constraints.append(Constraint(left: "${attr.\(GroupOrder.attribute.name)}", operand: "is_set", right: ""))
    }
    let all = constraints.filter { !Self.distinctOperands.contains($0.operand) }.map(Condition.init)
    conditions = all.filter { !$0.isUnique }
    uniqueConditions = all.filter(\.isUnique)
    drivers = Set(group.tasks.map { $0.driver }).sorted()
    volumes = group.volumes.values
    dependsOnNameIndex = volumes.contains { $0.isPerAllocation }
    let network = group.networks.first
    networkMode = network.map { $0.mode.isEmpty ? "host" : $0.mode } ?? ""
    ports = network?.ports.map(PortRequest.init) ?? []
    devices = group.tasks.flatMap { $0.resources.devices }.map(DeviceDemand.init)
    datacenters = job.datacenters
    namespace = job.key.namespace
    allowsNativeDiscovery = NativeDiscoveryFallback.serves(group)
    pool = job.nodePool
    // Estimates, in roughly nanoseconds, for matching the datacenters; the drivers, volumes and ports; and the devices.
    let names: Int = datacenters.reduce(0) { $0 + 200 + 10 * $1.utf8.count }
    let parts: Int = drivers.count + volumes.count + ports.count
    let deviceCost: Int = devices.reduce(0) { $0 + $1.cost }
    cost = (
      conditions.reduce(names + 200 * parts + deviceCost) { $0 + $1.cost }, uniqueConditions.reduce(0) { $0 + $1.cost }
    )
  }

  /// The cost of `fits`.
  var totalCost: Int { cost.kind + cost.node }

  /// What long values add to `totalCost` on these nodes. Admit `totalCost` first, which pays for the lookups.
  func lengthCost(at slots: some Sequence<Int>, in fleet: Fleet) -> Int {
    lengthCost(of: conditions + uniqueConditions, at: slots, in: fleet)
  }

  /// What long values add to `cost` when each kind and each node is checked once.
  func lengthCost(ofFiltering fleet: Fleet) -> Int {
    var total = lengthCost(of: uniqueConditions, at: 0..<fleet.count, in: fleet)
    for box in fleet.kinds {
      guard let kind = box?.value, isInScope(kind) else { continue }
      for condition in conditions { total += condition.lengthCost { kind.value(of: $0) } }
    }
    return total
  }

  private func lengthCost(of all: [Condition], at slots: some Sequence<Int>, in fleet: Fleet) -> Int {
    let affected = all.filter { $0.dependsOnLength }
    guard !affected.isEmpty else { return 0 }
    var total = 0
    var scopes: [Int: Bool] = [:]
    for slot in slots {
      guard let kind = fleet.kind(at: slot) else { continue }
      let isChecked = scopes[fleet.kindIndexes[slot]] ?? isInScope(kind)
      scopes[fleet.kindIndexes[slot]] = isChecked
      guard isChecked else { continue }
      for condition in affected { total += condition.lengthCost { fleet.value(of: $0, at: slot) } }
    }
    return total
  }

  /// Whether nodes of the kind are considered at all.
  func isInScope(_ kind: NodeKind) -> Bool { Self.isInScope(kind, pool: pool, datacenters: datacenters) }

  /// Whether nodes of the kind are in the pool and the datacenters, without the cost of preparing a job's constraints.
  /// An empty pool is the default one.
  static func isInScope(_ kind: NodeKind, pool: String, datacenters: [String]) -> Bool {
    (pool == "all" || kind.pool == (pool.isEmpty ? "default" : pool))
      && (datacenters.isEmpty || datacenters.contains { Self.matches(kind.datacenter, $0) })
  }

  /// `*` matches any string. The worst case is O(pattern length * string length). It compares bytes and allocates
  /// nothing, because the event loop matches the datacenters of all system jobs whenever a node changes.
  static func matches(_ name: String, _ pattern: String) -> Bool {
    name.withBytes { nameBytes in pattern.withBytes { matches(bytes: nameBytes, pattern: $0) } }
  }

  private static func matches(bytes name: RawSpan, pattern: RawSpan) -> Bool {
    var nameOffset = 0
    var patternOffset = 0
    // The offsets after the last `*`, which takes one more byte after each mismatch.
    var afterStar: (name: Int, pattern: Int)?
    while true {
      let hasPatternLeft = patternOffset < pattern.byteCount
      if hasPatternLeft, pattern.byte(at: patternOffset) == UInt8(ascii: "*") {
        patternOffset += 1
        afterStar = (nameOffset, patternOffset)
      } else if nameOffset == name.byteCount {
        return !hasPatternLeft
      } else if hasPatternLeft, pattern.byte(at: patternOffset) == name.byte(at: nameOffset) {
        nameOffset += 1
        patternOffset += 1
      } else if let retry = afterStar {
        nameOffset = retry.name + 1
        patternOffset = retry.pattern
        afterStar = (nameOffset, patternOffset)
      } else {
        return false
      }
    }
  }

  /// Why no node of this kind can run the group; nil if some may. `allocation` is the allocation's name index.
  func filterReason(on kind: NodeKind, allocation: Int = 0) -> FilterReason? {
    let waivesConsul = allowsNativeDiscovery && NativeDiscoveryFallback.isNeeded(kind.attributes)
    for condition in conditions where !waivesConsul || condition.text != NativeDiscoveryFallback.impliedCondition {
      let left = kind.value(of: condition.left)
      if !condition.isSatisfied(left, kind.value(of: condition.right)) {
        return .condition(condition.text, found: left)
      }
    }
    if let driver = drivers.first(where: { !kind.drivers.contains($0) }) { return .driver(driver) }
    for demand in devices where !kind.devices.contains(where: { demand.accepts($0) && $0.count >= demand.count }) {
      return .device(demand.name)
    }
    return networkFilterReason(on: kind) ?? volumeFilterReason(on: kind, allocation)
  }

  private func networkFilterReason(on kind: NodeKind) -> FilterReason? {
    guard !networkMode.isEmpty, networkMode != "none" else { return nil }
    if networkMode != "host", !kind.networkModes.contains(networkMode) { return .networkMode(networkMode) }
    for port in ports {
      let name = kind.hostNetwork(of: port)
      if name != "default", !kind.addressAliases.contains(name) { return .hostNetwork(name, port: port.label) }
    }
    return nil
  }

  private func volumeFilterReason(on kind: NodeKind, _ allocation: Int) -> FilterReason? {
    for volume in volumes where volume.type == "host" {
      let name = volume.sourceName(forIndex: allocation)
      guard let isReadOnly = kind.hostVolumes[name], volume.isReadOnly || !isReadOnly else {
        return .hostVolume(name)
      }
      guard let offer = kind.dynamicVolumes[name] else { continue }
      if offer.isWithheld, offer.namespace == namespace { return .dynamicVolume(name, .withheld) }
      // An empty namespace marks a volume that is not ready.
      if offer.namespace != namespace {
        return .dynamicVolume(name, offer.namespace.isEmpty ? .notReady : .otherNamespace)
      }
      let wanted = HostVolume.Capability(volume)
      if !offer.capabilities.contains(wanted) { return .dynamicVolume(name, .lacks(wanted)) }
    }
    return nil
  }

  var hasUniqueConditions: Bool { !uniqueConditions.isEmpty }

  /// Checks the per-node constraints on a node whose kind is feasible.
  func filterReason(on node: NodeDetails, _ kind: NodeKind) -> FilterReason? {
    for condition in uniqueConditions {
      let left = node.value(of: condition.left, kind)
      if !condition.isSatisfied(left, node.value(of: condition.right, kind)) {
        return .condition(condition.text, found: left)
      }
    }
    return nil
  }
}

extension FeasibilityChecker {
  /// Whether the node at an index is feasible for the group, ignoring capacity. A volume that is not ready keeps new
  /// allocations away, but is no reason to stop an allocation that already uses it.
  func fits(_ slot: Int, in fleet: Fleet, allocation: Int = 0) -> Bool {
    guard let kind = fleet.kind(at: slot), isInScope(kind) else { return false }
    switch filterReason(on: kind, allocation: allocation) {
    case nil, .dynamicVolume(_, .notReady)?, .dynamicVolume(_, .withheld)?: break
    default: return false
    }
    return !hasUniqueConditions || filterReason(on: fleet.details(at: slot), kind) == nil
  }
}

extension NodeKind {
  /// Nil if the value is missing or unique to each node.
  func value(of target: Target) -> String? {
    switch target {
    case .literal(let text): text
    case .datacenter: datacenter
    case .nodeClass: nodeClass
    case .pool: pool
    case .attribute(let name): attributes[name]
    case .meta(let name): meta[name]
    case .nodeID, .nodeName, .missing: nil
    }
  }

  /// The alias of the address that a port is bound to; it may be interpolated from node metadata.
  func hostNetwork(of port: PortRequest) -> String {
    port.hostNetwork.isEmpty ? "default" : value(of: Target(port.hostNetwork)) ?? port.hostNetwork
  }
}

extension NodeDetails {
  func value(of target: Target, _ kind: NodeKind) -> String? {
    switch target {
    case .nodeID: id.description
    case .nodeName: name
    case .attribute(let name) where target.isUnique: uniqueAttributes[name]
    case .meta(let name) where target.isUnique: uniqueMeta[name]
    default: kind.value(of: target)
    }
  }
}
