import Base
import Diagnostics
import JSON
import State
import Synchronization
import Testing
import Wire
import Workload

@testable import Server

/// The server has saved its state once.
@Suite struct RepositoryTests {
  private let repository = MemoryRepository()
  private let server: LoneServer

  init() throws {
    server = try LoneServer { [repository] in ($0.repositoryTool, $0.backupStore) = (repository, repository) }
    _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "a", "Items": ["a": "b"]]])
    let settings: JSONObject = ["Location": "/r", "Password": "horse", "KeepLast": 2, "KeepDaily": 0, "KeepWeekly": 0]
    _ = try server.call(.nomaddConfigureBackups, settings)
    server.pass(.seconds(10))
    try #require(repository.ids.count == 1)
  }

  private var problems: [Diagnostic.Kind] {
    let cluster = server.machine.core.region.raft.cluster
    return VolumeBackupObservations(in: server.state, raftCluster: cluster, rights: .management, at: server.now.wall)
      .diagnostics.map(\.kind)
  }

  /// Returns the failure.
  @discardableResult private func perform(_ action: JSONValue) throws -> String {
    let id = try server.call(.nomaddChangeVolume, ["Action": action, "VolumeID": "state"])["ID"]?.string
    server.pass(.seconds(10))
    let activities = server.machine.core.volumeActivities
    return try #require(activities.first { $0.id == id && $0.hasEnded }).failure
  }

  private func addState(tags: [String]) { _ = repository.upload("", host: "", tags: tags, to: BackupRepository()) }
  private func history(_ id: String) throws -> VolumeHistory? { try BackupCatalog(server.state).history(of: id) }

  private func store(_ history: VolumeHistory) {
    server.drive { machine, _, effects in
      try? OwnTables.histories.write(history, id: history.id, &machine.core, &effects)
    }
  }

  @Test func `a cluster that is not the writer neither saves nor prunes until it takes over`() throws {
    for _ in 0..<3 { try perform("backup") }
    try #require(history("state")?.expired.isEmpty == false && problems.isEmpty)
    // The other's state is empty, and so cannot be read.
    addState(tags: [repository.saved.withLock { $0[0].listed.tags[0] }, "writer:2:other"])
    let before = repository.ids
    #expect(try perform("backup").contains("take-over"))
    _ = try server.call(.nomaddConfigureBackups, ["Interval": 10_000_000_000])
    server.pass(.minutes(1))
    #expect(repository.ids == before && problems == [.repositoryReadOnly])
    #expect(try perform("take-over") == "" && problems.isEmpty && !repository.ids.contains(before[0]))
  }

  @Test func `a rebuilt cluster only reads`() throws {
    #expect(BackupCatalog(server.state).isReadOnly(forRaftCluster: "rebuilt.1"))
    let origin = try StateOrigin(server.machine.core, leadingSince: server.now.wall)
    func states(_ tag: String) -> [ListedSnapshot] { [ListedSnapshot(id: "a", time: origin.since, tags: [tag])] }
    #expect(try origin.claim(after: states("writer:3:\(origin.writer)")).number == 3)
    #expect(throws: RequestError.self) { try origin.claim(after: states("writer:1:original")) }
  }

  @Test(arguments: [1, 2]) func `a second writer is told, with our claim or without any`(tagCount: Int) throws {
    addState(tags: repository.saved.withLock { Array($0[0].listed.tags.prefix(tagCount)) })
    #expect(try perform("backup") == "" && problems == [.repositoryShared])
  }

  @Test func `a missing snapshot is told, and listed again if it returns`() throws {
    let lost = repository.saved.withLock { $0.removeFirst() }
    try perform("backup")
    #expect(try problems == [.snapshotsMissing] && history("state")?.snapshots.count == 1)
    repository.saved.withLock { $0.insert(lost, at: 0) }
    try perform("backup")
    #expect(try problems.isEmpty && history("state")?.snapshots.last?.id == lost.listed.id)
  }

  @Test func `an older state learns of completed snapshots, and of no others`() throws {
    func volume(with id: String) -> VolumeHistory {
      var (history, snapshot) = (VolumeHistory(), VolumeSnapshot())
      (snapshot.id, snapshot.repository) = (id, "volumes")
      (history.volume.config.id, history.snapshots) = ("db", [snapshot])
      return history
    }
    let older = [try #require(try history("state")), volume(with: "pruned")]
    repository.volumes.withLock { $0 = ["complete", "broken"] }
    store(volume(with: "complete"))
    try perform("backup")
    server.pass(.minutes(3))
    for history in older { store(history) }
    server.drive { machine, _, effects in machine.volumeData.didBecomeLeader(&machine.core, &effects) }
    server.pass(.seconds(10))
    #expect(try history("db")?.snapshots.map(\.id) == ["complete"] && history("db")?.missing == [] && problems.isEmpty)
  }

  /// What a reader of the variable gets from one of Nomad's servers.
  private func revealsPassword() throws -> Bool {
    try #require(server.state.decrypted(OwnTables.repository.key())?.items).values.contains {
      ($0 + String(decoding: (try? Base64.decode($0)) ?? [], as: UTF8.self)).contains("horse")
    }
  }

  @Test func `the password is sealed, and outlasts its root key`() throws {
    let settings = try #require(BackupCatalog(server.state).repository)
    #expect(try !revealsPassword())
    let former = try #require(server.state.activeRootKey).key
    _ = try server.call(.keyringRotate, ["Full": true])
    server.pass(.minutes(1))
    _ = try server.call(.keyringDelete, ["KeyID": .string(former)])
    #expect(try !revealsPassword() && BackupCatalog(server.state).repository == settings)
  }

  @Test func `a seal whose key is gone is reported, and costs only the secrets`() throws {
    var items = try #require(server.state.decrypted(OwnTables.repository.key())?.items)
    items["sealed_with"] = "gone"
    server.plant(items, at: "backups/repository")
    #expect(OwnTables.diagnostics(in: server.state, rights: .management).first?.remedy.contains("enable") == true)
    _ = try server.call(.nomaddConfigureBackups, ["Location": "/r", "Password": "horse"])
    #expect(BackupCatalog(server.state).repository?.keepLast == 2)
  }

  @Test func `a record that cannot be read is reported and kept, while the schedule goes on`() throws {
    #expect(OwnTables.diagnostics(in: server.state, rights: .management).isEmpty)
    let later = EncodedFields("Kind", "later").packed
    server.plant(["record": Base64.encode(later.bytes)], at: "backups/volumes/bad")
    server.stepClock(by: .hours(7))
    server.pass(.seconds(10))
    #expect(repository.ids.count == 2)
    #expect(OwnTables.diagnostics(in: server.state, rights: .management).first?.cause.contains("volumes/bad") == true)
  }

  @Test func `an interval that is given stays, until it is given as zero`() throws {
    func followsCost(after settings: JSONObject) throws -> Bool? {
      _ = try server.call(.nomaddConfigureBackups, settings)
      return BackupCatalog(server.state).repository?.followsCost
    }
    #expect(try followsCost(after: ["KeepDaily": 1]) == true)
    #expect(try followsCost(after: ["Interval": .integer(Interval.hours(6).nanoseconds)]) == false)
    #expect(try followsCost(after: ["KeepDaily": 2]) == false)
    #expect(try followsCost(after: ["Interval": 0]) == true)
  }

  @Test func `a failed prune is tried again soon, and at once after a backup by hand`() throws {
    for _ in 0..<3 { try perform("backup") }
    let catalog = BackupCatalog(server.state)
    let prune = VolumeChange(.prune, of: VolumeHistory.stateID)
    try #require(catalog.histories().contains { !$0.expired.isEmpty })
    func isDue(_ schedule: BackupSchedule) -> Bool {
      var schedule = schedule
      return schedule.duties(catalog, isReadOnly: false, isBackingUp: false, at: server.now).contains {
        $0.change == prune
      }
    }
    var failed = BackupSchedule()
    failed.handleQueued(.init(change: prune, pause: .hours(24)), at: server.now.instant)
    failed.handleEnd(of: prune, succeeded: false, isManual: false, at: server.now.instant)
    var asked = failed
    asked.handleEnd(of: BackupSchedule.upload, succeeded: true, isManual: true, at: server.now.instant)
    #expect(!isDue(failed) && isDue(asked))
    server.sleep(.minutes(11))
    #expect(isDue(failed))
  }

  @Test func `changing one setting keeps the others, but no secret follows to another location`() throws {
    _ = try server.call(.nomaddConfigureBackups, ["KeepWeekly": 5])
    let stored = try #require(BackupCatalog(server.state).repository)
    #expect([stored.keepLast, stored.keepDaily, stored.keepWeekly] == [2, 0, 5] && stored.password == "horse")
    #expect(try server.refusal(.nomaddConfigureBackups, ["Location": "/other"]).contains("needs a password"))
  }
}
