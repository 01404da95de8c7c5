import Base
import RPC
import Raft
import State
import Wire
import Workload

/// The entries that the leader has proposed but not yet applied, and the requests that wait for them.
///
/// A request is decided from the applied state. If a pending entry changes something that the decision depends on, the
/// request waits for that entry and is then served again. Conflicting writes are thus serialized, while independent
/// writes still share one disk write.
struct PendingWrites {
  /// A record, such as a job, that an entry changes and a decision depends on.
  enum Subject: Hashable {
    /// A job with its versions and deployments.
    case job(JobKey)
    /// The child of a job that has this idempotency token.
    case dispatch(JobKey, token: String)
    /// What a client has reported about an allocation.
    case report(AllocationID)
    /// The end of an allocation by a report or a ban, which a plan from an earlier state must not undo.
    case ending(AllocationID)
    /// The drain of a node.
    case drain(NodeID)
    /// The removal of a node, which a registration would undo.
    case nodeRemoval(NodeID)
    /// The record of reboots, and what its last step has changed.
    case reboot
    /// Which subnets of the private network are free.
    case subnets
    /// A namespace, or its pushed images.
    case namespace(String)
    case namespaceRemoval(String)
    case nodePool(String)
    /// A use of a namespace, a node pool or a root key that would prevent its deletion.
    case namespaceUse(String)
    case nodePoolUse(String)
    /// For a root key, also its deletion or a change of its state.
    case rootKeyUse(String)
    /// An ACL token, by its accessor.
    case token(String)
    /// The one-time token of the ACL token with this accessor. Every holder can write it, so it has a queue of its own,
    /// which cannot delay the deletion of the ACL token.
    case oneTimeToken(String)
    /// The uses of the join token with this ID.
    case joinToken(String)
    /// All policies, roles, auth methods and binding rules, and the ACL bootstrap.
    case accessRules
    /// The purge of a job with many allocations. Such purges run one at a time, or a single turn of the event loop
    /// would apply all of them.
    case purge
    /// Entries for which it is not known which records they change.
    case anything
  }

  private struct WaitQueue {
    var requests: ArraySlice<RequestTable.RetainedRequest> = []
    var weight = 0
  }

  /// Limits in units of `RequestTable.RetainedRequest.weight`, about 1 KiB. One subject's queue cannot use up the whole
  /// budget.
  private static let queueWeightMax = 32 << 10
  private static let weightMax = 128 << 10

  /// For each subject, the index of the last unapplied entry that changes it.
  private var lastEntries: [Subject: LogIndex] = [:]
  /// In the order of the log.
  private var entries: ArraySlice<(index: LogIndex, subject: Subject)> = []
  private var queues: [Subject: WaitQueue] = [:]
  private var weight = 0
  /// Records that requests wait for, and whose entries have been applied.
  private var released: ArraySlice<Subject> = []

  var count: Int { entries.count + queues.count }
  var hasUnblocked: Bool { !released.isEmpty }

  func contains(_ subject: Subject) -> Bool { lastEntries[subject] != nil }

  /// The first of `subjects` that a pending entry may change.
  func first(of subjects: [Subject]) -> Subject? {
    if entries.isEmpty { return nil }
    return contains(.anything) ? .anything : subjects.first(where: contains)
  }

  /// Precondition: `index` is not below that of an earlier call.
  mutating func add(_ subject: Subject, at index: LogIndex) {
    if lastEntries.updateValue(index, forKey: subject) != index { entries.append((index, subject)) }
  }

  /// Queues a request until the subject's entries are applied. False if the queue is full. Precondition:
  /// `contains(subject)`.
  mutating func wait(for subject: Subject, _ request: RequestTable.RetainedRequest) -> Bool {
    guard queues[subject]?.weight ?? 0 < Self.queueWeightMax, weight < Self.weightMax else { return false }
    queues[subject, default: WaitQueue()].requests.append(request)
    queues[subject]?.weight += request.weight
    weight += request.weight
    return true
  }

  /// Releases the records changed by the applied entries up to `index`. Nil releases all, for when leadership is lost.
  mutating func release(through index: LogIndex?) {
    while let first = entries.first, first.index <= index ?? first.index {
      entries.removeFirst()
      guard lastEntries[first.subject] == first.index else { continue }
      lastEntries[first.subject] = nil
      if queues[first.subject] != nil { released.append(first.subject) }
    }
    // An emptied slice still holds its storage; this frees it.
    if entries.isEmpty { entries = [] }
  }

  /// The next request that may be served. If that request writes to the same subject, the later requests stay queued.
  mutating func next() -> RequestTable.RetainedRequest? {
    while let subject = released.first {
      if !contains(subject), let request = queues[subject]?.requests.popFirst() {
        queues[subject]?.weight -= request.weight
        weight -= request.weight
        if queues[subject]?.requests.isEmpty == true { queues[subject] = nil }
        return request
      }
      released.removeFirst()
    }
    released = []
    return nil
  }
}

extension ServerCore {
  /// True if the request cannot be decided yet. It is then served again later, or has been refused.
  mutating func deferIfWritePending(
    _ request: borrowing AuthorizedRequest, until subjects: [PendingWrites.Subject], _ effects: inout Effects
  ) -> Bool {
    guard let subject = pending.first(of: subjects), !hasPlantedBug(.writesDoNotWait) else { return false }
    // Copy the request. The deadline is a placeholder, which is replaced when the request is served again.
    let kept = retainRequest(request.received, until: now.instant)
    if !pending.wait(for: subject, kept) {
      let text = "too many changes are waiting for an earlier change to the same object; try again"
      fail(request.caller, RPCErrorText.coded(429, text), &effects)
    }
    return true
  }

  /// Call right after proposing the entries that change these records.
  mutating func recordChange(to subjects: [PendingWrites.Subject]) {
    let index = region.raft.lastLogIndex
    guard index > replica.appliedIndex, region.raft.role == .leader else { return }
    for subject in subjects { pending.add(subject, at: index) }
  }

  /// Whether a change to this job has been proposed but not yet applied.
  func isChanging(_ job: JobKey) -> Bool { pending.first(of: [.job(job)]) != nil }
}
