import ACL
import Base
import State
import Wire
import Workload

extension VolumeChange {
  /// Reads a request, and checks the caller's rights to its volume. A static volume gets its ID here.
  init(requested query: StateQuery, _ catalog: BackupCatalog, using random: inout RandomSource) throws {
    self = try query.decoded(as: VolumeChange.self)
    try RequestError.checkSize(packed.count, of: "the request", limit: 16 << 10)
    if action == .include, volumeID.isEmpty {
      try query.caller.require(.management)
      let statics = catalog.histories().filter { $0.kind == .static }.map(\.volume.config)
      volumeID = statics.first { $0.name == name && $0.nodeID == nodeID }?.id ?? random.uuid()
    } else {
      try authorize(on: catalog.history(of: volumeID), query)
    }
    try resolveCompanions(catalog)
    if action != .restore, !formerCopy.isEmpty { throw RequestError.invalid("only a restore takes a former copy") }
    guard action != .mirror || (1...512).contains(application.utf8.count) else {
      throw RequestError.invalid("a mirror needs the name of its application")
    }
    guard afterwards != .nothing else { return }
    // The leader will act without the caller, so it is now that the caller must be allowed to.
    try query.caller.require(.namespace([.submitJob]), on: .init(namespace: query.namespace))
    guard afterwards == .rollback, let history: VolumeHistory = try catalog.history(of: volumeID) else { return }
    let wanted: UInt64? = catalog.restorableSnapshots(of: history).first { $0.id.hasPrefix(snapshot) }?.version
    for job in [history.volume].writers(in: catalog.state).flatMap({ catalog.state.versions(of: $0.key) })
    where job.version == wanted {
      try query.caller.requireRestoring(job, in: catalog.state, remedy: "leave out -rollback")
    }
  }

  /// Leaves only IDs. They are of the volume's namespace, so the same rights cover them.
  private mutating func resolveCompanions(_ catalog: BackupCatalog) throws {
    let words = Set(companions).subtracting([volumeID])
    companions = []
    guard action == .move || action == .restore, !words.isEmpty, let history = try catalog.history(of: volumeID)
    else { return }
    let own = history.volume
    let isMove = action == .move
    companions = catalog.histories().filter { other in
      let config = other.volume.config
      return config.id != own.config.id && config.nodeID == own.config.nodeID
        && (!other.needsManagement || (other.isOrphaned && history.isOrphaned))
        && config.namespace == own.config.namespace
        && (words.contains(config.id) || (isMove && other.kind == .dynamic && words.contains(config.name)))
    }.map(\.id)
    // A move is asked for each node and namespace in turn, with all names each time.
    guard isMove || (companions.count == words.count && name.isEmpty) else {
      throw RequestError.invalid("only volumes of one host are restored together, and not under a new name")
    }
    guard companions.count < Self.volumesMax else {
      throw RequestError.invalid("at most \(Self.volumesMax) volumes switch together; name fewer")
    }
  }

  private func authorize(on history: VolumeHistory?, _ query: StateQuery) throws {
    guard let history, history.volume.config.namespace == query.namespace else {
      throw RequestError.coded(404, "volume not found")
    }
    if history.needsManagement { try query.caller.require(.management) }
    switch action {
    case .retire, .find, .prune, .survey: throw RequestError.invalid("only the leader may \(action.rawValue)")
    case .backup, .include: break
    case .takeOver: try query.caller.require(.management)
    case .restore where !name.isEmpty, .listFiles, .readFile:
      // Policies guard a volume's data by its name.
      let original = String(history.volume.config.name.prefix { $0 != "[" })
      guard query.caller.rights.allowsMounting(hostVolume: original, readOnly: true) else {
        let right = "\(HostVolumeCapability.mountReadonly.name) on the host_volume \(Denial.quote(original))"
        throw RequestError.forbidden(query.caller.denial(lacking: right))
      }
      guard action == .restore else { return }
      var copy = history.volume
      copy.config.name = name
      try VolumeAdmitter(query: query, method: .hostVolumeCreate).requireName(of: copy)
    case .move, .restore, .exclude, .mirror, .unmirror:
      try query.caller.require(.namespace([.hostVolumeDelete]), on: .init(namespace: query.namespace))
    }
  }

}

extension BackupRepository {
  /// A request's interval, of which zero leaves the choice to the schedule.
  private struct GivenInterval: Record {
    var interval: Interval?

    mutating func declare(_ field: inout Fields) { field("Interval", &interval) }
  }

  /// These settings with the fields of a request in their place. What it does not name stays, except that no secret
  /// follows to another location.
  func changed(by request: RawSpan) throws -> BackupRepository {
    let posted = try BackupRepository(decoding: request)
    let stays = posted.location.isEmpty || posted.location == location
    var changed = stays ? self : withoutSecrets
    var reader = MessagePackReader(request)
    try Fields.read(&reader) { changed.declare(&$0) }
    if let interval = try GivenInterval(decoding: request).interval {
      changed.isIntervalFixed = interval != .zero
      if interval == .zero { changed.interval = BackupCost.intervalMax }
    }
    // The same repository at another address needs no new key, which a rebuilt cluster must not add.
    if posted.stateID == stateID { changed.clientPassword = clientPassword }
    guard stays else { return changed }
    changed.location = location
    // restic tries only so many keys, so the same repository does not get a further one.
    changed.clientPassword = clientPassword
    changed.credentials = credentials
    for (name, value) in posted.credentials { changed.credentials[name] = value.isEmpty ? nil : value }
    return changed
  }
}
