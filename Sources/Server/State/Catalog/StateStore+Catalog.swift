import Base
import Wire
import Workload

/// Effects of the messages about the catalog tables. Each decodes everything before it changes anything.
extension StateStore {
  private static let scalingEventsMax = 20

  /// Returns nil for other message types, or one whose effect is not fully modelled.
  mutating func applyCatalog(
    _ type: MessageType, _ body: RawSpan, _ change: inout Change
  ) throws(WireError) -> ApplyResult? {
    switch type {
    case .namespaceUpsert:
      for record in try body.field(.namespaces) {
        catalog.namespaces.store(record, at: change.index)
      }
      touch(.namespaces, &change)
    case .namespaceDelete:
      let names = try body.field(.namespaceNames)
      if names.contains(Namespace.standard.name) { return .failed(.defaultNamespace) }
      for name in names { catalog.namespaces.remove(name) }
      touch(.namespaces, &change)
    case .nodePoolUpsert:
      for record in try body.field(.pools) {
        catalog.nodePools.store(record, at: change.index)
        change.addEvent(catalog.nodePools[record.key].map(StateEvent.nodePool))
      }
      touch(.nodePools, &change)
    case .nodePoolDelete:
      for name in try body.field(.poolNames) {
        change.addEvent(catalog.nodePools.remove(name).map(StateEvent.nodePool))
      }
      touch(.nodePools, &change)
    case .serviceUpsert: upsertServices(try body.field(.services), &change)
    case .serviceDelete: removeServices([try ServiceRegistration(decoding: body).key], &change)
    case .serviceDeleteByNode:
      let node = try NodeRequest(decoding: body).nodeID
      removeServices(services.filter { $0.nodeID == node }.map(\.key), &change)
    case .scalingEvent: addScalingEvent(try ScalingEventChange(decoding: body), &change)
    case .jobVersionTag: return try tagVersion(try VersionTagChange(decoding: body), &change)
    case .variable: return applyVariable(try VariableChange(decoding: body), &change)
    case .rootKeyUpsert, .legacyKeyUpsert:
      upsertRootKey(try RootKeyChange(decoding: body), isLegacy: type == .legacyKeyUpsert, &change)
    case .rootKeyDelete:
      guard catalog.rootKeys.remove(try body.field(.keyID)) != nil else { return nil }
      rootKeysChanged(&change)
    case .hostVolumeUpsert:
      let volumes: [HostVolume]? = try VolumeUpsert(decoding: body).stored(over: hostVolume)
      // They have one node and one namespace, so all have the same result.
      return volumes?.map { upsertVolume($0, &change) }.last ?? .failed(.refused("its mirror has changed; try again"))
    case .hostVolumeDelete:
      let message = try VolumeDeletion(decoding: body)
      removeVolume(ScopedName(message.volumeID, in: message.namespace), &change)
    case .csiVolumeRegister, .csiVolumeDeregister, .csiVolumeClaim, .csiVolumeClaims:
      let result = try catalog.csi.apply(type, body, at: change.index)
      touchCSI(&change)
      return result
    case .volumeClaimDelete:
      let message = try VolumeDeletion(decoding: body)
      guard let claim = volumeClaim(ScopedName(message.claimID, in: message.namespace)) else {
        return .failed(.refused("Task group volume claim does not exist"))
      }
      removeClaims([claim], &change)
    default: return nil
    }
    return .done
  }

  /// Advances the table's index, and has the blocking queries on it woken.
  mutating func touch(_ table: CatalogTable, _ change: inout Change) {
    indexes[table.rawValue] = change.index
    change.touch(.catalog(table))
  }

  /// Volumes show the health of their plugins, and plugins exist while they have volumes, so both change together.
  mutating func touchCSI(_ change: inout Change) {
    touch(.csiPlugins, &change)
    touch(.csiVolumes, &change)
    change.touchStorage()
  }

  /// A client may name a pool that does not exist yet.
  mutating func ensureNodePool(_ name: String, _ change: inout Change) {
    guard !name.isEmpty, nodePool(name) == nil else { return }
    catalog.nodePools.store(NodePool(name), at: change.index)
    touch(.nodePools, &change)
  }

  private mutating func addScalingEvent(_ message: ScalingEventChange, _ change: inout Change) {
    var record = catalog.scalingEvents[message.job] ?? JobScalingEvents()
    var event = message.event
    record.job = message.job
    record.modifyIndex = change.index
    event.createIndex = change.index
    record.events[message.group] = [event] + (record.events[message.group] ?? []).prefix(Self.scalingEventsMax - 1)
    catalog.scalingEvents.store(record)
    touch(.scalingEvents, &change)
    change.touch(.job(message.job))
  }

  // MARK: Services

  private mutating func upsertServices(_ registrations: [ServiceRegistration], _ change: inout Change) {
    for var new in registrations {
      // The allocation may have ended while the entry was being committed, and nothing would remove the service then.
      if new.allocation.flatMap({ allocation($0) })?.clientStatus.hasEnded == true { continue }
      let old = service(new.key)
      // A restarted client registers everything again, which must not wake every template.
      new.indexes = old?.indexes ?? new.indexes
      if new == old { continue }
      new.indexes = RecordIndexes(at: change.index, replacing: old?.indexes)
      catalog.store(new)
      change.addEvent(.service(new))
      touchInstance(new.key, &change)
    }
  }

  /// Clients replicate the catalog with the health of its instances, so their blocking queries must wake.
  mutating func touchServices(ifHealthOf new: Allocation, differsFrom old: Allocation, _ change: inout Change) {
    let isSame =
      (new.clientStatus == .unknown) == (old.clientStatus == .unknown)
      && new.failingChecks.elementsEqual(old.failingChecks) { first, second in first.serviceID == second.serviceID }
    guard !isSame || new.isLastResort != old.isLastResort else { return }
    for key in catalog.servicesOfAllocation[new.id] { touchInstance(key, &change) }
  }

  private mutating func touchInstance(_ key: ScopedName, _ change: inout Change) {
    touch(.services, &change)
    change.catalog.append(.instance(key))
  }

  mutating func removeServices(of allocation: AllocationID, _ change: inout Change) {
    removeServices(catalog.servicesOfAllocation[allocation], &change)
  }

  private mutating func removeServices(_ keys: [ScopedName], _ change: inout Change) {
    for key in keys where service(key) != nil {
      change.addEvent(service(key).map(StateEvent.service))
      catalog.removeService(key)
      touchInstance(key, &change)
    }
  }

  // MARK: Variables

  private mutating func applyVariable(_ message: VariableChange, _ change: inout Change) -> ApplyResult? {
    guard let operation = VariableOperation(rawValue: message.operation) else { return nil }
    var new = message.variable
    let old = variable(new.key)
    if let lock = old?.heldLock, lock.id != new.lock?.id { return .checked(false) }
    if operation == .releaseLock {
      guard let old else { return .failed(.refused("variable doesn't exist")) }
      guard old.heldLock != nil else { return .failed(.refused("variable doesn't hold a lock")) }
      new = old.withoutLock
    }
    // Acquiring a lock without items keeps the stored items, including those of a write that was still pending.
    if message.keepsItems, let old {
      new.keyID = old.keyID
      new.data = old.data
    }
    if operation.isCheckAndSet, new.indexes.modify != old?.indexes.modify ?? 0 { return .checked(false) }
    if operation.deletes, old == nil { return .checked(true) }
    let growth = (operation.deletes ? 0 : new.data.count) - (old?.data.count ?? 0)
    var total = catalog.variableSizes[new.key.namespace] ?? VariableSize(key: new.key.namespace)
    total.bytes = max(0, total.bytes &+ Int64(growth))
    catalog.variableSizes.store(total, at: change.index)
    if operation.deletes {
      catalog.variables.remove(new.key)
    } else {
      new.createTime = old?.createTime ?? new.createTime
      catalog.variables.store(new, at: change.index)
    }
    change.addEvent((variable(new.key) ?? old).map { .variable($0, isDeleted: operation.deletes) })
    touch(.variables, &change)
    return .checked(true)
  }

  private mutating func upsertRootKey(_ message: RootKeyChange, isLegacy: Bool, _ change: inout Change) {
    var key = message.key
    key.isLegacy = isLegacy
    if isLegacy, key.wrapped.isEmpty { key.wrapped = rootKey(key.key)?.wrapped ?? [] }
    if key.isActive, rootKey(key.key)?.isActive != true {
      for var other in rootKeys where other.isActive || message.rekeys && other.state == "inactive" {
        other.metadata.state = message.rekeys ? "rekeying" : "inactive"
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
      unsupportedTables.insert(.variables)
    } else if unsupportedTables == .variables, unsupportedEntries == 0 {
      unsupportedTables = []
    }
  }
}

extension Allocation {
  /// Whether callers are to prefer any other instance, so that they switch versions once: a canary before its
  /// promotion, and afterwards the instances that it replaces, whose clients may take a while to withdraw them.
  public var isLastResort: Bool {
    isOnStandby || (desiredStatus == .stop && group?.releaseRules?.switchesOnce == true)
  }
}
