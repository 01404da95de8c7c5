import Base
import Wire
import Workload

/// Effects of the messages about the catalog tables. Each decodes everything before it changes anything.
extension StateStore {
  private static let maximumScalingEvents = 20

  /// Returns nil for other message types, or one whose effect is not fully modelled.
  mutating func applyCatalog(
    _ type: MessageType, _ body: RawSpan, _ change: inout Change
  ) throws(WireError) -> ApplyResult? {
    switch type {
    case .namespaceUpsert:
      for record in try Self.records("Namespaces", body) { catalog.namespaces.store(record, at: change.index) }
      touch(.namespaces, &change)
    case .namespaceDelete:
      let names = try FieldMap(body).texts("Namespaces")
      if names.contains(NamedRecord.defaultNamespace.key) { return .failed(.defaultNamespace) }
      for name in names { catalog.namespaces.remove(name) }
      touch(.namespaces, &change)
    case .nodePoolUpsert:
      for record in try Self.records("NodePools", body) {
        catalog.nodePools.store(record, at: change.index)
        change.announce(catalog.nodePools[record.key].map(StateEvent.nodePool))
      }
      touch(.nodePools, &change)
    case .nodePoolDelete:
      for name in try FieldMap(body).texts("Names") {
        change.announce(catalog.nodePools.remove(name).map(StateEvent.nodePool))
      }
      touch(.nodePools, &change)
    case .serviceUpsert: try upsertServices(try FieldMap(body), &change)
    case .serviceDelete: removeServices([try ScopedName("ID", of: try FieldMap(body))], &change)
    case .serviceDeleteByNode:
      let node = try FieldMap(body).text("NodeID")
      removeServices(services.filter { $0.nodeID == node }.map(\.key), &change)
    case .scalingEvent: try addScalingEvent(try FieldMap(body), &change)
    case .jobVersionTag: return try tagVersion(try FieldMap(body), &change)
    case .variable: return try applyVariable(try FieldMap(body), &change)
    case .rootKeyUpsert, .legacyKeyUpsert:
      try upsertRootKey(try FieldMap(body), isLegacy: type == .legacyKeyUpsert, &change)
    case .rootKeyDelete:
      guard catalog.rootKeys.remove(try FieldMap(body).text("KeyID")) != nil else { return nil }
      rootKeysChanged(&change)
    default: return nil
    }
    return .done
  }

  private static func records(_ field: String, _ body: RawSpan) throws(WireError) -> [NamedRecord] {
    try FieldMap(body).maps(field).map { fields throws(WireError) in try NamedRecord(fields) }
  }

  private mutating func touch(_ table: CatalogTable, _ change: inout Change) {
    indexes[table.rawValue] = change.index
    change.touch(.catalog(table))
  }

  /// A client may name a pool that does not exist yet.
  mutating func ensureNodePool(_ name: String, _ change: inout Change) {
    guard !name.isEmpty, nodePool(name) == nil else { return }
    catalog.nodePools.store(.pool(name), at: change.index)
    touch(.nodePools, &change)
  }

  private mutating func addScalingEvent(_ message: FieldMap, _ change: inout Change) throws(WireError) {
    let name = try ScopedName("JobID", of: message)
    let group = try message.text("TaskGroup")
    var event = try message.map("ScalingEvent")
    event.set("CreateIndex", unsigned: change.index)
    var fields = catalog.scalingEvents[name]?.fields ?? FieldMap()
    var groups = try fields.map("ScalingEvents")
    let earlier = try groups.maps(group).prefix(Self.maximumScalingEvents - 1)
    groups.set(group, maps: [event] + earlier)
    fields.adopt("Namespace", "JobID", from: message)
    fields.set("ScalingEvents", map: groups)
    fields.set("ModifyIndex", unsigned: change.index)
    catalog.scalingEvents.store(try ScopedRecord(fields, by: "JobID"))
    touch(.scalingEvents, &change)
    change.touch(.job(JobKey(namespace: name.namespace, id: name.name)))
  }

  // MARK: Services

  private mutating func upsertServices(_ message: FieldMap, _ change: inout Change) throws(WireError) {
    let registrations = try message.maps("Services").map { fields throws(WireError) in try ServiceRegistration(fields) }
    for var new in registrations {
      // The allocation may have ended while the entry was on its way, and nothing would remove the service then.
      if new.allocation.flatMap(allocation)?.clientStatus.hasEnded == true { continue }
      let old = service(new.key)?.fields
      // A restarted client registers everything again, which must not wake every template.
      new.fields.adopt("CreateIndex", "ModifyIndex", from: old)
      if new.fields == old { continue }
      new.fields.stamp(change.index, replacing: old)
      catalog.store(new)
      change.announce(.service(new))
      touch(.services, &change)
    }
  }

  mutating func removeServices(of allocation: AllocationID, _ change: inout Change) {
    removeServices(catalog.servicesOfAllocation[allocation], &change)
  }

  private mutating func removeServices(_ keys: [ScopedName], _ change: inout Change) {
    for key in keys where service(key) != nil {
      change.announce(service(key).map(StateEvent.service))
      catalog.removeService(key)
      touch(.services, &change)
    }
  }

  // MARK: Variables

  private mutating func applyVariable(_ message: FieldMap, _ change: inout Change) throws(WireError) -> ApplyResult? {
    var new = try ScopedRecord(try message.map("Var"), by: "Path")
    guard let operation = VariableOperation(rawValue: try message.text("Op")) else { return nil }
    let stored = variable(new.key)
    let old = stored?.fields
    if let lock = stored?.lock, lock.id != new.lock?.id { return .checked(false) }
    if operation == .releaseLock {
      guard var released = old else { return .failed(.refused("variable doesn't exist")) }
      guard stored?.lock != nil else { return .failed(.refused("variable doesn't hold a lock")) }
      released.remove("Lock")
      new = try ScopedRecord(released, by: "Path")
    }
    // A lock without items leaves them alone, including those of a write that was still under way.
    if try message.flag("KeepItems") { new.fields.adopt("KeyID", "Data", from: old) }
    if operation.isChecked, try new.fields.unsigned("ModifyIndex") != (old?.unsigned("ModifyIndex") ?? 0) {
      return .checked(false)
    }
    if operation.deletes, old == nil { return .checked(true) }
    let growth = try (operation.deletes ? 0 : new.fields.bytes("Data").count) - (old?.bytes("Data").count ?? 0)
    let namespace = new.key.namespace
    var total = catalog.variableSizes[namespace]?.fields ?? FieldMap(texts: ["Namespace": namespace])
    total.set("Size", signed: max(0, try total.signed("Size") &+ Int64(growth)))
    catalog.variableSizes.store(NamedRecord(key: namespace, fields: total), at: change.index)
    if operation.deletes {
      catalog.variables.remove(new.key)
    } else {
      new.fields.adopt("CreateTime", from: old)
      catalog.variables.store(new, at: change.index)
    }
    change.announce((variable(new.key) ?? stored).map { .variable($0, isDeleted: operation.deletes) })
    touch(.variables, &change)
    return .checked(true)
  }

  private mutating func upsertRootKey(_ message: FieldMap, isLegacy: Bool, _ change: inout Change) throws(WireError) {
    var fields = try message.map(isLegacy ? "RootKeyMeta" : "WrappedRootKeys")
    if isLegacy, !fields.has("WrappedKeys") {
      fields.adopt("WrappedKeys", from: rootKey(try fields.text("KeyID"))?.fields)
    }
    let key = try WrappedRootKey(fields, isLegacy: isLegacy)
    let rekeys = try message.flag("Rekey")
    if key.isActive, rootKey(key.key)?.isActive != true {
      for var other in rootKeys where other.isActive || rekeys && other.state == "inactive" {
        other.retire(as: rekeys ? "rekeying" : "inactive")
        catalog.rootKeys.store(other, at: change.index)
      }
    }
    catalog.rootKeys.store(key, at: change.index)
    if isLegacy { indexes["root_key_meta"] = change.index }
    rootKeysChanged(&change)
  }

  private mutating func rootKeysChanged(_ change: inout Change) {
    touch(.rootKeys, &change)
    if rootKeys.contains(where: \.isExternal) {
      foreignTables.insert(.variables)
    } else if foreignTables == .variables, foreignEntries == 0 {
      foreignTables = []
    }
  }
}

/// An operation on a variable.
public enum VariableOperation: String, Sendable {
  case set, delete
  case checkedSet = "cas"
  case checkedDelete = "delete-cas"
  case acquireLock = "lock-acquire"
  case releaseLock = "lock-release"

  public var deletes: Bool { self == .delete || self == .checkedDelete }
  public var isChecked: Bool { self == .checkedSet || self == .checkedDelete }
}
