import Base
import Wire
import Workload

/// Builds a state from the bytes of a snapshot, in any chunks.
///
/// Calling order: `feed` until the source is exhausted, then `finish` once. After an error the decoder is discarded;
/// the state in use is untouched until the owner replaces it.
public struct SnapshotDecoder: Sendable {
  private var state = StateStore()
  private var pending: [UInt8] = []
  private var sharing = SnapshotDeduplicator()
  private var sawHeader = false
  /// The snapshot's log index.
  private let index: UInt64
  /// The decoder only verifies that the records can be read, and need not keep them.
  fileprivate var isChecking = false

  /// `index` is the log index of the snapshot, from its metadata.
  public init(index: UInt64) { self.index = index }

  /// Decodes the records that are now complete and keeps the rest for the next call. Throws for an invalid record.
  public mutating func feed(_ bytes: RawSpan) throws(SnapshotError) {
    pending.append(contentsOf: bytes)
    var start = 0
    while start < pending.count {
      guard let end = try decodeRecord(at: start) else { break }
      start = end
    }
    pending.removeSubrange(0..<start)

  }

  /// The decoded state. Throws `.truncated` if the header is missing or the bytes ended inside a record.
  public consuming func finish() throws(SnapshotError) -> StateStore {
    guard sawHeader, pending.isEmpty else { throw .truncated }
    state.lastIndex = index
    return state
  }

  /// Forgets the records so far, and returns how many of them were unreadable.
  fileprivate mutating func discardRecords() -> Int {
    defer {
      state = StateStore()
      sharing = SnapshotDeduplicator()
    }
    return state.unreadableCount
  }

  /// The end of the record that starts at `start`; nil when it has not arrived completely.
  private mutating func decodeRecord(at start: Int) throws(SnapshotError) -> Int? {
    let hasType = sawHeader
    let valueStart = hasType ? start + 1 : start
    guard valueStart < pending.count else { return nil }
    if hasType, pending[start] == SnapshotRecord.allocation, let end = restoreAllocation(at: valueStart) { return end }
    var reader = MessagePackReader(pending.bytes, at: valueStart)
    do throws(WireError) {
      try reader.skip()
    } catch {
      guard error == .truncated else { throw .malformed(error) }
      return nil
    }
    let end = reader.offset
    let value = pending.bytes.copy(valueStart..<end)
    if hasType {
      let record = SnapshotRecord(type: pending[start], encoded: value)
      do throws(SnapshotError) { try store(record) } catch {
        guard record.isSkippableIfCorrupt else { throw error }
        state.unreadableRecords.append(record)
      }
    } else {
      state.autopilot = try Self.read(SnapshotHeader.self, value).autopilot
      sawHeader = true
    }
    return end
  }

  /// Nearly all bytes are allocations, so they are read in one pass. Nil if this one is incomplete or invalid.
  private mutating func restoreAllocation(at start: Int) -> Int? {
    let pending = pending
    var reader = MessagePackReader(pending.bytes, at: start)
    guard let allocation = try? Allocation(&reader) else { return nil }
    if !isChecking { state.work.store(sharing.sharing(allocation)) }
    return reader.offset
  }

  private static func read<Value: WireValue>(_ type: Value.Type, _ bytes: [UInt8]) throws(SnapshotError) -> Value {
    do throws(WireError) { return try Value(decoding: bytes.bytes) } catch { throw .malformed(error) }
  }

  private mutating func store(_ record: SnapshotRecord) throws(SnapshotError) {
    switch record.type {
    case SnapshotRecord.node:
      let node = try Self.read(Node.self, record.encoded)
      do throws(NodeIDError) { _ = try NodeID(node.idAsRegistered) } catch { throw .invalidNode(error.text) }
      state.indexSecret(of: node)
      state.nodes.store(node)
      state.catalog.csi.update(node.id, from: node)
    case SnapshotRecord.index:
      let index = try Self.read(IndexRecord.self, record.encoded)
      if let submission = try SnapshotError.decoding(index.submission.decoded) {
        state.catalog.submissions.store(submission)
      } else if let claim = try SnapshotError.decoding(index.claim.decoded) {
        state.catalog.storage.store(claim)
      } else {
        state.indexes[index.row.key] = index.row.value
      }
    case SnapshotRecord.scalingPolicy: break
    // Storing a job builds its tree for the indexes, which cannot fail and takes much longer than reading it.
    case SnapshotRecord.job where isChecking: _ = try Self.read(Job.self, record.encoded)
    case SnapshotRecord.scheduler: state.scheduler = try Self.read(SchedulerConfiguration.self, record.encoded)
    case SnapshotRecord.cluster: state.cluster = try Self.read(ClusterMetadata.self, record.encoded)
    default:
      if try SnapshotError.decoding({ () throws(WireError) in try state.work.restore(record, &sharing) }) { return }
      if try SnapshotError.decoding({ () throws(WireError) in try state.restoreCatalog(record) }) { return }
      if try SnapshotError.decoding({ () throws(WireError) in try state.access.restore(record) }) { return }
      state.unsupportedRecords.append(record)
      state.unsupportedTables.formUnion(record.unsupportedTables)
    }
  }
}

/// Why a snapshot cannot be read or written.
public enum SnapshotError: Error, Hashable, Sendable {
  case malformed(WireError)
  /// The bytes end inside a record, or before the header.
  case truncated

  case invalidNode(String)
  /// This many records of the state cannot be decoded from its snapshot.
  case unreadableRecords(Int)

  static func decoding<T>(_ body: () throws(WireError) -> T) throws(SnapshotError) -> T {
    do throws(WireError) { return try body() } catch { throw .malformed(error) }
  }
}

extension StateStore {
  /// Decodes a whole snapshot in one piece; `index` is its log index.
  public init(snapshot bytes: RawSpan, index: UInt64) throws(SnapshotError) {
    var decoder = SnapshotDecoder(index: index)
    // The decoder copies what it is fed.
    for start in stride(from: 0, to: bytes.byteCount, by: 1 << 20) {
      try decoder.feed(bytes.extracting(start..<min(bytes.byteCount, start + 1 << 20)))
    }
    self = try decoder.finish()
  }

  /// Decodes a whole snapshot from a spool, which blocks. Throws `SnapshotError` or `SpoolError`.
  public init(snapshot: Spool, index: UInt64) throws {
    var decoder = SnapshotDecoder(index: index)
    try snapshot.forEachChunk { try decoder.feed($0) }
    self = try decoder.finish()
  }

  /// Passes the snapshot to `emit` in chunks, and verifies that each decodes, because the snapshot will replace the log
  /// or may be an operator's only backup. Needs no memory for a second state. Throws `SnapshotError`, or what `emit`
  /// throws. Precondition: `canSnapshot`.
  public func writeSnapshot(to emit: (RawSpan) throws -> Void) throws {
    try checkSnapshot { feed in
      var encoder = SnapshotEncoder(self)
      var piece: [UInt8] = []
      var hasMore = true
      while hasMore {
        piece.removeAll(keepingCapacity: true)
        hasMore = encoder.next(into: &piece, about: 512 << 10)
        try feed(piece.bytes)
        try emit(piece.bytes)
      }
    }
  }

  /// Decodes a snapshot of this state, whose chunks `source` passes to its argument, and keeps none of its records.
  /// Throws `SnapshotError`, or what `source` throws.
  public func checkSnapshot(from source: ((RawSpan) throws -> Void) throws -> Void) throws {
    var decoder = SnapshotDecoder(index: lastIndex)
    decoder.isChecking = true
    var unreadable = 0
    try source { piece in
      try decoder.feed(piece)
      unreadable += decoder.discardRecords()
    }
    _ = try decoder.finish()
    guard unreadable <= unreadableCount else { throw SnapshotError.unreadableRecords(unreadable - unreadableCount) }
  }

  /// Sets `lastIndex`. An operator's snapshot gets its log index only when it is restored.
  public mutating func move(to index: UInt64) { lastIndex = index }
}
