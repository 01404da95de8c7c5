import Base
import Raft
import State
import Wire

/// Operator snapshots. This decides when and where; the shell packs and unpacks the archive on another thread.
extension StreamService {
  // MARK: Saving

  /// `Operator.SnapshotSave`: hands the current state to the shell.
  mutating func save(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    let id = request.id
    guard request.options.allowStale || leads(request, &core, &effects), hasRoom(id, &core, &effects) else { return }
    guard core.replica.state.canSnapshot else {
      return failStream(
        id, 500, "the state holds work that this server does not model; ask a Nomad server", &core, &effects)
    }
    guard let metadata = core.region.raft.metadata(at: core.replica.appliedIndex) else {
      return failStream(id, 500, "Raft error when taking snapshot: nothing new to snapshot", &core, &effects)
    }
    let job = SnapshotJob(number: makeNumber())
    jobs[job] = id
    tasks[id]?.stage = .working
    core.events.append(.packSnapshot(job, metadata, core.replica.state))
  }

  /// The archive of a `.packSnapshot` with its digest (`sha-256=...`), or why there is none.
  mutating func snapshotPacked(
    _ job: SnapshotJob, _ result: Result<PackedSnapshot, RPCErrorMessage>, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let id = jobs.removeValue(forKey: job) else { return }
    switch result {
    case .failure(let error): failStream(id, 500, error.text, &core, &effects)
    case .success(let packed):
      var reply = SnapshotReply()
      reply.checksum = packed.digest
      reply.meta = core.queryMeta
      var answer: [UInt8] = []
      reply.pack(into: &answer)
      tasks[id]?.toCaller.append(answer)
      tasks[id]?.toCaller.append(packed.archive)
      finishStream(id, &core, &effects)
    }
  }

  // MARK: Restoring

  /// `Operator.SnapshotRestore`.
  mutating func restore(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    guard leads(request, &core, &effects), hasRoom(request.id, &core, &effects) else { return }
    tasks[request.id]?.stage = .collecting
    collect(request.id, &core, &effects)
  }

  /// Fails the stream unless another snapshot fits into memory.
  private mutating func hasRoom(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    let count = tasks.values.count {
      $0.isSnapshot && ($0.stage == .collecting || $0.stage == .working || $0.toCaller.count > StreamPipe.pieceBytes)
    }
    if count < Self.maximumSnapshots { return true }
    failStream(id, 429, "\(Self.maximumSnapshots) snapshots are being saved or restored; try again", &core, &effects)
    return false
  }

  /// Extracts archive chunks from the received bytes.
  mutating func collect(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard var task = tasks[id], task.stage == .collecting else { return }
    // Moved out, so that appending to the archive does not copy it.
    tasks[id] = nil
    let limits = core.configuration.rpc.streams
    var input: [UInt8] = []
    swap(&input, &task.input)
    var offset = 0
    var isComplete = false
    var failure: String?
    while !isComplete, failure == nil, offset < input.count {
      var reader = MessagePackReader(input.bytes, at: offset)
      do throws(WireError) {
        let piece = try StreamPiece(&reader)
        offset = reader.offset
        if let error = piece.error {
          if error.text == StreamPiece.endText { isComplete = true } else { failure = error.text }
        } else if task.archive.count + piece.payload.count > limits.snapshotBytes {
          failure = limits.snapshotRefusal
        } else {
          task.archive.append(contentsOf: piece.payload)
        }
      } catch {
        guard error == .truncated, input.count - offset <= StreamPiece.maximumBytes else {
          failure = "msgpack decode error: \(error)"
          break
        }
        break
      }
    }
    if offset < input.count { task.input = Array(input[offset...]) }
    if !isComplete, failure == nil, task.hasCallerEnded { failure = "unexpected EOF" }
    tasks[id] = task
    if let failure { return failRestore(id, failure, &core, &effects) }
    guard isComplete else { return }
    let job = SnapshotJob(number: makeNumber())
    jobs[job] = id
    tasks[id]?.stage = .working
    tasks[id]?.archive = []
    core.events.append(.unpackSnapshot(job, task.archive))
  }

  private mutating func failRestore(
    _ id: StreamTaskID, _ text: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    effects.log.log(.error, "nomad", "failed to restore from snapshot", ["error": text])
    failStream(id, 500, "failed to restore from snapshot: \(text)", &core, &effects)
  }

  /// The state of an `.unpackSnapshot`, fully validated, or why it cannot be used. A barrier comes first: when it is
  /// applied, a majority follows this leader.
  mutating func snapshotUnpacked(
    _ job: SnapshotJob, _ result: Result<UnpackedSnapshot, RPCErrorMessage>, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let id = jobs.removeValue(forKey: job) else { return }
    switch result {
    case .failure(let error): failRestore(id, error.text, &core, &effects)
    case .success(let snapshot):
      do throws(RaftError) {
        let index = try core.region.raft.barrier(at: core.now.instant, effects: &effects)
        restores[index] = StreamService.PendingRestore(
          task: id, state: snapshot.state, floor: snapshot.index, isAdopted: false)
      } catch {
        failRestore(id, error.text, &core, &effects)
      }
    }
  }

  /// Entries up to `index` are applied: continues with the restores that waited for them.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard !restores.isEmpty else { return }
    for waited in restores.keys.filter({ $0 <= index }).sorted() {
      guard let restore = restores.removeValue(forKey: waited) else { continue }
      guard !restore.isAdopted else {
        answerRestore(restore.task, &core, &effects)
        continue
      }
      // Change nothing if the caller has disconnected.
      guard tasks[restore.task] != nil else { continue }
      do throws(RaftError) {
        let confirmed = try core.region.raft.restore(
          restore.state, above: restore.floor, at: core.now.instant, effects: &effects)
        restores[confirmed] = StreamService.PendingRestore(
          task: restore.task, state: [], floor: restore.floor, isAdopted: true)
      } catch {
        failRestore(restore.task, error.text, &core, &effects)
      }
    }
  }

  private mutating func answerRestore(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    effects.log.log(.info, "nomad", "restored the state from a snapshot; a majority has it")
    var reply = SnapshotReply()
    reply.meta = core.queryMeta
    var answer: [UInt8] = []
    reply.pack(into: &answer)
    tasks[id]?.toCaller.append(answer)
    finishStream(id, &core, &effects)
  }

  /// Leadership was lost: fails the restores in progress, whose outcome may be unknown.
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for (_, restore) in restores.sorted(by: { $0.key < $1.key }) {
      failRestore(
        restore.task,
        restore.isAdopted
          ? "leadership lost before a majority had the new state; check which state is active and retry"
          : "leadership lost; nothing was changed", &core, &effects)
    }
    restores.removeAll()
  }
}

/// An archive with its digest as HTTP and RPC carry it.
public struct PackedSnapshot: Sendable {
  public var archive: [UInt8]
  /// `sha-256=` and base64.
  public var digest: String

  public init(archive: [UInt8], digest: String) {
    self.archive = archive
    self.digest = digest
  }
}

/// The content of an archive that passed every check.
public struct UnpackedSnapshot: Sendable {
  /// Records as a follower would be sent them.
  public var state: [UInt8]
  /// The last log entry that the state includes.
  public var index: LogIndex

  public init(state: [UInt8], index: LogIndex) {
    self.state = state
    self.index = index
  }
}
