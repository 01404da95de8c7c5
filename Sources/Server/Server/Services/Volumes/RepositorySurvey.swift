import Base
import State
import Wire
import Workload

/// Compares the records of backups with what the repository holds. It only reads there.
///
/// restic's list says which snapshots exist, but not which are complete, and any client can add to it. So a snapshot
/// that the records lack counts only if a saved state lists it, which only a leader can write.
struct RepositorySurvey: Sendable {
  private let writer: String
  private let isWriter: Bool
  /// The short IDs of all snapshots in the repository.
  private let present: Set<Substring>
  private let foreignWrite: WallTime?
  private let writerSilence: Interval?
  /// The writer's saved states that the records lack.
  private var unknownStates: [VolumeSnapshot] = []
  /// The records in the newest of those.
  private var savedHistories: [VolumeHistory] = []
  /// Why that state cannot be read. The survey goes on, because a damaged state must not prevent a take-over.
  private var failure = ""

  /// A history must fit into one variable, and the retention keeps fewer.
  private static let snapshotsMax = 400, missingMax = 30

  /// Blocks. `own` is the history of the servers' state.
  init(
    of repository: BackupRepository, knowing own: VolumeHistory, by origin: StateOrigin, with tool: any RepositoryTool,
    at now: WallTime
  ) throws {
    let states = try tool.states(of: origin, in: repository)
    present = Set(try (states + tool.volumeSnapshots(in: repository)).map(\.id.short))
    let claim = WriterClaim.current(among: states)
    writer = claim?.writer ?? origin.writer
    isWriter = writer == origin.writer
    let hasWritten: Bool = states.contains { $0.claim?.writer == origin.writer }
    writerSilence = hasWritten ? nil : states.last { $0.claim == claim }.map { now - $0.time }

    let known = own.knownIDs
    let unknown = states.filter { !known.contains($0.id.short) }
    // While this server leads the writer, nobody else has a reason to save a state.
    // A former leader's last upload may begin a little after it has lost the leadership.
    let since = max(origin.since + .seconds(45), states.first { $0.claim == claim }?.time ?? now)
    let foreign = isWriter ? unknown.filter { $0.time > since && !$0.tags.contains(origin.leaderTag) } : []
    foreignWrite = foreign.last?.time

    // What an earlier leader found to be foreign stays so.
    let distrustedUntil = foreignWrite ?? own.findings.foreignWrite ?? WallTime(unixNanoseconds: 0)
    let trusted = unknown.filter { $0.claim == claim && $0.tags.contains(origin.tag) && $0.time > distrustedUntil }
    guard let newest = trusted.last else { return }
    do { savedHistories = BackupCatalog(try tool.state(newest.id, in: repository)).histories() } catch {
      failure = "the saved state \(newest.id.short) cannot be read, so its snapshots are unknown: \(error)"
      return
    }
    unknownStates = trusted.map { listed in
      var snapshot = VolumeSnapshot()
      snapshot.id = listed.id
      snapshot.repository = repository.stateID
      snapshot.time = listed.time
      return snapshot
    }
  }

  /// The histories that have to change. That of the state is the last, so that an interrupted survey is repeated.
  func corrections(to histories: [VolumeHistory], at now: WallTime) -> [VolumeHistory] {
    let saved = Dictionary(savedHistories.map { ($0.id, $0) }) { first, _ in first }
    let ids = Set(histories.map(\.id))
    let laterVolumes = savedHistories.filter { !ids.contains($0.id) }.map { later -> VolumeHistory in
      var history = VolumeHistory(later.volume, kind: later.kind)
      history.isOrphaned = later.isOrphaned
      return history
    }
    let changed = (histories + laterVolumes).compactMap { history -> VolumeHistory? in
      let corrected = correct(history, saved: saved[history.id], at: now)
      return corrected == history ? nil : corrected
    }
    return changed.filter { $0.kind != .state } + changed.filter { $0.kind == .state }
  }

  private func correct(_ recorded: VolumeHistory, saved: VolumeHistory?, at now: WallTime) -> VolumeHistory {
    func isPresent(_ snapshot: VolumeSnapshot) -> Bool { present.contains(snapshot.id.short) }
    var history = recorded
    history.snapshots = recorded.snapshots.filter(isPresent)
    history.missing.removeAll(where: isPresent)

    var known = history.knownIDs
    let candidates = recorded.missing + (saved?.snapshots ?? []) + (history.kind == .state ? unknownStates : [])
    let found = candidates.filter { isPresent($0) && known.insert($0.id.short).inserted }
    if !found.isEmpty {
      history.snapshots = Array((history.snapshots + found).sorted { $0.time > $1.time }.prefix(Self.snapshotsMax))
    }
    if history.expired.isEmpty {
      history.expired = (saved?.expired ?? []).filter { present.contains($0.short) && !known.contains($0.short) }
    }

    // A snapshot that the later records no longer keep was pruned by the writer, and is no loss.
    let kept = Set((saved ?? recorded).snapshots.map(\.id.short))
    let lost = recorded.snapshots.filter { !isPresent($0) && kept.contains($0.id.short) }
    // But a state is saved before the older ones that it replaces expire.
    if !lost.isEmpty, saved?.kind != .state {
      history.missing = Array((lost + history.missing).prefix(Self.missingMax))
      if isWriter, failure.isEmpty { history.missedAt = now }
    }
    if history.kind == .state {
      history.findings.writer = writer
      history.findings.writerSilence = writerSilence
      history.findings.foreignWrite = foreignWrite ?? history.findings.foreignWrite
      history.findings.failure = failure
    }
    return history
  }
}

extension VolumeHistory {
  fileprivate var knownIDs: Set<Substring> { Set(((snapshots + missing).map(\.id) + expired).map(\.short)) }
}

extension String {
  /// Older versions of restic report only this much of a new snapshot's ID.
  fileprivate var short: Substring { prefix(8) }
}
