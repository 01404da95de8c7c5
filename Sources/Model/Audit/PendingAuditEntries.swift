import Base
import Wire

/// The entries of requests that have not been answered yet. Each entry that has begun comes out of `takeFinished`,
/// with the outcome `unknown` if no answer arrives.
public struct PendingAuditEntries<Key: Hashable & Sendable>: Sendable {
  @usableFromInline struct Pending: Sendable {
    var entry: AuditEntry
    /// Counts up in the order in which requests began, so that `expire` has a deterministic order.
    let number: UInt64
    var due: Instant
    /// The caller has disconnected before the response.
    var isAbandoned = false
    /// The bytes that a stream has sent back so far.
    var head: [UInt8] = []
  }

  @usableFromInline var pending: [Key: Pending] = [:]
  private var finished: [AuditEntry] = []
  private var begunCount: UInt64 = 0
  private var abandonedCount = 0
  /// When `expire` must be called. May be earlier than anything is due, never later.
  public private(set) var deadline: Instant?

  /// A command that prints nothing is recorded as `open` after this time.
  private static var silenceMax: Interval { .seconds(3) }
  /// How long to wait for a response after the caller disconnects: longer than the timeout of a forwarded write.
  private static var abandonedWait: Interval { .seconds(40) }
  private static var longestWait: Interval { .hours(1) }
  /// Bounds the requests of disconnected callers, which count against no other limit.
  private static var abandonedMax: Int { 4096 }

  public init() {}

  /// Whether no request is waiting for its response.
  @inlinable public var isEmpty: Bool { pending.isEmpty }

  /// Whether the request `key` is waiting for its response.
  @inlinable public func contains(_ key: Key) -> Bool { !pending.isEmpty && pending[key] != nil }

  /// Keeps `entry` until the request `key` is answered.
  public mutating func begin(_ entry: AuditEntry, for key: Key, at now: Instant) {
    // An earlier request with the same key is finished first, with the outcome that it has so far.
    end(key) { _ in }
    begunCount += 1
    let due = now + (entry.method == .allocationsExec ? Self.silenceMax : Self.longestWait)
    pending[key] = Pending(entry: entry, number: begunCount, due: due)
    deadline = earliest(deadline, due)
  }

  /// Finishes the entry of `key`, if there is one, with the outcome that `setOutcome` gives it.
  ///
  /// A session that was recorded as `open` gets a second line only if it turns out not to have started.
  public mutating func end(_ key: Key, _ setOutcome: (inout AuditEntry) -> Void) {
    guard !pending.isEmpty, var request = pending.removeValue(forKey: key) else { return }
    if request.isAbandoned { abandonedCount -= 1 }
    if pending.isEmpty { deadline = nil }
    let wasRecorded = request.entry.outcome == .open
    setOutcome(&request.entry)
    if !wasRecorded || request.entry.outcome == .refused || request.entry.outcome == .failed {
      finished.append(request.entry)
    }
  }

  /// Names the caller in the entries that began before `token` was looked up. When they finish, the token may have
  /// ended, and a line without a name would share the limits of anonymous attempts.
  public mutating func attribute(_ token: String, to actor: AuditActor) {
    for (key, request) in pending where request.entry.actor.kind == .unknown && request.entry.token == token {
      pending[key]?.entry.actor = actor
    }
  }

  /// Inspects bytes that the stream `key` sends to its caller. The first object among them is its outcome.
  public mutating func observe(_ bytes: [UInt8], of key: Key) {
    guard !pending.isEmpty, var request = pending[key] else { return }
    request.head += bytes.prefix(AuditEntry.streamHeadBytesMax)
    var settled = request.entry
    if settled.setOutcome(streamHead: request.head) { end(key) { $0 = settled } } else { pending[key] = request }
  }

  /// Keeps waiting for the response under `newKey` after the caller has disconnected, since the write still proceeds.
  /// `newKey` is the key under which the response will be reported, and may equal `key`.
  public mutating func abandon(_ key: Key, awaiting newKey: Key, at now: Instant) {
    guard abandonedCount < Self.abandonedMax else { return end(key) { _ in } }
    guard pending[key]?.isAbandoned == false, var request = pending.removeValue(forKey: key) else { return }
    request.isAbandoned = true
    request.due = now + Self.abandonedWait
    abandonedCount += 1
    pending[newKey] = request
    deadline = earliest(deadline, request.due)
  }

  /// Times out overdue requests, and records silent `exec` sessions as `open`. At shutdown, pass `nil` to time out
  /// everything.
  public mutating func expire(at now: Instant?) {
    if let now, deadline.map({ $0 > now }) ?? true { return }
    expireOverdue(at: now)
  }

  /// Not inlined, because it begins by looking up its generic types, and `expire` runs in every turn.
  @inline(never) private mutating func expireOverdue(at now: Instant?) {
    var overdue: [UInt64: Key] = [:]
    for (key, request) in pending where now.map({ request.due <= $0 }) ?? true { overdue[request.number] = key }
    for number in overdue.keys.sorted() {
      guard let key = overdue[number], var request = pending[key] else { continue }
      guard let now, request.entry.method == .allocationsExec, request.entry.outcome != .open else {
        end(key) { _ in }
        continue
      }
      request.entry.outcome = .open
      request.due = now + Self.longestWait
      pending[key] = request
      finished.append(request.entry)
    }
    deadline = pending.values.lazy.map(\.due).min()
  }

  /// Removes and returns the entries that have their outcome, oldest first.
  public mutating func takeFinished() -> [AuditEntry] {
    if finished.isEmpty { return [] }
    defer { finished = [] }
    return finished
  }
}
