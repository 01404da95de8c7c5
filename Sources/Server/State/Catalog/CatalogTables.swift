import Base
import CSI
import Wire
import Workload

/// The tables of `CatalogTables`, by Nomad's names for their indexes.
public enum CatalogTable: String, CaseIterable, Sendable {
  case namespaces, variables
  case nodePools = "node_pools"
  case services = "service_registrations"
  case variableSizes = "variables_quota"
  case rootKeys = "root_keys"
  case scalingEvents = "scaling_event"
  case submissions = "job_submission"
  case hostVolumes = "host_volumes"
  case volumeClaims = "task_volume"
  case csiPlugins = "csi_plugins"
  case csiVolumes = "csi_volumes"

  var snapshotType: UInt8 {
    switch self {
    case .csiPlugins: 17
    case .csiVolumes: 18
    case .scalingEvents: 19
    case .services: 21
    case .variables: 22
    case .variableSizes: 23
    case .nodePools: 28
    case .submissions: 29
    case .rootKeys: 30
    case .hostVolumes: 31
    case .namespaces: 64
    // Nomad's snapshots have no record type for claims, so claims are carried in an `IndexRecord`.
    case .volumeClaims: SnapshotRecord.index
    }
  }
}

/// The tables other than those of nodes, ACLs, and jobs with their evaluations, allocations and deployments.
struct CatalogTables: Hashable, Sendable {
  var namespaces = Table<Namespace>()
  var nodePools = Table<NodePool>()
  var variables = Table<VariableRecord>()
  /// Only kept for Nomad servers that restore our snapshots.
  var variableSizes = Table<VariableSize>()
  var rootKeys = Table<WrappedRootKey>()
  var scalingEvents = Table<JobScalingEvents>()
  var submissions = Table<JobSubmission>()
  var storage = VolumeTables()
  var csi = CSITables()
  private(set) var services = Table<ServiceRegistration>()
  private(set) var servicesByName = GroupIndex<ScopedName, ScopedName>()
  private(set) var servicesOfAllocation = GroupIndex<AllocationID, ScopedName>()

  init() { namespaces.store(.standard) }

  mutating func store(_ registration: ServiceRegistration) {
    removeService(registration.key)
    services.store(registration)
    servicesByName.insert(registration.key, into: registration.service)
    if let id = registration.allocation { servicesOfAllocation.insert(registration.key, into: id) }
  }

  mutating func removeService(_ key: ScopedName) {
    guard let old = services.remove(key) else { return }
    servicesByName.remove(key, from: old.service)
    if let id = old.allocation { servicesOfAllocation.remove(key, from: id) }
  }

  /// A record for a snapshot; nil after the last one.
  func packed(_ table: CatalogTable, at position: Int) -> [UInt8]? {
    func pick(_ table: Table<some WireValue>) -> [UInt8]? {
      position < table.count ? table[at: position].packed : nil
    }
    return switch table {
    case .namespaces: pick(namespaces)
    case .nodePools: pick(nodePools)
    case .variables: pick(variables)
    case .variableSizes: pick(variableSizes)
    case .rootKeys: pick(rootKeys)
    case .scalingEvents: pick(scalingEvents)
    case .services: pick(services)
    case .submissions: pick(submissions)
    case .hostVolumes: pick(storage.volumes)
    case .volumeClaims: pick(storage.claims)
    case .csiVolumes: pick(csi.table)
    case .csiPlugins: csi.pluginIDs.dropFirst(position).first.map { csi.plugin($0).packed }
    }
  }
}

/// A record whose indexes are set when it is stored.
protocol CatalogRecord: TableRecord {
  var indexes: RecordIndexes { get set }
}

extension Namespace: CatalogRecord { var key: String { name } }
extension NodePool: CatalogRecord { var key: String { name } }
extension VariableRecord: CatalogRecord {}
extension ServiceRegistration: CatalogRecord {}
extension JobScalingEvents: TableRecord { var key: JobKey { job } }

extension WrappedRootKey: CatalogRecord {
  var indexes: RecordIndexes {
    get { metadata.indexes }
    set { metadata.indexes = newValue }
  }
}

/// The total size of a namespace's variables.
struct VariableSize: CatalogRecord, Record {
  var key = ""
  var bytes: Int64 = 0
  var indexes = RecordIndexes()

  mutating func declare(_ field: inout Fields) {
    field.embed(&indexes)
    field("Namespace", &key)
    field("Size", &bytes)
  }
}

extension Table where Record: CatalogRecord {
  var all: [Record] {
    var records: [Record] = []
    forEach { records.append($0) }
    return records
  }

  mutating func store(_ record: Record, at index: UInt64) {
    var stamped = record
    stamped.indexes = RecordIndexes(at: index, replacing: self[record.key]?.indexes)
    store(stamped)
  }
}

extension StateStore {
  /// Restores a snapshot record. Returns false for other record types.
  mutating func restoreCatalog(_ record: SnapshotRecord) throws(WireError) -> Bool {
    let isLegacyKey = record.type == SnapshotRecord.legacyKey
    guard let table = isLegacyKey ? .rootKeys : CatalogTable.allCases.first(where: { $0.snapshotType == record.type })
    else { return false }
    let encoded = record.encoded
    var reader = MessagePackReader(encoded.bytes)
    switch table {
    case .namespaces: catalog.namespaces.store(try Namespace(&reader))
    case .nodePools: catalog.nodePools.store(try NodePool(&reader))
    case .variableSizes: catalog.variableSizes.store(try VariableSize(&reader))
    case .scalingEvents: catalog.scalingEvents.store(try JobScalingEvents(&reader))
    case .services: catalog.store(try ServiceRegistration(&reader))
    case .submissions: catalog.submissions.store(try JobSubmission(&reader))
    case .variables: catalog.variables.store(try VariableRecord(&reader))
    case .hostVolumes: catalog.storage.store(try HostVolume(&reader))
    case .volumeClaims: return false
    case .csiVolumes: catalog.csi.restore(try CSIVolume(&reader))
    // Plugins follow from the nodes, and are written only for Nomad.
    case .csiPlugins: break
    case .rootKeys:
      var key = try WrappedRootKey(&reader)
      key.isLegacy = isLegacyKey
      catalog.rootKeys.store(key)
      if key.isExternal { unsupportedTables.insert(.variables) }
    }
    return true
  }

  // MARK: Queries. Lists are ordered by key.

  /// The log index of the table's last change; at least 1, like every index in a reply.
  public func index(ofCatalog table: CatalogTable) -> UInt64 { max(1, indexes[table.rawValue]) }

  /// CSI volumes and plugins.
  public var csi: CSITables { catalog.csi }

  /// All namespaces, copied into a new array.
  public var namespaces: [Namespace] { catalog.namespaces.all }
  /// Nil if there is none of this name.
  public func namespace(_ name: String) -> Namespace? { catalog.namespaces[name] }
  /// Whether a namespace of this name exists.
  public func hasNamespace(_ name: String) -> Bool { namespace(name) != nil }

  /// All node pools, sorted by name, the built-in ones included.
  public var nodePools: [NodePool] {
    let builtIn = NodePool.builtIn.filter { catalog.nodePools[$0.key] == nil }
    return (builtIn + catalog.nodePools.all).sorted { $0.key < $1.key }
  }

  /// The stored pool of this name, or else the built-in one; nil if there is neither.
  public func nodePool(_ name: String) -> NodePool? {
    catalog.nodePools[name] ?? NodePool.builtIn.first { $0.key == name }
  }

  /// The registrations of all namespaces, copied into a new array.
  public var services: [ServiceRegistration] { catalog.services.all }
  /// One registration by its own ID, not by the service's name; nil if there is none.
  public func service(_ key: ScopedName) -> ServiceRegistration? { catalog.services[key] }
  /// All instances of a service, from an index; empty for an unknown name.
  public func services(named name: ScopedName) -> [ServiceRegistration] {
    catalog.servicesByName[name].compactMap { catalog.services[$0] }
  }
  /// The instances that an allocation has registered, from an index.
  public func services(of allocation: AllocationID) -> [ServiceRegistration] {
    catalog.servicesOfAllocation[allocation].compactMap { catalog.services[$0] }
  }

  /// The variables of all namespaces, still encrypted, copied into a new array.
  public var variables: [VariableRecord] { catalog.variables.all }
  /// The variable at a path, still encrypted; nil if there is none.
  public func variable(_ key: ScopedName) -> VariableRecord? { catalog.variables[key] }
  /// The first `limit` paths in the namespace of `prefix` that begin with its name, in order. O(log n + limit).
  public func variablePaths(beginningWith prefix: ScopedName, limit: Int) -> [String] {
    var paths: [String] = []
    _ = catalog.variables.forEach(from: prefix) { variable in
      guard variable.key.namespace == prefix.namespace, variable.key.name.hasPrefix(prefix.name) else { return false }
      paths.append(variable.key.name)
      return paths.count < limit
    }
    return paths
  }
  /// All root keys, in any state, copied into a new array.
  public var rootKeys: [WrappedRootKey] { catalog.rootKeys.all }
  /// Nil before the keyring has been initialised.
  public var activeRootKey: WrappedRootKey? { rootKeys.first(where: \.isActive) }
  /// The key with this ID, in any state; nil if there is none.
  public func rootKey(_ id: String) -> WrappedRootKey? { catalog.rootKeys[id] }

  /// Group names to their events, newest first.
  public func scalingEvents(of job: JobKey) -> NameMap<[ScalingEvent]> { catalog.scalingEvents[job]?.events ?? [:] }
}
