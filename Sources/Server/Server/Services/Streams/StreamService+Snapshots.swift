import ACL
import ACLRecords
import Archive
import Base
import Crypto
import Raft
import Scheduler
import State
import Wire
import Workload

/// Operator snapshots. Archives are packed and unpacked on another thread. They are kept in spools: buffers that spill
/// to a temporary file.
extension StreamService {
  /// An archive that arrives is written to the disk whenever this much of it waits.
  private static let spillBytes = 8 << 20

  /// Returns false, and fails the stream, if `snapshotsMax` snapshots are already in progress.
  private mutating func checkSnapshotLimit(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects)
    -> Bool
  {
    let count = tasks.values.count { $0.isSnapshot && [.collecting, .queued, .working, .sending].contains($0.stage) }
    if count < Self.snapshotsMax { return true }
    failStream(id, 429, "\(Self.snapshotsMax) snapshots are being saved or restored; try again", &core, &effects)
    return false
  }

  private mutating func queue(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    tasks[id]?.stage = .queued
    tasks[id]?.closeBy = nil
    startQueued(&core, &effects)
  }

  private mutating func startQueued(_ core: inout ServerCore, _ effects: inout Effects) {
    while !isArchiving, let id = tasks.filter({ $0.value.stage == .queued }).keys.min() {
      tasks[id]?.stage = .working
      if tasks[id]?.method == .operatorSnapshotSave { pack(id, &core, &effects) } else { unpack(id, &core, &effects) }
    }
  }

  // MARK: Saving

  /// `Operator.SnapshotSave`.
  mutating func save(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    if !request.options.allowStale || !core.mayBackUpStale {
      guard isLeaderElseForward(request, &core, &effects) else { return }
      // A leader that was deposed without knowing it lacks what its successor has acknowledged.
      guard core.isConfirmedLeader(since: request.until) else {
        backupsHeldUntil = request.until ?? core.now.instant + ServerCore.rpcHoldTimeout
        return hold(request.id, request.until, &core, &effects)
      }
    }
    guard checkSnapshotLimit(request.id, &core, &effects) else { return }
    queue(request.id, &core, &effects)
  }

  /// Returns true, once, when snapshot requests are held and a majority has now confirmed this leader.
  mutating func takeBackupLeadershipConfirmation(_ core: ServerCore) -> Bool {
    guard let until = backupsHeldUntil, core.isConfirmedLeader(since: until) else { return false }
    backupsHeldUntil = nil
    return true
  }

  /// Packs the archive. The reply starts with the archive's digest, so the whole archive is built before any of it is
  /// sent.
  private mutating func pack(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.replica.state.canSnapshot else {
      return failStream(
        id, 500, "the state holds work that this server does not model; ask a Nomad server", &core, &effects)
    }
    guard let metadata = core.region.raft.metadata(at: core.replica.appliedIndex) else {
      return failStream(id, 500, "Raft error when taking snapshot: nothing new to snapshot", &core, &effects)
    }
    let state = core.replica.state
    let empty = effects.makeSpool()
    let milliseconds = core.now.wall.unixNanoseconds / 1_000_000
    let description = SnapshotArchiveMetadata(
      index: metadata.index, term: metadata.term, configuration: metadata.configuration,
      configurationIndex: metadata.configurationIndex, unixMilliseconds: milliseconds)
    isArchiving = true
    backup.description = (description, milliseconds / 1000)
    // Hashing the state and reading it back take as long as compressing it, so two threads encode it side by side.
    core.offLoop("check", in: .bulk) {
      Result {
        let sum = IncrementalSHA256()
        try state.writeSnapshot { sum.add($0) }
        return sum.finish()
      }
    } then: { server, result, _ in
      server.streams.backup.checksum = result
      server.streams.seal(id, &server.core)
    }
    core.offLoop("pack", in: .bulk) {
      Result {
        var writer = SnapshotArchive.Writer(into: empty)
        var (encoder, piece, hasMore) = (SnapshotEncoder(state), [UInt8](), true)
        while hasMore {
          piece.removeAll(keepingCapacity: true)
          hasMore = encoder.next(into: &piece, about: 512 << 10)
          try writer.add(piece.bytes)
        }
        return writer
      }
    } then: { server, result, _ in
      server.streams.backup.writer = result
      server.streams.seal(id, &server.core)
    }
  }

  /// Completes the archive once both the checksum and the compression have finished. Called after each of them.
  private mutating func seal(_ id: StreamTaskID, _ core: inout ServerCore) {
    guard let checksum = backup.checksum, let writer = backup.writer, let description = backup.description else {
      return
    }
    backup = PendingBackup()
    core.offLoop("seal", in: .bulk) {
      Result {
        let archive = try writer.get().finish(
          description.metadata, checksum: checksum.get(), unixSeconds: description.unixSeconds)
        return (archive, try SnapshotArchive.digest(of: archive))
      }
    } then: { server, result, effects in
      server.streams.packed(result, for: id, &server.core, &effects)
    }
  }

  private mutating func packed(
    _ result: Result<(Spool, String), any Error>, for id: StreamTaskID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    isArchiving = false
    // The stream may have ended meanwhile, for example because its token was deleted.
    guard tasks[id]?.stage == .working else { return startQueued(&core, &effects) }
    switch result {
    case .failure(let error as SnapshotError):
      let text = "a snapshot of this state could not be restored (\(error)); please report this"
      failStream(id, 500, text, &core, &effects)
    case .failure(let error): failStream(id, 500, "\(error)", &core, &effects)
    case .success(let (archive, digest)):
      var reply = SnapshotReply()
      reply.checksum = digest
      reply.meta = core.queryMeta
      tasks[id]?.toCaller.append(reply.packed)
      let source = StreamSource(
        piece: { offset in
          let bytes = try archive.chunk(at: offset)
          return (bytes, offset + bytes.count)
        }, end: archive.count)
      send(source, to: id, &core, &effects)
    }
    startQueued(&core, &effects)
  }

  // MARK: Restoring

  /// `Operator.SnapshotRestore`.
  mutating func restore(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    guard isLeaderElseForward(request, &core, &effects), checkSnapshotLimit(request.id, &core, &effects) else { return }
    tasks[request.id]?.stage = .collecting
    tasks[request.id]?.archive = effects.makeSpool()
    collect(request.id, &core, &effects)
  }

  /// Moves the chunks of the archive from the received bytes to its spool. The sender waits while that is written.
  mutating func collect(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard var task = tasks[id], task.stage == .collecting else { return }
    // Moved out, so that appending to the archive does not copy it.
    tasks[id] = nil
    let limits = core.configuration.rpc.streams
    let input = task.input
    var offset = 0
    var isComplete = false
    var failure: String?
    while !isComplete, failure == nil, offset < input.count {
      var reader = MessagePackReader(input.bytes, at: offset)
      do throws(WireError) {
        let piece = try StreamChunk(&reader)
        offset = reader.offset
        if let error = piece.error {
          if error.text == StreamChunk.endText { isComplete = true } else { failure = error.text }
        } else if task.archive.count + piece.payload.count > limits.snapshotBytes {
          failure = limits.snapshotRefusal
        } else {
          task.archive.append(piece.payload.bytes)
        }
      } catch {
        if error != .truncated || input.count - offset > StreamChunk.byteCountMax {
          failure = "msgpack decode error: \(error)"
        }
        break
      }
    }
    task.input = Array(input[offset...])
    if case .remote = task.caller, task.hasCallerEnded, !isComplete { failure = failure ?? "unexpected EOF" }
    tasks[id] = task
    if let failure { return failRestore(id, failure, &core, &effects) }
    if isComplete { return queue(id, &core, &effects) }
    renew(id, at: core.now.instant)
    guard !task.isBusy else { return }
    guard task.archive.file?.waitingBytes ?? 0 >= Self.spillBytes else {
      tasks[id]?.toNext.uncreditedBytes = 0
      return grantWindow(id, task.toNext.uncreditedBytes, &core, &effects)
    }
    tasks[id]?.isBusy = true
    core.offLoop("spill", in: .disk) { [archive = task.archive] in
      archive.spill()
    } then: { server, _, effects in
      server.streams.tasks[id]?.isBusy = false
      server.streams.collect(id, &server.core, &effects)
    }
  }

  private mutating func failRestore(
    _ id: StreamTaskID, _ text: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    effects.log.log(.error, "nomad", "failed to restore from snapshot", ["error": text])
    failStream(id, 500, "failed to restore from snapshot: \(text)", &core, &effects)
  }

  private mutating func unpack(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let archive = tasks[id]?.archive else { return }
    tasks[id]?.archive = Spool()
    isArchiving = true
    let empty = effects.makeSpool()
    let spare = effects.makeSpool()
    let replicatesOtherRegion = core.configuration.acl.isEnabled && !ACLAuthority.isLocalRegion(core)
    core.offLoop("unpack", in: .bulk) { [former = core.replica.state, now = core.now.wall] in
      Result {
        try UnpackedSnapshot(archive, into: empty, spare: spare) { state in
          let hasLaunches = state.skipLaunches(until: now, replacing: former)
          return state.suspendCopiedTokens(replicatesOtherRegion: replicatesOtherRegion, at: now) || hasLaunches
        }
      }
    } then: { server, result, effects in
      server.streams.unpacked(result, for: id, &server.core, &effects)
    }
  }

  /// Proposes a Raft barrier for the unpacked snapshot. The restore waits for it, to prove that this server still
  /// leads.
  private mutating func unpacked(
    _ result: Result<UnpackedSnapshot, any Error>, for id: StreamTaskID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    isArchiving = false
    switch result {
    case .failure(let error as SnapshotError):
      failRestore(id, "failed to read snapshot file: state.bin cannot be decoded (\(error))", &core, &effects)
    case .failure(let error): failRestore(id, "\(error)", &core, &effects)
    case .success(let snapshot) where snapshot.state.value.isRedacted:
      core.discard(snapshot.state.value)
      let reason = "the snapshot is redacted and lacks its root keys; restore one that was saved without -redact"
      failRestore(id, reason, &core, &effects)
    case .success(let snapshot) where snapshot.hasForgedAccessIDs:
      core.discard(snapshot.state.value)
      let reason = "an ACL object has an ID that no server gives out, so the snapshot was edited; restore another"
      failRestore(id, reason, &core, &effects)
    case .success(let snapshot):
      do throws(RaftError) {
        let index = try core.region.raft.barrier(at: core.now.instant, effects: &effects)
        restores[index] = PendingRestore(task: id, snapshot: snapshot)
      } catch {
        core.discard(snapshot.state.value)
        failRestore(id, error.text, &core, &effects)
      }
    }
    startQueued(&core, &effects)
  }

  /// Entries up to `index` are applied: answers the restores that a majority now has.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard !restores.isEmpty else { return }
    for (waited, restore) in restores.sorted(by: { $0.key < $1.key }) where waited <= index && restore.snapshot == nil {
      restores[waited] = nil
      answerRestore(restore.task, &core, &effects)
    }
  }

  /// Hands Raft a snapshot whose barrier is applied. False if there is none.
  ///
  /// From here until `.restoreSnapshot` is handled, the log belongs to the new state and the subsystems still see the
  /// former one, so whatever they wrote would land on top of the restore. The caller therefore has no other event of
  /// Raft pending, and handles `.restoreSnapshot` next.
  mutating func installRestore(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard !restores.isEmpty else { return false }
    let applied = core.replica.appliedIndex
    guard let barrier = restores.filter({ $0.key <= applied && $0.value.snapshot != nil }).keys.min(),
      let restore = restores.removeValue(forKey: barrier), let snapshot = restore.snapshot
    else { return false }
    var state = snapshot.state.value
    defer { core.discard(state) }
    // Change nothing if the caller has disconnected.
    guard let task = tasks[restore.task], task.stage != .ending else { return true }
    // The token may have expired during the upload. This is its last check, since the snapshot brings its own tokens.
    guard task.grant == nil || reader(of: restore.task, &core) != nil else {
      failStream(restore.task, 403, Permission.denied, &core, &effects)
      return true
    }
    tasks[restore.task]?.grant = nil
    do throws(RaftError) {
      let confirmed = try core.region.raft.restore(
        snapshot.bytes, above: LogIndex(state.lastIndex), at: core.now.instant, effects: &effects)
      state.move(to: core.region.raft.snapshotIndex.value)
      core.replica.snapshots.checked = Box(state)
      restores[confirmed] = PendingRestore(task: restore.task)
    } catch {
      let busy = "the leader is busy with another restore or with its log; nothing was changed, try again"
      failRestore(restore.task, error == .busy ? busy : error.text, &core, &effects)
    }
    return true
  }

  private mutating func answerRestore(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    effects.log.log(.info, "nomad", "restored the state from a snapshot; a majority has it")
    var reply = SnapshotReply()
    reply.meta = core.queryMeta
    tasks[id]?.toCaller.append(reply.packed)
    finishStream(id, &core, &effects)
  }

  /// Leadership was lost: fails the restores in progress, whose outcome may be unknown.
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for (_, restore) in restores.sorted(by: { $0.key < $1.key }) {
      failRestore(
        restore.task,
        restore.snapshot == nil
          ? "leadership lost before a majority had confirmed the new state; the next leader completes the "
            + "restore on all servers or undoes it on all, so repeat it to be sure"
          : "leadership lost; nothing was changed", &core, &effects)
    }
    restores.removeAll()
  }
}

extension StateStore {
  /// Whether Nomad's CLI has removed the secrets of the root keys, which it notes in their IDs.
  public var isRedacted: Bool { rootKeys.contains { $0.isExternal && $0.key.hasSuffix("[REDACTED]") } }
}

extension ACLTables {
  /// Whether an object has an ID or a name that the API does not give out, and so might not be able to delete.
  fileprivate var hasForgedIDs: Bool {
    let ids = tokens.allKeys + roles.allKeys + bindingRules.allKeys
    let names = policies.allKeys + authMethods.allKeys
    return ids.contains { RecordID<ACLToken>($0) == nil } || names.contains { !$0.isName(allowing: "-") }
  }
}

extension ACLTable {
  fileprivate var allKeys: [String] { filter { _ in true }.map(\.key) }
}

/// The content of an archive that is intact.
struct UnpackedSnapshot: Sendable {
  /// Records as a follower would be sent them.
  let bytes: Spool
  let state: Box<StateStore>
  let hasForgedAccessIDs: Bool

  /// Validates and decodes an archive before any state is changed. Blocks the calling thread.
  ///
  /// `spare` is an empty spool too, for a state that has to be written anew because `prepare` returned true.
  init(_ archive: Spool, into empty: Spool, spare: Spool, prepare: (inout StateStore) -> Bool) throws {
    var bytes = empty
    let metadata = try SnapshotArchive.read(archive) { piece in
      bytes.append(piece)
      bytes.spill()
    }
    var state = try StateStore(snapshot: bytes, index: metadata.index.value)
    // A state with records that only Nomad can write out again stays as it is.
    if state.canSnapshot, prepare(&state) {
      bytes = spare
      try state.writeSnapshot { piece in
        bytes.append(piece)
        bytes.spill()
      }
      // A spool reports a full disk only when it is read. Read it now, so that the error does not first appear in Raft.
      try bytes.forEachChunk { _ in }
    }
    hasForgedAccessIDs = state.access.hasForgedIDs
    self.bytes = bytes
    self.state = Box(state)
  }
}
