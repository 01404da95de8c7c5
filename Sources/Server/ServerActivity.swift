import Base
import Monitoring
import Raft
import State
import Wire
import Workload

/// What a server has done and how long it took. No decision depends on it. Time only moves between turns of the loop,
/// so what begins and ends within one turn cannot be timed.
struct ServerActivity {
  private(set) var requests = Series()
  private(set) var queries = Series()
  private(set) var unknownMethods = Series()
  /// By name. The names are constants, so these stay small.
  private(set) var counters: [String: Series] = [:]
  private(set) var samples: [String: Series] = [:]
  private(set) var lastDispatchCount = 0
  private(set) var lastCommitCount = 0
  /// The evaluation that the scheduler is working on.
  private(set) var planning: (id: EvaluationID, type: JobType, since: Instant)?
  private var planMadeAt: Instant?
  private var writing: (since: Instant, isLeader: Bool)?
  /// The last index of each of the leader's batches that is not applied yet.
  private var uncommitted: [(index: LogIndex, since: Instant)] = []

  mutating func count(_ name: String, _ amount: Int = 1, at now: Instant) {
    counters[name, default: Series()].add(Double(amount), at: now)
  }

  mutating func record(_ name: String, _ time: Interval, at now: Instant) {
    samples[name, default: Series()].record(time, at: now)
  }

  mutating func record(_ name: String, length: Int, at now: Instant) {
    samples[name, default: Series()].record(value: Double(length), at: now)
  }

  mutating func received(_ method: RPCMethod, _ row: MethodRow, at now: Instant) {
    requests.add(at: now)
    if case .anyReplica = row.answerer { queries.add(at: now) }
    if case .unrecognized = method { unknownMethods.add(at: now) }
  }

  // MARK: Raft

  mutating func writeBegan(_ directives: [StorageDirective], isLeader: Bool, at now: Instant) {
    for case .write(_, let change) in directives {
      guard let last = change.append.last else { continue }
      writing = (now, isLeader)
      guard isLeader else { continue }
      lastDispatchCount = change.append.count
      count("nomad.raft.apply", lastDispatchCount, at: now)
      uncommitted.append((last.index, now))
    }
  }

  mutating func writeEnded(at now: Instant) {
    guard let (since, isLeader) = writing.take() else { return }
    record(isLeader ? "nomad.raft.leader.dispatchLog" : "nomad.raft.rpc.appendEntries", now - since, at: now)
  }

  mutating func note(_ event: RaftEvent, at now: Instant) {
    switch event {
    case .committed(let entries): committed(entries, at: now)
    case .leadershipGained:
      count("nomad.raft.state.leader", at: now)
      count("nomad.raft.barrier", at: now)
    case .leadershipLost:
      count("nomad.raft.state.follower", at: now)
      (uncommitted, planning, planMadeAt) = ([], nil, nil)
    default: break
    }
  }

  private mutating func committed(_ entries: [LogEntry], at now: Instant) {
    guard let last = entries.last else { return }
    lastCommitCount = entries.count
    while let batch = uncommitted.first, batch.index <= last.index {
      record("nomad.raft.commitTime", now - uncommitted.removeFirst().since, at: now)
    }
    if let since = planMadeAt, entries.contains(where: { $0.data.first == MessageType.plan.rawValue }) {
      planMadeAt = nil
      // One planner sees the whole state, so submitting a plan is nothing but applying it.
      for name in ["nomad.nomad.plan.apply", "nomad.nomad.plan.submit", "nomad.nomad.worker.submit_plan"] {
        record(name, now - since, at: now)
      }
    }
  }

  // MARK: Scheduling

  mutating func planBegan(_ evaluation: Evaluation, at now: Moment) {
    planning = (evaluation.id, evaluation.type, now.instant)
    if evaluation.status == .pending, evaluation.waitUntil.isZero {
      record("nomad.nomad.broker.wait_time", now.wall - evaluation.modifyTime, at: now.instant)
    }
  }

  mutating func planMade(at now: Instant) {
    guard let (_, type, since) = planning.take() else { return }
    planMadeAt = now
    for name in ["worker.invoke_scheduler." + type.rawValue, "broker.process_time", "plan.evaluate"] {
      record("nomad.nomad." + name, now - since, at: now)
    }
  }
}
