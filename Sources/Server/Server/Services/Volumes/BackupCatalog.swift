import ACL
import Base
import Diagnostics
import State
import Wire
import Workload

/// Whose state a snapshot in the repository holds.
public struct StateOrigin: Sendable {
  /// restic's host name, one for each region. A rebuild fetches the latest snapshot of this host.
  public let host: String
  /// restic's tag. It has the cluster ID of the state, which unlike Raft's outlasts a rebuild from a backup.
  public let tag: String

  init(_ core: ServerCore) throws(RequestError) {
    guard let cluster = core.replica.state.cluster?.clusterID else { throw .refused(core.noLeaderText) }
    host = "state-" + core.configuration.region.name
    tag = "cluster-" + cluster
  }
}

/// The leader's own use of restic. Every method blocks, and its errors name the cause and the remedy.
public protocol RepositoryTool: Sendable {
  /// Creates both repositories unless they exist, checks the password, and fills in the IDs and the clients' password.
  /// Refuses a repository in which the region's latest state is that of another cluster.
  func open(_ repository: BackupRepository, for origin: StateOrigin) throws -> BackupRepository
  /// Saves a server's backup, and reads it back.
  func upload(_ path: String, from origin: StateOrigin, to repository: BackupRepository) throws -> VolumeSnapshot
  /// Removes snapshots, and the data that only they have needed.
  func forget(_ snapshots: [String], in repository: BackupRepository) throws
}

/// The repository's settings and each volume's snapshots. They are kept in variables, which are encrypted, and which
/// Nomad's servers replicate too.
struct BackupCatalog {
  let state: StateStore
  let repository: BackupRepository?

  /// The API neither reads nor writes this variable, so no task gets the credentials, even without ACLs.
  static let settings = variable("repository")
  private static let item = "record"

  init(_ state: StateStore) throws {
    self.state = state
    repository = try Self.read(Self.settings, state)
  }

  private static func variable(_ name: String) -> ScopedName { ScopedName("nomadd/backups/" + name, in: "default") }
  static func variable(ofVolume id: String) -> ScopedName { variable("volumes/" + id) }
  static func owns(_ key: ScopedName) -> Bool { key.namespace == "default" && key.name.hasPrefix(variable("").name) }

  /// Whether the region has a repository, or has moved a volume.
  static func isUsed(in state: StateStore) -> Bool {
    !state.variablePaths(beginningWith: variable(""), limit: 1).isEmpty
  }

  private static func read<Value: Record>(_ key: ScopedName, _ state: StateStore) throws -> Value? {
    guard let text = try state.decrypted(key)?.items?[item] else { return nil }
    let bytes = try Base64.decode(text)
    return try Value(decoding: bytes.bytes)
  }

  static func write(
    _ value: some Record, to key: ScopedName, for caller: CallerID? = nil, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    let bytes = value.packed
    try VariableService.setOwn(key, to: [item: Base64.encode(bytes.bytes)], for: caller, &core, &effects)
  }

  /// Nil for an ID that is unknown.
  func history(of id: String) throws -> VolumeHistory? {
    try history(of: id, current: state.hostVolumes.first { $0.config.id == id })
  }

  /// One for each dynamic volume, then those of static and deleted ones, and that of the state.
  func histories() throws -> [VolumeHistory] {
    let volumes = state.hostVolumes
    let prefix = Self.variable(ofVolume: "")
    let stored = state.variablePaths(beginningWith: prefix, limit: .max).map { String($0.dropFirst(prefix.name.count)) }
    let others = Set(stored + [VolumeHistory.stateID]).subtracting(volumes.map(\.config.id)).sorted()
    return try volumes.compactMap { try history(of: $0.config.id, current: $0) }
      + others.compactMap { try history(of: $0, current: nil) }
  }

  private func history(of id: String, current: HostVolume?) throws -> VolumeHistory? {
    guard var history: VolumeHistory = try Self.read(Self.variable(ofVolume: id), state) else {
      guard id == VolumeHistory.stateID, repository != nil else { return current.map { VolumeHistory($0) } }
      var history = VolumeHistory(HostVolume(), kind: .state)
      history.volume.config.id = id
      history.volume.config.namespace = "default"
      return history
    }
    history.snapshots.removeAll { $0.repository != repository?.id && $0.repository != repository?.stateID }
    if let current {
      history.kind = .dynamic
      history.volume = current
    } else if history.kind == .dynamic {
      history.kind = .deleted
    }
    return history.kind == .deleted && history.snapshots.isEmpty ? nil : history
  }

  /// `Nomadd.VolumeBackups`.
  static func list(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    let query = StateQuery(request, core)
    let activities = core.volumeActivities
    return PreparedRead(nil, index: max(1, query.state.lastIndex), isLong: query.isLong(reading: .hostVolumes)) {
      let catalog = try BackupCatalog(query.state)
      var list = VolumeBackupList()
      list.repository = catalog.repository?.withoutSecrets
      list.volumes = try catalog.histories().filter {
        $0.isVisible(with: query.caller.rights) && query.covers($0.volume.config.namespace)
      }
      let ids = Set(list.volumes.map(\.id))
      list.activities = activities.filter { ids.contains($0.change.volumeID) || query.caller.rights.isManagement }
      if !query.caller.rights.isManagement {
        list.repository?.location = ""
        for index in list.volumes.indices { hideRepository(in: &list.volumes[index].failure) }
        for index in list.activities.indices { hideRepository(in: &list.activities[index].failure) }
      }
      return EncodedFields(of: list)
    }
  }

  /// Removes restic's own words from a failure, because they name the repository's address in many forms.
  static func hideRepository(in failure: inout String) {
    guard let quotation = failure.firstRange(of: "restic has failed (") else { return }
    failure = String(failure[..<quotation.lowerBound]) + "restic has failed; a management token shows why"
  }
}

extension VolumeHistory {
  /// Static volumes and the servers' state belong to no namespace.
  var needsManagement: Bool { kind == .static || kind == .state }

  fileprivate func isVisible(with rights: Rights) -> Bool {
    needsManagement ? rights.isManagement : rights.allows(.hostVolumeRead, in: volume.config.namespace)
  }
}

extension VolumeBackupObservations {
  init(in state: StateStore, rights: Rights, at now: WallTime) {
    self.init()
    guard rights.allows(.hostVolumeRead, in: "*") else { return }
    // If the records cannot be decrypted, the volumes count as having no backup. The leader logs why.
    let catalog = try? BackupCatalog(state)
    let histories = (try? catalog?.histories()) ?? state.hostVolumes.map { VolumeHistory($0) }
    for var history in histories where history.isVisible(with: rights) {
      if !rights.isManagement { BackupCatalog.hideRepository(in: &history.failure) }
      add(history, on: history.volume.node.flatMap(state.node), in: catalog?.repository, at: now)
    }
  }
}
