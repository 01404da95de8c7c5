import Archive
import Base
import Raft
import Region
import State
import Wire

/// Every server keeps backups of its own, so that any disk that survives has one.
///
/// The wall clock is read once after a start, to learn the age of the newest backup. From then on only the monotonic
/// clock decides. A failure of the operator's command retries that command and not the backup, which would rotate the
/// older ones away.
struct BackupService: Service {
  private enum Stage {
    /// Waits until the server belongs to a cluster. Next: `resting`.
    case starting
    /// Idle until a backup, a copy or a retry is due. Next: `busy`.
    case resting(until: Instant)
    /// A call to the leader or work on another thread is under way. Next: `catchingUp` or `resting`.
    case busy
    /// Waits until the state holds this entry. Next: `busy` or `resting`.
    case catchingUp(to: LogIndex, until: Instant)
  }

  /// The newest backup that is known to be good.
  struct Newest {
    var member: BackupSeries.Member
    var takenAt: Instant
  }

  private var stage = Stage.starting
  private(set) var series: BackupSeries?
  private(set) var newest: Newest?
  private var backupDue = Instant.start
  private var copyDue = Instant.start
  /// When the newest backup, or the lack of any, is reported as overdue.
  private(set) var overdueAt = Instant.distantFuture
  private(set) var writeFailure: String?
  private(set) var copyFailure: String?
  /// Why a backup that is due has not begun. That is normal for a moment, so the reason matters only once the backup is
  /// overdue.
  private(set) var delayReason: String?
  private var failuresInARow = 0
  /// A worker thread is checking whether the newest backup still exists.
  private var isCheckingPresence = false
  /// The presence check had not returned when the next one was due, as on a network file system whose server is gone.
  private(set) var isDirectoryHanging = false
  /// The CA has been replaced since the last backup began.
  private var isAuthorityReplaced = false
  /// Operators whose backup has yet to begin, and those who wait for the one that is under way.
  private var queuedCallers: [(caller: CallerID, until: Instant)] = []
  private var activeCallers: [(caller: CallerID, until: Instant)] = []
  var peers = BackupPeers()

  /// The delay before the backup directory is first read, which keeps that I/O away from cluster formation.
  private static let startDelay = Interval.seconds(1)
  /// The first backup of a cluster waits for the first leader's own entries, such as the management token.
  private static let firstDelay = Interval.seconds(15)
  private static let leaderCallTimeout = Interval.seconds(10)
  private static let catchUpTimeout = Interval.seconds(30)
  private static let retryDelayMin = Interval.seconds(15)
  private static let retryDelayMax = Interval.hours(1)
  private static let callersMax = 64

  func deadline(_ core: ServerCore) -> Instant? {
    guard core.configuration.backupStore != nil else { return nil }
    switch stage {
    case .starting: return Self.cluster(core) == nil ? nil : core.now.instant
    case .resting(let until), .catchingUp(_, let until): return earliest(until, peers.due)
    case .busy: return peers.due
    }
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    if core.isDue(peers.due) {
      // `exchange` returns true once a minute, which also paces the check that the newest backup still exists.
      if peers.exchange(report(core), &core, &effects) { checkPresence(&core) }
    }
    switch stage {
    case .starting: stage = .resting(until: core.now.instant + Self.startDelay)
    case .resting(let until): if core.isDue(until) { begin(&core, &effects) }
    case .catchingUp(_, let until):
      if core.isDue(until) { postpone("this server has not caught up with the leader", &core, &effects) }
    case .busy: break
    }
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard case .catchingUp(let target, _) = stage, index >= target, core.region.raft.hasCaughtUp else { return }
    write(&core, &effects)
  }

  /// `Nomadd.Backup`: answers when a backup that began after the request is on the disk, and has been copied.
  mutating func backUpNow(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore) throws(RequestError) {
    guard core.configuration.backupStore != nil else {
      throw .refused("this server keeps no backups; see the block server.backup of its configuration")
    }
    guard Self.cluster(core) != nil else { throw .refused("No cluster leader") }
    guard queuedCallers.count < Self.callersMax else { throw .refused("too many callers wait for a backup; try again") }
    queuedCallers.append((request.caller, core.now.instant + Self.leaderCallTimeout))
    if case .resting = stage { stage = .resting(until: core.now.instant) }
  }

  /// Triggers a new backup after the CA has been replaced. Restoring an older backup would bring back the old CA, whose
  /// key may have been stolen.
  mutating func authorityReplaced(_ core: ServerCore) {
    isAuthorityReplaced = true
    if case .resting = stage { stage = .resting(until: core.now.instant) }
  }

  private mutating func begin(_ core: inout ServerCore, _ effects: inout Effects) {
    guard let series, series.cluster == Self.cluster(core) else { return findNewest(&core, &effects) }
    if !queuedCallers.isEmpty || isAuthorityReplaced || core.isDue(backupDue) { return queryLeader(&core, &effects) }
    if needsCopy(core), core.isDue(copyDue) { return runCopyCommand(&core) }
    scheduleNextStep(core)
  }

  private mutating func scheduleNextStep(_ core: ServerCore) {
    let next = needsCopy(core) ? min(backupDue, copyDue) : backupDue
    stage = .resting(until: queuedCallers.isEmpty && !isAuthorityReplaced ? next : core.now.instant)
    peers.announceChange(at: core.now.instant)
  }

  private func needsCopy(_ core: ServerCore) -> Bool {
    newest?.member.isCopied == false && !core.configuration.backup.command.isEmpty
  }

  // MARK: What the directory holds

  /// The cluster's ID. Raft's ID is preferred because it changes when a cluster is rebuilt, even from a backup. Nomad's
  /// clusters have only the ID in their state.
  private static func cluster(_ core: ServerCore) -> String? {
    core.region.raft.cluster ?? core.replica.state.cluster?.clusterID
  }

  private mutating func findNewest(_ core: inout ServerCore, _ effects: inout Effects) {
    guard let store = core.configuration.backupStore, let cluster = Self.cluster(core) else {
      return postpone("this server belongs to no cluster", &core, &effects)
    }
    let own = core.configuration.region
    let found = BackupSeries(region: own.name, server: own.serverName, cluster: cluster, in: store)
    // Set the deadline before listing the directory, so that backups become overdue even if the listing hangs.
    if overdueAt == .distantFuture {
      overdueAt = core.now.instant + Self.firstDelay + Self.overdueGracePeriod(core)
      peers.announceChange(at: core.now.instant)
    }
    stage = .busy
    core.offLoop("backup", in: .backups) {
      Result { try found.newest() }
    } then: { server, result, effects in
      server.backups.existingBackupsListed(found, result, &server.core, &effects)
    }
  }

  private mutating func existingBackupsListed(
    _ found: BackupSeries, _ result: Result<(member: BackupSeries.Member?, damaged: [String]), any Error>,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let now = core.now.instant
    let interval = core.configuration.backup.interval
    series = found
    newest = nil
    backupDue = now + min(interval, Self.firstDelay)
    overdueAt = backupDue + Self.overdueGracePeriod(core)
    defer { scheduleNextStep(core) }
    switch result {
    case .failure(let error): writeFailure = recordFailure(error, &effects)
    case .success(let (member, damaged)):
      for text in damaged { effects.log.log(.error, "nomad.backup", "a backup is damaged", ["error": text]) }
      guard let member else { return }
      let age = Interval.seconds(core.now.wall.unixSeconds) - .seconds(member.manifest.unixSeconds)
      // A backup from the future means that the clock was or is wrong, so its age is unknown.
      if age < .zero { return }
      setNewestBackup(member, takenAt: now - age, core)
      if member.hasFormerAuthority { backupDue = min(backupDue, now + Self.firstDelay) }
    }
  }

  private mutating func setNewestBackup(_ member: BackupSeries.Member, takenAt: Instant, _ core: ServerCore) {
    newest = Newest(member: member, takenAt: takenAt)
    backupDue = takenAt + core.configuration.backup.interval
    copyDue = .start
    overdueAt = backupDue + Self.overdueGracePeriod(core)
  }

  /// How long after its due time a backup is reported as overdue. Writing a large one takes minutes.
  private static func overdueGracePeriod(_ core: ServerCore) -> Interval {
    min(max(core.configuration.backup.interval, .seconds(10)), .minutes(30))
  }

  /// Forgets the newest backup if its file was removed. A copied backup is exempt, because the copy command may have
  /// moved the file.
  private mutating func checkPresence(_ core: inout ServerCore) {
    guard let store = series?.store, let member = newest?.member, !member.isCopied else { return }
    // Each further check of a directory that hangs would hold another thread, until none is left for the planner.
    guard !isCheckingPresence else {
      isDirectoryHanging = true
      return peers.announceChange(at: core.now.instant)
    }
    isCheckingPresence = true
    core.offLoop("backup", in: .backups) {
      // A directory that cannot be listed is reported by the search that follows.
      (try? store.names())?.contains(member.name) ?? false
    } then: { server, isThere, _ in
      server.backups.finishPresenceCheck(at: server.core.now.instant)
      if !isThere { server.backups.forget(member.name, server.core) }
    }
  }

  private mutating func finishPresenceCheck(at now: Instant) {
    if isDirectoryHanging { peers.announceChange(at: now) }
    isCheckingPresence = false
    isDirectoryHanging = false
  }

  private mutating func forget(_ name: String, _ core: ServerCore) {
    guard case .resting = stage, newest?.member.name == name, newest?.member.isCopied == false else { return }
    // Without a series, `begin` lists the directory again.
    series = nil
    stage = .resting(until: core.now.instant)
  }

  // MARK: Waiting for every acknowledged write

  /// A follower makes a consistent read of the leader's address, and then asks that server where its log ends. That
  /// server has led after the backup began, so its log holds every write that was acknowledged before. Nomad's servers
  /// answer both RPCs too.
  private mutating func queryLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    activeCallers = queuedCallers
    queuedCallers = []
    switch core.route {
    case .here where core.isConfirmedLeader(since: nil): write(&core, &effects)
    case .here, .notReady, .noLeader: postpone("there is no leader", &core, &effects)
    case .leader(let address):
      callLeader(.statusLeader, at: address, &core, &effects) { service, reply, core, effects in
        guard let leader = SocketAddress(try String(decoding: reply.bytes)) else { throw WireError.malformed }
        service.queryLastIndex(at: leader, &core, &effects)
      }
    }
  }

  private mutating func queryLastIndex(at leader: SocketAddress, _ core: inout ServerCore, _ effects: inout Effects) {
    callLeader(.statusRaftStats, at: leader, &core, &effects) { service, reply, core, effects in
      let last = try reply.bytes.field("LastIndex", or: UInt64.max)
      service.stage = .catchingUp(to: LogIndex(last), until: core.now.instant + Self.catchUpTimeout)
      service.applied(through: core.replica.appliedIndex, &core, &effects)
    }
  }

  private mutating func callLeader(
    _ method: RPCMethod, at address: SocketAddress, _ core: inout ServerCore, _ effects: inout Effects,
    then proceed: @escaping @Sendable (inout BackupService, [UInt8], inout ServerCore, inout Effects) throws -> Void
  ) {
    stage = .busy
    let request = QueryOptions(region: core.configuration.region.name).packed
    core.call(method, to: address, within: Self.leaderCallTimeout, request, &effects) { server, answer, effects in
      switch answer {
      case .reply(let reply):
        do { try proceed(&server.backups, reply, &server.core, &effects) } catch {
          server.backups.postpone("the leader's answer cannot be read (\(error))", &server.core, &effects)
        }
      case .refused(let text), .none(let text):
        server.backups.postpone("the leader does not answer (\(text))", &server.core, &effects)
      }
    }
  }

  private mutating func postpone(_ reason: String, _ core: inout ServerCore, _ effects: inout Effects) {
    let now = core.now.instant
    delayReason = reason
    queuedCallers = activeCallers + queuedCallers
    activeCallers = []
    for (caller, until) in queuedCallers where until <= now {
      let remedy = "'nomad operator snapshot save -stale' saves the state as this server has it"
      core.fail(caller, "no backup was made, because \(reason); \(remedy)", &effects)
    }
    queuedCallers.removeAll { $0.until <= now }
    stage = .resting(until: now + (queuedCallers.isEmpty ? .seconds(2) : .milliseconds(250)))
  }

  // MARK: Writing and copying

  private mutating func write(_ core: inout ServerCore, _ effects: inout Effects) {
    guard let series, !core.replica.hasDiverged, let position = core.region.raft.metadata(at: core.replica.appliedIndex)
    else { return postpone("this server waits for the leader's state", &core, &effects) }
    delayReason = nil
    isAuthorityReplaced = false
    let began = core.now.instant
    guard core.replica.state.canSnapshot else {
      let text = "the state holds work that this server does not model; save snapshots from a Nomad server"
      return written(.failure(SpoolError(text)), began: began, &core, &effects)
    }
    let add = Self.prepare(series, at: position, core, &effects)
    let retained = core.configuration.backup.retained
    stage = .busy
    core.offLoop("backup", in: .backups) {
      Result { () throws -> Written in
        let member = try add()
        return Written(member: member, pruning: Result { try series.prune(keeping: retained) })
      }
    } then: { server, result, effects in
      server.backups.written(result, began: began, &server.core, &effects)
    }
  }

  /// Adds a backup to a series, and blocks meanwhile.
  typealias Writer = @Sendable () throws -> BackupSeries.Member

  private static func prepare(
    _ series: BackupSeries, at position: SnapshotMetadata, _ core: ServerCore, _ effects: inout Effects
  ) -> Writer {
    let own = core.configuration.region
    let metadata = SnapshotArchiveMetadata(
      index: position.index, term: position.term, configuration: position.configuration,
      configurationIndex: position.configurationIndex, unixMilliseconds: core.now.wall.unixMilliseconds)
    let manifest = ClusterBackup.Manifest(
      region: own.name, cluster: series.cluster, server: own.serverName, index: position.index.value,
      unixSeconds: core.now.wall.unixSeconds)
    let keys = core.region.membership.gossip.cipher?.keys ?? []
    return { [state = core.replica.state, scratch = effects.makeSpool()] in
      try series.add(state, metadata, manifest, gossipKeys: keys, scratch: scratch)
    }
  }

  /// A backup for the repository. It has a hidden series of its own, so that it rotates no local backup away.
  static func prepareUpload(_ core: ServerCore, _ effects: inout Effects) throws -> (BackupSeries, Writer) {
    let name = core.configuration.region.serverName
    guard let store = core.configuration.backupStore else {
      throw RequestError.refused("\(name) keeps no backups; see the block server.backup of its configuration")
    }
    guard let cluster = cluster(core), core.replica.state.canSnapshot,
      let position = core.region.raft.metadata(at: core.replica.appliedIndex)
    else { throw RequestError.refused("\(name) cannot save its state; 'nomad operator backup' says why") }
    let series = BackupSeries(region: ".upload", server: name, cluster: cluster, in: store)
    return (series, prepare(series, at: position, core, &effects))
  }

  /// A new backup counts even if the old ones could not be removed.
  private struct Written: Sendable {
    let member: BackupSeries.Member
    let pruning: Result<Void, any Error>
  }

  private mutating func written(
    _ result: Result<Written, any Error>, began: Instant, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    switch result {
    case .failure(let error):
      writeFailure = recordFailure(error, &effects)
      backupDue = core.now.instant + retryDelay(core)
      finish(failure: writeFailure.map { "no backup was made: " + $0 }, &core, &effects)
    case .success(let written):
      setNewestBackup(written.member, takenAt: began, core)
      // A backup that takes longer than the interval must not keep a thread busy all the time.
      backupDue = max(backupDue, core.now.instant + (core.now.instant - began))
      writeFailure = nil
      if case .failure(let error) = written.pruning { writeFailure = recordFailure(error, &effects) }
      effects.log.log(
        .info, "nomad.backup", "wrote a backup and read it back",
        ["path": report(core).path, "index": "\(written.member.manifest.index)"])
      if needsCopy(core) { runCopyCommand(&core) } else { finish(failure: nil, &core, &effects) }
    }
  }

  private mutating func runCopyCommand(_ core: inout ServerCore) {
    guard let series, let name = newest?.member.name else { return scheduleNextStep(core) }
    stage = .busy
    peers.announceChange(at: core.now.instant)
    core.offLoop("backup", in: .backups) {
      Result { try series.runCopyCommand(name) }
    } then: { server, result, effects in
      server.backups.copied(result, &server.core, &effects)
    }
  }

  private mutating func copied(_ result: Result<Void, any Error>, _ core: inout ServerCore, _ effects: inout Effects) {
    switch result {
    case .success:
      newest?.member.isCopied = true
      copyFailure = nil
    case .failure(let error):
      copyFailure = recordFailure(error, &effects)
      copyDue = core.now.instant + retryDelay(core)
    }
    let path = report(core).path
    finish(failure: copyFailure.map { "\(path) was written, but \($0)" }, &core, &effects)
  }

  private mutating func finish(failure: String?, _ core: inout ServerCore, _ effects: inout Effects) {
    if writeFailure == nil, copyFailure == nil { failuresInARow = 0 }
    let reply = report(core)
    for (caller, _) in activeCallers {
      if let failure { core.fail(caller, failure, &effects) } else { core.respond(caller, &effects, with: reply) }
    }
    activeCallers = []
    scheduleNextStep(core)
  }

  private mutating func recordFailure(_ error: any Error, _ effects: inout Effects) -> String {
    failuresInARow += 1
    effects.log.log(.error, "nomad.backup", "backing up has failed", ["error": "\(error)"])
    return "\(error)"
  }

  private func retryDelay(_ core: ServerCore) -> Interval {
    let doubled = Self.retryDelayMin * (1 << min(max(failuresInARow - 1, 0), 10))
    return min(doubled, Self.retryDelayMax, core.configuration.backup.interval)
  }
}
