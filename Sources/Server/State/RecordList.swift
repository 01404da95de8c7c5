import Wire

/// A stored record. It is immutable, so copies of a table and its indexes share it.
@usableFromInline final class RecordBox<Record: Hashable & Sendable>: Hashable, Sendable {
  @usableFromInline let record: Record
  init(_ record: Record) { self.record = record }

  /// Passes the record to `part` without copying it. Without `withExtendedLifetime`, the compiler would make a copy.
  @inlinable func read<Part>(_ part: (Record) throws -> Part) rethrows -> Part {
    try withExtendedLifetime(self) { try part($0.record) }
  }

  @usableFromInline static func == (a: RecordBox, b: RecordBox) -> Bool { a === b || a.record == b.record }
  @usableFromInline func hash(into hasher: inout Hasher) { hasher.combine(record) }
}

/// Records in some order, as they were when the list was made. Reading one is O(log n), so a page of a huge table costs
/// only what it shows.
public struct RecordList<Record: Hashable & Sendable>: RandomAccessCollection, Sendable {
  public let endIndex: Int
  @usableFromInline let box: @Sendable (Int) -> RecordBox<Record>

  init(count: Int, box: @escaping @Sendable (Int) -> RecordBox<Record>) {
    endIndex = count
    self.box = box
  }

  /// The records of both, these first.
  public static func + (first: Self, second: Self) -> Self {
    Self(count: first.endIndex + second.endIndex) {
      $0 < first.endIndex ? first.box($0) : second.box($0 - first.endIndex)
    }
  }

  @inlinable public var startIndex: Int { 0 }

  /// A copy of the record. Precondition: `position` is inside `indices`.
  @inlinable public subscript(position: Int) -> Record { box(position).record }

  /// Passes a record to `part` without copying it, which avoids reference counting.
  @inlinable public func read<Part>(at position: Int, _ part: (Record) throws -> Part) rethrows -> Part {
    try box(position).read(part)
  }
}

/// A record that the API lists in another order than that of its table.
protocol ListedRecord: TableRecord {
  associatedtype Name: Comparable & Hashable & Sendable
  /// Unique, and ordered like the record's page token.
  var listKey: ListKey<Name> { get }
  var listNamespace: String { get }
}

/// Orders records by a log index, and those of one entry by a name or an ID.
struct ListKey<Name: Comparable & Hashable & Sendable>: Comparable, Hashable, Sendable {
  let index: UInt64
  let name: Name

  static func < (a: ListKey, b: ListKey) -> Bool { a.index != b.index ? a.index < b.index : a.name < b.name }
}

/// The secondary indexes of a table for pages and searches: all records in the order of their `listKey`, and those of
/// each namespace by themselves, so that a small namespace does not pay for a large one.
struct ListIndex<Record: ListedRecord>: Hashable, Sendable {
  private typealias Order = SortedMap<ListKey<Record.Name>, RecordBox<Record>>

  private struct Partition: Hashable {
    var table = Table<Record>()
    var order = Order()
  }

  private var order = Order()
  /// No partition is empty.
  private var namespaces = SortedMap<String, Partition>()

  /// The records of a namespace, or with `*` of all.
  func list(in namespace: String) -> RecordList<Record> {
    let boxes = namespace == "*" ? order : namespaces[namespace]?.order ?? Order()
    return RecordList(count: boxes.count) { boxes[at: $0] }
  }

  /// The part of the indexed table that is in a namespace, or with `*` all of it.
  func part(of table: Table<Record>, in namespace: String) -> Table<Record> {
    namespace == "*" ? table : namespaces[namespace]?.table ?? Table()
  }

  /// Stores the record in its table and in this index. Returns its box, which further indexes can share.
  @discardableResult
  mutating func store(_ record: Record, in table: inout Table<Record>) -> RecordBox<Record> {
    let box = RecordBox(record)
    let key = record.listKey
    let namespace = record.listNamespace
    if let former = table.store(box: box), former.read({ $0.listKey != key || $0.listNamespace != namespace }) {
      unlist(former.record)
    }
    order.update(key, or: box) { $0 = box }
    namespaces.update(namespace, or: Partition()) { partition in
      _ = partition.table.store(box: box)
      partition.order.update(key, or: box) { $0 = box }
    }
    return box
  }

  /// Removes the record from its table and from this index.
  mutating func remove(_ key: Record.Key, from table: inout Table<Record>) -> Record? {
    guard let record = table.remove(key) else { return nil }
    unlist(record)
    return record
  }

  private mutating func unlist(_ record: Record) {
    let key = record.listKey
    order.remove(key)
    let isEmpty = namespaces.update(record.listNamespace, or: Partition()) { partition in
      partition.order.remove(key)
      partition.table.remove(record.key)
      return partition.table.isEmpty
    }
    if isEmpty { namespaces.remove(record.listNamespace) }
  }
}

extension RecordList where Record: ListedRecord {
  /// The same records in the order of their `listKey`. O(n log n).
  func inListOrder() -> RecordList {
    let boxes = indices.map(box)
    let keys = boxes.map { box in box.read { $0.listKey } }
    let order = keys.indices.sorted { keys[$0] < keys[$1] }
    return RecordList(count: count) { boxes[order[$0]] }
  }
}

extension Table {
  /// The records whose UUIDs begin with this text, in the order of the UUIDs. O(log n).
  func list<Subject>(idPrefix text: String) -> RecordList<Record> where Key == RecordID<Subject> {
    guard let prefix = NodeIDPrefix(exactly: text) else { return list([]) }
    let last = Key(high: prefix.last.high, low: prefix.last.low)
    let start = lowerBound(Key(high: prefix.first.high, low: prefix.first.low))
    return list([start..<(lowerBound(last) + (self[last] == nil ? 0 : 1))])
  }

  /// The records of a namespace, or with `*` of all, narrowed to a superset of those whose names begin with `prefix`.
  /// They are in the order of their page tokens, `NAMESPACE.NAME`. O(namespaces · log n).
  func list(
    in namespace: String, namePrefix prefix: String, key: (_ namespace: String, _ name: String) -> Key,
    namespaceOf: (Key) -> String
  ) -> RecordList<Record> {
    // Appending NUL gives the smallest name that sorts after the namespace.
    func end(of namespace: String) -> Int { lowerBound(key(namespace + "\0", "")) }
    var namespaces = namespace == "*" ? [] : [namespace]
    while namespace == "*", case let next = namespaces.last.map(end) ?? 0, next < count {
      namespaces.append(namespaceOf(self[at: next].key))
    }
    // Swift orders strings by their Unicode normal form (NFC), so only an ASCII prefix can safely narrow the range.
    let plain = Array(prefix.unicodeScalars.allSatisfy { $0.value < 0x7F } ? prefix.utf8 : "".utf8)
    let first = String(decoding: plain, as: UTF8.self)
    let beyond = plain.last.map { String(decoding: plain.dropLast() + [$0 + 1], as: UTF8.self) }
    return list(
      namespaces.sorted { $0 + "." < $1 + "." }.map { namespace in
        lowerBound(key(namespace, first))..<(beyond.map { lowerBound(key(namespace, $0)) } ?? end(of: namespace))
      })
  }
}

extension NodeIDPrefix {
  /// Nil unless the text is the beginning of a UUID as it is printed: in lower case, and with its hyphens.
  init?(exactly text: String) {
    guard let prefix = try? NodeIDPrefix(text), "\(prefix.first)".hasPrefix(text) else { return nil }
    self = prefix
  }
}
