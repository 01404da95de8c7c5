import Base
import CLMDB
import Synchronization

/// The durable log with the term and vote: an LMDB environment, and in front of it a journal that makes a batch durable
/// with one write. Data that is only in the journal is also kept in memory.
///
/// `perform` blocks until the batch is durable; call it on a worker thread, one batch at a time. Everything else may be
/// called from the loop's thread at the same time. Reads see the last completed batch, and read database entries
/// directly from the memory map.
public final class LogStore: Sendable {
  /// Maximum size of the log in bytes. The file grows with its content; only the journal is allocated in advance.
  public struct Limits: Hashable, Sendable {
    /// The size of LMDB's memory map at first; it doubles when it is full.
    public var initialMapBytes = 64 << 20
    /// The map does not grow beyond this; writes then fail with `.full`.
    public var mapBytesMax = 16 << 30
    /// 0 disables the journal, so that every batch goes into the database.
    public var journalBytes = 4 << 20
    public init() {}
  }

  public let directory: String
  /// The last entry whose checksum was wrong when the store was opened. `load` starts the log after it.
  public let lastUnreadableIndex: UInt64?
  private let limits: Limits
  private let database: Database
  private let lock: DirectoryLock
  private let writer = Mutex(WriterState())
  /// Data that is in the journal but not in the database; read by the loop's thread.
  private let recent = Mutex(RecentBatches())

  /// The inodes of the files that are open for writing, by their paths.
  private let inodes = Mutex<[String: UInt64]>([:])

  private struct WriterState {
    var mapBytes = 0
    var isPoisoned = false
    /// True if the signature is in the database. It is written with the first batch, so that opening writes nothing.
    /// Only then may there be a journal.
    var hasFormatSignature = false
    var journal: Journal?
    /// The last journal batch that is in the database, if the database records it.
    var sequence: UInt64?
    var lastIndex: UInt64?
    /// The stored term and vote.
    var hardState: StoredHardState?
    var transaction: UInt64 = 0
    var mark: HighWaterMark?

    var position: LogPosition {
      var position = LogPosition()
      position.sequence = journal?.lastSequence ?? sequence ?? 0
      position.transaction = transaction
      position.term = hardState?.term ?? 0
      position.index = lastIndex ?? 0
      return position
    }
  }

  /// Opens or creates the log in `directory`, which is created if needed. Only one process at a time may do this. Reads
  /// the whole log, and throws `.damaged` if it is corrupt or ends before the `known` position.
  public init(directory: String, limits: Limits = Limits(), mustReach known: LogPosition = LogPosition())
    throws(DurableError)
  {
    self.directory = directory
    self.limits = limits
    lock = try DirectoryLock(directory)
    lastUnreadableIndex = try Self.checkDatabase(in: directory, mustReach: known)
    database = try Database(path: directory, mapBytes: limits.initialMapBytes)
    let hasFormatSignature = try Self.checkSignature(database, directory)
    let size = database.mapBytes
    let sequence = try database.lastSequence(directory)
    var batches = RecentBatches()
    let stored = try database.read { (reader) throws(DurableError) in try reader.entryBounds() }
    let journal = try Journal.open(
      in: directory, fileBytes: Journal.headerBytes + limits.journalBytes, after: sequence ?? 0
    ) { (payload) throws(DurableError) in
      try batches.add(JournalBatch(decoding: payload, path: directory))
    }
    var defect: String?
    let reached = journal?.lastSequence ?? sequence ?? 0
    if journal == nil, sequence != nil || known.sequence > 0 {
      defect = "the file is missing"
    } else if reached < known.sequence {
      defect = "it ends with batch \(reached), but \(known.sequence) were written"
    } else if let first = batches.entries.first, let last = stored?.upperBound, first.index != last &+ 1 {
      defect = "its entry \(first.index) does not follow entry \(last) of \(DatabaseFile.name)"
    }
    if let defect {
      journal?.close()
      throw .damaged(path: directory + "/" + Journal.name, what: defect)
    }
    recordInode(of: DatabaseFile.name)
    if journal != nil { recordInode(of: Journal.name) }
    let transaction = database.transaction
    recent.withLock { $0 = batches }
    writer.withLock { state in
      state.mapBytes = size
      state.transaction = transaction
      state.hasFormatSignature = hasFormatSignature
      state.journal = journal
      state.sequence = sequence
      state.lastIndex = batches.entries.last?.index ?? stored?.upperBound
    }
  }

  deinit { writer.withLock { $0.journal?.close() } }

  /// A file of the store that was removed or replaced while it was open; nil if there is none. Writes to it would still
  /// succeed, but be lost at the next start. This blocks while the disk hangs.
  public var removedOrReplacedFile: String? {
    inodes.withLock { $0 }.sorted { $0.key < $1.key }.first { Files.inode(of: $0.key) != $0.value }?.key
  }

  private func recordInode(of name: String) {
    let path = directory + "/" + name
    let inode = Files.inode(of: path)
    inodes.withLock { $0[path] = inode }
  }

  /// Makes sure that LMDB can trust the file. Returns the last entry that does not match its checksum.
  private static func checkDatabase(in directory: String, mustReach known: LogPosition) throws(DurableError) -> UInt64?
  {
    var defect: String?
    var previous: UInt64?
    var unreadable: UInt64?
    let file = try DatabaseFile(in: directory) { key, record in
      let isIntact = (try? RecordFormat.payload(key, record).byteCount) != nil
      guard let index = RecordFormat.index(ofKey: key.bytes) else {
        if !isIntact { defect = defect ?? "the term and vote, or another record beside the entries, is unreadable" }
        return
      }
      if let previous, index != previous &+ 1 { defect = defect ?? "the entry after \(previous) is missing" }
      if !isIntact { unreadable = index }
      previous = index
    }
    defect = file.defect ?? defect
    if let unreadable, unreadable == previous { defect = defect ?? "its last entry, \(unreadable), is unreadable" }
    // A journal is made only after the first transaction.
    if file.transaction == 0, known.transaction > 0 || Files.exists(directory + "/" + Journal.name) {
      defect = defect ?? "it is missing or empty"
    } else if file.transaction < known.transaction {
      defect = defect ?? "it ends with transaction \(file.transaction), but \(known.transaction) were written"
    }
    if let defect { throw .damaged(path: directory + "/" + DatabaseFile.name, what: defect) }
    return unreadable
  }

  /// Whether the database has a signature, which it gets with its first batch. Throws if that is of another format.
  private static func checkSignature(_ database: Database, _ path: String) throws(DurableError) -> Bool {
    let isCurrent = try database.read { (reader) throws(DurableError) -> Bool? in
      try reader.with(key: RecordFormat.versionKey) { (record) throws(DurableError) -> Bool in
        do throws(RecordDefect) {
          return try RecordFormat.payload(RecordFormat.versionKey, record).equals(RecordFormat.signature)
        } catch {
          throw .damaged(path: path, what: "unreadable signature (\(error))")
        }
      }
    }
    guard isCurrent != false else {
      throw .unusable(path: path, what: "not a log of this version", remedy: "start the nomadd that wrote it")
    }
    return isCurrent != nil
  }

  // MARK: Writing

  /// Updates the `HighWaterMark` after every write from now on. Call this after `load`.
  public func attach(_ mark: HighWaterMark) {
    writer.withLock { state in
      state.mark = mark
      mark.recordPosition(state.position)
    }
  }

  /// Runs `save`, which makes the snapshot with this index durable, and records the index in the high-water mark.
  public func saveSnapshot(_ index: UInt64, by save: () throws(DurableError) -> Void) throws(DurableError) {
    guard let mark = writer.withLock({ $0.mark }) else { return try save() }
    try mark.saveSnapshot(index, by: save)
  }

  /// Makes a batch durable: all of it when this returns, none of it when this throws.
  public func perform(_ operations: [StoreOperation]) throws(DurableError) {
    let failure = writer.withLock { state -> DurableError? in
      do throws(DurableError) {
        try perform(operations, &state)
        state.mark?.recordPosition(state.position)
        return nil
      } catch {
        return error
      }
    }
    if let failure { throw failure }
  }

  private func perform(_ operations: [StoreOperation], _ state: inout WriterState) throws(DurableError) {
    guard !state.isPoisoned else { throw .poisoned(path: directory) }
    let hardState = try checkHardState(in: operations, after: state.hardState)
    defer { state.hardState = hardState }
    if let batch = JournalBatch(operations, after: state.lastIndex), try openJournal(for: batch, &state) {
      do throws(DurableError) { try state.journal?.append { batch.encode(into: &$0) } } catch {
        // Some of the bytes may be on disk, so the state is unknown.
        state.isPoisoned = true
        throw error
      }
      state.lastIndex = batch.entries.last?.index ?? state.lastIndex
      recent.withLock { $0.add(batch) }
    } else {
      try commit(operations, &state)
    }
  }

  /// The last term and vote in these operations. Going back to an earlier term, or a second vote in the same term,
  /// could elect two leaders, so such a write never reaches the disk, whatever asked for it.
  private func checkHardState(
    in operations: [StoreOperation], after stored: StoredHardState?
  ) throws(DurableError) -> StoredHardState? {
    var last = stored
    for operation in operations {
      guard case .hardState(let next) = operation else { continue }
      if let last, next.term < last.term || (next.term == last.term && last.vote != nil && next.vote != last.vote) {
        throw .failed(
          operation: "write term and vote to", path: directory, reason: "they contradict those of term \(last.term)")
      }
      last = next
    }
    return last
  }

  /// Returns false if the batch must go into the database, because the journal is full or there is no signature yet.
  private func openJournal(for batch: JournalBatch, _ state: inout WriterState) throws(DurableError) -> Bool {
    let bytes = batch.byteCount
    guard state.hasFormatSignature, bytes <= limits.journalBytes / 2 else { return false }
    // Everything in the journal must later fit into the database, including the extra pages.
    guard database.usedBytes + 2 * limits.journalBytes < limits.mapBytesMax else { return false }
    if state.journal == nil {
      state.journal = try Journal.create(
        in: directory, fileBytes: Journal.headerBytes + limits.journalBytes, after: state.sequence ?? 0)
      recordInode(of: Journal.name)
    }
    // The database records that there is a journal before any batch depends on it, so that its loss is noticed.
    if state.sequence == nil { try commit([], &state) }
    return state.journal?.hasCapacity(for: bytes) ?? false
  }

  /// Writes the journal's content and the operations to the database in one transaction, then restarts the journal.
  private func commit(_ operations: [StoreOperation], _ state: inout WriterState) throws(DurableError) {
    let recent = self.recent.withLock { $0 }
    let sequence = state.journal?.lastSequence ?? state.sequence
    while true {
      switch database.transact({
        apply(recent, operations, $0, hasFormatSignature: state.hasFormatSignature, sequence: sequence)
      }) {
      case .done:
        state.hasFormatSignature = true
        state.transaction = database.transaction
        state.sequence = sequence
        state.journal?.rewind()
        self.recent.withLock { $0 = RecentBatches() }
        state.lastIndex = try database.read { (reader) throws(DurableError) in try reader.entryBounds()?.upperBound }
        return
      case .mapFull:
        guard state.mapBytes < limits.mapBytesMax else {
          throw .full(path: directory, reason: "the log has reached its maximum of \(limits.mapBytesMax) bytes")
        }
        state.mapBytes = min(state.mapBytes * 2, limits.mapBytesMax)
        try database.resize(to: state.mapBytes)
      case .failed(let error):
        throw error
      case .commitFailed(let error):
        // Some of the pages may be on disk, and the kernel may have dropped the others, so the state is unknown.
        state.isPoisoned = true
        throw error
      }
    }
  }

  /// Runs inside a write transaction and returns LMDB's code.
  private func apply(
    _ recent: RecentBatches, _ operations: [StoreOperation], _ transaction: WriteTransaction, hasFormatSignature: Bool,
    sequence: UInt64?
  ) -> Int32 {
    var code: Int32 = 0
    if !hasFormatSignature { code = transaction.put(record: RecordFormat.signature, at: RecordFormat.versionKey) }
    if let sequence, code == 0 {
      var bytes: [UInt8] = []
      bytes.append(bigEndian: sequence)
      code = transaction.put(record: bytes, at: RecordFormat.sequenceKey)
    }
    if let state = recent.hardState, code == 0 {
      code = transaction.put(record: RecordFormat.encode(state), at: RecordFormat.hardStateKey)
    }
    if code == 0 { code = transaction.append(recent.entries) }
    for operation in operations where code == 0 {
      switch operation {
      case .hardState(let state):
        code = transaction.put(record: RecordFormat.encode(state), at: RecordFormat.hardStateKey)
      case .truncate(let index):
        code = transaction.delete(from: RecordFormat.key(index), through: nil)
      case .compact(let index):
        code = transaction.delete(from: RecordFormat.key(0), through: RecordFormat.key(index))
      case .append(let entries):
        code = transaction.append(entries)
      }
    }
    return code
  }

  // MARK: Reading

  /// Reads the term and vote and the bounds of the log. Checks the first and the last entry, and that none is missing.
  public func load() throws(DurableError) -> StoredState {
    let state = try readState()
    writer.withLock { $0.hardState = state.hardState }
    return state
  }

  private func readState() throws(DurableError) -> StoredState {
    try database.read { (reader) throws(DurableError) -> StoredState in
      var state = StoredState()
      state.hardState = try reader.with(key: RecordFormat.hardStateKey) { (record) throws(DurableError) in
        do throws(RecordDefect) {
          let payload = try RecordFormat.payload(RecordFormat.hardStateKey, record)
          return try RecordFormat.decodeHardState(payload)
        } catch {
          throw damaged("term and vote", error)
        }
      }
      let hasSequence = try reader.with(key: RecordFormat.sequenceKey) { _ throws(DurableError) in true } ?? false
      let hasHardState = state.hardState != nil
      let recent = self.recent.withLock { $0 }
      state.hardState = recent.hardState ?? state.hardState
      let recentBounds = recent.bounds
      guard let bounds = try reader.entryBounds() else {
        state.bounds = recentBounds
        return state
      }
      let (expected, overflow) = (bounds.upperBound - bounds.lowerBound).addingReportingOverflow(1)
      guard !overflow, reader.entryCount(hasHardState: hasHardState, hasSequence: hasSequence) == expected else {
        throw .damaged(
          path: directory, what: "entries between \(bounds.lowerBound) and \(bounds.upperBound) are missing")
      }
      let first = lastUnreadableIndex.flatMap { bounds.contains($0 + 1) ? $0 + 1 : nil } ?? bounds.lowerBound
      for index in [first, bounds.upperBound] {
        guard try entry(index, reader) != nil else { throw damaged("entry \(index)", .missing) }
      }
      state.bounds = first...(recentBounds?.upperBound ?? bounds.upperBound)
      return state
    }
  }

  /// Entries from `first` to at most `last`, in order, stopping after about `byteCountMax`. At least one if `first` is
  /// stored, otherwise none.
  public func entries(from first: UInt64, through last: UInt64, byteCountMax: Int) throws(DurableError) -> [StoredEntry]
  {
    var result: [StoredEntry] = []
    var bytes = 0
    var index = first
    while index <= last, bytes < byteCountMax || result.isEmpty {
      // Check the journal's entries first: they leave memory only once they are in the database.
      var part = recent.withLock { $0.entries(from: index, through: last, byteCountMax: byteCountMax - bytes) }
      if part.isEmpty { part = try storedEntries(from: index, through: last, byteCountMax: byteCountMax - bytes) }
      guard let end = part.last?.index else { break }
      for entry in part { bytes += entry.costBytes }
      if result.isEmpty { result = part } else { result += part }
      guard end < .max else { break }
      index = end + 1
    }
    return result
  }

  private func storedEntries(
    from first: UInt64, through last: UInt64, byteCountMax: Int
  ) throws(DurableError) -> [StoredEntry] {
    try database.read { (reader) throws(DurableError) -> [StoredEntry] in
      var result: [StoredEntry] = []
      var bytes = 0
      var index = first
      while index <= last, bytes < byteCountMax || result.isEmpty, let entry = try entry(index, reader) {
        bytes += entry.costBytes
        result.append(entry)
        guard index < .max else { break }
        index += 1
      }
      return result
    }
  }

  /// `nil` if the entry is not stored.
  public func term(at index: UInt64) throws(DurableError) -> UInt64? {
    if let term = recent.withLock({ $0.term(at: index) }) { return term }
    return try database.read { (reader) throws(DurableError) -> UInt64? in try entry(index, reader)?.term }
  }

  private func entry(_ index: UInt64, _ reader: borrowing ReadTransaction) throws(DurableError) -> StoredEntry? {
    let key = RecordFormat.key(index)
    return try reader.with(key: key) { (record) throws(DurableError) -> StoredEntry in
      do throws(RecordDefect) {
        return try RecordFormat.decodeEntry(index, try RecordFormat.payload(key, record))
      } catch {
        throw damaged("entry \(index)", error)
      }
    }
  }

  private func damaged(_ what: String, _ defect: RecordDefect) -> DurableError {
    .damaged(path: directory + "/" + DatabaseFile.name, what: "\(what) is unreadable (\(defect))")
  }

  /// Bytes of the database that are in use.
  public var usedBytes: Int { database.usedBytes }
}
