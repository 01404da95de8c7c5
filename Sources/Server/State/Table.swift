import Wire
import Workload

/// A record of the replicated state, found by its key.
protocol TableRecord: Hashable, Sendable {
  associatedtype Key: Comparable & Hashable & Sendable
  var key: Key { get }
}

/// Records in the order of their keys, so that lists, prefixes and snapshots need no sorting and no hash order can
/// leak.
///
/// A list of small sorted chunks: a lookup is O(log n), and an insertion shifts at most one chunk. Records are boxed
/// and immutable: a copy of the table (a snapshot in progress, the planner's view) shares them, and a change after the
/// copy costs one retain per record in its chunk.
struct Table<Record: TableRecord>: Sendable {
  typealias Key = Record.Key

  private struct Entry: Sendable {
    let key: Key
    let box: Box
  }

  private final class Box: Sendable {
    let record: Record
    init(_ record: Record) { self.record = record }
  }

  /// Maximum chunk length; a longer one is split in half.
  static var maximumChunk: Int { 256 }

  /// No chunk is empty.
  private var chunks: [[Entry]] = []
  /// The position of each chunk's first record.
  private var starts: [Int] = []
  private(set) var count = 0

  var isEmpty: Bool { count == 0 }

  subscript(key: Key) -> Record? {
    guard let place = find(key) else { return nil }
    return chunks[place.chunk][place.offset].box.record
  }

  /// A part of a record, without copying the rest.
  func read<Part>(_ key: Key, _ part: (borrowing Record) -> Part) -> Part? {
    find(key).map { part(chunks[$0.chunk][$0.offset].box.record) }
  }

  /// Precondition: `position` is inside `0 ..< count`.
  subscript(at position: Int) -> Record {
    let chunk = Self.first(of: starts.count) { starts[$0] > position } - 1
    return chunks[chunk][position - starts[chunk]].box.record
  }

  func forEach(_ body: (Record) -> Void) {
    for chunk in chunks {
      for entry in chunk { body(entry.box.record) }
    }
  }

  /// The records from the first whose key is not below `start`, for as long as `body` returns true. Returns the key at
  /// which it stopped, nil at the end.
  func forEach(from start: Key, while body: (Record) -> Bool) -> Key? {
    var place = lowerPlace(start)
    while place.chunk < chunks.count {
      for entry in chunks[place.chunk][place.offset...] where !body(entry.box.record) { return entry.key }
      place = (place.chunk + 1, 0)
    }
    return nil
  }

  /// Inserts or replaces.
  mutating func store(_ record: Record) {
    let entry = Entry(key: record.key, box: Box(record))
    let place = lowerPlace(entry.key)
    if chunks.isEmpty { (chunks, starts) = ([[]], [0]) }
    if place.offset < chunks[place.chunk].count, chunks[place.chunk][place.offset].key == entry.key {
      chunks[place.chunk][place.offset] = entry
      return
    }
    chunks[place.chunk].insert(entry, at: place.offset)
    resize(place.chunk, by: 1)
    guard chunks[place.chunk].count > Self.maximumChunk else { return }
    let half = Self.maximumChunk / 2
    chunks.insert(Array(chunks[place.chunk][half...]), at: place.chunk + 1)
    chunks[place.chunk].removeSubrange(half...)
    starts.insert(starts[place.chunk] + half, at: place.chunk + 1)
  }

  private mutating func resize(_ chunk: Int, by change: Int) {
    count += change
    for later in chunk + 1..<starts.count { starts[later] &+= change }
  }

  @discardableResult
  mutating func remove(_ key: Key) -> Record? {
    guard let place = find(key) else { return nil }
    let entry = chunks[place.chunk].remove(at: place.offset)
    resize(place.chunk, by: -1)
    if chunks[place.chunk].isEmpty {
      chunks.remove(at: place.chunk)
      starts.remove(at: place.chunk)
    }
    return entry.box.record
  }

  private func find(_ key: Key) -> (chunk: Int, offset: Int)? {
    let place = lowerPlace(key)
    guard place.chunk < chunks.count, place.offset < chunks[place.chunk].count,
      chunks[place.chunk][place.offset].key == key
    else { return nil }
    return place
  }

  /// The first entry not below the key in the only chunk that may hold it, or that chunk's end.
  private func lowerPlace(_ key: Key) -> (chunk: Int, offset: Int) {
    guard !chunks.isEmpty else { return (0, 0) }
    let chunk = max(0, Self.first(of: chunks.count) { key < chunks[$0][0].key } - 1)
    let entries = chunks[chunk]
    return (chunk, Self.first(of: entries.count) { !(entries[$0].key < key) })
  }

  /// Binary search; `count` if there is none.
  @inline(__always)
  private static func first(of count: Int, where isReached: (Int) -> Bool) -> Int {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low + high) / 2
      if isReached(middle) { high = middle } else { low = middle + 1 }
    }
    return low
  }

  /// Position of the first record whose key is not below `key`.
  func lowerBound(_ key: Key) -> Int {
    let place = lowerPlace(key)
    return isEmpty ? 0 : starts[place.chunk] + place.offset
  }
}

extension Table: Hashable {
  static func == (a: Table, b: Table) -> Bool {
    a.count == b.count
      && zip(a.chunks.joined(), b.chunks.joined()).allSatisfy {
        $0.box === $1.box || ($0.key == $1.key && $0.box.record == $1.box.record)
      }
  }

  func hash(into hasher: inout Hasher) {
    forEach { hasher.combine($0) }
  }
}

/// A secondary index: which records belong to a group, such as the allocations of a node.
struct GroupIndex<
  Group: Comparable & Hashable & Sendable, Member: Comparable & Hashable & Sendable
>: Hashable, Sendable {
  private struct Link: TableRecord, Comparable {
    let group: Group
    /// Nil sorts first: the place where the group begins.
    let member: Member?
    var key: Link { self }

    static func < (a: Link, b: Link) -> Bool {
      if a.group != b.group { return a.group < b.group }
      guard let right = b.member else { return false }
      guard let left = a.member else { return true }
      return left < right
    }
  }

  private var links = Table<Link>()

  mutating func insert(_ member: Member, into group: Group) { links.store(Link(group: group, member: member)) }
  mutating func remove(_ member: Member, from group: Group) { links.remove(Link(group: group, member: member)) }

  func contains(in group: Group, where isWanted: (Member) -> Bool) -> Bool {
    var isFound = false
    _ = links.forEach(from: Link(group: group, member: nil)) { link in
      guard link.group == group else { return false }
      if let member = link.member, isWanted(member) { isFound = true }
      return !isFound
    }
    return isFound
  }

  /// In the order of the members. O(log n + members).
  subscript(group: Group) -> [Member] {
    var members: [Member] = []
    _ = links.forEach(from: Link(group: group, member: nil)) { link in
      guard link.group == group else { return false }
      if let member = link.member { members.append(member) }
      return true
    }
    return members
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
