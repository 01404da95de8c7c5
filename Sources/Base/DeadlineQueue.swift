/// Finds the next key that is due. Each key has one deadline.
///
/// A binary heap with lazy deletion. Moving a deadline later, as most heartbeats do, costs one dictionary lookup; the
/// heap entry is corrected when it reaches the top. Moving a deadline earlier adds an entry and leaves the old one
/// stale. Stale entries are removed when they reach the top, or all at once when they outnumber the live ones. A heap
/// whose entries know their positions would need no stale entries, but was three times slower with 100,000 keys. The
/// order of equal deadlines depends only on the calls.
public struct DeadlineQueue<Key: Hashable & Sendable>: Sendable {
  private struct Timer: Sendable {
    var deadline: Instant
    /// The number of the current heap entry, and the time it is sorted by, which is never after the deadline.
    var entry: UInt64
    var at: Instant
  }

  private struct Entry: Comparable, Sendable {
    var at: Instant
    var number: UInt64
    var key: Key

    static func < (a: Entry, b: Entry) -> Bool { a.at != b.at ? a.at < b.at : a.number < b.number }
  }

  private var timers: [Key: Timer] = [:]
  private var heap = Heap<Entry>()
  private var nextNumber: UInt64 = 0

  public init() {}

  public var count: Int { timers.count }
  public var isEmpty: Bool { timers.isEmpty }

  /// Entries in memory, stale ones included: at most twice `count` plus `spare`.
  public var entryCount: Int { heap.count }
  public static var spare: Int { 64 }

  /// When to call `popDue` next. May be earlier than the first deadline, never later.
  public var next: Instant? { heap.first?.at }

  public subscript(key: Key) -> Instant? { timers[key]?.deadline }

  /// Reserves memory for `count` keys, so that no later call has to move them all.
  public mutating func reserve(_ count: Int) {
    timers.reserveCapacity(count)
    heap.reserve(2 * count + Self.spare)
  }

  /// Sets or moves the deadline of a key. O(1) when it moves later.
  public mutating func set(_ key: Key, at deadline: Instant) {
    if let index = timers.index(forKey: key) {
      timers.values[index].deadline = deadline
      guard deadline < timers.values[index].at else { return }
      timers.values[index].at = deadline
      timers.values[index].entry = nextNumber
    } else {
      timers[key] = Timer(deadline: deadline, entry: nextNumber, at: deadline)
    }
    heap.insert(Entry(at: deadline, number: nextNumber, key: key))
    nextNumber &+= 1
    removeStaleEntries()
  }

  public mutating func remove(_ key: Key) {
    if timers.removeValue(forKey: key) != nil { removeStaleEntries() }
  }

  /// Removes and returns a key whose deadline is `now` or earlier, the earliest first.
  public mutating func popDue(at now: Instant) -> Key? {
    while let first = heap.first, first.at <= now {
      heap.popFirst()
      guard let index = timers.index(forKey: first.key), timers.values[index].entry == first.number else { continue }
      let deadline = timers.values[index].deadline
      guard deadline > first.at else { return timers.remove(at: index).key }
      timers.values[index].at = deadline
      heap.insert(Entry(at: deadline, number: first.number, key: first.key))
    }
    return nil
  }

  private mutating func removeStaleEntries() {
    guard heap.count > 2 * timers.count + Self.spare else { return }
    heap.removeAll { timers[$0.key]?.entry != $0.number }
  }
}
