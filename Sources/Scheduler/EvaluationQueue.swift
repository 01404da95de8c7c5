import Base
import Workload

/// Evaluations in processing order: one at a time per job, highest priority first, then oldest first.
///
/// Only the leader has one; it is filled from the state when a server becomes leader.
public struct EvaluationQueue: Sendable {
  private struct Order: Sendable {
    let evaluation: Evaluation
    let notBefore: WallTime
    let number: UInt64
    /// Whether a heap refers to it.
    var isListed = true
  }

  /// A heap entry. It is stale once its evaluation is gone.
  private struct Entry: Comparable, Sendable {
    let rank: Int64
    let age: UInt64
    let number: UInt64
    let job: JobKey

    init(byImportance order: Order) {
      self.init(-Int64(order.evaluation.priority), order.evaluation.createIndex, order)
    }

    init(byTime order: Order) { self.init(order.notBefore.unixNanoseconds, 0, order) }

    private init(_ rank: Int64, _ age: UInt64, _ order: Order) {
      self.rank = rank
      self.age = age
      number = order.number
      job = order.evaluation.jobKey
    }

    static func < (a: Entry, b: Entry) -> Bool { (a.rank, a.age, a.number) < (b.rank, b.age, b.number) }
  }

  /// By job, in the order of their arrival.
  private var orders: [JobKey: [Order]] = [:]
  /// By priority.
  private var due = Heap<Entry>()
  /// By time.
  private var delayed = Heap<Entry>()
  private var busy: Set<JobKey> = []
  private var nextNumber: UInt64 = 0

  public init() {}

  public var isEmpty: Bool { orders.isEmpty }

  /// Adds one that is `pending`. A delay counts from when it was made, so that a new leader waits no longer.
  public mutating func add(_ evaluation: Evaluation) {
    let notBefore = max(evaluation.waitUntil.isZero ? .distantPast : evaluation.waitUntil.wall, evaluation.delayedUntil)
    let order = Order(evaluation: evaluation, notBefore: notBefore, number: nextNumber)
    nextNumber += 1
    orders[evaluation.jobKey, default: []].append(order)
    list(order)
  }

  private mutating func list(_ order: Order) {
    if order.notBefore == .distantPast {
      due.insert(Entry(byImportance: order))
    } else {
      delayed.insert(Entry(byTime: order))
    }
  }

  public mutating func remove(_ id: EvaluationID, of job: JobKey) {
    orders[job]?.removeAll { $0.evaluation.id == id }
    if orders[job]?.isEmpty == true { orders[job] = nil }
  }

  /// Returns the next evaluation, and the job's other evaluations that the same pass covers. The job is busy until
  /// `finish`.
  public mutating func next(at now: WallTime) -> (evaluation: Evaluation, others: [Evaluation])? {
    while let first = delayed.first, first.rank <= now.unixNanoseconds {
      _ = delayed.popFirst()
      if let place = place(of: first), let order = orders[first.job]?[place] { due.insert(Entry(byImportance: order)) }
    }
    while let entry = due.popFirst() {
      guard let place = place(of: entry) else { continue }
      orders[entry.job]?[place].isListed = false
      if !busy.contains(entry.job) { return take(entry.job, at: now) }
    }
    return nil
  }

  private func place(of entry: Entry) -> Int? { orders[entry.job]?.firstIndex { $0.number == entry.number } }

  private mutating func take(_ job: JobKey, at now: WallTime) -> (evaluation: Evaluation, others: [Evaluation])? {
    let all = orders[job] ?? []
    guard let chosen = all.filter({ $0.notBefore <= now }).max(by: Self.isLessTelling) else { return nil }
    // An evaluation for a single node does not cover the others.
    let done = all.filter {
      $0.number != chosen.number && $0.notBefore <= now && !chosen.evaluation.isAboutOneNode
    }
    let finished = Set(done.map(\.number)).union([chosen.number])
    let left = all.filter { !finished.contains($0.number) }
    orders[job] = left.isEmpty ? nil : left
    busy.insert(job)
    return (chosen.evaluation, done.map(\.evaluation))
  }

  /// Keep the evaluation that users will look at: highest priority, then newest.
  private static func isLessTelling(_ a: Order, _ b: Order) -> Bool {
    if a.evaluation.isAboutOneNode != b.evaluation.isAboutOneNode { return a.evaluation.isAboutOneNode }
    return (a.evaluation.priority, a.evaluation.modifyIndex, a.number)
      < (b.evaluation.priority, b.evaluation.modifyIndex, b.number)
  }

  public mutating func finish(_ job: JobKey) {
    busy.remove(job)
    for place in orders[job]?.indices ?? 0..<0 {
      guard let order = orders[job]?[place], !order.isListed else { continue }
      orders[job]?[place].isListed = true
      list(order)
    }
  }

  /// When to poll again; may be early, never late. Nil if nothing is waiting, or only for busy jobs.
  public var deadline: WallTime? {
    due.count > 0 ? .distantPast : delayed.first.map { WallTime(unixNanoseconds: $0.rank) }
  }
}

extension Evaluation {
  /// A system job's evaluation that waits for capacity on one node.
  var isAboutOneNode: Bool { triggeredBy == Trigger.queuedAllocations && nodeID != nil }

  fileprivate var delayedUntil: WallTime { wait > .zero ? createTime + wait : .distantPast }
}

extension WallTime {
  static let distantPast = WallTime(unixNanoseconds: .min)
}
