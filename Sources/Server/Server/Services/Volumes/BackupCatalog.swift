import ACL
import Base
import Diagnostics
import State
import Wire
import Workload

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
    _ value: some Record, to key: ScopedName, for caller: CallerID? = nil, answer: ProposalAnswer = .writeMeta,
    _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    let bytes = value.packed
    try VariableService.setOwn(
      key, to: [item: Base64.encode(bytes.bytes)], for: caller, answer: answer, &core, &effects)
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
    return history.kind == .deleted && history.snapshots.isEmpty && history.missing.isEmpty ? nil : history
  }

  /// Whether the repository had another writer at the last look. Before the first, that is the original cluster.
  func isReadOnly(forRaftCluster own: String?) -> Bool {
    guard repository != nil, let original = state.cluster?.clusterID else { return false }
    let writer = (try? history(of: VolumeHistory.stateID))?.findings.writer ?? ""
    return (writer.isEmpty ? original : writer) != (own ?? original)
  }

  /// `Nomadd.VolumeBackups`.
  static func list(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    let query = StateQuery(request, core)
    let activities = core.volumeActivities
    let cluster = core.region.raft.cluster
    return PreparedRead(nil, index: max(1, query.state.lastIndex), isLong: query.isLong(reading: .hostVolumes)) {
      let catalog = try BackupCatalog(query.state)
      var list = VolumeBackupList()
      list.repository = catalog.repository?.withoutSecrets
      list.isReadOnly = catalog.isReadOnly(forRaftCluster: cluster)
      list.volumes = try catalog.histories().filter {
        $0.isVisible(with: query.caller.rights) && query.covers($0.volume.config.namespace)
      }
      let ids = Set(list.volumes.map(\.id))
      list.activities = activities.filter {
        ids.contains($0.change.volumeID) || $0.change.action == .survey || query.caller.rights.isManagement
      }
      if !query.caller.rights.isManagement {
        list.repository?.location = ""
        for index in list.volumes.indices { list.volumes[index].hideRepository() }
        for index in list.activities.indices where !list.activities[index].isFailurePublic {
          list.activities[index].failure = hiddenFailure
        }
      }
      return EncodedFields(of: list)
    }
  }

  /// Stands for a failure that may quote restic, which names the repository's address in many forms.
  fileprivate static let hiddenFailure = "the work has failed; a management token shows why"
}

extension VolumeHistory {
  /// Static volumes and the servers' state belong to no namespace.
  var needsManagement: Bool { kind == .static || kind == .state }

  fileprivate mutating func hideRepository() {
    if !failure.isEmpty, !isFailurePublic { failure = BackupCatalog.hiddenFailure }
  }

  fileprivate func isVisible(with rights: Rights) -> Bool {
    needsManagement ? rights.isManagement : rights.allows(.hostVolumeRead, in: volume.config.namespace)
  }
}

extension VolumeBackupObservations {
  init(in state: StateStore, raftCluster: String?, rights: Rights, at now: WallTime) {
    self.init()
    guard rights.allows(.hostVolumeRead, in: "*") else { return }
    // If the records cannot be decrypted, the volumes count as having no backup. The leader logs why.
    let catalog = try? BackupCatalog(state)
    self = Self(isReadOnly: catalog?.isReadOnly(forRaftCluster: raftCluster) ?? false)
    let histories = (try? catalog?.histories()) ?? state.hostVolumes.map { VolumeHistory($0) }
    for var history in histories where history.isVisible(with: rights) {
      if !rights.isManagement { history.hideRepository() }
      add(history, on: history.volume.node.flatMap(state.node), in: catalog?.repository, at: now)
    }
  }
}
