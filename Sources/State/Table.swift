/// A record of the replicated state, found by its key.
protocol TableRecord: Hashable, Sendable {
  associatedtype Key: Comparable & Hashable & Sendable
  var key: Key { get }
}

/// Records in the order of their keys, so that lists, prefixes and snapshots need no sorting and no hash order can
/// leak.
///
/// A list of short sorted lists: a look-up is O(log n), and an insertion moves at most one short list. Records are
/// boxed and immutable: a copy of the table (a snapshot in progress, the planner's view) shares them, and a change
/// after the copy costs one retain per record of its short list.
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

  /// Longest list; a longer one is cut in half.
  static var maximumChunk: Int { 1024 }

  /// None is empty.
  private var chunks: [[Entry]] = []
  private(set) var count = 0

  var isEmpty: Bool { count == 0 }

  subscript(key: Key) -> Record? {
    guard let place = find(key) else { return nil }
    return chunks[place.chunk][place.offset].box.record
  }

  /// O(n / `maximumChunk`). Precondition: `position` is inside `0 ..< count`.
  subscript(at position: Int) -> Record {
    var offset = position
    var chunk = 0
    while offset >= chunks[chunk].count {
      offset -= chunks[chunk].count
      chunk += 1
    }
    return chunks[chunk][offset].box.record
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
    if chunks.isEmpty { chunks.append([]) }
    if place.offset < chunks[place.chunk].count, chunks[place.chunk][place.offset].key == entry.key {
      chunks[place.chunk][place.offset] = entry
      return
    }
    chunks[place.chunk].insert(entry, at: place.offset)
    count += 1
    guard chunks[place.chunk].count > Self.maximumChunk else { return }
    let half = Self.maximumChunk / 2
    chunks.insert(Array(chunks[place.chunk][half...]), at: place.chunk + 1)
    chunks[place.chunk].removeSubrange(half...)
  }

  @discardableResult
  mutating func remove(_ key: Key) -> Record? {
    guard let place = find(key) else { return nil }
    let entry = chunks[place.chunk].remove(at: place.offset)
    if chunks[place.chunk].isEmpty { chunks.remove(at: place.chunk) }
    count -= 1
    return entry.box.record
  }

  private func find(_ key: Key) -> (chunk: Int, offset: Int)? {
    let place = lowerPlace(key)
    guard place.chunk < chunks.count, place.offset < chunks[place.chunk].count,
      chunks[place.chunk][place.offset].key == key
    else { return nil }
    return place
  }

  /// In the only list that may hold the key: the place of the first entry that is not below it, or the list's end.
  private func lowerPlace(_ key: Key) -> (chunk: Int, offset: Int) {
    var low = 0
    var high = chunks.count
    while low < high {
      let middle = (low + high) / 2
      if chunks[middle][0].key <= key { low = middle + 1 } else { high = middle }
    }
    let chunk = max(0, low - 1)
    guard chunk < chunks.count else { return (0, 0) }
    return (chunk, Self.lowerBound(key, in: chunks[chunk]))
  }

  private static func lowerBound(_ key: Key, in chunk: [Entry]) -> Int {
    var low = 0
    var high = chunk.count
    while low < high {
      let middle = (low + high) / 2
      if chunk[middle].key < key { low = middle + 1 } else { high = middle }
    }
    return low
  }

  /// Position of the first record whose key is not below `key`. O(n / `maximumChunk`).
  func lowerBound(_ key: Key) -> Int {
    let place = lowerPlace(key)
    return chunks[..<min(place.chunk, chunks.count)].reduce(place.offset) { $0 + $1.count }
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

  /// Positions of the nodes of a prefix.
  func positions(_ prefix: NodeIDPrefix) -> Range<Int> {
    let start = lowerBound(prefix.first)
    var end = lowerBound(prefix.last)
    if end < count, self[at: end].id == prefix.last { end += 1 }
    return start..<end
  }
}
