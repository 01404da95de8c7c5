import Base
import State
import Wire
import Workload

/// Derives the rows that clients replicate from the state: all at once, and then for each record that changes.
struct CatalogProjection: Sendable {
  private(set) var store = CatalogStore()
  /// A row has found no room, or room has changed hands while some are left out. Only a new projection divides it
  /// fairly.
  private(set) var needsRebalancing = false

  private let network: PrivateNetwork?
  private var budget: CatalogBudget
  private var isTruncated = false
  private var hosts: [String: CatalogShard.Host] = [:]
  /// The ID of each registration's node, and the reverse.
  private var nodeIDs: [ScopedName: String] = [:]
  private var instancesOfNode: [String: Set<ScopedName>] = [:]
  private var bans: [String]
  private var separation = SeparationSettings(isClosed: false)
  private var variablesIndex: UInt64
  private var subnets: [NodeID: PrivateNetwork.Subnet] = [:]
  /// The key of each allocation's row, which outlasts the allocation's record.
  private var allocationKeys: [AllocationID: CatalogStore.Key] = [:]

  /// Reads every node, registration, job and allocation, so it belongs on a worker thread.
  init(_ state: StateStore, network: PrivateNetwork?, budget: CatalogBudget) {
    self.network = network
    self.budget = budget
    bans = state.bans
    variablesIndex = state.index(ofCatalog: .variables)
    state.forEachNode { node in refreshNode(node.id, state) }
    let (kept, omitted) = budget.divide(state.services.compactMap { track($0.key, state) })
    for instance in kept { add(instance) }
    for instance in omitted { markOmitted(instance) }
    if network != nil {
      refreshSeparation(state)
      state.forEachJob { job in refreshJob(job.key, state) }
    }
    needsRebalancing = false
    store.historyBytesMax = budget.historyBytes
  }

  /// Reads the changed records again. Repeating a change does no harm.
  mutating func refresh(_ changes: [CatalogChange], from state: StateStore) {
    for change in changes {
      switch change {
      case .node(let id): refreshNode(id, state)
      case .instance(let name): refreshInstance(name, state)
      case .job(let key): if network != nil { refreshJob(key, state) }
      case .allocation(let id): if network != nil { refreshAllocation(id, state) }
      }
    }
    let index = state.index(ofCatalog: .variables)
    guard network != nil, exchange(&variablesIndex, with: index) != index else { return }
    if exchange(&bans, with: state.bans) != bans { state.forEachNode { node in refreshNode(node.id, state) } }
    refreshSeparation(state)
  }

  private mutating func refreshNode(_ id: NodeID, _ state: StateStore) {
    let node = state.node(id)
    let name = ScopedName("\(id)", in: "")
    if let node, let member = network?.member(for: node, in: state) {
      store.set(.init(list: .members, name: name), to: member, inShard: CatalogShard.number(of: member.subnet))
    } else {
      store.remove(.init(list: .members, name: name))
    }
    let subnet = network?.subnet(node?.attribute(PrivateNetwork.Attribute.subnet))
    if exchange(&subnets[id], with: subnet) != subnet {
      for allocation in state.allocations(on: id) { refreshAllocation(allocation.id, state) }
    }
    let host = node.map(CatalogShard.Host.init)
    guard exchange(&hosts[name.name], with: host) != host else { return }
    let key = CatalogStore.Key(list: .hosts, name: name)
    // Any number of nodes can share a name, and so a shard.
    if let host, budget.reserve(host.estimatedMemory, for: key, inShard: CatalogShard.number(of: host.name)) {
      store.set(key, to: host, inShard: CatalogShard.number(of: host.name))
    } else {
      remove(key)
    }
    for instance in instancesOfNode[name.name, default: []].sorted() { refreshInstance(instance, state) }
  }

  private mutating func refreshInstance(_ name: ScopedName, _ state: StateStore) {
    if let instance = track(name, state) { add(instance) } else { remove(.init(list: .instances, name: name)) }
    needsRebalancing = isTruncated
  }

  /// Notes on which node a registration depends, and returns its row; nil if either is gone.
  private mutating func track(_ name: ScopedName, _ state: StateStore) -> CatalogShard.Instance? {
    let registration = state.service(name)
    if let former = exchange(&nodeIDs[name], with: registration?.nodeID) {
      instancesOfNode[former]?.remove(name)
      if instancesOfNode[former]?.isEmpty == true { instancesOfNode[former] = nil }
    }
    guard let registration else { return nil }
    instancesOfNode[registration.nodeID, default: []].insert(name)
    guard let host = hosts[registration.nodeID] else { return nil }
    let allocation = registration.allocation.flatMap { id in state.allocation(id) }
    var instance = CatalogShard.Instance()
    instance.registration = registration.withKnownFieldsOnly
    instance.host = host
    instance.isFailing = allocation?.failingChecks.contains { $0.serviceID == name.name } ?? false
    // As for a failing instance, a job's own short name leads to it only if there is no other.
    if allocation?.isLastResort == true { instance.isFailing = true }
    if allocation?.clientStatus == .unknown { instance.host.isReachable = false }
    return instance
  }

  private mutating func add(_ instance: CatalogShard.Instance) {
    let key = CatalogStore.Key(list: .instances, name: instance.registration.key)
    guard budget.reserve(instance.estimatedMemory, for: key, inShard: instance.shardNumber) else {
      remove(key)
      return markOmitted(instance)
    }
    store.set(key, to: instance, inShard: instance.shardNumber)
  }

  private mutating func remove(_ key: CatalogStore.Key) {
    budget.release(key)
    store.remove(key)
  }

  /// A shard gets one instance without a service name for each namespace that has lost some there. By that a client can
  /// tell a service that does not exist from one that may have been left out.
  private mutating func markOmitted(_ instance: CatalogShard.Instance) {
    let namespace = instance.registration.key.namespace
    var marker = CatalogShard.Instance()
    marker.registration.key = ScopedName("\(instance.shardNumber)", in: namespace)
    // No registration has an empty namespace.
    let name = ScopedName("\(instance.shardNumber)/\(namespace)", in: "")
    store.set(.init(list: .instances, name: name), to: marker, inShard: instance.shardNumber)
    isTruncated = true
  }

  // MARK: Separation

  private mutating func refreshSeparation(_ state: StateStore) {
    let former = exchange(&separation, with: state.separation)
    guard former != separation else { return }
    for job in former.jobs + separation.jobs where former.privileges(of: job) != separation.privileges(of: job) {
      refreshJob(job, state)
    }
    let key = CatalogStore.Key(list: .policies, name: ScopedName("", in: ""))
    var policy = NetworkPolicy()
    (policy.isClosed, policy.tenants) = (separation.isClosed, separation.tenants)
    if policy.isClosed { store.set(key, to: policy, inShard: 0) } else { store.remove(key) }
  }

  private mutating func refreshJob(_ name: JobKey, _ state: StateStore) {
    let key = CatalogStore.Key(list: .jobs, name: ScopedName(name.id, in: name.namespace))
    guard let job = state.job(name), job.parentID.isEmpty else { return set(key, to: JobAccess?.none) }
    set(key, to: JobAccess(job.definition, privileges: separation.privileges(of: name)))
  }

  private mutating func refreshAllocation(_ id: AllocationID, _ state: StateStore) {
    var row: AllocationAddresses?
    if let allocation = state.allocation(id), let node = allocation.nodeID, let subnet = subnets[NodeID(node)] {
      row = AllocationAddresses(allocation, in: subnet)
      row?.removeUnservedPorts(of: allocation, in: subnet)
    }
    let key = row.map { CatalogStore.Key(list: .allocations, name: ScopedName($0.id, in: $0.job.namespace)) }
    if let known = exchange(&allocationKeys[id], with: key) ?? key { set(known, to: row) }
  }

  /// A row that finds no room is left out, which opens nothing. It is tried again after another row has gone.
  private mutating func set(_ key: CatalogStore.Key, to row: (some Record)?) {
    guard let row else {
      needsRebalancing = isTruncated
      return remove(key)
    }
    let shard = CatalogShard.number(of: key.name.name + "@" + key.name.namespace)
    if budget.reserve(row.packed.count, for: key, inShard: shard) { return store.set(key, to: row, inShard: shard) }
    remove(key)
    isTruncated = true
  }
}

extension ServiceRegistration {
  /// A copy without the fields that nomadd does not know, which `estimatedMemory` cannot count.
  var withKnownFieldsOnly: ServiceRegistration {
    var copy = ServiceRegistration()
    copy.key = key
    copy.name = name
    copy.nodeID = nodeID
    copy.datacenter = datacenter
    copy.jobID = jobID
    copy.allocationID = allocationID
    copy.address = address
    copy.port = port
    copy.tags = tags
    copy.meta = meta
    copy.indexes = indexes
    return copy
  }
}

extension CatalogShard.Host {
  /// Enough for the longest DNS name with a port.
  private static let textBytesMax = 260

  /// A node's texts are copied into each of its instances, so they must be short.
  private static func clip(_ text: String) -> String {
    text.utf8.count <= textBytesMax ? text : String(decoding: text.utf8.prefix(textBytesMax), as: UTF8.self)
  }

  fileprivate init(_ node: Node) {
    self.init()
    id = "\(node.id)"
    name = Self.clip(node.name)
    datacenter = Self.clip(node.datacenter)
    address = Self.clip(node.address)
    port = Self.clip(node.httpAddress).split(separator: ":").last.flatMap { Int64($0) } ?? 0
    isReachable = !node.isUnreachable && node.status != Node.down
  }
}
