import Base

/// Values in the order of their keys, so that lists and snapshots need no sorting and are the same on every server.
/// They are stored in small sorted chunks: a lookup is O(log n), and an insertion shifts at most one chunk. A copy
/// shares the chunks, and a later change duplicates only one of them.
struct SortedMap<Key: Comparable & Sendable, Value: Sendable>: Sendable {
  typealias Entry = (key: Key, value: Value)
  private typealias Place = (chunk: Int, offset: Int)

  /// A chunk of this length is split in half.
  static var chunkMax: Int { 256 }

  /// No chunk is empty.
  private var chunks: [[Entry]] = []
  /// The first key of each chunk but the first, side by side, so that a search touches little memory. After removals it
  /// may be lower, but stays above all keys of the chunk before.
  private var bounds: [Key] = []
  /// The position of the first entry of each chunk but the first.
  private var starts: [Int] = []
  private(set) var count = 0

  /// In the order of their keys.
  var entries: FlattenSequence<[[Entry]]> { chunks.joined() }

  subscript(key: Key) -> Value? {
    let place = lowerPlace(key)
    return hasKey(key, at: place) ? chunks[place.chunk][place.offset].value : nil
  }

  /// Precondition: `position` is inside `0 ..< count`.
  subscript(at position: Int) -> Value {
    let chunk = firstPosition(of: starts.count) { starts[$0] > position }
    return chunks[chunk][position - start(of: chunk)].value
  }

  /// Position of the first entry whose key is not below `key`.
  func lowerBound(_ key: Key) -> Int {
    let place = lowerPlace(key)
    return start(of: place.chunk) + place.offset
  }

  /// The entries from the first whose key is not below `start`, for as long as `body` returns true. Returns the key at
  /// which it stopped, nil at the end.
  @discardableResult
  func forEach(from start: Key? = nil, while body: (Key, Value) -> Bool) -> Key? {
    var place: Place = start.map(lowerPlace) ?? (0, 0)
    while place.chunk < chunks.count {
      for entry in chunks[place.chunk][place.offset...] where !body(entry.key, entry.value) { return entry.key }
      place = (place.chunk + 1, 0)
    }
    return nil
  }

  /// Changes the key's value in place. If there is none, `initial` is inserted first.
  mutating func update<Result>(_ key: Key, or initial: @autoclosure () -> Value, _ change: (inout Value) -> Result)
    -> Result
  {
    let place = lowerPlace(key)
    if !hasKey(key, at: place) {
      if chunks.isEmpty { chunks = [[]] }
      // An array that doubles would leave a third of each index empty. Copying costs no more than a few insertions.
      let length = chunks[place.chunk].count
      if length == chunks[place.chunk].capacity { chunks[place.chunk].reserveCapacity(length + length / 8 + 1) }
      chunks[place.chunk].insert((key, initial()), at: place.offset)
      resize(place.chunk, by: 1)
    }
    defer { if chunks[place.chunk].count == Self.chunkMax { split(place.chunk) } }
    return change(&chunks[place.chunk][place.offset].value)
  }

  @discardableResult
  mutating func remove(_ key: Key) -> Value? {
    let place = lowerPlace(key)
    guard hasKey(key, at: place) else { return nil }
    let entry = chunks[place.chunk].remove(at: place.offset)
    resize(place.chunk, by: -1)
    guard chunks[place.chunk].isEmpty else { return entry.value }
    chunks.remove(at: place.chunk)
    if !chunks.isEmpty {
      bounds.remove(at: max(0, place.chunk - 1))
      starts.remove(at: max(0, place.chunk - 1))
    }
    return entry.value
  }

  private mutating func split(_ chunk: Int) {
    let whole = chunks[chunk]
    let half = Self.chunkMax / 2
    chunks.replaceSubrange(chunk...chunk, with: [Array(whole[..<half]), Array(whole[half...])])
    bounds.insert(whole[half].key, at: chunk)
    starts.insert(start(of: chunk) + half, at: chunk)
  }

  private mutating func resize(_ chunk: Int, by change: Int) {
    count += change
    guard chunk < starts.count else { return }
    var later = starts.mutableSpan
    for number in chunk..<later.count { later[number] &+= change }
  }

  private func start(of chunk: Int) -> Int { chunk == 0 ? 0 : starts[chunk - 1] }

  private func hasKey(_ key: Key, at place: Place) -> Bool {
    count > 0 && place.offset < chunks[place.chunk].count && chunks[place.chunk][place.offset].key == key
  }

  /// The first entry not below the key in the only chunk that may hold it, or that chunk's end.
  private func lowerPlace(_ key: Key) -> Place {
    guard count > 0 else { return (0, 0) }
    let chunk = firstPosition(of: bounds.count) { key < bounds[$0] }
    let entries = chunks[chunk]
    return (chunk, firstPosition(of: entries.count) { !(entries[$0].key < key) })
  }
}

extension SortedMap: Equatable where Value: Equatable {
  static func == (a: SortedMap, b: SortedMap) -> Bool {
    a.count == b.count && zip(a.entries, b.entries).allSatisfy { $0.key == $1.key && $0.value == $1.value }
  }
}

extension SortedMap: Hashable where Value: Hashable {
  func hash(into hasher: inout Hasher) {
    for entry in entries { hasher.combine(entry.value) }
  }
}
