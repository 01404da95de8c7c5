import Base

/// The readable records of a `LogStore` that fails to open. Changes nothing on the disk.
public struct SalvagedLog: Sendable {
  /// The highest term in any record that is left.
  public private(set) var term: UInt64 = 0
  private var entries: [UInt64: StoredEntry] = [:]

  /// Keeps the entries after `index` in memory. Throws only if a file cannot be read at all.
  public init(directory: String, after index: UInt64) throws(DurableError) {
    var sequence: UInt64 = 0
    _ = try DatabaseFile(in: directory) { key, record in
      // Skip records that do not match their checksum.
      guard let payload = try? RecordFormat.payload(key, record).copy() else { return }
      if key == RecordFormat.sequenceKey, payload.count == 8 { sequence = payload.bytes.uint64(at: 0) }
      if key == RecordFormat.hardStateKey { raiseTerm(try? RecordFormat.decodeHardState(payload.bytes)) }
      guard let found = RecordFormat.index(ofKey: key.bytes), found > index else { return }
      entries[found] = try? RecordFormat.decodeEntry(found, payload.bytes)
    }
    let stored = Set(entries.keys)
    for record in try Journal.intactRecords(in: directory) {
      let batch = try JournalBatch(decoding: record.payload.bytes, path: directory)
      raiseTerm(batch.hardState)
      // A batch already committed to the database may have been overwritten there, so it is used only to fill gaps.
      for entry in batch.entries where entry.index > index {
        if record.sequence > sequence || !stored.contains(entry.index) { entries[entry.index] = entry }
      }
    }
    for entry in entries.values { term = max(term, entry.term) }
  }

  private mutating func raiseTerm(_ state: StoredHardState?) { term = max(term, state?.term ?? 0) }

  /// The entries that continue a log which ends at this index and term, up to the first gap.
  public func entries(after index: UInt64, term: UInt64) -> [StoredEntry] {
    var found: [StoredEntry] = []
    while let next = entries[(found.last?.index ?? index) &+ 1], next.term >= found.last?.term ?? term {
      found.append(next)
    }
    return found
  }
}
