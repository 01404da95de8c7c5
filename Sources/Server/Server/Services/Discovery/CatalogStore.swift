import Base
import State
import Wire
import Workload

/// The encoded rows of the catalog that clients replicate, and their recent edits. A row is encoded once, however many
/// clients follow.
struct CatalogStore: Sendable {
  struct Key: Hashable, Sendable {
    let list: CatalogShard.List
    let name: ScopedName
  }

  private struct Row: Sendable {
    let name: ScopedName
    let bytes: [UInt8]
  }

  struct Shard: Sendable {
    let number: Int
    /// The sum of the hashes of all rows.
    fileprivate(set) var checksum: UInt64 = 0
    fileprivate(set) var byteCount = 0
    /// By `CatalogShard.List`, each in the order of its names.
    private var lists = [[Row]](repeating: [], count: CatalogShard.List.allCases.count)

    init(number: Int) { self.number = number }

    var encoded: Encoded<CatalogShard> {
      var bytes: [UInt8] = []
      bytes.reserveCapacity(byteCount + 128)
      Fields.write(into: &bytes) { field in
        field.derived("Checksum", checksum)
        field.derived("Number", Int64(number))
        for (list, rows) in zip(CatalogShard.List.allCases, lists) where !rows.isEmpty {
          field.derived(list.field, count: rows.count) { offset, out in out += rows[offset].bytes }
        }
      }
      return Encoded(bytes: bytes)
    }

    /// Empty bytes remove the row. Returns nil if nothing has changed.
    fileprivate mutating func set(_ key: Key, to bytes: [UInt8]) -> CatalogEdit? {
      let list = key.list.rawValue
      let offset = firstPosition(of: lists[list].count) { lists[list][$0].name >= key.name }
      let exists = offset < lists[list].count && lists[list][offset].name == key.name
      let former = exists ? lists[list][offset].bytes : []
      guard bytes != former else { return nil }
      let rows = bytes.isEmpty ? [] : [Row(name: key.name, bytes: bytes)]
      lists[list].replaceSubrange(offset..<offset + (exists ? 1 : 0), with: rows)
      checksum &+= Self.hash(bytes) &- Self.hash(former)
      byteCount += bytes.count - former.count
      var edit = CatalogEdit()
      edit.number = Int64(number)
      edit.checksum = checksum
      edit.list = Int64(list)
      edit.offset = Int64(offset)
      edit.removes = exists
      edit.row = Encoded(bytes: bytes)
      return edit
    }

    /// Zero for no bytes. The shifts keep opposite changes of two rows from cancelling out in the sum.
    private static func hash(_ bytes: [UInt8]) -> UInt64 {
      func mixed(_ value: UInt64) -> UInt64 { (value ^ value >> 32) &* 0x9E37_79B9_7F4A_7C15 }
      return mixed(mixed(bytes.reduce(UInt64(bytes.count)) { hash, byte in mixed(hash ^ UInt64(byte)) }))
    }
  }

  /// A reply takes no further large shard once it has this size.
  private static let replyBytesMax = 4 << 20
  /// A shard up to this size is never put off to a later reply.
  private static let smallShardBytes = 32 << 10

  private(set) var shards = (0..<CatalogShard.count).map(Shard.init)
  /// The sum of the shards' checksums.
  private(set) var position: UInt64 = 0
  /// How many bytes of edits are kept. A client that is further behind gets whole shards.
  var historyBytesMax = 0
  private var shardNumbers: [Key: Int] = [:]
  /// Each edit with the position before it, oldest first.
  private var history: ArraySlice<(position: UInt64, edit: Encoded<CatalogEdit>)> = []
  private var historyBytes = 0

  /// Inserts or replaces a row, which may have been in another shard.
  mutating func set(_ key: Key, to row: some Record, inShard number: Int) {
    if let former = shardNumbers.updateValue(number, forKey: key), former != number { edit(former, key, []) }
    edit(number, key, row.packed)
  }

  mutating func remove(_ key: Key) {
    if let number = shardNumbers.removeValue(forKey: key) { edit(number, key, []) }
  }

  /// The edits that lead from a position to the present one; nil if it is too old, or was never this server's.
  func edits(since known: UInt64) -> [Encoded<CatalogEdit>]? {
    if known == position { return [] }
    return history.lastIndex { $0.position == known }.map { start in history[start...].map(\.edit) }
  }

  func knows(_ known: UInt64) -> Bool { known == position || history.lastIndex { $0.position == known } != nil }

  /// As many of the shards that differ from a client's as go into one reply. Precondition: a checksum for each shard.
  func shards(differingFrom checksums: [UInt64]) -> (shards: [Shard], hasMore: Bool) {
    let changed = shards.indices.filter { number in shards[number].checksum != checksums[number] }
    let chosen = Self.select(changed, sizes: shards.map(\.byteCount), seed: checksums.reduce(0, &+))
    return (chosen.map { number in shards[number] }, chosen.count < changed.count)
  }

  /// The large shards are taken in an order that varies with `seed`, because one that keeps changing would otherwise
  /// fill every reply, and clients would never hear of the others.
  static func select(_ changed: [Int], sizes: [Int], seed: UInt64) -> [Int] {
    guard !changed.isEmpty else { return [] }
    let start = Int((CatalogShard.hash("\(seed)") >> 8) % UInt64(changed.count))
    var byteCount = 0
    return (Array(changed[start...]) + changed[..<start]).filter { number in
      guard sizes[number] > smallShardBytes else { return true }
      defer { byteCount += sizes[number] }
      return byteCount < replyBytesMax
    }
  }

  private mutating func edit(_ number: Int, _ key: Key, _ bytes: [UInt8]) {
    let former = shards[number].checksum
    guard let edit = shards[number].set(key, to: bytes) else { return }
    let encoded = Encoded(edit)
    history.append((position, encoded))
    historyBytes += encoded.bytes.count
    while historyBytes > historyBytesMax { historyBytes -= history.removeFirst().edit.bytes.count }
    position &+= edit.checksum &- former
  }
}
