import Workload

/// Evaluations waiting for capacity: one per job, or one per node for system jobs.
public struct BlockedEvaluations: Sendable {
  private struct Key: Hashable {
    let job: JobKey
    let node: RecordID<NodeProfile>?
  }

  private var waiting: [Key: Evaluation] = [:]

  public init() {}

  /// Whether no evaluation waits for capacity.
  public var isEmpty: Bool { waiting.isEmpty }

  /// Adds an evaluation. Returns the one that it supersedes, ready to be written.
  public mutating func add(_ evaluation: Evaluation) -> Evaluation? {
    let key = Key(job: evaluation.jobKey, node: evaluation.nodeID)
    defer { waiting[key] = evaluation }
    guard let older = waiting[key], older.id != evaluation.id else { return nil }
    return older.canceled("existing blocked evaluation exists for job \"\(evaluation.jobKey.id)\"")
  }

  /// Stops tracking an evaluation.
  public mutating func remove(_ evaluation: Evaluation) {
    let key = Key(job: evaluation.jobKey, node: evaluation.nodeID)
    if waiting[key]?.id == evaluation.id { waiting[key] = nil }
  }

  /// Drops every waiting evaluation of the job.
  public mutating func remove(_ job: JobKey) { _ = take { $0.job == job } }

  /// Capacity was freed: unblocks all evaluations, highest priority first.
  public mutating func wake() -> [Evaluation] { take { _ in true } }

  private mutating func take(_ isWanted: (Key) -> Bool) -> [Evaluation] {
    let keys = waiting.keys.filter(isWanted)
    return keys.compactMap { waiting.removeValue(forKey: $0) }.sorted {
      $0.priority != $1.priority
        ? $0.priority > $1.priority : ($0.createIndex, $0.id) < ($1.createIndex, $1.id)
    }
  }
}

extension Evaluation {
  fileprivate func canceled(_ text: String) -> Evaluation {
    var evaluation = self
    evaluation.status = .canceled
    evaluation.statusDescription = text
    return evaluation
  }
}
