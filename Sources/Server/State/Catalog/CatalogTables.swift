import Base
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

  var snapshotType: UInt8 {
    switch self {
    case .scalingEvents: 19
    case .services: 21
    case .variables: 22
    case .variableSizes: 23
    case .nodePools: 28
    case .submissions: 29
    case .rootKeys: 30
    case .namespaces: 64
    }
  }
}

/// The records that servers store and look up, but never schedule.
struct CatalogTables: Hashable, Sendable {
  var namespaces = Table<NamedRecord>()
  var nodePools = Table<NamedRecord>()
  var variables = Table<ScopedRecord>()
  /// Only kept for Nomad servers that restore our snapshots.
  var variableSizes = Table<NamedRecord>()
  var rootKeys = Table<WrappedRootKey>()
  var scalingEvents = Table<ScopedRecord>()
  var submissions = Table<JobSubmission>()
  private(set) var services = Table<ServiceRegistration>()
  private(set) var servicesByName = GroupIndex<ScopedName, ScopedName>()
  private(set) var servicesOfAllocation = GroupIndex<AllocationID, ScopedName>()

  init() { namespaces.store(.defaultNamespace) }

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
  func fields(of table: CatalogTable, at position: Int) -> FieldMap? {
    func pick(_ table: Table<some CatalogRecord>) -> FieldMap? {
      position < table.count ? table[at: position].fields : nil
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
    }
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
    stamped.fields.stamp(index, replacing: self[record.key]?.fields)
    store(stamped)
  }
}

extension StateStore {
  /// Restores a snapshot record. Returns false for other record types.
  mutating func restoreCatalog(_ record: SnapshotRecord) throws(WireError) -> Bool {
    let isLegacyKey = record.type == SnapshotRecord.legacyKey
    guard let table = isLegacyKey ? .rootKeys : CatalogTable.allCases.first(where: { $0.snapshotType == record.type })
    else { return false }
    let fields = try FieldMap(record.encoded.bytes)
    switch table {
    case .namespaces: catalog.namespaces.store(try NamedRecord(fields))
    case .nodePools: catalog.nodePools.store(try NamedRecord(fields))
    case .variableSizes: catalog.variableSizes.store(try NamedRecord(fields, by: "Namespace"))
    case .scalingEvents: catalog.scalingEvents.store(try ScopedRecord(fields, by: "JobID"))
    case .services: catalog.store(try ServiceRegistration(fields))
    case .submissions: catalog.submissions.store(try JobSubmission(fields))
    case .variables: catalog.variables.store(try ScopedRecord(fields, by: "Path"))
    case .rootKeys:
      let key = try WrappedRootKey(fields, isLegacy: isLegacyKey)
      catalog.rootKeys.store(key)
      if key.isExternal { foreignTables.insert(.variables) }
    }
    return true
  }

  // MARK: Queries. Lists are ordered by key.

  /// At least 1, as every index of a reply.
  public func index(ofCatalog table: CatalogTable) -> UInt64 { max(1, indexes[table.rawValue]) }

  public var namespaces: [NamedRecord] { catalog.namespaces.all }
  public func namespace(_ name: String) -> NamedRecord? { catalog.namespaces[name] }
  public func hasNamespace(_ name: String) -> Bool { namespace(name) != nil }

  public var nodePools: [NamedRecord] {
    let builtIn = NamedRecord.builtInPools.filter { catalog.nodePools[$0.key] == nil }
    return (builtIn + catalog.nodePools.all).sorted { $0.key < $1.key }
  }

  public func nodePool(_ name: String) -> NamedRecord? {
    catalog.nodePools[name] ?? NamedRecord.builtInPools.first { $0.key == name }
  }

  public var services: [ServiceRegistration] { catalog.services.all }
  public func service(_ key: ScopedName) -> ServiceRegistration? { catalog.services[key] }
  public func services(named name: ScopedName) -> [ServiceRegistration] {
    catalog.servicesByName[name].compactMap(service)
  }
  public func services(of allocation: AllocationID) -> [ServiceRegistration] {
    catalog.servicesOfAllocation[allocation].compactMap(service)
  }

  public var variables: [ScopedRecord] { catalog.variables.all }
  public func variable(_ key: ScopedName) -> ScopedRecord? { catalog.variables[key] }
  public var rootKeys: [WrappedRootKey] { catalog.rootKeys.all }
  public var activeRootKey: WrappedRootKey? { rootKeys.first(where: \.isActive) }
  public func rootKey(_ id: String) -> WrappedRootKey? { catalog.rootKeys[id] }

  /// Group names to their events, newest first.
  public func scalingEvents(of job: JobKey) throws(WireError) -> FieldMap {
    try catalog.scalingEvents[ScopedName(job.id, in: job.namespace)]?.fields.map("ScalingEvents") ?? FieldMap()
  }
}
