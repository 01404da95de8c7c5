import Base
import Wire
import Workload

/// A record of the replicated state, found by its key.
protocol TableRecord: Hashable, Sendable {
  associatedtype Key: Comparable & Hashable & Sendable
  var key: Key { get }
}

/// Records in the order of their keys. They are boxed and immutable, so copies of the table share them.
struct Table<Record: TableRecord>: Hashable, Sendable {
  typealias Key = Record.Key

  private var boxes = SortedMap<Key, RecordBox<Record>>()

  var count: Int { boxes.count }
  var isEmpty: Bool { count == 0 }

  subscript(key: Key) -> Record? { boxes[key]?.record }

  /// A part of a record, without copying the rest.
  func read<Part>(_ key: Key, _ part: (borrowing Record) -> Part) -> Part? { boxes[key]?.read { part($0) } }

  /// Precondition: `position` is inside `0 ..< count`.
  subscript(at position: Int) -> Record { boxes[at: position].record }

  /// All records, in the order of their keys.
  var all: RecordList<Record> { RecordList(count: count) { [boxes] in boxes[at: $0] } }

  /// The records in these ranges of positions, one range after the other.
  func list(_ ranges: [Range<Int>]) -> RecordList<Record> {
    var total = 0
    let ends = ranges.map { range in
      total += range.count
      return total
    }
    return RecordList(count: total) { [boxes] position in
      let part = firstPosition(of: ends.count) { ends[$0] > position }
      return boxes[at: ranges[part].upperBound - (ends[part] - position)]
    }
  }

  /// Position of the first record whose key is not below `key`.
  func lowerBound(_ key: Key) -> Int { boxes.lowerBound(key) }

  func forEach(_ body: (Record) -> Void) {
    boxes.forEach { _, box in
      box.read(body)
      return true
    }
  }

  func forEachRevision(_ body: (Key, Revision) -> Void) {
    boxes.forEach { key, box in
      body(key, Revision(mark: box))
      return true
    }
  }

  /// The records from the first whose key is not below `start`, for as long as `body` returns true. Returns the key at
  /// which it stopped, nil at the end.
  func forEach(from start: Key, while body: (Record) -> Bool) -> Key? { boxes.forEach(from: start) { $1.read(body) } }

  /// Inserts or replaces.
  mutating func store(_ record: Record) { _ = store(box: RecordBox(record)) }

  /// Returns the box that it has replaced.
  mutating func store(box: RecordBox<Record>) -> RecordBox<Record>? {
    // For a new key, `update` has just inserted `box` itself, so nothing was replaced.
    boxes.update(box.record.key, or: box) { stored in stored === box ? nil : exchange(&stored, with: box) }
  }

  @discardableResult
  mutating func remove(_ key: Key) -> Record? { boxes.remove(key)?.record }
}

/// A secondary index: which records belong to a group, such as the allocations of a node.
struct GroupIndex<
  Group: Comparable & Hashable & Sendable, Member: Comparable & Hashable & Sendable
>: Hashable, Sendable {
  private struct Nothing: Hashable {}

  /// No group is empty.
  private var groups = SortedMap<Group, SortedMap<Member, Nothing>>()

  mutating func insert(_ member: Member, into group: Group) {
    groups.update(group, or: SortedMap()) { $0.update(member, or: Nothing()) { _ in } }
  }

  mutating func remove(_ member: Member, from group: Group) {
    let left = groups.update(group, or: SortedMap()) {
      $0.remove(member)
      return $0.count
    }
    if left == 0 { groups.remove(group) }
  }

  func count(in group: Group) -> Int { groups[group]?.count ?? 0 }

  /// Tests the group's members in order, and stops at the first that matches.
  func contains(in group: Group, where isWanted: (Member) -> Bool) -> Bool {
    groups[group]?.forEach { member, _ in !isWanted(member) } != nil
  }

  /// Visits the members of each group from `start` on, for as long as `body` returns true.
  func forEach(from start: Group, while body: (Group, Member) -> Bool) {
    groups.forEach(from: start) { group, members in members.forEach { member, _ in body(group, member) } == nil }
  }

  /// In the order of the members. O(log n + members).
  subscript(group: Group) -> [Member] { groups[group]?.entries.map { $0.key } ?? [] }
}

/// A secondary index that holds the records of each group itself. That takes 8 bytes more for each than a `GroupIndex`,
/// and reading a group needs no look-ups in the whole table, which miss the processor's caches when it is large.
struct GroupedTable<Group: Comparable & Hashable & Sendable, Record: TableRecord>: Hashable, Sendable {
  /// No group is empty.
  private var groups = SortedMap<Group, Table<Record>>()

  subscript(group: Group) -> Table<Record> { groups[group] ?? Table() }

  /// Inserts or replaces.
  mutating func store(_ box: RecordBox<Record>, in group: Group) {
    _ = groups.update(group, or: Table()) { $0.store(box: box) }
  }

  mutating func remove(_ key: Record.Key, from group: Group) {
    let isEmpty = groups.update(group, or: Table()) { table in
      table.remove(key)
      return table.isEmpty
    }
    if isEmpty { groups.remove(group) }
  }
}

/// How often each key occurs; a key with a count of zero takes no memory.
struct CountedSet<Key: Comparable & Sendable>: Hashable, Sendable {
  private var counts = SortedMap<Key, Int>()

  func contains(_ key: Key) -> Bool { counts[key] != nil }

  /// Counts the key of `new` instead of that of `old`; nil stands for a record that does not count.
  mutating func accountFor(_ new: Key?, replacing old: Key?) {
    guard new != old else { return }
    if let new { counts.update(new, or: 0) { $0 += 1 } }
    guard let old else { return }
    if counts[old] == 1 { counts.remove(old) } else { counts.update(old, or: 0) { $0 -= 1 } }
  }
}

// MARK: Nodes

typealias NodeTable = Table<Node>

extension Node: TableRecord {
  var key: NodeID { id }
}

extension Table where Record == Node {
  /// At most `limit` nodes from the first whose ID is not below `start`. Returns the ID to continue with, nil at the
  /// end.
  func forEach(from start: NodeID, limit: Int, _ body: (Node) -> Void) -> NodeID? {
    var left = limit
    return forEach(from: start) { node in
      guard left > 0 else { return false }
      left -= 1
      body(node)
      return true
    }
  }

  /// Positions of the nodes that match a prefix.
  func positions(_ prefix: NodeIDPrefix) -> Range<Int> {
    let start = lowerBound(prefix.first)
    var end = lowerBound(prefix.last)
    if end < count, self[at: end].id == prefix.last { end += 1 }
    return start..<end
  }
}
